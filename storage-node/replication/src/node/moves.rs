//! Groups that come to this node and leave it while it runs.
//!
//! A replica ends in steps. A crash between any two of them leaves either the whole replica, or remains of which the next start
//! knows:
//!
//! 1. The replica answers nobody any more. Raft stops, and so does everything else that writes to the group's data.
//! 2. The caller makes sure that nobody counts on the replica. Until now the group's leader could take it back, and learn from it how
//!    far its log is. If that may have happened, the replica starts again with its data and its log.
//! 3. The volume says that the group is ending, and which rows of the engine belong to it. From here on, nobody starts this replica
//!    again.
//! 4. The log forgets the group's entries. The node's last vote stays, and so does the position of the last entry: if the group comes
//!    back, the node must not vote as if it had never had these entries.
//! 5. The rows are removed, and the files of received snapshots.
//! 6. The volume says that the group is gone.

use std::future::{Future, ready};
use std::io;
use std::sync::Arc;

use stator_kit::task::boxed;
use tokio::time::Instant;

use super::groups::Group;
use super::removal::remove;
use super::start::GroupState;
use super::{Replication, StartError};
use crate::entry::LogPosition;
use crate::group::GroupHandle;
use crate::ids::GroupId;
use crate::resources::Resources;
use crate::snapshot::install::remove_received;
use crate::snapshot::ranges_of;
use crate::state::presence::Presence;
use crate::state::rows::{AppliedState, Installing};
use crate::{GroupConfig, OwnedRange};

impl Replication {
    /// Starts this node's replica of a group that has begun elsewhere. It is empty, and the group's leader fills it. Returns the handle
    /// to a group that is here already. Remains of an earlier replica are removed before.
    ///
    /// # Cancel safety
    /// The replica starts even when the future is dropped.
    ///
    /// # Errors
    /// [`StartError`]. The next start of the node may have the group all the same.
    #[boxed]
    pub async fn open_group(&self, config: GroupConfig) -> Result<GroupHandle, StartError> {
        let (replication, id) = (self.clone(), config.id);
        let opened = async move {
            if let Some(handle) = replication.group(id) {
                return Ok(handle);
            }
            // A replica that has only stopped is not known to be left out.
            match replication.end(id, ready(false)).await? {
                Some(handle) => Ok(handle),
                None => replication.begin(config).await,
            }
        };
        self.in_turn("open group", id, opened).await
    }

    /// Ends this node's replica of a group, and removes its data. Does nothing for a group that is not here.
    ///
    /// `is_left_out` says whether the group has committed members without this node, and will not get it back before the replica is
    /// gone. It runs when the replica has stopped, and not at all for one that had ended before. If it says no, the replica starts again
    /// with its data, and its new handle is returned.
    ///
    /// # Cancel safety
    /// The replica ends, or starts again, even when the future is dropped.
    ///
    /// # Errors
    /// [`StartError`]. Another call goes on with it, and so does the next start of the node.
    #[boxed]
    pub async fn close_group(
        &self,
        group: GroupId,
        is_left_out: impl Future<Output = bool> + Send + 'static,
    ) -> Result<Option<GroupHandle>, StartError> {
        let replication = self.clone();
        let closed = async move { replication.end(group, is_left_out).await };
        self.in_turn("close group", group, closed).await
    }

    /// Removes in the background what is left of groups that had ended before this start.
    pub(crate) fn remove_remains(&self) {
        for group in self.groups.remains() {
            let replication = self.clone();
            self.starter.resources.owner.spawn("remove remains", async move {
                let _turn = replication.groups.turn(group).await;
                // The group may have come back before this turn.
                if let Err(error) = replication.clear_away(group).await {
                    tracing::warn!(%group, %error, "cannot delete the leftover data of a removed replica");
                }
            });
        }
    }

