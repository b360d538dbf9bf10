//! Decides whether a caller is the member that it claims to be, and follows members that have moved (ADR 0051).
//!
//! A duplicate of a volume has all the secrets of the original. So the member is the process that answers at the member's address, and
//! only its reports can mark other volumes as outdated. Each process has a random *run* id, which a call-back to that address reveals.
//!
//! A member gets a new address if it does not answer at the old one, flags name the new one, and its volume there is current.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use stator_admin_api::Stranger;
use stator_catalog::rows::NodeRow;
use stator_group::faults::{self, Fault};
use stator_replication::{GroupId, NodeId};
use tokio::time::Instant;

use super::guard::RollbackGuard;
use super::{Envelope, Exchanged, Question, Reply, Rollbacks};

/// The timeout of a call-back. It allows for a new connection on the slowest supported network.
const CALL_BACK_WITHIN: Duration = Duration::from_secs(3);
const RECORD_EVERY: Duration = Duration::from_secs(1);

/// The identity that the sender of a request claims. Release 0.3 does not send it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Caller {
    pub(super) node_id: NodeId,
    name: String,
    run: u64,
    /// The address that its flags name.
    pub(super) address: Option<String>,
    host: Option<String>,
}

/// What this node has learned by calling the addresses of members.
#[derive(Debug, Default)]
pub(super) struct Callers {
    /// The run id of the process that last answered at each member's address.
    runs: Mutex<BTreeMap<NodeId, u64>>,
    /// Addresses that members have announced, and that the catalog does not have yet.
    unrecorded: Mutex<BTreeMap<NodeId, String>>,
    /// The other cluster whose call was logged last, and when.
    other_cluster: Mutex<Option<(u128, Instant)>>,
}

impl Callers {
    /// Whether to log a call from another cluster. Logs only a cluster other than the last one logged, at most once a minute.
    pub(super) fn is_new_cluster(&self, cluster_id: u128) -> bool {
        let mut logged = self.other_cluster.lock();
        let is_new = logged.is_none_or(|(id, at)| id != cluster_id && at.elapsed().as_secs() >= 60);
        if is_new {
            *logged = Some((cluster_id, Instant::now()));
        }
        is_new
    }

    pub(super) fn note_answer(&self, answer: &Exchanged) {
        if let Some(run) = answer.run {
            self.runs.lock().insert(answer.knowledge.node_id, run);
        }
    }
}

impl Rollbacks {
    /// Returns how this process introduces itself.
    pub(super) fn as_caller(&self, guard: &RollbackGuard) -> Caller {
        let (addresses, state) = (&self.cluster.reach.addresses, self.cluster.catalog.current());
        let held = state.nodes.get(&self.cluster.node_id());
        Caller {
            node_id: self.cluster.node_id(),
            name: self.cluster.identity.name.clone(),
            run: guard.run,
            address: addresses.own.wanted(held.and_then(|row| row.extras.address.as_ref())),
            host: addresses.host.clone(),
        }
    }

    /// Whether an earlier call-back has found `caller` at its member's address.
    pub(super) fn is_known(&self, caller: &Caller) -> bool {
        faults::has(Fault::StrangersBelieved)
            || self.callers.runs.lock().get(&caller.node_id) == Some(&caller.run)
    }

    /// Whether `caller` is the member that it claims to be. Updates the address of a member that has moved, and records a stranger.
    pub(super) async fn is_member(&self, guard: &RollbackGuard, caller: &Caller) -> bool {
        let is_member = self.is_known(caller) || self.verify(guard, caller).await;
        let Caller { name, address, host, .. } = caller.clone();
        let stranger = Stranger { name, address, host, has_empty_volume: false };
        match is_member {
            true => self.cluster.reach.strangers.forget(&stranger),
            false => self.cluster.reach.strangers.note(stranger),
        }
        is_member
    }

    async fn verify(&self, guard: &RollbackGuard, caller: &Caller) -> bool {
        let nodes = self.cluster.nodes();
        let member = nodes.iter().find(|node| node.name == caller.name);
        let answering = match member {
            Some(member) => self.call_back(guard, member.node_id).await,
            None => None,
        };
        match (answering, member.filter(|it| it.node_id == caller.node_id)) {
            (Some(answer), _) => {
                self.meet_member(guard, &answer);
                answer.run == Some(caller.run)
            }
            (None, Some(member)) => self.follow_announcement(guard, member, caller).await,
            // This node's own catalog may be the outdated one, unless the node follows a meta leader.
            (None, None) => self.cluster.is_alone() || !self.is_served(),
        }
    }

