//! The replica groups that live on this node. They come and go while the node runs (`rooms/membership/src/hosting.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;
use stator_catalog::message::Refusal;
use stator_group::LocalGroup;
use stator_replication::{GroupHandle, GroupId};

use super::Cluster;

/// The groups by id. Whoever has got one may go on using it after it was removed: its replica then refuses.
#[derive(Default)]
pub struct Groups {
    /// Replaced as a whole, so that nobody holds the lock while going through all groups.
    all: RwLock<Arc<BTreeMap<GroupId, Arc<LocalGroup>>>>,
}

impl Groups {
    pub fn get(&self, group: GroupId) -> Option<Arc<LocalGroup>> {
        self.all.read().get(&group).cloned()
    }

    /// All groups as they are now.
    pub fn all(&self) -> Arc<BTreeMap<GroupId, Arc<LocalGroup>>> {
        Arc::clone(&self.all.read())
    }

    pub(crate) fn insert(&self, local: Arc<LocalGroup>) {
        Arc::make_mut(&mut *self.all.write()).insert(local.replica.id(), local);
    }

    pub(crate) fn remove(&self, group: GroupId) {
        Arc::make_mut(&mut *self.all.write()).remove(&group);
    }
}

impl Cluster {
    /// Adds a group that lives on this node now.
    pub fn host(&self, group: GroupHandle) -> Arc<LocalGroup> {
        // A node evaluates nothing before it has compared its clock with others (`rooms/health/src/clocks.rs`).
        group.hold_back(self.clocks.held().is_none() && !self.is_alone());
        let region = self.identity.founding.region.clone();
        let (engine, random) = (Arc::clone(&self.engine), Arc::clone(&self.random));
        let local = Arc::new(LocalGroup::new(group, engine, random, region));
        self.groups.insert(Arc::clone(&local));
        local
    }

    /// A group that has a replica on this node.
    ///
    /// # Errors
    /// [`Refusal::NotLeader`] without a hint.
    pub fn local_group(&self, group: GroupId) -> Result<Arc<LocalGroup>, Refusal> {
        self.groups.get(group).ok_or(Refusal::NotLeader { hint: None })
    }

    /// Whether this node leads the meta group, and so does the cluster's own work.
    pub fn leads_meta(&self) -> bool {
        self.groups.get(GroupId::META).is_some_and(|meta| meta.replica.leads())
    }
}
