//! Findings about replica groups: those without a leader, and replicas that are behind.

use std::collections::{BTreeMap, BTreeSet};

use super::{Action, Commands, Finding, Severity};
use crate::text::counted;
use crate::{ClusterStatus, GroupStatus, NodeCause, NodeState, NodeStatus, Rollback};

/// With syncs of this time, an election takes a second longer.
const SLOW_SYNC_MILLIS: u64 = 250;

/// Whether a node takes no part in its groups.
fn is_away(node: &NodeStatus) -> bool {
    node.rollback.is_some()
        || matches!(node.state, NodeState::Unreachable | NodeState::NotVoting)
        || matches!(node.cause, Some(NodeCause::Damaged | NodeCause::OtherCluster))
}

fn has_full_disk(node: &NodeStatus) -> bool {
    node.disk.as_ref().is_some_and(|disk| disk.is_short)
}

/// Whether a node runs without the data that it had, and can only get it back from a majority.
fn has_lost_data(node: &NodeStatus) -> bool {
    node.state == NodeState::NotVoting
        || node.cause == Some(NodeCause::Damaged)
        || node.rollback == Some(Rollback::Outdated)
}

/// Returns the voters that match `is_out`, from each leaderless group that has no quorum without them.
fn missing_majority(cluster: &ClusterStatus, is_out: fn(&NodeStatus) -> bool) -> Vec<&NodeStatus> {
    let mut needed = BTreeMap::new();
    for group in cluster.groups.iter().filter(|group| group.leader.is_none()) {
        let out: Vec<&NodeStatus> = voters(cluster, group).filter(|node| is_out(node)).collect();
        if out.len() * 2 >= group.voters.len().max(1) {
            needed.extend(out.into_iter().map(|node| (&node.name, node)));
        }
    }
    needed.into_values().collect()
}

fn voters<'a>(
    cluster: &'a ClusterStatus,
    group: &'a GroupStatus,
) -> impl Iterator<Item = &'a NodeStatus> {
    cluster.nodes.iter().filter(|node| group.voters.iter().any(|voter| voter.name == node.name))
}

fn names<'a>(nodes: impl IntoIterator<Item = &'a NodeStatus>) -> Vec<String> {
    nodes.into_iter().map(|node| node.name.clone()).collect()
}

/// Whether only `choose-state` can give some group a leader again.
pub(super) fn needs_way_out(cluster: &ClusterStatus) -> bool {
    cluster.needs_state_choice || !missing_majority(cluster, has_lost_data).is_empty()
}

pub(super) fn of_groups(cluster: &ClusterStatus, commands: &Commands) -> Vec<Finding> {
    let (led, leaderless): (Vec<_>, Vec<_>) =
        cluster.groups.iter().partition(|group| group.leader.is_some());
    let mut found = Vec::new();
    if !leaderless.is_empty() {
        let ids: Vec<String> = leaderless.iter().map(|group| group.group_id.to_string()).collect();
        let what = format!(
            "{} without a leader ({}): writes and strongly consistent reads fail there",
            counted(ids.len(), "replica group"),
            ids.join(", ")
        );
        let (action, remedy) = remedy_without_leader(cluster, &leaderless, commands);
        found.push(Severity::Error.finding(what, remedy).with(action));
    }
    // The finding about such a node says why it does not catch up.
    let is_explained = |node: &&NodeStatus| {
        is_away(node)
            || node.cause == Some(NodeCause::Starting)
            || !node.paused_groups.is_empty()
            || has_full_disk(node)
            || node.scrub.as_ref().is_some_and(|scrub| scrub.damage.is_some())
    };
    let explained: BTreeSet<String> =
        names(cluster.nodes.iter().filter(is_explained)).into_iter().collect();
    let mut behind = BTreeMap::<&str, usize>::new();
    for voter in led.iter().flat_map(|group| &group.voters) {
        if !voter.caught_up && !explained.contains(&voter.name) {
            *behind.entry(&voter.name).or_default() += 1;
        }
    }
    found.extend(behind.into_iter().map(|(node, groups)| {
        let what = format!("{node} is behind in {}", counted(groups, "replica group"));
        let remedy = "it catches up automatically; stop no other node until then. If this persists, its disk or network is too slow";
        Severity::Warning.finding(what, remedy).with(Action::Wait)
    }));
    let is_changing = |group: &&&GroupStatus| {
        group.under_replicated && group.voters.iter().all(|voter| voter.caught_up)
    };
    let changing = led.iter().filter(is_changing).count();
    if changing > 0 {
        let what = format!(
            "replicas of {} are being created or moved",
            counted(changing, "replica group")
        );
        let remedy = "wait, and stop no node until then";
        found.push(Severity::Warning.finding(what, remedy).with(Action::Wait));
    }
    found
}

