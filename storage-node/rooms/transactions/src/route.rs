//! The router's side of transactions, and how each message finds its leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use stator_catalog::Table;
use stator_catalog::life::Need;
use stator_catalog::message::transactions::{
    ActionMessage, RunMessage, TransactWritten, TransactionAnswer, TransactionRequest,
};
use stator_catalog::message::{DataAnswer, DataRequest, Refusal};
use stator_core::Cluster;
use stator_core::routing::{RouteError, Routed};
use stator_items::write_message::to_message;
use stator_kit::task::boxed;
use stator_model::capacity::write_units;
use stator_model::error::ApiError;
use stator_replication::GroupId;
use stator_table::keys::StorageId;
use tokio::time::Instant;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use super::{TransactAction, TransactWrite, Transactions};

impl Transactions {
    /// Makes all changes of a transaction, or none.
    ///
    /// # Errors
    /// TransactionCanceledException with a reason for each action, the errors of tokens, or a 500 at the deadline: the
    /// outcome is then unknown.
    ///
    /// # Cancel safety
    /// A transaction that reached its coordinator runs to its end even if the future is dropped.
    #[boxed]
    pub async fn transact_write(
        &self,
        request: &TransactWrite,
        deadline: Instant,
    ) -> Result<TransactWritten, ApiError> {
        let writes = || request.actions.iter().map(|action| &action.write);
        self.items.await_disks(writes(), deadline).await?;
        let mut request_id = self.cluster.request_id();
        let (mut record, fingerprint) = match &request.token {
            Some(token) => (record_of_token(&token.token), token.fingerprint),
            None => (request_id.0, 0),
        };
        let mut tables: Vec<Arc<Table>> =
            request.actions.iter().map(|action| Arc::clone(&action.write.table)).collect();
        // The same for all attempts, even if items move: only this group knows whether an earlier one has happened.
        let mut coordinator = request.token.as_ref().and_then(|_| self.group_of_token(record));
        let mut unknown = false;
        loop {
            // After an attempt with an unknown outcome, only the coordinator can refuse.
            for (action, table) in request.actions.iter().zip(&mut tables).filter(|_| !unknown) {
                let need = Need::of_write(&action.write.operation);
                if table.check_serves(need).is_err() {
                    *table = self.cluster.reconsider(table, need, deadline).await?;
                }
            }
            let actions = messages(&request.actions, &tables)?;
            // If surely none has, the request begins anew without a group that is ending. The group of a token never is.
            if !unknown
                && coordinator.is_some_and(|id| self.cluster.catalog.current().ending.contains(&id))
            {
                // The attempts of one record are ordered by the terms of one group.
                request_id = self.cluster.request_id();
                (record, coordinator) = (request_id.0, None);
            }
            coordinator =
                coordinator.or_else(|| actions.first().map(|action| action.write.route.group_id));
            let message = Arc::new(RunMessage {
                request_id,
                record,
                fingerprint,
                coordinator: coordinator.unwrap_or(GroupId::META),
                actions,
                deadline_millis: 0,
            });
            let routed = RoutedRun { transactions: self, message };
            match Box::pin(self.cluster.route_on(&routed, deadline, &mut unknown)).await {
                Ok(written) => {
                    for (write, charge) in writes().zip(&written.charges) {
                        self.items.charge_disks(write, write_units(charge.size_bytes as usize, 0));
                    }
                    return Ok(written);
                }
                Err(RouteError::Api(error)) => return Err(error),
                Err(RouteError::Stale) => {
                    let mut renewed = BTreeMap::new();
                    for table in &mut tables {
                        *table = self.cluster.renewed_once(&mut renewed, table, deadline).await?;
                    }
                }
            }
        }
    }

    /// The group that coordinates transactions with a token. It does not depend on their items, so a repeated request finds
    /// the first one. Each data group hashes the record with its own id, and the greatest hash wins. Only the groups with which the
    /// cluster began take part: a later one would not know the tokens that are in use.
    fn group_of_token(&self, record: u128) -> Option<GroupId> {
        let groups = (0..).map(GroupId).take(self.cluster.identity.founding.groups.len());
        groups.filter(|group| *group != GroupId::META).max_by_key(|group| {
            let mut bytes = record.to_be_bytes().to_vec();
            bytes.extend_from_slice(&group.0.to_be_bytes());
            xxh3_64(&bytes)
        })
    }
}

/// The record of transactions with this token.
fn record_of_token(token: &str) -> u128 {
    xxh3_128(&[b"token", token.as_bytes()].concat())
}

fn messages(
    actions: &[TransactAction],
    tables: &[Arc<Table>],
) -> Result<Vec<ActionMessage>, ApiError> {
    actions
        .iter()
        .zip(tables)
        .map(|(action, table)| {
            let partition = table.partition_for(&action.write.key)?;
            Ok(ActionMessage {
                write: to_message(&action.write, table, partition),
                check_only: action.check_only,
            })
        })
        .collect()
}

/// A transaction on its way to its coordinator.
struct RoutedRun<'a> {
    transactions: &'a Transactions,
    message: Arc<RunMessage>,
}

impl Routed for RoutedRun<'_> {
    type Output = TransactWritten;

    fn group(&self) -> GroupId {
        self.message.coordinator
    }

    fn tables(&self) -> Vec<StorageId> {
        self.message.actions.iter().map(|action| action.write.route.storage_id).collect()
    }

    async fn local(&self, _: &Cluster, deadline: Instant) -> Result<TransactWritten, Refusal> {
        self.transactions.run_as_coordinator(Arc::clone(&self.message), deadline).await
    }

    fn request(&self, deadline_millis: u32) -> DataRequest {
        DataRequest::Transaction(TransactionRequest::Run(RunMessage {
            deadline_millis,
            ..(*self.message).clone()
        }))
    }

    fn output(&self, answer: DataAnswer) -> Option<TransactWritten> {
        match answer {
            DataAnswer::Transaction(TransactionAnswer::Ran(written)) => Some(written),
            _ => None,
        }
    }
}