    /// Runs `work` to its end when nobody else opens or closes `group`.
    async fn in_turn<T: Send + 'static>(
        &self,
        name: &'static str,
        group: GroupId,
        work: impl Future<Output = Result<T, StartError>> + Send + 'static,
    ) -> Result<T, StartError> {
        let groups = self.groups.clone();
        let done = self.starter.resources.owner.spawn_with_result(name, async move {
            let _turn = groups.turn(group).await;
            work.await
        });
        done.await.unwrap_or_else(|_| Err(StartError::State { group, source: stopping() }))
    }

    async fn begin(&self, config: GroupConfig) -> Result<GroupHandle, StartError> {
        let (id, started) = (config.id, Instant::now());
        let resources = &self.starter.resources;
        let note = move |resources: &Resources| {
            Presence::Here.write(&*resources.engine, id).map_err(io::Error::other)
        };
        resources.run_blocking("note group", id, note).await?;
        resources.checkpoint.add(id);
        let handle = self.start_replica(config, started).await?;
        tracing::info!(group = %id, "added a replica to this node");
        Ok(handle)
    }

    async fn start_replica(
        &self,
        config: GroupConfig,
        started: Instant,
    ) -> Result<GroupHandle, StartError> {
        let state = GroupState::open(&self.starter.resources, config.id).await?;
        let group = Arc::new(self.starter.start_group(config, state, started).await?);
        let handle = group.handle.clone();
        self.groups.open(group);
        Ok(handle)
    }

    /// Takes the steps of the module head, as far as they were not taken before. Returns the replica if it has started again instead.
    async fn end(
        &self,
        id: GroupId,
        is_left_out: impl Future<Output = bool> + Send,
    ) -> Result<Option<GroupHandle>, StartError> {
        if let Some(replica) = self.groups.begin_ending(id) {
            replica.stop().await;
            let token = self.starter.resources.owner.token();
            let is_left_out = tokio::select! {
                biased;
                // The next start finds the whole replica.
                () = token.cancelled() => {
                    return Err(StartError::State { group: id, source: stopping() });
                }
                is_left_out = is_left_out => is_left_out,
            };
            if !is_left_out {
                return self.start_again(&replica).await.map(Some);
            }
            self.groups.give_up(id);
        }
        self.clear_away(id).await?;
        Ok(None)
    }

    /// Starts a replica that has stopped, with its data and its log as they are.
    async fn start_again(&self, stopped: &Group) -> Result<GroupHandle, StartError> {
        let (id, started) = (stopped.config.id, Instant::now());
        self.starter.keeper.group(id).sync().await.map_err(StartError::Log)?;
        let handle = self.start_replica(stopped.config.clone(), started).await?;
        tracing::info!(group = %id, "restarted a stopped replica, which stays on this node");
        Ok(handle)
    }

    /// Removes what is left of a replica that never starts again.
    async fn clear_away(&self, id: GroupId) -> Result<(), StartError> {
        if !self.groups.remains().contains(&id) {
            return Ok(());
        }
        let resources = &self.starter.resources;
        resources.checkpoint.remove(id);
        let mark = move |resources: &Resources| Remains::mark(resources, id);
        let Remains { ranges, applied } = resources.run_blocking("mark group", id, mark).await?;
        self.starter.keeper.group(id).end(applied).await.map_err(StartError::Log)?;
        let clear = move |resources: &Resources| clear(resources, id, &ranges);
        resources.run_blocking("remove group", id, clear).await?;
        self.groups.end(id);
        tracing::info!(group = %id, "removed a replica from this node");
        Ok(())
    }
}

impl Group {
    /// Ends everything that reads or writes the replica by itself.
    async fn stop(&self) {
        let progress = self.handle.progress();
        progress.set_ended();
        self.server.inbox.close();
        if let Err(error) = self.handle.raft().shutdown().await {
            tracing::warn!(group = %self.config.id, %error, "a group did not stop cleanly");
        }
        progress.writers_gone().await;
        self.handle.outbox().end_all();
    }
}

impl Resources {
    /// Runs work on the disk for `group`, off the threads that carry heartbeats.
    async fn run_blocking<T: Send + 'static>(
        &self,
        name: &'static str,
        group: GroupId,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> Result<T, StartError> {
        let resources = self.clone();
        let done = self.execution.run_blocking(&self.owner, name, move || work(&resources)).await;
        done.unwrap_or_else(|| Err(stopping()))
            .map_err(|source| StartError::State { group, source })
    }
}

/// What is left of a replica that has stopped.
struct Remains {
    ranges: Vec<OwnedRange>,
    /// The last entry applied.
    applied: Option<LogPosition>,
}

impl Remains {
    /// Notes durably that `group` is ending, unless an earlier attempt has noted it.
    fn mark(resources: &Resources, group: GroupId) -> io::Result<Self> {
        let view = resources.engine.snapshot();
        let applied = AppliedState::read(&*view, group).map_err(io::Error::other)?;
        let applied = applied.and_then(|state| state.applied);
        // The rows from which the ranges follow may be gone already.
        let known = Presence::read(&*view, group).map_err(io::Error::other)?;
        if let Some(Presence::Ending(ranges)) = known {
            return Ok(Self { ranges, applied });
        }
        if Installing::read(&*view, group).map_err(io::Error::other)?.is_some() {
            return Err(io::Error::other("a snapshot was only partly installed"));
        }
        let ranges = ranges_of(&*view, &*resources.data, group).map_err(io::Error::other)?;
        drop(view);
        let ending = Presence::Ending(ranges.clone());
        ending.write(&*resources.engine, group).map_err(io::Error::other)?;
        Ok(Self { ranges, applied })
    }
}

/// Removes everything in `ranges` and the received snapshots of `group`. Then the group is gone.
fn clear(resources: &Resources, group: GroupId, ranges: &[OwnedRange]) -> io::Result<()> {
    let token = resources.owner.token();
    let is_done = remove(&*resources.engine, ranges, || token.is_cancelled());
    if !is_done.map_err(io::Error::other)? {
        return Err(stopping());
    }
    remove_received(&*resources.directory, group)?;
    resources.directory.sync()?;
    Presence::Gone.write(&*resources.engine, group).map_err(io::Error::other)
}

fn stopping() -> io::Error {
    io::Error::other("the node is stopping")
}

#[cfg(test)]
mod tests;