fn remedy_without_leader(
    cluster: &ClusterStatus,
    leaderless: &[&GroupStatus],
    Commands { stator, .. }: &Commands,
) -> (Action, String) {
    let silent = names(cluster.nodes.iter().filter(|node| node.state == NodeState::Unreachable));
    let lost = missing_majority(cluster, has_lost_data);
    let away = names(missing_majority(cluster, is_away));
    let damaged = names(lost.iter().copied().filter(|node| node.cause == Some(NodeCause::Damaged)));
    let all_lack_it = |group: &&GroupStatus| {
        voters(cluster, group).all(|node| node.lacks_chosen_state || has_lost_data(node))
    };
    if cluster.needs_state_choice {
        (Action::Wait, "choose a state first".to_owned())
    } else if !damaged.is_empty() {
        let remedy = format!(
            "a majority of the volumes is damaged or lost. Put their files back if you can. Otherwise keep those volumes, start {} with \
             empty ones, and run: {stator} choose-state",
            damaged.join(" and ")
        );
        (Action::StartEmpty { nodes: damaged }, remedy)
    } else if !lost.is_empty() {
        let remedy = format!(
            "{} have lost their data. If one of the volumes still exists, start its node with it. Otherwise continue from the remaining \
             volume; this command first says what may be lost: {stator} choose-state",
            names(lost).join(" and ")
        );
        (Action::ChooseState { discard: true }, remedy)
    } else if leaderless.iter().any(all_lack_it) {
        let remedy = format!(
            "no node has the chosen state any more. Give up the writes that only that state had: {stator} choose-state --discard"
        );
        (Action::ChooseState { discard: true }, remedy)
    } else if cluster.nodes.iter().any(|node| node.lacks_chosen_state) {
        let remedy = "only a node with the chosen state can lead; wait until all nodes have restarted, and start those that do not. Start one whose volume is lost with an empty one";
        (
            if silent.is_empty() { Action::Wait } else { Action::Start { nodes: silent } },
            remedy.to_owned(),
        )
    } else if cluster.nodes.iter().any(|node| node.rollback == Some(Rollback::Unconfirmed)) {
        let remedy = "copied volumes wait for the other nodes; start them";
        (Action::Start { nodes: silent }, remedy.to_owned())
    } else if !away.is_empty() {
        let mut remedy =
            format!("a majority is missing: bring back {} with its volume", away.join(" or "));
        if silent.len() > 1 && silent.len() + 1 == cluster.nodes.len() {
            remedy += ". If they run, ask one of them: the node that you asked may be cut off";
        }
        remedy += ". If those volumes are lost, start their nodes with empty ones, and ask again";
        (Action::Start { nodes: away }, remedy)
    } else {
        remedy_beside_full_node(cluster)
            .unwrap_or_else(|| (Action::Wait, remedy_during_election(cluster, leaderless)))
    }
}

