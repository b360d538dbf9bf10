//! Keeps a node out of Raft while its volume may be older than its peers know it to be (ADR 0035).
//!
//! Behind a closed gate a node is as good as partitioned: it sends and answers no Raft message. It also evaluates nothing and serves
//! no read. The layer above decides when the gate opens.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;

use crate::entry::LogPosition;
use crate::ids::{GroupId, NodeId};

/// The term and the index of a log entry. Pairs compare as Raft compares logs.
pub type TermAndIndex = (u64, u64);

/// One gate for all groups of a node. The default is open, and stays open.
#[derive(Debug, Default)]
pub struct Gate {
    is_closed: AtomicBool,
    closes_on_findings: bool,
    state: RwLock<State>,
}

#[derive(Debug, Default)]
struct State {
    blocked: BTreeSet<NodeId>,
    floors: BTreeMap<u32, TermAndIndex>,
    finding: Option<LogFinding>,
}

/// What the message of a leader has proved about this node's log.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LogFinding {
    /// The log lacks an entry that this node has acknowledged to that leader.
    Reverted {
        /// The group whose log lacks the entry.
        group: GroupId,
        /// The leader that sent the message.
        leader: NodeId,
    },
    /// The leader lacks an entry that this node knows to be committed.
    Diverged {
        /// The group whose logs differ.
        group: GroupId,
        /// The leader that lacks the entry.
        leader: NodeId,
    },
}

/// How far one replica is.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LogEnd {
    /// The term of the last vote.
    pub term: u64,
    /// The last entry of the replica's log.
    pub last: TermAndIndex,
    /// The voters of the group, according to this replica's log.
    pub voters: BTreeSet<u64>,
}

impl Gate {
    /// A gate that is closed until [`Gate::open`], and closes again at a [`LogFinding`].
    ///
    /// In each group of `floors`, only a candidate whose log reaches that position can be elected.
    #[must_use]
    pub fn closed(floors: BTreeMap<u32, TermAndIndex>) -> Self {
        let state = RwLock::new(State { floors, ..State::default() });
        Self { is_closed: AtomicBool::new(true), closes_on_findings: true, state }
    }

    /// Lets the node take part in Raft. Blocked peers stay blocked.
    pub fn open(&self) {
        self.is_closed.store(false, Ordering::Release);
    }

    /// Keeps the node out of Raft until [`Gate::open`].
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    /// Whether the node is kept out of Raft.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Blocks the messages from and to these peers, also while the gate is open.
    pub fn block(&self, peers: impl IntoIterator<Item = NodeId>) {
        self.state.write().blocked.extend(peers);
    }

    /// Ends the block of the messages from and to `peer`.
    pub fn unblock(&self, peer: NodeId) {
        self.state.write().blocked.remove(&peer);
    }

    /// Whether [`Gate::block`] keeps out the messages from and to `peer`.
    #[must_use]
    pub fn is_blocked(&self, peer: NodeId) -> bool {
        self.state.read().blocked.contains(&peer)
    }

    /// The first finding, which has closed the gate.
    #[must_use]
    pub fn finding(&self) -> Option<LogFinding> {
        self.state.read().finding
    }

    pub(crate) fn admits(&self, peer: NodeId) -> bool {
        !self.is_closed() && !self.is_blocked(peer)
    }

    pub(crate) fn report(&self, finding: LogFinding) {
        if self.closes_on_findings {
            self.state.write().finding.get_or_insert(finding);
            self.close();
        }
    }

    /// Whether a candidate whose log ends at `last` may be elected.
    pub(crate) fn allows_candidate(&self, group: GroupId, last: Option<LogPosition>) -> bool {
        let last = last.map(|last| (last.term, last.log_index));
        last >= self.state.read().floors.get(&group.0).copied()
    }
}
