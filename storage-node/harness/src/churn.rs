//! Nodes crash, lose their volumes or get old ones back, join, are drained and leave, and groups begin and end: at random, and without waiting for
//! the cluster to recover in between.
//!
//! Meanwhile [`Churn::watch`] checks invariant 5 as far as it is the store's: no replica goes while its group counts on it, and a
//! group exchanges one voter at a time. It also checks the second half of invariant 9: a node serves nothing from a volume that
//! was rolled back, and no other node is taken for such a one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stator_catalog::CatalogState;
use stator_catalog::rows::{EndingRow, Row as _, ending_key};
use stator_core::change::Change;
use stator_database::Database;
use stator_kit::rng::RandomSource as _;
use stator_replication::{GroupId, NodeId};
use tokio::time::{Instant, sleep};

use super::TestNodes;

const NODES_MAX: usize = 5;
const GROUPS_MAX: usize = 6;
/// An order may be lost, like any request.
const ORDER_WITHIN: Duration = Duration::from_secs(1);
const RECOVER_WITHIN: Duration = Duration::from_secs(240);

/// How often each thing has happened.
pub type Counts = BTreeMap<&'static str, u64>;

pub struct Churn<'a> {
    nodes: &'a TestNodes,
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    counts: Counts,
    violations: BTreeSet<String>,
    /// The newest version that any node has had.
    catalog: Arc<CatalogState>,
    /// The newest term in which each group was led, and its voters then.
    groups: BTreeMap<GroupId, (u64, BTreeSet<NodeId>)>,
    /// Replicas that were seen while they had a vote.
    held: BTreeSet<(GroupId, NodeId)>,
    /// Nodes whose volumes were thrown away because they had left.
    left: BTreeSet<NodeId>,
    /// The successor of the last node that has lost its volume.
    successor: Option<NodeId>,
    /// Nodes whose volumes were rolled back. Their successors have other ids.
    rolled_back: BTreeSet<NodeId>,
}

impl<'a> Churn<'a> {
    pub fn new(nodes: &'a TestNodes) -> Self {
        Self { nodes, seen: Mutex::default() }
    }

    /// Causes faults until the time is over, and waits until all that they have begun is done.
    pub async fn run(self, until: Instant) -> (Counts, BTreeSet<String>) {
        let faults = async {
            while Instant::now() < until {
                sleep(self.millis(100, 900)).await;
                Box::pin(self.step()).await;
                self.switch_off_leavers().await;
            }
            while let Some(lack) = self.lack() {
                if until.elapsed() > RECOVER_WITHIN || !self.seen.lock().violations.is_empty() {
                    self.seen.lock().violations.insert(format!("no recovery: {lack}"));
                    return;
                }
                sleep(Duration::from_millis(200)).await;
                self.switch_off_leavers().await;
            }
            self.switch_off_leavers().await;
        };
        tokio::select! {
            biased;
            () = self.watch() => {}
            () = faults => {}
        }
        let Seen { mut counts, violations, catalog, .. } = self.seen.into_inner();
        let ended = catalog.ending.iter().filter(|group| catalog.has_ended(**group));
        counts.insert("groups ended", ended.count() as u64);
        counts.insert("groups added", u64::from(catalog.next_group_id().0) - 4);
        counts.insert("reads by lease", self.nodes.reads_by_lease());
        (counts, violations)
    }

    async fn step(&self) {
        let (nodes, state) = (self.nodes, self.catalog());
        let (asked, running) = (nodes.any_node().await, nodes.running());
        let victim = &running[usize::try_from(self.random(running.len() as u64)).unwrap()];
        let (id, name) = (victim.cluster.node_id(), &victim.cluster.identity.name);
        let deadline = Instant::now() + ORDER_WITHIN;
        let is_leaving = state.nodes.get(&id).is_none_or(|row| row.extras.is_leaving);
        let done = match self.random(16) {
            0..3 => self.crash(&[id], "crashes").await,
            3 => {
                let all: Vec<NodeId> = running.iter().map(|node| node.cluster.node_id()).collect();
                self.crash(&all, "crashes of all nodes").await
            }
            4..6 => self.cut(id, asked.cluster.node_id()).await,
            6..9 if running.len() < NODES_MAX => {
                let number = 4 + self.seen.lock().counts.get("joins").unwrap_or(&0);
                nodes.join(&format!("node-{number}"), &format!("rack-{}", number % 3 + 1)).await;
                Some("joins")
            }
            6..11 if is_leaving => {
                asked.membership.keep_node(name, deadline).await.ok().map(|_| "drains called off")
            }
            6..11 => asked.membership.remove_node(name, deadline).await.ok().map(|_| "drains"),
            11 if !is_leaving && self.may_lose_volume(&state) => {
                let successor = nodes.lose_volume(id).await.cluster.node_id();
                self.seen.lock().successor = Some(successor);
                Some("lost volumes")
            }
            12 => {
                (victim.health.drain_leaders().await > 0).then_some("hand-overs of all leaderships")
            }
            13 if self.lack().is_none() => self.roll_back(id).await,
            _ => self.change_groups(deadline).await,
        };
        if let Some(done) = done {
            self.count(done);
        }
    }

