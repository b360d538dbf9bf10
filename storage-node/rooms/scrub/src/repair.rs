//! Decides when a damaged node may discard its data. It then becomes a new node, like one that has
//! lost its volume.
//!
//! 1. The damaged node keeps running, and asks the peers in its groups to scrub their own data.
//! 2. Once their replicas prove healthy, it restarts. It asks a peer before it opens its engine
//!    (`storage-node/volume/src/identity/bootstrap/renewal.rs`).
//! 3. That peer checks the conditions again, and has the catalog replace the node. The catalog replaces one node at a time.
//! 4. Only then does the damaged node remove anything.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_admin_api::{ClusterStatus, NodeState, NodeStatus, ReplaceNodeResponse, Stranger};
use stator_catalog::message::ControlOperation;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_membership::replace_plan::ReplaceOrder;
use stator_membership::replacement::unfinished;
use stator_replication::{GroupId, NodeId};
use stator_volume::identity::bootstrap::{Admission, DetailsAnswer, Renewal, Seat, details_of};
use tokio::time::Instant;

use super::Scrubber;
use super::state::Scrub;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The minimum uptime before a node restarts again for a repair that its last start did not
/// achieve.
pub const RUNS_FOR_MIN: Duration = Duration::from_secs(30);
const CALL_BACK_WITHIN: Duration = Duration::from_secs(2);
const NO_REPLICA: &str = "restore its tables from a backup";

/// Why a node may not discard its data yet.
#[derive(Debug, PartialEq, Eq)]
enum Wait {
    /// All is well, but these nodes have not checked their data since the damage was found.
    Checks(Vec<String>),
    /// A human-readable reason.
    Obstacle(String),
}

impl Wait {
    fn in_words(&self) -> String {
        match self {
            Self::Checks(nodes) => {
                format!("the replicas on {} are being checked", nodes.join(", "))
            }
            Self::Obstacle(reason) => reason.clone(),
        }
    }
}

impl Scrubber {
    /// While this node is damaged, reports what blocks its repair. Returns when the process should
    /// restart for the repair.
    pub(super) async fn await_repair(&self, scrub: &Arc<Scrub>, has_peers: bool) {
        let name = &self.cluster.identity.name;
        loop {
            self.cluster.tick(LOOK_EVERY).await;
            let Some((_, damage)) = scrub.damage() else { continue };
            let status = self.cluster.cluster_status().await;
            // Several damaged nodes would hand leadership back and forth forever.
            let are_others = status.nodes.iter().any(|node| node.name != *name && is_damaged(node));
            if !self.cluster.is_alone() && (damage.group_id.is_some() || !are_others) {
                self.health.drain_leaders().await;
            }
            let reason = if self.cluster.is_alone() {
                format!("no other node has a replica: {NO_REPLICA}")
            } else if !scrub.options.repairs {
                "the node runs with --scrub-repair=false".to_owned()
            } else if !has_peers {
                "--peers has to name another node".to_owned()
            } else if let Err(wait) = self.may_renew(&status, name, damage.found_at_millis).await {
                wait.in_words()
            } else if !scrub.is_news() && self.opened_at.elapsed() < RUNS_FOR_MIN {
                "the node has just started".to_owned()
            } else if !self.save_scrub(scrub).await {
                "the file `scrub` of the volume cannot be written".to_owned()
            } else {
                return scrub.repair_is_due.cancel();
            };
            if damage.repair_waits_for.as_ref() != Some(&reason) {
                tracing::warn!(reason, "the damaged data of this node is not repaired yet");
                scrub.change(|record| {
                    if let Some(damage) = &mut record.damage {
                        damage.repair_waits_for = Some(reason);
                    }
                });
            }
        }
    }

    /// Answers a process that asks to discard its data. Only the process at the member's address may replace that member.
    #[boxed]
    pub async fn answer_renewal(&self, renewal: &Renewal) -> Admission {
        let Renewal { name, token, .. } = renewal;
        let Some(node) = self.cluster.node_named(name) else {
            return self.renew_node(renewal).await;
        };
        let deadline = Instant::now() + self.cluster.time_for(node, CALL_BACK_WITHIN);
        match details_of(&*self.cluster.transport, node, deadline).await {
            DetailsAnswer::Said(details) if details.renewal_token == Some(*token) => {}
            DetailsAnswer::OlderRelease => {}
            DetailsAnswer::Said(_) | DetailsAnswer::Silent => {
                self.cluster
                    .reach
                    .strangers
                    .note(Stranger { name: name.clone(), ..Stranger::default() });
                return Admission::Refused(format!(
                    "this process does not answer at the address of {name}, so it does not take that node's place"
                ));
            }
        }
        self.renew_node(renewal).await
    }

