//! Asking groups how far their stamps have got. They may be seconds ahead of the asker's wall clock.

use futures::future::try_join_all;
use tokio::time::Instant;

use crate::cluster::group::leader::Unconfirmed;
use crate::cluster::handle::Cluster;
use crate::cluster::message::archive::{ArchiveAnswer, ArchiveRequest, ClockMessage};
use crate::cluster::message::{DataAnswer, DataRequest, Refusal};
use crate::cluster::routing::{REQUEST_TIMEOUT, Routed};
use crate::replication::GroupId;
use crate::types::Hlc;

impl Cluster {
    /// A stamp above that of every write that these groups have acknowledged.
    pub(in crate::cluster) async fn stamp_after_writes(
        &self,
        groups: &[u32],
    ) -> Result<Hlc, Refusal> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let question = |group: &u32| ClockMessage { group: *group, deadline_millis: 0 };
        let questions: Vec<ClockMessage> = groups.iter().map(question).collect();
        let asked: Vec<_> = questions.iter().map(|one| self.route(one, deadline)).collect();
        Ok(Hlc(try_join_all(asked).await?.into_iter().max().unwrap_or_default()))
    }

    pub(super) async fn clock_as_leader(
        &self,
        group: u32,
        deadline: Instant,
    ) -> Result<u64, Refusal> {
        let leader = self.local_group(GroupId(group))?.lead()?;
        let stamp = leader.local.replica.next_hlc().0;
        leader.confirm(Unconfirmed::new(stamp), deadline).await
    }
}

impl Routed for ClockMessage {
    type Output = u64;

    fn group(&self) -> GroupId {
        GroupId(self.group)
    }

    async fn local(&self, cluster: &Cluster, deadline: Instant) -> Result<u64, Refusal> {
        cluster.clock_as_leader(self.group, deadline).await
    }

    fn request(&self, deadline_millis: u32) -> DataRequest {
        DataRequest::Archive(ArchiveRequest::Clock(Self { deadline_millis, ..*self }))
    }

    fn output(&self, answer: DataAnswer) -> Option<u64> {
        match answer {
            DataAnswer::Archive(ArchiveAnswer::Clock(stamp)) => Some(stamp),
            _ => None,
        }
    }
}