    async fn crash(&self, victims: &[NodeId], what: &'static str) -> Option<&'static str> {
        self.nodes.crash(victims).await;
        for victim in victims {
            sleep(self.millis(0, 1_500 / victims.len() as u64)).await;
            self.nodes.restart(*victim).await;
        }
        Some(what)
    }

    /// Gives a node a snapshot of its volume back once a peer has heard of a later state, and waits for its refill.
    async fn roll_back(&self, victim: NodeId) -> Option<&'static str> {
        let (nodes, snapshot) = (self.nodes, self.nodes.snapshot(victim));
        sleep(self.millis(500, 2_000)).await;
        let mut peers = nodes
            .running()
            .into_iter()
            .map(|node| node.cluster.node_id())
            .filter(|node| *node != victim);
        // No refill begins while a replica is on its way to the node.
        if !peers.any(|peer| nodes.has_seen_past(peer, &snapshot)) || self.lack().is_some() {
            return None;
        }
        nodes.roll_back(snapshot).await;
        {
            let mut seen = self.seen.lock();
            seen.rolled_back.insert(victim);
            seen.held.retain(|(_, node)| *node != victim);
        }
        let (process, began) = (nodes.restart(victim).await, Instant::now());
        while began.elapsed() < RECOVER_WITHIN {
            sleep(Duration::from_millis(100)).await;
            if let Some(successor) = nodes.restart_if_asked(&process).await {
                self.seen.lock().successor = Some(successor.cluster.node_id());
                return Some("rollbacks");
            }
        }
        self.seen
            .lock()
            .violations
            .insert(format!("no refill: {:?}", process.rollbacks.rollback()));
        None
    }