    /// Answers a damaged member that asks to discard its data. `Later` means that only checks are
    /// missing.
    #[boxed]
    pub async fn renew_node(&self, renewal: &Renewal) -> Admission {
        let Renewal { cluster_id, name, node_id, token, found_at_millis } = renewal;
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        if *cluster_id != self.cluster.identity.founding.cluster_id {
            return Admission::Refused(format!(
                "{} is in another cluster",
                self.cluster.identity.name
            ));
        }
        if self.cluster.barrier(deadline).await.is_err() {
            return Admission::Refused("the meta group has no leader".to_owned());
        }
        let state = self.cluster.catalog.current();
        // The process may have ended after its last request was granted, and before it wrote its new id.
        let row = state.replacements.get(name);
        let is_begun = row.is_some_and(|row| !row.is_finished && row.replaced.contains(node_id));
        if !is_begun && state.nodes.get(node_id).is_none_or(|node| node.name != *name) {
            return Admission::Refused(format!(
                "node {node_id} was replaced or has left, so its volume is not needed any more; wipe it"
            ));
        }
        let status = self.cluster.cluster_status().await;
        if status.nodes.iter().any(|node| node.name == *name && node.state == NodeState::Ready) {
            return Admission::Refused(format!("another process serves as {name}"));
        }
        match self.may_renew(&status, name, *found_at_millis).await {
            Ok(()) => {}
            Err(wait @ Wait::Checks(_)) => return Admission::Later(wait.in_words()),
            Err(Wait::Obstacle(reason)) => return Admission::Refused(reason),
        }
        let lost = row.filter(|_| is_begun).map_or(*node_id, |begun| begun.node_id);
        let order = ReplaceOrder { name: name.clone(), token: *token }.body(lost);
        let answer = self.cluster.control(ControlOperation::ReplaceNode, order, deadline).await;
        match answer.map(|answer| serde_json::from_slice(&answer)) {
            Ok(Ok(ReplaceNodeResponse { node_id, incarnation })) => {
                tracing::info!(name, node_id, "a node with damaged data was replaced");
                Admission::Granted {
                    seat: Seat { node_id: NodeId(node_id), incarnation, token: Some(*token) },
                    level: self.cluster.demanded_level(),
                    founding: self.cluster.identity.founding.clone(),
                }
            }
            Ok(Err(problem)) => Admission::Refused(format!("unreadable answer: {problem}")),
            Err(refused) => Admission::Refused(refused.to_string()),
        }
    }

    /// Whether [`Self::renew_node`] would let `name` give up a volume that was rolled back, or why not.
    #[boxed]
    pub async fn may_refill(&self, name: &str, since: u64) -> Result<(), String> {
        let is_current = self.cluster.barrier(Instant::now() + REQUEST_TIMEOUT / 2).await.is_ok();
        let status = self.cluster.cluster_status().await;
        if status.needs_state_choice {
            return Err("the other nodes may lack data; nothing was erased, and `choose-state` resumes the cluster".to_owned());
        }
        if !is_current {
            return Err("the meta group has no leader".to_owned());
        }
        if status.nodes.iter().any(|node| node.name == name && node.state == NodeState::Ready) {
            return Err(format!("another process serves as {name}"));
        }
        self.may_renew(&status, name, since).await.map_err(|wait| wait.in_words())
    }

    /// Whether peers have healthy replicas of all groups of `name`. Requests the checks that are missing.
    async fn may_renew(&self, status: &ClusterStatus, name: &str, since: u64) -> Result<(), Wait> {
        let obstacle = |reason: String| Err(Wait::Obstacle(reason));
        if self.cluster.format_level() < FormatLevel::COMPARISONS {
            return obstacle("the format level must be raised first".to_owned());
        }
        if let Some((_, other)) = unfinished(&self.cluster.catalog.current())
            && other != name
        {
            return obstacle(format!("{other} is still being replaced"));
        }
        if since > self.cluster.now_millis() {
            return obstacle(
                "the timestamp of the damage is in the future; a clock is ahead".to_owned(),
            );
        }
        let names =
            |voters: Vec<NodeId>| voters.iter().map(|id| self.cluster.name_of(*id)).collect();
        let wanted =
            self.cluster.voters_of_groups().into_iter().map(|(id, voters)| (id.0, names(voters)));
        let witnesses = witnesses(status, &wanted.collect(), name).map_err(Wait::Obstacle)?;
        let judged = check_witnesses(&witnesses, since);
        if judged.is_err() {
            let ask = |node: &&NodeStatus| self.hurry_scrub_of(NodeId(node.node_id), Some(since));
            join_all(witnesses.iter().map(ask).collect::<Vec<_>>()).await;
        }
        judged
    }
}

fn is_damaged(node: &NodeStatus) -> bool {
    node.scrub.as_ref().is_some_and(|scrub| scrub.damage.is_some())
}

