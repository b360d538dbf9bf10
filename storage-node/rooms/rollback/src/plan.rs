//! Decides from which state a cluster continues, and whose data does not fit that state. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use stator_admin_api::{ChooseStateRequest, ChooseStateResponse};
use stator_catalog::message::finality::ClockReading;
use stator_model::operations::stream_label;
use stator_replication::{GroupId, NodeId, TermAndIndex};

use super::record::{Choice, Knowledge};

/// What one node reports about its volume.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Survey {
    pub(super) name: String,
    pub(super) stays_out: bool,
    /// Whether a leader has contradicted entries that this node knows to be committed.
    pub(super) has_diverged: bool,
    pub(super) knowledge: Knowledge,
    /// The nodes and the groups of its catalog.
    pub(super) nodes: BTreeMap<NodeId, String>,
    pub(super) groups: BTreeSet<u32>,
    /// By group. Empty replicas are left out.
    pub(super) replicas: BTreeMap<u32, Replica>,
    /// The newest timestamp of its groups, in milliseconds since 1970. Release 0.3 leaves it out.
    pub(super) changed_millis: Option<u64>,
    /// The clock for the stamp of a request to pause. Release 0.5 leaves it out.
    pub(super) stamp_clock: Option<ClockReading>,
}

/// The end of one replica's log, and the voters of its group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Replica {
    pub(super) last: TermAndIndex,
    /// According to this replica's log.
    pub(super) voters: BTreeSet<NodeId>,
}

impl Survey {
    fn id(&self) -> NodeId {
        self.knowledge.node_id
    }

    fn shares_history_with(&self, other: &Self) -> bool {
        self.has_diverged == other.has_diverged
            && self.knowledge.choice.rank() == other.knowledge.choice.rank()
            && self.knowledge.fork_with(&other.knowledge).is_none()
    }
}

/// Plans the choice `id` for the nodes that have answered. The `vacant` nodes run with empty volumes, and get their old ids.
///
/// # Errors
/// A sentence for the operator that says why no plan exists.
pub(super) fn plan(
    surveys: &[Survey],
    vacant: &BTreeMap<NodeId, String>,
    request: &ChooseStateRequest,
    id: u64,
) -> Result<(Choice, ChooseStateResponse), String> {
    if !surveys.iter().any(|survey| survey.stays_out)
        && !lacks_chosen_state(surveys)
        && !lacks_majority(surveys)
    {
        return Err("No node that answers has a rolled-back volume, so there is nothing to choose"
            .to_owned());
    }
    let mut kept = one_history(surveys, request.node.as_deref())?;
    // A replica without a vote cannot be elected, so nobody could continue its log if that is the newest.
    let newest = loop {
        let newest = newest_voters(&kept);
        let fits = |survey: &&Survey| {
            let mut replicas = survey.replicas.iter();
            replicas.all(|(group, own)| newest.get(group).is_none_or(|best| own.last <= best.last))
        };
        if kept.iter().all(fits) {
            break newest;
        }
        kept.retain(fits);
    };
    let catalog_of =
        |survey: &&&Survey| survey.replicas.get(&GroupId::META.0).map(|meta| meta.last);
    let catalog = kept.iter().max_by_key(catalog_of).ok_or("No node has data")?;
    let answered: BTreeSet<NodeId> =
        surveys.iter().map(Survey::id).chain(vacant.keys().copied()).collect();
    let silent = catalog.nodes.iter().filter(|(node, _)| !answered.contains(node));
    let silent: Vec<String> = silent.map(|(_, name)| name.clone()).collect();
    for group in &catalog.groups {
        let voters = &newest.get(group).ok_or_else(|| no_replica(*group, &kept))?.voters;
        if voters.intersection(&answered).count() * 2 <= voters.len() {
            return Err(format!(
                "Replica group {group} has no majority among the nodes that answer; start the others. Start a node whose volume is lost or damaged with an empty one"
            ));
        }
    }
    let kept_ids: BTreeSet<NodeId> = kept.iter().map(|survey| survey.id()).collect();
    let others: Vec<&Survey> =
        surveys.iter().filter(|survey| !kept_ids.contains(&survey.id())).collect();
    let vacant: Vec<String> = vacant.values().cloned().collect();
    if !request.discard && !vacant.is_empty() {
        return Err(format!(
            "The volumes of {} are empty, and acknowledged writes that only they had would be lost. The cluster would continue from {}. If \
             those volumes are lost for good, add --discard",
            [vacant, silent].concat().join(", "),
            described(&kept)
        ));
    }
    if !request.discard && !silent.is_empty() {
        return Err(format!(
            "No answer from {}, whose data may be newer. Start all nodes, or add --discard to give that data up",
            silent.join(", ")
        ));
    }
    if !request.discard && !others.is_empty() {
        return Err(format!(
            "The data of {} conflicts with the state of {}. Those volumes may have acknowledged writes that the chosen state lacks, also newer ones. \
             Copy them if you need those, and add --discard to erase them",
            names(&others).join(", "),
            names(&kept).join(", ")
        ));
    }
    let known = surveys
        .iter()
        .flat_map(|survey| survey.nodes.keys().chain(survey.knowledge.lineages.keys()));
    let last_number = surveys.iter().map(|survey| survey.knowledge.choice.number).max();
    let choice = Choice {
        number: last_number.unwrap_or(0).saturating_add(1),
        id,
        known: known.chain(&answered).copied().collect(),
        discarded: &answered - &kept_ids,
        kept: kept_ids,
        floors: newest.iter().map(|(group, replica)| (*group, replica.last)).collect(),
    };
    Ok((
        choice,
        ChooseStateResponse {
            kept: names(&kept),
            discarded: [names(&others), vacant, silent].concat(),
        },
    ))
}

