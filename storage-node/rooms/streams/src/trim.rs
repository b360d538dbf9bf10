//! Removes stream records before the end of their retention, on an administrator's command, to free disk space.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{join_all, try_join_all};
use stator_admin_api::{TrimPreview, TrimPreviewRequest, TrimRequest, TrimResponse};
use stator_catalog::message::{DataAnswer, DataRequest, ReaderProgress, StreamAnswer, StreamAsk};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_kit::task::boxed;
use stator_model::error::{ApiError, ErrorCode};
use stator_replication::{GroupId, NodeId, PartitionId};
use stator_table::keys::StorageId;
use tokio::time::Instant;

use super::read::{message, unexpected};
use super::readers::losers;
use super::{StreamSource, Streams};

impl Streams {
    /// Returns the request that trims the streams of a table, and the readers that would lose records by it.
    ///
    /// # Errors
    /// If there is no such table with a stream, or a node runs a release that cannot trim.
    #[boxed]
    pub async fn preview_trim(
        &self,
        table_name: &str,
        TrimPreviewRequest { keep_seconds, is_deleted }: TrimPreviewRequest,
    ) -> Result<TrimPreview, ApiError> {
        self.cluster.barrier(Instant::now() + REQUEST_TIMEOUT).await?;
        let sources = self.streams(Some(table_name));
        let chosen = sources.iter().filter(|source| source.is_deleted == is_deleted);
        let storage_ids = BTreeSet::from_iter(chosen.map(|source| source.storage_id));
        if storage_ids.is_empty() {
            return Err(no_stream(table_name, is_deleted, !sources.is_empty()));
        }
        let before_millis =
            self.cluster.now_millis().saturating_sub(keep_seconds.saturating_mul(1_000));
        let mut reported = Vec::from_iter(storage_ids.iter().flat_map(|id| self.readers.of(*id)));
        let others = Vec::from_iter(self.cluster.other_nodes());
        let answers =
            join_all(others.iter().map(|node| self.readers_at(*node, &storage_ids))).await;
        let mut missing_nodes = Vec::new();
        for (node, answer) in others.into_iter().zip(answers) {
            match answer? {
                Some(readers) => reported.extend(readers),
                None => missing_nodes.push(self.cluster.name_of(node)),
            }
        }
        let state = self.cluster.catalog.current();
        let tables = state.tables_named(table_name).map(|table| &table.row);
        let global = tables
            .filter(|row| storage_ids.contains(&row.storage_id))
            .filter_map(|row| row.global());
        let members = global.flat_map(|global| &global.members);
        let regions = members
            .filter(|(region, member)| !member.is_removed && *region != self.cluster.region());
        let regions = regions.map(|(region, _)| region.clone()).collect();
        let storage_ids = storage_ids.into_iter().map(|id| id.0).collect();
        Ok(TrimPreview {
            request: TrimRequest { storage_ids, before_millis },
            readers: losers(reported, before_millis),
            regions,
            missing_nodes,
        })
    }

    /// Returns the readers that have called `node`. `None` if it does not answer.
    async fn readers_at(
        &self,
        node: NodeId,
        storage_ids: &BTreeSet<StorageId>,
    ) -> Result<Option<Vec<ReaderProgress>>, ApiError> {
        let (mut all, deadline) = (Vec::new(), Instant::now() + REQUEST_TIMEOUT / 2);
        for id in storage_ids {
            let answer = self.cluster.call(node, &DataRequest::StreamReaders(*id), deadline).await;
            let Ok(DataAnswer::StreamReaders(readers)) = answer else {
                let report = self.cluster.report_of(node).await.map(|report| report.node);
                return match report.filter(|node| node.version != env!("CARGO_PKG_VERSION")) {
                    Some(node) => Err(ApiError::validation(format!(
                        "The node {} runs version {}, which cannot trim streams. Finish the update first",
                        node.name, node.version
                    ))),
                    None => Ok(None),
                };
            };
            all.extend(readers);
        }
        Ok(Some(all))
    }

    /// Removes as many of the old records as a few seconds allow.
    ///
    /// # Errors
    /// A 500 if a partition has no leader.
    #[boxed]
    pub async fn trim_streams(
        &self,
        table_name: &str,
        TrimRequest { storage_ids, before_millis }: TrimRequest,
    ) -> Result<TrimResponse, ApiError> {
        self.cluster.barrier(Instant::now() + REQUEST_TIMEOUT).await?;
        let mut sources = self.streams(Some(table_name));
        sources.retain(|source| storage_ids.contains(&source.storage_id.0));
        let Some(any) = sources.first() else { return Err(no_stream(table_name, false, false)) };
        // All streams of a table share the records of its partitions.
        let mut by_group: BTreeMap<GroupId, BTreeSet<PartitionId>> = BTreeMap::new();
        for StreamSource { partitions, former, .. } in &sources {
            for partition in partitions.iter().chain(former.iter().map(|it| &it.partition)) {
                by_group.entry(partition.group_id).or_default().insert(partition.partition_id);
            }
        }
        let messages = Vec::from_iter(by_group.into_iter().map(|(group, partitions)| {
            message(any, group, Vec::from_iter(partitions), StreamAsk::Trim { before_millis })
        }));
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let routed = messages.iter().map(|message| self.cluster.route(message, deadline));
        let mut response = TrimResponse { removed_bytes: 0, is_complete: true };
        for answer in try_join_all(routed).await? {
            let StreamAnswer::Trimmed { removed_bytes, is_complete } = answer else {
                return Err(unexpected());
            };
            response.removed_bytes += removed_bytes;
            response.is_complete &= is_complete;
        }
        Ok(response)
    }
}

/// `has_other` says whether the opposite of `is_deleted` would have found a stream.
fn no_stream(table_name: &str, is_deleted: bool, has_other: bool) -> ApiError {
    let message = match (is_deleted, has_other) {
        (false, true) => format!("Only a deleted table named {table_name} has a stream"),
        (false, false) => format!("No table named {table_name} has a stream"),
        (true, _) => format!("No deleted table named {table_name} has a stream"),
    };
    ApiError::new(ErrorCode::ResourceNotFoundException, message)
}