    /// Exchanges knowledge with the process at the address of `node`. That process makes no call-back of its own.
    pub(super) async fn call_back(&self, guard: &RollbackGuard, node: NodeId) -> Option<Exchanged> {
        let envelope =
            Envelope { is_call_back: true, ..self.envelope(Question::Exchange(guard.knowledge())) };
        match self.send(node, envelope, CALL_BACK_WITHIN).await {
            Ok(Reply::Exchange(answer)) => Some(answer),
            _ => None,
        }
    }

    /// Switches to the address that a silent member has announced, if the member answers there with a current volume.
    async fn follow_announcement(
        &self,
        guard: &RollbackGuard,
        member: &NodeRow,
        caller: &Caller,
    ) -> bool {
        let book = &self.cluster.reach.addresses.book;
        let is_new = |address: &&String| book.get(member.node_id).as_ref() != Some(address);
        let Some(address) = caller.address.as_ref().filter(is_new) else { return false };
        let answer = self.call_back(guard, book.contact(address)).await;
        let is_it =
            |answer: &Exchanged| answer.run == Some(caller.run) && is_current(guard, answer);
        let Some(answer) = answer.filter(is_it) else { return false };
        self.follow(guard, member, address, &answer);
        self.callers.unrecorded.lock().insert(member.node_id, address.clone());
        true
    }

    /// Looks for a silent member at the other addresses that the catalog and `--peers` have for it.
    ///
    /// `--peers` may be older than the catalog, and name a machine with an outdated volume. Such a volume is accepted only while
    /// there is no quorum, as after all volumes were restored into another network.
    pub(super) async fn look_elsewhere(&self, guard: &RollbackGuard, node: NodeId) {
        let addresses = &self.cluster.reach.addresses;
        let Some(member) = self.cluster.nodes().into_iter().find(|it| it.node_id == node) else {
            return;
        };
        let registered = addresses.book.registered(node);
        let others = registered.iter().chain(addresses.listed.get(&member.name));
        let others: Vec<&String> =
            others.filter(|other| addresses.book.get(node).as_ref() != Some(other)).collect();
        for address in others {
            if let Some(answer) = self.call_back(guard, addresses.book.contact(address)).await
                && answer.knowledge.node_id == node
                && (registered.as_ref() == Some(address)
                    || is_current(guard, &answer)
                    || !self.is_served())
            {
                return self.follow(guard, &member, address, &answer);
            }
        }
    }

    fn follow(&self, guard: &RollbackGuard, member: &NodeRow, address: &str, answer: &Exchanged) {
        tracing::info!(name = member.name, address, "a node answers at a new address");
        // Block the member again: the comparison of volumes that unblocked it was made with another process.
        guard.gate().block([member.node_id]);
        self.cluster.reach.addresses.book.note_found(member.node_id, address);
        self.meet_member(guard, answer);
    }

    /// Whether this node knows a leader of the meta group.
    pub(super) fn is_served(&self) -> bool {
        self.cluster.groups.get(GroupId::META).is_some_and(|meta| meta.replica.is_led())
    }

    /// Writes announced addresses to the catalog. A node that has moved may be unable to do so, because the leader cannot reach it.
    pub(super) async fn keep_recording_addresses(&self) {
        loop {
            self.cluster.tick(RECORD_EVERY).await;
            let unrecorded = self.callers.unrecorded.lock().clone();
            for (node, address) in unrecorded {
                let is_used =
                    self.cluster.reach.addresses.book.get(node).as_ref() == Some(&address);
                let may_pass = is_used
                    && (self.membership.record_address(node, &address).await)
                        .is_err_and(|refused| refused.code.http_status() >= 500);
                if !may_pass {
                    self.callers.unrecorded.lock().retain(|of, at| (*of, &*at) != (node, &address));
                }
            }
        }
    }
}

fn is_current(guard: &RollbackGuard, answer: &Exchanged) -> bool {
    guard.knowledge().takes_for_current(&answer.knowledge)
}
