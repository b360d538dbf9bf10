//! The groups of a node. They come and go while it runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};

use super::serve::GroupServer;
use crate::GroupConfig;
use crate::group::GroupHandle;
use crate::ids::GroupId;
use crate::state::presence::Presence;

/// One group that this node takes part in.
pub(crate) struct Group {
    pub(crate) config: GroupConfig,
    pub(crate) handle: GroupHandle,
    pub(crate) server: GroupServer,
}

/// All groups of a node. Clones are the same list.
#[derive(Clone, Default)]
pub(crate) struct Groups {
    lists: Arc<RwLock<Lists>>,
    /// Whoever opens or closes a group waits for its turn here.
    turns: Arc<Mutex<BTreeMap<GroupId, Arc<tokio::sync::Mutex<()>>>>>,
}

#[derive(Default)]
struct Lists {
    open: BTreeMap<GroupId, Arc<Group>>,
    /// Groups that leave this node: the replica while it has stopped and may start again, `None` when only remains are here.
    ending: BTreeMap<GroupId, Option<Arc<Group>>>,
    /// Groups that came or went since the volume was new. They have begun elsewhere.
    moved: BTreeSet<GroupId>,
}

impl Groups {
    /// `known` is what the volume says about groups.
    pub(crate) fn new(
        open: BTreeMap<GroupId, Arc<Group>>,
        known: &BTreeMap<GroupId, Presence>,
    ) -> Self {
        let ending = known.iter().filter(|(_, presence)| matches!(presence, Presence::Ending(_)));
        let ending = ending.map(|(group, _)| (*group, None)).collect();
        let lists = Lists { open, ending, moved: known.keys().copied().collect() };
        Self { lists: Arc::new(RwLock::new(lists)), turns: Arc::default() }
    }

    pub(crate) fn get(&self, group: GroupId) -> Option<Arc<Group>> {
        self.lists.read().open.get(&group).cloned()
    }

    pub(crate) fn handle(&self, group: GroupId) -> Option<GroupHandle> {
        self.lists.read().open.get(&group).map(|group| group.handle.clone())
    }

    /// The handles to all groups in which this node takes part, by id.
    pub(crate) fn handles(&self) -> Vec<GroupHandle> {
        self.lists.read().open.values().map(|group| group.handle.clone()).collect()
    }

    /// All groups of which something is on this node.
    pub(crate) fn held(&self) -> BTreeSet<GroupId> {
        let lists = self.lists.read();
        lists.open.keys().chain(lists.ending.keys()).copied().collect()
    }

    /// All groups in which this node takes part. `None` while one of them cannot be read, or has stopped and may start again.
    pub(crate) fn whole(&self) -> Option<Vec<GroupId>> {
        let lists = self.lists.read();
        let may_return = lists.ending.values().any(Option::is_some);
        let are_whole = lists.open.values().all(|group| group.handle.is_readable());
        (are_whole && !may_return).then(|| lists.open.keys().copied().collect())
    }

    /// The groups of which only remains are here.
    pub(crate) fn remains(&self) -> Vec<GroupId> {
        let lists = self.lists.read();
        let remains = lists.ending.iter().filter(|(_, replica)| replica.is_none());
        remains.map(|(group, _)| *group).collect()
    }

    /// Whether the group came or went since the volume was new.
    pub(crate) fn has_moved(&self, group: GroupId) -> bool {
        self.lists.read().moved.contains(&group)
    }

    /// Waits until nobody else opens or closes `group`. Its turn ends when the guard is dropped.
    pub(crate) async fn turn(&self, group: GroupId) -> tokio::sync::OwnedMutexGuard<()> {
        let turn = self.turns.lock().entry(group).or_default().clone();
        turn.lock_owned().await
    }

    /// Adds a replica that has started, perhaps again.
    pub(crate) fn open(&self, group: Arc<Group>) {
        let (mut lists, id) = (self.lists.write(), group.config.id);
        lists.moved.insert(id);
        lists.ending.remove(&id);
        lists.open.insert(id, group);
    }

    /// Takes `group` out of the groups in which this node takes part. Returns its replica, unless nothing or only remains are here.
    pub(crate) fn begin_ending(&self, group: GroupId) -> Option<Arc<Group>> {
        let mut lists = self.lists.write();
        if let Some(open) = lists.open.remove(&group) {
            lists.ending.insert(group, Some(open));
            lists.moved.insert(group);
        }
        lists.ending.get(&group).cloned().flatten()
    }

    /// Notes that the replica of `group`, which has stopped, never starts again.
    pub(crate) fn give_up(&self, group: GroupId) {
        self.lists.write().ending.insert(group, None);
    }

    /// Notes that nothing is left of `group`.
    pub(crate) fn end(&self, group: GroupId) {
        self.lists.write().ending.remove(&group);
    }
}
