//! What a node does while its own disk, or that of another voter, is short of space (ADR 0065).
//!
//! A group refuses writes that add data while a voter that would store them is short of space. If the other voters have ample space,
//! the full node pauses its replica instead, and the group goes on without it. `rooms/health/src/disks.rs` asks the other nodes.
//! `grant` judges each new write.

mod grant;
mod pace;
mod survey;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use stator_admin_api::DiskStatus;
use stator_catalog::CatalogState;
use stator_replication::GroupId;
use stator_volume::disk::Disk;

pub use self::grant::SpaceRefusal;
use self::pace::Pace;
use self::survey::is_nearly_full;
pub use self::survey::{PeerDisk, Survey};
use super::Cluster;

/// This node's disk, and what it knows of the others.
pub struct Disks {
    /// The disk under this node's data directory.
    pub own: Disk,
    survey: Mutex<Arc<Survey>>,
    /// Whether `survey` has a short disk. Every write reads this.
    is_peer_short: AtomicBool,
    avoids_leading: AtomicBool,
    pace: Mutex<Pace>,
    /// Whether `pace` limits any group. Every write reads this.
    is_pacing: AtomicBool,
}

impl Disks {
    /// Begins with this node's disk, and knows nothing of other nodes.
    pub fn new(own: Disk) -> Self {
        let (survey, is_peer_short, avoids_leading, pace, is_pacing) = Default::default();
        Self { own, survey, is_peer_short, avoids_leading, pace, is_pacing }
    }

    /// Replaces what this node knows of the others.
    pub fn set_survey(&self, survey: Survey) {
        let is_peer_short = survey.peers.values().any(|peer| peer.disk.is_short);
        *self.survey.lock() = Arc::new(survey);
        self.is_peer_short.store(is_peer_short, Ordering::Relaxed);
    }

    /// Whether this node, or another that answers, is short of space.
    pub fn is_any_short(&self) -> bool {
        self.own.status().is_short || self.is_peer_short.load(Ordering::Relaxed)
    }

    /// Whether this node's disk is nearly full, and other nodes have the space to lead in its place.
    pub fn avoids_leading(&self) -> bool {
        self.avoids_leading.load(Ordering::Relaxed)
    }

    /// Whether the writes to any group are slowed down, because a disk is short or frees garbage.
    pub fn is_pacing(&self) -> bool {
        self.is_pacing.load(Ordering::Relaxed)
    }

    /// Returns the most bytes that one batch of writes should append. `None` unless writes are paced.
    ///
    /// Pacing never delays the batch that gets a grant, only the writes after it. So one large batch could write faster than the pace allows.
    pub(crate) fn burst_bytes(&self) -> Option<usize> {
        self.is_pacing().then(|| self.pace.lock().burst_bytes()).flatten()
    }

    /// Whether any disk may refuse or delay a write. If not, a write need not count its bytes.
    pub fn is_limiting(&self) -> bool {
        self.is_pacing() || self.is_any_short()
    }

    /// Returns the size of the smallest volume among the nodes that answer. `None` if all store in memory.
    pub fn smallest_bytes(&self) -> Option<u64> {
        let survey = self.survey();
        let peers = survey.peers.values().map(|peer| peer.disk.size_bytes);
        peers.chain([self.own.status().size_bytes]).filter(|bytes| *bytes > 0).min()
    }

    /// Returns what the other nodes have last reported.
    pub fn survey(&self) -> Arc<Survey> {
        Arc::clone(&self.survey.lock())
    }
}

impl Cluster {
    /// Pauses and resumes this node's replicas for the state `own` of its disk, and decides whether it leads. Returns the paused ones.
    ///
    /// The meta group never pauses, because it is small and the node cannot serve without it.
    pub fn adapt_to_disk(&self, own: &DiskStatus) -> Vec<GroupId> {
        let (survey, state) = (self.disks.survey(), self.catalog.current());
        let is_nearly_full = is_nearly_full(own, self.disks.avoids_leading());
        let (mut paused, mut avoids_leading) = (Vec::new(), false);
        for (id, local) in self.groups.all().iter().filter(|(id, _)| **id != GroupId::META) {
            let group = (*id, state.groups.get(id).map_or(&[][..], |row| &row.voters));
            avoids_leading |= is_nearly_full && survey.has_ample_majority(group);
            let is_paused = survey.pauses(self.node_id(), own, group)
                && local.replica.leader() != Some(self.node_id());
            local.replica.set_paused(is_paused);
            paused.extend(is_paused.then_some(*id));
        }
        self.disks.avoids_leading.store(avoids_leading, Ordering::Relaxed);
        self.adapt_pace(&survey, &state, own);
        paused
    }

    /// Each node takes an equal share of a rate, because all of them lead groups on the same disks.
    fn adapt_pace(&self, survey: &Survey, state: &CatalogState, own: &DiskStatus) {
        let is_limiting = own.is_short || self.engine.is_reclaiming();
        let nodes = survey.peers.len() as u64 + 1;
        let rates = BTreeMap::from_iter(state.groups.values().filter_map(|row| {
            let is_paused = self.groups.get(row.group_id).is_some_and(|it| it.replica.is_paused());
            let me = (self.node_id(), own, is_limiting && !is_paused);
            let rate = survey.write_rate(me, (row.group_id, &row.voters))?;
            Some((row.group_id, rate.share(nodes)))
        }));
        self.disks.is_pacing.store(!rates.is_empty(), Ordering::Relaxed);
        self.disks.pace.lock().rates = rates;
    }
}
