//! Making sure that this node's catalog is the newest.
//!
//! The leader of the meta group confirms itself and names its log index, and the requester waits until it has applied that much.
//! Requests need this only if a table or a partition is not where they expect it.

use stator_catalog::message::Refusal;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::GroupId;
use tokio::time::{Instant, timeout_at};

use super::calls::Barrier;
use crate::Cluster;

impl Cluster {
    /// Waits until this node's catalog holds every change that was acknowledged before the call.
    ///
    /// # Errors
    /// A 500 if no leader of the meta group answers before the deadline.
    #[boxed]
    pub async fn barrier(&self, deadline: Instant) -> Result<(), ApiError> {
        let log_index = self.route(&Barrier, deadline).await?;
        let late = || ApiError::timed_out("the catalog of this node did not catch up in time");
        let meta = self.groups.get(GroupId::META).ok_or_else(late)?;
        let mut applied = meta.replica.applied();
        timeout_at(deadline, applied.wait_for(|index| *index >= log_index))
            .await
            .map_err(|_| late())?
            .map_err(|_| late())?;
        self.catalog.refresh().map_err(|problem| {
            tracing::error!(%problem, "the catalog cannot be read");
            late()
        })
    }

    /// [`Cluster::barrier`] for a leader, whose caller repeats the request.
    ///
    /// # Errors
    /// [`Refusal::NotExecuted`].
    #[boxed]
    pub async fn catch_up(&self, deadline: Instant) -> Result<(), Refusal> {
        self.barrier(deadline).await.map_err(|_| Refusal::NotExecuted)
    }

    /// The log index to wait for, as the leader of the meta group.
    #[boxed]
    pub async fn barrier_as_leader(&self, deadline: Instant) -> Result<u64, Refusal> {
        let meta = self.local_group(GroupId::META)?;
        meta.replica.read_index(deadline).await?;
        Ok(*meta.replica.applied().borrow())
    }
}