/// Returns the other voters of the groups of `name`, or why they do not suffice. `wanted` lists
/// each group's voters according to the catalog.
fn witnesses<'s>(
    status: &'s ClusterStatus,
    wanted: &BTreeMap<u32, BTreeSet<String>>,
    name: &str,
) -> Result<Vec<&'s NodeStatus>, String> {
    let mut witnesses = BTreeMap::new();
    for group in &status.groups {
        let id = group.group_id;
        let voters: BTreeSet<String> = group.voters.iter().map(|v| v.name.clone()).collect();
        let votes = voters.contains(name) || wanted.get(&id).is_some_and(|set| set.contains(name));
        if !votes && id != GroupId::META.0 {
            continue;
        }
        if votes && voters.len() < 3 {
            return Err(format!("replica group {id} has too few other replicas: {NO_REPLICA}"));
        }
        if group.leader.is_none() {
            return Err(format!("replica group {id} has no leader"));
        }
        if wanted.get(&id) != Some(&voters) {
            return Err(format!("the members of replica group {id} are changing"));
        }
        for voter in group.voters.iter().filter(|voter| voter.name != name) {
            let other = &voter.name;
            let node = status.nodes.iter().find(|node| node.name == *other);
            let Some(node) = node.filter(|node| node.state == NodeState::Ready) else {
                return Err(format!("{other} is not ready"));
            };
            if is_damaged(node) {
                return Err(format!("{other} is damaged, too"));
            }
            if !voter.caught_up {
                return Err(format!("{other} has not caught up"));
            }
            witnesses.insert(other, node);
        }
    }
    Ok(witnesses.into_values().collect())
}

/// Whether each of these nodes has found all its data healthy in a pass that began at `since` or later.
fn check_witnesses(witnesses: &[&NodeStatus], since: u64) -> Result<(), Wait> {
    let mut unchecked = Vec::new();
    for NodeStatus { name, scrub, .. } in witnesses {
        let Some(scrub) = scrub else {
            return Err(Wait::Obstacle(format!("{name} does not run the scrub")));
        };
        match scrub.last.as_ref().filter(|last| last.started_at_millis >= since) {
            Some(last) if last.is_clean() => {}
            Some(_) => {
                return Err(Wait::Obstacle(format!("{name} could not verify all its replicas")));
            }
            None => unchecked.push(name.clone()),
        }
    }
    if unchecked.is_empty() { Ok(()) } else { Err(Wait::Checks(unchecked)) }
}

#[cfg(test)]
mod tests {
    use stator_admin_api::{Damage, GroupStatus, ScrubPass, ScrubStatus, VoterStatus};

    use super::*;

    /// Whether `a` may give up its data, which was found damaged at 10. It has one group with `b` and `c`, and `d` has none.
    fn judge(change: impl FnOnce(&mut ClusterStatus)) -> Result<(), String> {
        let last = Some(ScrubPass { started_at_millis: 10, ..ScrubPass::default() });
        let node = |name: &str| NodeStatus {
            name: name.to_owned(),
            state: NodeState::Ready,
            scrub: Some(ScrubStatus { last: last.clone(), ..ScrubStatus::default() }),
            ..NodeStatus::default()
        };
        let voter =
            |name: &str| VoterStatus { name: name.to_owned(), caught_up: true, lag_entries: 0 };
        let group = GroupStatus {
            group_id: 1,
            leader: Some("b".to_owned()),
            voters: ["a", "b", "c"].map(voter).into(),
            under_replicated: false,
        };
        let nodes = ["a", "b", "c", "d"].map(node).into();
        let mut status = ClusterStatus { nodes, groups: vec![group], ..ClusterStatus::default() };
        change(&mut status);
        let wanted = [(1, ["a", "b", "c"].map(str::to_owned).into())].into();
        check_witnesses(&witnesses(&status, &wanted, "a")?, 10).map_err(|wait| wait.in_words())
    }

    fn scrub(status: &mut ClusterStatus) -> &mut ScrubStatus {
        status.nodes[2].scrub.as_mut().unwrap()
    }

    #[test]
    fn a_node_gives_up_its_data_only_for_two_whole_copies() {
        let waits = |part: &str, change: fn(&mut ClusterStatus)| {
            let reason = judge(change).unwrap_err();
            assert!(reason.contains(part), "{reason}");
        };
        assert_eq!(judge(|_| {}), Ok(()));
        assert_eq!(judge(|status| status.nodes[3].state = NodeState::Unreachable), Ok(()));
        assert_eq!(judge(|status| status.groups[0].voters[0].caught_up = false), Ok(()));
        waits("from a backup", |status| status.groups[0].voters.truncate(1));
        waits("no leader", |status| status.groups[0].leader = None);
        waits("changing", |status| status.groups[0].voters[2].name = "d".to_owned());
        waits("c is not ready", |status| status.nodes[2].state = NodeState::Unreachable);
        waits("c has not caught up", |status| status.groups[0].voters[2].caught_up = false);
        waits("c is damaged, too", |status| scrub(status).damage = Some(Damage::default()));
        waits("c does not run the scrub", |status| status.nodes[2].scrub = None);
        waits("on c are being checked", |status| {
            scrub(status).last.as_mut().unwrap().started_at_millis = 9;
        });
        waits("c could not verify", |status| {
            scrub(status).last.as_mut().unwrap().disputed_groups.push(1);
        });
    }
}
