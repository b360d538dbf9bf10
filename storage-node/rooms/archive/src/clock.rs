//! Asks groups for their current timestamps, which may be seconds ahead of this node's wall clock.

use futures::future::try_join_all;
use stator_catalog::message::Refusal;
use stator_catalog::message::archive::ClockMessage;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_group::leader::Unconfirmed;
use stator_kit::task::boxed;
use stator_replication::GroupId;
use stator_types::Hlc;
use tokio::time::Instant;

use super::Archive;

impl Archive {
    /// A timestamp above that of every write that these groups have acknowledged.
    #[boxed]
    pub async fn timestamp_after_writes(&self, groups: &[GroupId]) -> Result<Hlc, Refusal> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let question = |group: &GroupId| ClockMessage { group: *group, deadline_millis: 0 };
        let questions: Vec<ClockMessage> = groups.iter().map(question).collect();
        let asked: Vec<_> = questions.iter().map(|one| self.cluster.route(one, deadline)).collect();
        Ok(Hlc(try_join_all(asked).await?.into_iter().max().unwrap_or_default()))
    }

    /// Returns a new timestamp of `group`, after confirming that this node still leads it.
    #[boxed]
    pub async fn clock_as_leader(&self, group: GroupId, deadline: Instant) -> Result<u64, Refusal> {
        let leader = self.cluster.local_group(group)?.lead()?;
        let stamp = leader.local.replica.next_hlc().0;
        leader.confirm(Unconfirmed::new(stamp), deadline).await
    }
}
