//! Answers the messages of other nodes: each kind goes to the room that does the work.

use std::sync::Arc;

use bytes::Bytes;

use crate::cluster::handle::Cluster;
use crate::cluster::message::{DataAnswer, DataRequest, Refusal, decode, encode};
use crate::cluster::routing::deadline_in;
use crate::replication::{GroupId, NodeId};
use crate::rpc::RpcError;

impl Cluster {
    /// Answers one message of another node. Malformed bytes are refused and never cause a panic.
    ///
    /// # Errors
    /// [`RpcError::Refused`] if the message cannot be read. Nothing was done then.
    pub async fn handle(self: Arc<Self>, payload: Bytes) -> Result<Bytes, RpcError> {
        let request: DataRequest =
            decode(&payload).map_err(|problem| RpcError::Refused(problem.to_string()))?;
        let answer = self.answer(request).await.unwrap_or_else(DataAnswer::Refused);
        Ok(encode(&answer))
    }

    async fn answer(&self, request: DataRequest) -> Result<DataAnswer, Refusal> {
        let done = |()| DataAnswer::Done;
        match request {
            DataRequest::Write(message) => {
                self.write_for_router(message).await.map(DataAnswer::Written)
            }
            DataRequest::Read(message) => {
                self.read_for_router(message).await.map(DataAnswer::Items)
            }
            DataRequest::Page(message) => self.page_for_router(message).await.map(DataAnswer::Page),
            DataRequest::Control(message) => {
                let deadline = deadline_in(message.deadline_millis);
                self.control_as_leader(&message, deadline).await.map(DataAnswer::Control)
            }
            DataRequest::Barrier { deadline_millis } => {
                let log_index = self.barrier_as_leader(deadline_in(deadline_millis)).await?;
                Ok(DataAnswer::Barrier { log_index })
            }
            DataRequest::NodeInfo => Ok(DataAnswer::NodeInfo(self.node_report_json())),
            DataRequest::Metrics => Ok(DataAnswer::Metrics(self.own_metrics())),
            DataRequest::DrainLeaders => {
                Ok(DataAnswer::Drained { moved_leaders: self.drain_leaders().await })
            }
            DataRequest::YieldLeader { group, to } => {
                self.yield_leader(GroupId(group), NodeId(to)).await;
                Ok(DataAnswer::Done)
            }
            DataRequest::Retire { partitions } => {
                self.retire_as_leader(&partitions).await.map(done)
            }
            DataRequest::Purge { partition, keep_streams, .. } => {
                let more = self.purge_as_leader(&partition, keep_streams).await?;
                Ok(DataAnswer::Purged { more })
            }
            DataRequest::SetReaders(message) => {
                let deadline = deadline_in(message.deadline_millis);
                self.set_readers_as_leader(&message, deadline).await.map(done)
            }
            DataRequest::Transaction(request) => {
                Box::pin(self.transaction_for_router(request)).await.map(DataAnswer::Transaction)
            }
            DataRequest::Stream(ask) => self.stream_for_router(ask).await.map(DataAnswer::Stream),
            DataRequest::Deliver(parcel) => self.take_parcel(parcel).await.map(done),
            DataRequest::Backfill(message) => {
                self.backfill_as_leader(&message).await.map(DataAnswer::Backfilled)
            }
            DataRequest::Throughput(message) => {
                self.share_as_leader(&message).map(DataAnswer::Shares)
            }
            DataRequest::DemandFormats { level, deadline_millis } => {
                self.demand_formats_as_leader(level, deadline_in(deadline_millis)).await.map(done)
            }
            DataRequest::TableSizes => Ok(DataAnswer::TableSizes(self.table_sizes())),
            DataRequest::Load(message) => {
                let deadline = deadline_in(message.deadline_millis);
                self.load_as_leader(&message, deadline).await.map(DataAnswer::Loaded)
            }
            DataRequest::Count(message) => {
                let deadline = deadline_in(message.deadline_millis);
                self.count_as_leader(&message, deadline).await.map(DataAnswer::Counted)
            }
            DataRequest::Compare(message) => {
                self.compare_as_leader(message, deadline_in(message.deadline_millis)).await?;
                Ok(DataAnswer::Done)
            }
            DataRequest::Members { group, deadline_millis } => {
                self.members_for_router(group, deadline_millis).await.map(DataAnswer::Members)
            }
            DataRequest::Reshape(message) => {
                let deadline = deadline_in(message.deadline_millis);
                self.reshape_as_leader(&message, deadline).await.map(DataAnswer::Reshape)
            }
            DataRequest::Scrub(ask) => self.scrub_for_peer(ask).await.map(DataAnswer::Scrub),
            DataRequest::Store(message) => Box::pin(self.store_for_router(message)).await.map(done),
            DataRequest::Archive(request) => {
                Box::pin(self.archive_for_router(request)).await.map(DataAnswer::Archive)
            }
        }
    }
}