/// Whether some group lacks a quorum among the surveyed nodes.
fn lacks_majority(surveys: &[Survey]) -> bool {
    let present: BTreeSet<NodeId> = surveys.iter().map(Survey::id).collect();
    let is_lacking = |replica: &&Replica| {
        replica.voters.intersection(&present).count() * 2 <= replica.voters.len()
    };
    newest_voters(&Vec::from_iter(surveys)).values().any(is_lacking)
}

/// Describes one history: its nodes, its number of log entries, and the time of its last change.
fn described(surveys: &[&Survey]) -> String {
    let entries: u64 = newest_voters(surveys).values().map(|replica| replica.last.1).sum();
    let changed = surveys.iter().filter_map(|survey| survey.changed_millis).max();
    let changed = changed.map(|millis| format!(", last changed {} UTC", stream_label(millis)));
    format!("{} ({entries} log entries{})", names(surveys).join(", "), changed.unwrap_or_default())
}

/// Whether some group can elect no leader among these nodes, because none of them has reached the floor of the last choice.
fn lacks_chosen_state(surveys: &[Survey]) -> bool {
    let newest = newest_voters(&Vec::from_iter(surveys));
    let choices = surveys.iter().map(|survey| &survey.knowledge.choice);
    let mut floors =
        choices.max_by_key(|choice| choice.rank()).into_iter().flat_map(|last| &last.floors);
    floors.any(|(group, floor)| newest.get(group).is_some_and(|replica| replica.last < *floor))
}

/// The nodes that share the history of `chosen`. Without a name, all nodes that know the latest choice have to share one.
fn one_history<'s>(surveys: &'s [Survey], chosen: Option<&str>) -> Result<Vec<&'s Survey>, String> {
    let kept: Vec<&Survey> = match chosen {
        Some(name) => {
            let chosen = surveys.iter().find(|survey| survey.name == name);
            let chosen = chosen.ok_or_else(|| format!("No node {name} answers"))?;
            surveys.iter().filter(|survey| survey.shares_history_with(chosen)).collect()
        }
        None => {
            let latest = surveys.iter().map(|survey| survey.knowledge.choice.rank()).max();
            surveys.iter().filter(|survey| Some(survey.knowledge.choice.rank()) == latest).collect()
        }
    };
    for one in &kept {
        let others: Vec<&Survey> =
            kept.iter().copied().filter(|other| !other.shares_history_with(one)).collect();
        if let Some(first) = others.first() {
            let rest: Vec<&Survey> =
                kept.iter().copied().filter(|other| !other.shares_history_with(first)).collect();
            return Err(format!(
                "The cluster has two histories: that of {}, and that of {}. Name a node of the history to keep: {}, or {}",
                names(&rest).join(", "),
                names(&others).join(", "),
                described(&rest),
                described(&others)
            ));
        }
    }
    Ok(kept)
}

/// The replica with the newest log in each group, among those that vote.
fn newest_voters<'s>(surveys: &[&'s Survey]) -> BTreeMap<u32, &'s Replica> {
    let mut newest = BTreeMap::<u32, &Replica>::new();
    for survey in surveys {
        for (group, replica) in &survey.replicas {
            let is_newer = newest.get(group).is_none_or(|best| replica.last > best.last);
            if is_newer && replica.voters.contains(&survey.id()) {
                newest.insert(*group, replica);
            }
        }
    }
    newest
}

