//! Answers the messages of other nodes: each kind goes to the room that does the work.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::message::archive::{ArchiveAnswer, ArchiveRequest};
use stator_catalog::message::figures::{FiguresAnswer, FiguresRequest};
use stator_catalog::message::finality::decode_request;
use stator_catalog::message::{DataAnswer, DataRequest, Refusal, encode};
use stator_core::routing::deadline_in;
use stator_encryption::sweep::Sweep;
use stator_kit::task::boxed;
use stator_replication::rpc::RpcError;
use stator_table::keys::{StorageId, storage_id_of};
use stator_throughput::admission::{ANY_TABLE, Kind};

use super::Database;

impl Database {
    /// Answers one message of another node. Malformed bytes are refused and never cause a panic.
    ///
    /// # Errors
    /// [`RpcError::Refused`] if the message cannot be read. Nothing was done then.
    #[boxed]
    pub async fn handle(self: Arc<Self>, payload: Bytes) -> Result<Bytes, RpcError> {
        let (stamp, request) =
            decode_request(&payload).map_err(|problem| RpcError::Refused(problem.to_string()))?;
        let stamps = &self.cluster.reach.stamps;
        if stamp.is_some_and(|stamp| !stamps.admit(stamp)) {
            return Ok(encode(&DataAnswer::StampRefused(stamps.reading())));
        }
        let class = class_of(&request);
        let work = pin!(async {
            match request {
                // The most frequent message does without the large future of all others.
                DataRequest::Write(ask) => {
                    self.items.write_for_router(ask).await.map(DataAnswer::Wrote)
                }
                other => Box::pin(self.dispatch(other)).await,
            }
        });
        let answer = match class {
            Class::Client(table, kind) => self.throughput.admission.pace(table, kind, work).await,
            Class::Job => self.throughput.admission.pace(ANY_TABLE, Kind::Job, work).await,
            Class::Control => work.await,
        };
        let answer = answer.unwrap_or_else(DataAnswer::Refused);
        Ok(encode(&if stamp.is_some() { answer } else { answer.unstamped() }))
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each kind of message")]
    pub(super) async fn dispatch(&self, request: DataRequest) -> Result<DataAnswer, Refusal> {
        let Self { cluster, items, tables, indexes, streams, backups, health, .. } = self;
        let Self { transactions, membership, formats, scrubber, .. } = self;
        let done = |()| DataAnswer::Done;
        match request {
            DataRequest::Write(ask) => items.write_for_router(ask).await.map(DataAnswer::Wrote),
            DataRequest::Writes(asks) => {
                Ok(DataAnswer::WroteEach(items.write_many_for_router(asks).await))
            }
            DataRequest::Read(ask) => items.read_for_router(ask).await.map(DataAnswer::Items),
            DataRequest::Page(ask) => items.page_for_router(ask).await.map(DataAnswer::Page),
            DataRequest::Control(ask) => {
                let deadline = deadline_in(ask.deadline_millis);
                self.control.control_as_leader(&ask, deadline).await.map(DataAnswer::Control)
            }
            DataRequest::Finalize(ask) => {
                let deadline = deadline_in(ask.deadline_millis);
                cluster.finalize_as_leader(&ask, deadline).await.map(DataAnswer::Finalized)
            }
            // A message has only one stamp, and `handle` has taken it.
            DataRequest::Stamped(_) => Err(Refusal::NotExecuted),
            DataRequest::Barrier { deadline_millis } => {
                let log_index = cluster.barrier_as_leader(deadline_in(deadline_millis)).await?;
                Ok(DataAnswer::Barrier { log_index })
            }
            DataRequest::NodeInfo => Ok(DataAnswer::NodeInfo(self.status.node_report_json())),
            DataRequest::Metrics => Ok(DataAnswer::Metrics(self.status.own_metrics())),
            DataRequest::DrainLeaders => {
                Ok(DataAnswer::Drained { moved_leaders: health.drain_leaders().await })
            }
            DataRequest::PauseWrites { millis } => {
                self.archive.pause_writes(deadline_in(millis)).await.map(done)
            }
            DataRequest::YieldLeader { group, to } => {
                health.yield_leader(group, to).await;
                Ok(DataAnswer::Done)
            }
            DataRequest::Retire { partitions } => {
                tables.retire_as_leader(&partitions).await.map(done)
            }
            DataRequest::Purge { partition, keep_streams, .. } => {
                let more = tables.purge_as_leader(&partition, keep_streams).await?;
                Ok(DataAnswer::Purged { more })
            }
            DataRequest::SetReaders(ask) => {
                let deadline = deadline_in(ask.deadline_millis);
                tables.set_readers_as_leader(&ask, deadline).await.map(done)
            }
            DataRequest::Transaction(ask) => Box::pin(transactions.transaction_for_router(ask))
                .await
                .map(DataAnswer::Transaction),
            DataRequest::Stream(ask) => {
                streams.stream_for_router(ask).await.map(DataAnswer::Stream)
            }
            DataRequest::StreamReaders(id) => Ok(DataAnswer::StreamReaders(streams.readers.of(id))),
            DataRequest::Feed(ask) => self.feed.read_as_leader(&ask).await.map(DataAnswer::Feed),
            DataRequest::Deliver(batch) => indexes.take_index_batch(batch).await.map(done),
            DataRequest::Backfill(ask) => {
                indexes.backfill_as_leader(&ask).await.map(DataAnswer::Backfilled)
            }
            DataRequest::Throughput(ask) => {
                self.throughput.share_as_leader(&ask).map(DataAnswer::Shares)
            }
            DataRequest::DemandFormats { level, deadline_millis } => formats
                .demand_formats_as_leader(level, deadline_in(deadline_millis))
                .await
                .map(done),
            DataRequest::TableSizes => Ok(DataAnswer::TableSizes(self.sizes.table_sizes())),
            DataRequest::Consumption => Ok(DataAnswer::Consumption(self.auto_scaler.reading())),
            DataRequest::Load(ask) => {
                let deadline = deadline_in(ask.deadline_millis);
                backups.load_as_leader(&ask, deadline).await.map(DataAnswer::Loaded)
            }
            DataRequest::Count(ask) => {
                let deadline = deadline_in(ask.deadline_millis);
                backups.count_as_leader(&ask, deadline).await.map(DataAnswer::Counted)
            }
            DataRequest::Compare(ask) => {
                backups.compare_as_leader(ask, deadline_in(ask.deadline_millis)).await.map(done)
            }
            DataRequest::Members { group, deadline_millis } => {
                membership.members_for_router(group, deadline_millis).await.map(DataAnswer::Members)
            }
            DataRequest::Reshape(ask) => {
                let deadline = deadline_in(ask.deadline_millis);
                self.reshape.reshape_as_leader(&ask, deadline).await.map(DataAnswer::Reshape)
            }
            DataRequest::Sweep(ask) => {
                self.encryption.sweep_as_leader(&ask, Sweep::Encrypt).await.map(DataAnswer::Swept)
            }
            DataRequest::Compress(ask) => {
                self.encryption.sweep_as_leader(&ask, Sweep::Compress).await.map(DataAnswer::Swept)
            }
            DataRequest::GroupSizes(group) => {
                self.sizes.sizes_as_leader(group).map(DataAnswer::TableSizes)
            }
            DataRequest::LoadPart(ask) => {
                Ok(DataAnswer::PartLoaded(Arc::clone(backups).load_for_leader(ask).await))
            }
            DataRequest::Search(ask) => {
                self.vectors.search_for_router(ask).await.map(DataAnswer::Searched)
            }
            DataRequest::Carry(ask) => self.global.serve_as_delegate(ask).await,
            DataRequest::DataKey(id) => self.encryption.key_for_peer(id).map(DataAnswer::DataKey),
            DataRequest::Figures(ask) => Box::pin(self.figures_for_peer(ask)).await,
            DataRequest::ScalingUpdate(id) => {
                Ok(DataAnswer::ScalingUpdate(self.global.scaling_updates.get(id)))
            }
            DataRequest::RegionCall(call) => {
                Ok(DataAnswer::RegionCall(self.global.call_for_peer(call).await))
            }
            DataRequest::Scrub(ask) => scrubber.scrub_for_peer(ask).await.map(DataAnswer::Scrub),
            DataRequest::Store(ask) => Box::pin(backups.store_for_router(ask)).await.map(done),
            DataRequest::Global(ask) => {
                Box::pin(self.global.answer_as_leader(ask)).await.map(DataAnswer::Global)
            }
            DataRequest::Archive(ask) => {
                Box::pin(self.archive_for_router(ask)).await.map(DataAnswer::Archive)
            }
        }
    }

    async fn figures_for_peer(&self, request: FiguresRequest) -> Result<DataAnswer, Refusal> {
        let done = |()| DataAnswer::Done;
        match request {
            FiguresRequest::HotKeys(ask) => {
                let rules = self.throughput.hot_keys.counted(ask).await;
                Ok(DataAnswer::Figures(FiguresAnswer::HotKeys(rules)))
            }
            FiguresRequest::Activity(storage_ids) => {
                let (seconds, counts) = self.throughput.activity.counted(&storage_ids);
                Ok(DataAnswer::Figures(FiguresAnswer::Activity { seconds, counts }))
            }
            FiguresRequest::SaveUsage => self.usage.save_with_sizes().await.map(done),
            FiguresRequest::BookUsage { booking, deadline_millis } => {
                self.usage.book_as_leader(&booking, deadline_in(deadline_millis)).await.map(done)
            }
            FiguresRequest::Collection(ask) => {
                let (bytes, is_complete) = self.items.collection_as_leader(&ask).await?;
                Ok(DataAnswer::Figures(FiguresAnswer::Collection { bytes, is_complete }))
            }
        }
    }

    async fn archive_for_router(&self, request: ArchiveRequest) -> Result<ArchiveAnswer, Refusal> {
        match request {
            ArchiveRequest::SetReaders(mut message, archive) => {
                message.readers.archive = Some(archive);
                let deadline = deadline_in(message.deadline_millis);
                self.tables.set_readers_as_leader(&message, deadline).await?;
                Ok(ArchiveAnswer::ReadersSet)
            }
            ArchiveRequest::Progress(message) | ArchiveRequest::Advance(message) => {
                let follows_group = matches!(request, ArchiveRequest::Advance(_));
                let deadline = deadline_in(message.deadline_millis);
                self.archive
                    .progress_as_leader(message, follows_group, deadline)
                    .await
                    .map(ArchiveAnswer::Progress)
            }
            ArchiveRequest::Copy(message) => {
                let deadline = deadline_in(message.deadline_millis);
                self.archive.copy_as_leader(&message, deadline).await.map(ArchiveAnswer::Copy)
            }
            ArchiveRequest::Load(message, origins) => {
                let message = message.with_origins(origins);
                let deadline = deadline_in(message.deadline_millis);
                self.backups.load_as_leader(&message, deadline).await.map(ArchiveAnswer::Loaded)
            }
            ArchiveRequest::Clock(message) => {
                let deadline = deadline_in(message.deadline_millis);
                self.archive
                    .clock_as_leader(message.group, deadline)
                    .await
                    .map(ArchiveAnswer::Clock)
            }
        }
    }
}

/// How a message shares the processors (ADR 0103).
enum Class {
    /// A client's request that another node has admitted. It takes turns with the other requests of its table and kind.
    Client(StorageId, Kind),
    /// A batch of background work. All of them together take turns as one table does.
    Job,
    /// It is small, or other requests wait for it. It never waits for a turn.
    Control,
}

/// It has no catch-all arm, so that a new message must choose its class.
fn class_of(request: &DataRequest) -> Class {
    match request {
        DataRequest::Write(ask) => Class::Client(ask.route.storage_id, Kind::Write),
        DataRequest::Writes(asks) => {
            Class::Client(asks.first().map_or(ANY_TABLE, |ask| ask.route.storage_id), Kind::Write)
        }
        DataRequest::Read(ask) => {
            let table = ask.keys.first().and_then(|(_, key)| storage_id_of(key));
            Class::Client(table.unwrap_or(ANY_TABLE), Kind::Read)
        }
        DataRequest::Page(ask) => Class::Client(ask.route.storage_id, Kind::Query),
        DataRequest::Stream(_) => Class::Client(ANY_TABLE, Kind::Stream),
        DataRequest::Transaction(_) => Class::Client(ANY_TABLE, Kind::TransactWrite),
        // A search runs on other threads, where the room `vectors` lets the tables take turns.
        DataRequest::Search(_)
        | DataRequest::Deliver(_)
        | DataRequest::Backfill(_)
        | DataRequest::Load(_)
        | DataRequest::LoadPart(_)
        | DataRequest::Count(_)
        | DataRequest::Compare(_)
        | DataRequest::Purge { .. }
        | DataRequest::Reshape(_)
        | DataRequest::Sweep(_)
        | DataRequest::Compress(_)
        | DataRequest::Scrub(_)
        | DataRequest::Store(_)
        | DataRequest::Archive(_)
        | DataRequest::Carry(_)
        | DataRequest::Global(_)
        | DataRequest::RegionCall(_) => Class::Job,
        DataRequest::Control(_)
        | DataRequest::Finalize(_)
        | DataRequest::Stamped(_)
        | DataRequest::Barrier { .. }
        | DataRequest::NodeInfo
        | DataRequest::Metrics
        | DataRequest::DrainLeaders
        | DataRequest::PauseWrites { .. }
        | DataRequest::YieldLeader { .. }
        | DataRequest::Retire { .. }
        | DataRequest::SetReaders(_)
        | DataRequest::StreamReaders(_)
        | DataRequest::Feed(_)
        | DataRequest::Throughput(_)
        | DataRequest::DemandFormats { .. }
        | DataRequest::TableSizes
        | DataRequest::Consumption
        | DataRequest::Members { .. }
        | DataRequest::GroupSizes(_)
        | DataRequest::DataKey(_)
        | DataRequest::Figures(_)
        | DataRequest::ScalingUpdate(_) => Class::Control,
    }
}
