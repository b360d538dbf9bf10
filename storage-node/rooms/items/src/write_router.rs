//! The router's side of a write of one item: it names the write, sends it to the leader of the
//! item's group, and makes the answer final.

use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::life::Need;
use stator_catalog::message::finality::FinalizeMessage;
use stator_catalog::message::{
    DataAnswer, DataRequest, Refusal, WriteMessage, WriteOutcome, Written,
};
use stator_catalog::rows::PartitionRow;
use stator_core::Cluster;
use stator_core::routing::finality::{ClientWrite, EarlierAttempts, NamedCall, WriteError};
use stator_core::routing::{RouteError, Routed};
use stator_group::outcome::Outcome as _;
use stator_group::requests::located;
use stator_model::error::ApiError;
use stator_replication::{GroupId, RequestId};
use stator_table::keys::{StorageId, item_key};
use tokio::time::Instant;

use super::Items;
use super::write::{ItemWrite, LedWrite};
use super::write_message::to_message;

const VALUES_GONE: &str = "An earlier attempt of this write has taken effect, but the attributes that it returned are no longer stored";

/// A write that has succeeded.
#[derive(Debug, Clone)]
pub struct Acknowledged {
    /// What the client is told.
    pub outcome: WriteOutcome,
    /// Whether an earlier attempt may have produced `outcome`. Other writes may then lie between.
    pub is_repeated: bool,
    /// The timestamp of the change, if this attempt has made one.
    pub version: Option<u64>,
}

/// A write on its way to the leader of the item's group.
pub(super) struct RoutedWrite<'a> {
    items: &'a Items,
    write: &'a ItemWrite,
    /// By the newest catalog that the router has seen.
    table: Arc<Table>,
    partition: PartitionRow,
    /// Identifies the write in all its attempts, so that it takes effect at most once.
    request_id: RequestId,
}

impl Items {
    /// Writes one item.
    ///
    /// # Errors
    /// The caller's error, or a 500: the outcome is then unknown.
    ///
    /// # Cancel safety
    /// A write that reached the log runs to its end even if the future is dropped.
    pub async fn write(
        &self,
        write: &ItemWrite,
        deadline: Instant,
    ) -> Result<WriteOutcome, ApiError> {
        Ok(self.write_for(None, write, deadline).await?.outcome)
    }

    /// As [`Self::write`]. Of all attempts of a named `call`, at most one takes effect.
    pub async fn write_for(
        &self,
        call: Option<NamedCall>,
        write: &ItemWrite,
        deadline: Instant,
    ) -> Result<Acknowledged, WriteError> {
        let mut routed = self.routed(call, write).map_err(WriteError::Final)?;
        let earlier = EarlierAttempts::of(call);
        let written = self.cluster.write_finally(&mut routed, earlier, deadline).await?;
        acknowledge(call, written)
    }

    /// Gives a write its request id, and finds its partition.
    pub(super) fn routed<'a>(
        &'a self,
        call: Option<NamedCall>,
        write: &'a ItemWrite,
    ) -> Result<RoutedWrite<'a>, ApiError> {
        let table = Arc::clone(&write.table);
        let partition = table.partition_for(&write.key)?.clone();
        let request_id = match call {
            Some(call) => {
                let id = call.request_id(&item_key(table.storage_id(), &write.key));
                located(id, table.storage_id(), write.key.partition_hash())
            }
            None => self.cluster.request_id(),
        };
        Ok(RoutedWrite { items: self, write, table, partition, request_id })
    }
}

/// Turns a final answer into the caller's.
pub(super) fn acknowledge(
    call: Option<NamedCall>,
    written: Written,
) -> Result<Acknowledged, WriteError> {
    let is_repeated = matches!(written, Written::Repeated(_) | Written::Unspecified(_));
    let version = if let Written::Changed(_, version) = written { Some(version) } else { None };
    let outcome = match written.into_outcome() {
        Ok(outcome) => outcome,
        Err(_) if call.is_some_and(|call| !call.needs_values) => WriteOutcome::default(),
        Err(_) => return Err(WriteError::Unknown(ApiError::internal(VALUES_GONE))),
    };
    Ok(Acknowledged { outcome, is_repeated, version })
}

impl RoutedWrite<'_> {
    pub(super) fn message(&self, deadline_millis: u32) -> WriteMessage {
        let message = to_message(self.write, &self.table, &self.partition);
        WriteMessage { request_id: self.request_id, deadline_millis, ..message }
    }

    fn stored_key(&self) -> Bytes {
        Bytes::from(self.table.stored_key(&self.partition, &self.write.key))
    }

    /// Routes the write by a newer version of its table.
    fn reroute(&mut self, table: Arc<Table>) -> Result<(), ApiError> {
        self.partition = table.partition_for(&self.write.key)?.clone();
        self.table = table;
        Ok(())
    }
}

impl ClientWrite for RoutedWrite<'_> {
    type Output = Written;

    async fn send(
        &mut self,
        is_unknown: &mut bool,
        deadline: Instant,
    ) -> Result<Written, ApiError> {
        let cluster = &*self.items.cluster;
        let need = Need::of_write(&self.write.operation);
        loop {
            if self.table.check_serves(need).is_err() {
                let table = cluster.reconsider(&self.table, need, deadline).await?;
                self.reroute(table)?;
            }
            match cluster.route_on(&*self, deadline, is_unknown).await {
                Ok(written) => return Ok(written),
                Err(RouteError::Api(error)) => return Err(error),
                Err(RouteError::Stale) => {
                    let table = cluster.renewed(&self.table, deadline).await?;
                    self.reroute(table)?;
                }
            }
        }
    }

    fn unlogged(written: &Written) -> Option<Bytes> {
        match written {
            Written::Changed(..) | Written::Repeated(_) => None,
            // A group stores returned attributes only encrypted, which the router does not do. An
            // empty outcome says that the write has succeeded.
            Written::Unchanged(outcome) | Written::Unspecified(outcome) => {
                Some(if outcome.attributes.is_some() { Bytes::new() } else { outcome.remember() })
            }
        }
    }

    fn finalizer(&self, outcome: Bytes) -> Option<FinalizeMessage> {
        Some(FinalizeMessage {
            group: self.partition.group_id,
            request_id: self.request_id,
            item: Some((self.partition.partition_id, self.stored_key())),
            outcome,
            deadline_millis: 0,
        })
    }
}

impl Routed for RoutedWrite<'_> {
    type Output = Written;

    fn group(&self) -> GroupId {
        self.partition.group_id
    }

    fn tables(&self) -> Vec<StorageId> {
        vec![self.table.storage_id()]
    }

    async fn local(&self, _: &Cluster, deadline: Instant) -> Result<Written, Refusal> {
        let write = LedWrite {
            table: &self.table,
            partition: &self.partition,
            key: self.stored_key(),
            request_id: self.request_id,
            operation: &self.write.operation,
        };
        self.items.write_as_leader(write, deadline).await
    }

    fn request(&self, deadline_millis: u32) -> DataRequest {
        DataRequest::Write(self.message(deadline_millis))
    }

    fn output(&self, answer: DataAnswer) -> Option<Written> {
        match answer {
            DataAnswer::Wrote(written) => Some(written),
            DataAnswer::Written(outcome) => Some(Written::Unspecified(outcome)),
            _ => None,
        }
    }
}