fn no_replica(group: u32, kept: &[&Survey]) -> String {
    format!(
        "Replica group {group} has no replica on {}. Choose another node, or restore the tables from the backup store",
        names(kept).join(", ")
    )
}

fn names(surveys: &[&Survey]) -> Vec<String> {
    let names: BTreeSet<String> = surveys.iter().map(|survey| survey.name.clone()).collect();
    names.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lineage::Lineage;

    /// Nodes `n1` to `n4`. The first three vote in groups 0 and 1, and the fourth follows group 0.
    fn surveys() -> Vec<Survey> {
        let replica = |index| Replica { last: (1, index), voters: [1, 2, 3].map(NodeId).into() };
        let survey = |(node_id, ends): (u64, &[u64])| Survey {
            name: format!("n{node_id}"),
            changed_millis: None,
            stays_out: node_id == 1,
            knowledge: Knowledge { node_id: NodeId(node_id), ..Knowledge::default() },
            nodes: (1..=4).map(|node| (NodeId(node), format!("n{node}"))).collect(),
            groups: [0, 1].into(),
            replicas: (0..).zip(ends.iter().copied().map(replica)).collect(),
            has_diverged: false,
            stamp_clock: None,
        };
        [(1, &[5, 10][..]), (2, &[7, 20]), (3, &[6, 30]), (4, &[7])].map(survey).into()
    }

    /// The floors and the discarded nodes, or the refusal.
    fn outcome(surveys: &[Survey], node: Option<&str>, discard: bool) -> String {
        match plan(
            surveys,
            &BTreeMap::new(),
            &ChooseStateRequest { node: node.map(str::to_owned), discard },
            9,
        ) {
            Ok((choice, said)) => {
                format!("{:?} {:?}", Vec::from_iter(choice.floors.values()), said.discarded)
            }
            Err(reason) => reason,
        }
    }

    #[test]
    fn with_one_history_each_group_continues_from_its_newest_replica() {
        let mut surveys = surveys();
        assert_eq!(outcome(&surveys, None, false), "[(1, 7), (1, 30)] []");
        assert_eq!(outcome(&surveys, Some("n1"), true), "[(1, 7), (1, 30)] []");
        surveys[0].stays_out = false;
        assert!(outcome(&surveys, None, true).contains("nothing to choose"));
    }

    #[test]
    fn a_choice_is_made_again_only_if_no_node_that_answers_has_its_state() {
        let mut surveys = surveys();
        for survey in &mut surveys {
            survey.stays_out = false;
            survey.knowledge.choice.floors = [(0, (1, 7)), (1, (1, 30))].into();
        }
        assert!(outcome(&surveys, None, true).contains("nothing to choose"));
        surveys.remove(2);
        assert!(outcome(&surveys, None, false).contains("No answer from n3"));
        assert_eq!(outcome(&surveys, None, true), r#"[(1, 7), (1, 20)] ["n3"]"#);
    }

    #[test]
    fn two_histories_need_a_name_and_consent() {
        let mut surveys = surveys();
        for (survey, runs) in surveys.iter_mut().zip([&[1, 1][..], &[1, 2], &[1, 2, 2], &[1]]) {
            survey.knowledge.lineages.insert(NodeId(3), Lineage::of(runs));
        }
        assert!(outcome(&surveys, None, true).contains("that of n1, and that of n2, n3"));
        assert!(outcome(&surveys, Some("n4"), true).contains("two histories"));
        assert!(outcome(&surveys, Some("n2"), false).contains("The data of n1 conflicts"));
        assert_eq!(outcome(&surveys, Some("n2"), true), r#"[(1, 7), (1, 30)] ["n1"]"#);
        assert_eq!(outcome(&surveys, Some("n1"), true), r#"[(1, 5), (1, 10)] ["n2", "n3", "n4"]"#);
        surveys[0].replicas.remove(&1);
        assert!(outcome(&surveys, Some("n1"), true).contains("group 1 has no replica on n1"));
    }

    #[test]
    fn silent_nodes_need_consent_and_leave_a_majority() {
        let mut surveys = surveys();
        surveys.remove(2);
        assert!(outcome(&surveys, None, false).contains("No answer from n3"));
        assert_eq!(outcome(&surveys, None, true), r#"[(1, 7), (1, 20)] ["n3"]"#);
        surveys.remove(1);
        assert!(outcome(&surveys, None, true).contains("no majority"));
    }
}
