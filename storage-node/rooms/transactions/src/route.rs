//! The router's side of transactions, and how each message finds its leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::life::Need;
use stator_catalog::message::finality::FinalizeMessage;
use stator_catalog::message::transactions::{
    ActionMessage, RunMessage, TransactWritten, TransactionAnswer, TransactionRequest,
};
use stator_catalog::message::{DataAnswer, DataRequest, Refusal};
use stator_core::Cluster;
use stator_core::routing::finality::{ClientWrite, EarlierAttempts, NamedCall};
use stator_core::routing::{RouteError, Routed};
use stator_items::write_message::to_message;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::{GroupId, RequestId};
use stator_table::keys::StorageId;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_128;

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
        self.transact_write_for(None, request, deadline).await
    }

    /// As [`Self::transact_write`]. The name of a `call` serves as the token if there is none.
    #[boxed]
    pub async fn transact_write_for(
        &self,
        call: Option<NamedCall>,
        request: &TransactWrite,
        deadline: Instant,
    ) -> Result<TransactWritten, ApiError> {
        let request_id = self.cluster.request_id();
        let named = call.map(|call| call.request_id(b"transaction"));
        let token = match &request.token {
            Some(token) => Some((record_of_token(&token.token), token.fingerprint)),
            None => named.map(|id| (id.0, 0)),
        };
        let (record, fingerprint) = token.unwrap_or((request_id.0, 0));
        let mut transaction = ClientTransaction {
            transactions: self,
            request,
            tables: request.actions.iter().map(|action| Arc::clone(&action.write.table)).collect(),
            request_id,
            call_id: named.unwrap_or(request_id),
            record,
            fingerprint,
            has_token: token.is_some(),
            coordinator: None,
        };
        let earlier = EarlierAttempts::of(call);
        Ok(self.cluster.write_finally(&mut transaction, earlier, deadline).await?)
    }
}

/// A client's transaction, through all attempts of this router.
struct ClientTransaction<'a> {
    transactions: &'a Transactions,
    request: &'a TransactWrite,
    /// The table of each action, by the newest catalog that the router has seen.
    tables: Vec<Arc<Table>>,
    /// This field and the next three are as in [`RunMessage`].
    request_id: RequestId,
    call_id: RequestId,
    record: u128,
    fingerprint: u128,
    has_token: bool,
    /// The group of the last attempt. Without a token it stays, even if items move: only this group knows whether an earlier attempt
    /// has happened. The next coordinator of a token asks the former one.
    coordinator: Option<GroupId>,
}

impl ClientTransaction<'_> {
    /// Returns the message of the next attempt. `is_unknown` says whether one has got no answer.
    async fn message(
        &mut self,
        is_unknown: bool,
        deadline: Instant,
    ) -> Result<RunMessage, ApiError> {
        let cluster = &*self.transactions.cluster;
        // After an attempt with an unknown outcome, only the coordinator can refuse.
        for (action, table) in self.request.actions.iter().zip(&mut self.tables) {
            let need = Need::of_write(&action.write.operation);
            if !is_unknown && table.check_serves(need).is_err() {
                *table = cluster.reconsider(table, need, deadline).await?;
            }
        }
        let actions = messages(&self.request.actions, &self.tables)?;
        if self.has_token {
            self.coordinator = Some(self.transactions.coordination(self.record).group);
        } else if !is_unknown
            && self.coordinator.is_some_and(|id| cluster.catalog.current().ending.contains(&id))
        {
            // No attempt has happened, so the request begins anew without the group that is ending.
            // The attempts of one record are ordered by the terms of one group.
            self.request_id = cluster.request_id();
            self.record = self.request_id.0;
            self.coordinator = None;
        }
        let of_first_item = actions.first().map(|action| action.write.route.group_id);
        self.coordinator = self.coordinator.or(of_first_item);
        let mut message = RunMessage {
            request_id: self.request_id,
            record: self.record,
            fingerprint: self.fingerprint,
            coordinator: self.coordinator.unwrap_or(GroupId::META),
            actions,
            deadline_millis: 0,
        };
        message.set_call_id(self.call_id);
        Ok(message)
    }
}

impl ClientWrite for ClientTransaction<'_> {
    type Output = TransactWritten;

    async fn send(
        &mut self,
        is_unknown: &mut bool,
        deadline: Instant,
    ) -> Result<TransactWritten, ApiError> {
        let transactions = self.transactions;
        let cluster = &*transactions.cluster;
        loop {
            let message = Arc::new(self.message(*is_unknown, deadline).await?);
            let routed = RoutedRun { transactions, message };
            match Box::pin(cluster.route_on(&routed, deadline, is_unknown)).await {
                Ok(written) => return Ok(written),
                Err(RouteError::Api(error)) => return Err(error),
                Err(RouteError::Stale) => {
                    let mut renewed = BTreeMap::new();
                    for table in &mut self.tables {
                        *table = cluster.renewed_once(&mut renewed, table, deadline).await?;
                    }
                }
            }
        }
    }

    /// Each transaction that succeeds has a record.
    fn unlogged(_: &TransactWritten) -> Option<Bytes> {
        None
    }

    fn finalizer(&self, outcome: Bytes) -> Option<FinalizeMessage> {
        // A coordinator of release 0.5 commits without the call's id.
        let group = self
            .coordinator
            .filter(|_| !self.transactions.cluster.reach.stamps.has_older_peer())?;
        let request_id = self.call_id;
        Some(FinalizeMessage { group, request_id, item: None, outcome, deadline_millis: 0 })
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

    fn waits_max(&self) -> Duration {
        super::prepare::WAITS_MAX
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