    /// Cuts a node off from all others, or only its calls to one.
    async fn cut(&self, victim: NodeId, other: NodeId) -> Option<&'static str> {
        let is_whole = victim == other || self.random(2) == 0;
        let cut = |is_cut| match is_whole {
            true => self.nodes.wires.cut_off(victim, is_cut),
            false => self.nodes.wires.cut_calls(victim, other, is_cut),
        };
        cut(true);
        sleep(self.millis(200, 1_500)).await;
        cut(false);
        Some("cuts")
    }

    /// No cluster survives the loss of two volumes with the same data.
    fn may_lose_volume(&self, state: &CatalogState) -> bool {
        let is_whole = |node: NodeId| {
            state.replacements.values().any(|row| row.node_id == node && row.is_finished)
        };
        self.seen.lock().successor.is_none_or(is_whole)
    }

    /// Asks for another group, or ends one that was added. The real rules would need far more traffic and time for that.
    async fn change_groups(&self, deadline: Instant) -> Option<&'static str> {
        let meta = self.nodes.leader_of(GroupId::META)?;
        let state = meta.cluster.catalog.current();
        let added = state.receiving_groups().skip(super::GROUPS.len()).last();
        let wanted = state.groups.len() <= GROUPS_MAX && (added.is_none() || self.random(3) == 0);
        if wanted {
            super::ask_for_group(&meta, &state).await;
            return None;
        }
        let row = EndingRow { group_id: added? };
        let change =
            Change::of_rows(vec![(ending_key(row.group_id), Some(row.encode()))], Vec::new());
        let request = meta.cluster.request_id();
        meta.cluster
            .change_catalog(request, deadline, |_, _| Ok(change))
            .await
            .ok()
            .map(|_| "groups emptied")
    }

    /// A real process ends by itself when it has left, and the operator deletes its volume.
    async fn switch_off_leavers(&self) {
        let state = self.catalog();
        for node in self.nodes.running().iter().map(|node| node.cluster.node_id()) {
            if state.replacements.values().any(|row| row.replaced.contains(&node)) {
                self.nodes.crash(&[node]).await;
                self.seen.lock().left.insert(node);
                self.count("nodes that left");
            }
        }
    }

    /// What the cluster has still to do.
    fn lack(&self) -> Option<String> {
        let state = self.catalog();
        let seen = self.seen.lock();
        let leaving = state.nodes.values().find(|row| row.extras.is_leaving);
        let replaced = state.replacements.values().find(|row| !row.is_finished);
        let lacks_voters = state.groups.values().find(|row| {
            let voters = seen.groups.get(&row.group_id).map(|(_, voters)| voters);
            voters != Some(&row.voters.iter().copied().collect())
        });
        // The records of tokens outlast a history.
        let is_due = |group: &&GroupId| {
            state.groups.contains_key(group)
                && state.is_vacated(**group)
                && !state.keeps_tokens(**group)
        };
        let vacated = state.ending.iter().find(is_due);
        let running = self.nodes.running();
        let behind =
            running.iter().find(|node| node.cluster.catalog.current().version < state.version);
        let lack = (leaving.map(|row| format!("{} has not left", row.name)))
            .or_else(|| Some(format!("{} is not replaced", replaced?.name)))
            .or_else(|| Some(format!("{:?} has no leader", state.forming.as_ref()?)))
            .or_else(|| Some(format!("{:?} has other voters", lacks_voters?)))
            .or_else(|| Some(format!("group {} has not ended", vacated?)))
            .or_else(|| Some(format!("{} has an old catalog", behind?.cluster.identity.name)))?;
        Some(format!(
            "{lack}; wanted {:?}, seen {:?}, forming {:?}",
            state.groups, seen.groups, state.forming
        ))
    }

    async fn watch(&self) {
        loop {
            let (state, running) = (self.catalog(), self.nodes.running());
            self.seen.lock().look(&state, &running);
            sleep(Duration::from_millis(40)).await;
        }
    }

    fn catalog(&self) -> Arc<CatalogState> {
        let mut seen = self.seen.lock();
        for state in self.nodes.running().iter().map(|node| node.cluster.catalog.current()) {
            if state.version > seen.catalog.version {
                seen.catalog = state;
            }
        }
        Arc::clone(&seen.catalog)
    }

    fn count(&self, what: &'static str) {
        *self.seen.lock().counts.entry(what).or_default() += 1;
    }

    fn random(&self, bound: u64) -> u64 {
        self.nodes.random.below(bound)
    }

    fn millis(&self, min: u64, span: u64) -> Duration {
        Duration::from_millis(min + self.random(span))
    }
}

impl Seen {
    fn look(&mut self, state: &CatalogState, running: &[Arc<Database>]) {
        let holds: BTreeMap<NodeId, BTreeSet<GroupId>> = running
            .iter()
            .map(|node| (node.cluster.node_id(), node.cluster.replication.held_groups()))
            .collect();
        for node in running {
            let (id, is_old) =
                (node.cluster.node_id(), self.rolled_back.contains(&node.cluster.node_id()));
            if let Some((_, reason)) = node.rollbacks.rollback().filter(|_| !is_old) {
                self.violations.insert(format!("false alarm on node {id}: {reason}"));
            }
            for (group, local) in &*node.cluster.groups.all() {
                if is_old && (local.replica.is_readable() || local.replica.leads()) {
                    self.violations
                        .insert(format!("node {id} serves group {group} from an old volume"));
                }
                // One that was deposed may not know it, and has old members.
                let newest = self.groups.get(group).map_or(0, |(term, _)| *term);
                let Some(leader) = local.lead().ok().filter(|leader| leader.term() >= newest)
                else {
                    continue;
                };
                let voters = local.replica.status().voters.into_iter().map(|voter| voter.node);
                let voters: BTreeSet<NodeId> = voters.collect();
                if !state.has_ended(*group) {
                    self.check(*group, &voters, &holds);
                }
                self.groups.insert(*group, (leader.term(), voters));
            }
        }
    }

    fn check(
        &mut self,
        group: GroupId,
        voters: &BTreeSet<NodeId>,
        holds: &BTreeMap<NodeId, BTreeSet<GroupId>>,
    ) {
        // In a joint change, the node that comes and the one that goes both vote.
        if !(3..=4).contains(&voters.len()) {
            self.violations.insert(format!("group {group} has the voters {voters:?}"));
        }
        for voter in voters {
            let has_it = holds.get(voter).map(|groups| groups.contains(&group));
            if has_it == Some(true) {
                self.held.insert((group, *voter));
            }
            let has_dropped_it = has_it == Some(false) && self.held.contains(&(group, *voter));
            if has_dropped_it || self.left.contains(voter) {
                self.violations.insert(format!(
                    "group {group} counts on a replica that node {voter} has removed"
                ));
            }
        }
    }
}