/// Returns the remedy for groups whose majority needs a voter with a full disk. That voter may be unable to catch up.
fn remedy_beside_full_node(cluster: &ClusterStatus) -> Option<(Action, String)> {
    let out = missing_majority(cluster, |node| is_away(node) || has_full_disk(node));
    let (away, full): (Vec<_>, Vec<_>) = out.into_iter().partition(|node| is_away(node));
    let (away, full) = (names(away), names(full));
    if away.is_empty() || full.is_empty() {
        return None;
    }
    let remedy = format!(
        "the majority needs {}, whose disk is full: bring back {} with its volume, or enlarge the full volume",
        full.join(" and "),
        away.join(" or ")
    );
    Some((Action::Start { nodes: away }, remedy))
}

/// Returns the remedy for groups that have their majority. It names the voters with slow disks, because every vote waits for a sync.
fn remedy_during_election(cluster: &ClusterStatus, leaderless: &[&GroupStatus]) -> String {
    let slow: BTreeSet<String> = leaderless
        .iter()
        .flat_map(|group| voters(cluster, group))
        .filter_map(|node| {
            let millis = node.sync_millis.filter(|millis| *millis >= SLOW_SYNC_MILLIS)?;
            Some(format!("{millis} ms on {}", node.name))
        })
        .collect();
    if slow.is_empty() {
        return "an election takes a few seconds. If this persists, check the network between the nodes"
            .to_owned();
    }
    format!(
        "slow disks delay the election: a sync takes {}. If this persists, check those disks",
        Vec::from_iter(slow).join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::VoterStatus;

    #[test]
    fn a_full_node_beside_an_absent_one_is_not_blamed_on_the_network() {
        let remedy = |state| {
            let mut cluster: ClusterStatus = serde_json::from_value(serde_json::json!({
                "nodes": [{"name": "a"}, {"name": "b"}, {"name": "c", "disk": {"isShort": true}}],
                "groups": [{"groupId": 1, "voters": [{"name": "a"}, {"name": "b"}, {"name": "c"}]}],
            }))
            .unwrap();
            for (node, state) in
                cluster.nodes.iter_mut().zip([state, NodeState::Ready, NodeState::Ready])
            {
                node.state = state;
            }
            of_groups(&cluster, &Commands::default()).remove(0).remedy
        };
        let absent = remedy(NodeState::Unreachable);
        assert!(
            absent.starts_with("the majority needs c, whose disk is full: bring back a "),
            "{absent}"
        );
        assert!(remedy(NodeState::Ready).starts_with("an election takes"));
    }

    #[test]
    fn a_full_node_is_not_called_slow() {
        let findings = |is_short| {
            let mut cluster: ClusterStatus = serde_json::from_value(serde_json::json!({
                "nodes": [{"name": "a", "disk": {"isShort": is_short}}],
                "groups": [{"groupId": 1, "leader": "b", "voters": [{"name": "a"}]}],
            }))
            .unwrap();
            cluster.nodes[0].state = NodeState::Ready;
            of_groups(&cluster, &Commands::default()).len()
        };
        assert_eq!((findings(false), findings(true)), (1, 0));
    }

    #[test]
    fn an_election_names_the_slow_disks_of_its_voters() {
        let remedy = |sync_millis: [u64; 3]| {
            let node = |(name, millis): (&str, u64)| NodeStatus {
                name: name.to_owned(),
                state: NodeState::Ready,
                sync_millis: Some(millis),
                ..NodeStatus::default()
            };
            let voter = |name: &str| VoterStatus { name: name.to_owned(), ..Default::default() };
            let cluster = ClusterStatus {
                nodes: ["a", "b", "c"].into_iter().zip(sync_millis).map(node).collect(),
                groups: vec![GroupStatus {
                    voters: ["a", "b"].map(voter).into(),
                    ..Default::default()
                }],
                ..ClusterStatus::default()
            };
            of_groups(&cluster, &Commands::default()).remove(0).remedy
        };
        assert!(remedy([2, 1_000, 900]).contains("a sync takes 1000 ms on b. "));
        assert!(remedy([2, 2, 900]).contains("check the network"));
    }
}
