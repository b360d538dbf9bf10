//! TransactWriteItems: passed on, with a fence for each item that it writes. The cache drops these items before the
//! caller is answered, and reads them again afterwards, as DAX does.
//!
//! TransactGetItems: passed on. Nothing is served from the cache, and nothing is stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use stator_dax_cache::{WriteOutcome, WriteTicket, item_key};
use stator_dax_codec::wire::{ObjectWriter, array, item_json};
use stator_dax_upstream::answer::{Answer, CacheOutcome, Refusal};
use stator_dax_upstream::{AnswerMemory, Table, UpstreamAnswer};
use stator_kit::memory::Reservation;
use stator_model::error::CancellationCode;
use stator_model::operations::{
    TransactGetItemsRequest, TransactWriteAction, TransactWriteItem, TransactWriteItemsRequest,
};
use stator_model::{ApiError, KeySchema, PrimaryKey};
use tokio::time::Instant;
use tracing::debug;

use super::failed_conditions::FailedCondition;
use super::write::outcome_of_silence;
use super::{Call, Proxy};

/// An item that a transaction writes.
struct Written {
    table_name: String,
    table: Arc<Table>,
    primary_key: PrimaryKey,
}

impl Proxy {
    pub(super) async fn transact_get_items(&self, call: &Call) -> Result<Answer, Refusal> {
        let request = TransactGetItemsRequest::parse(&call.body)?;
        for get in &request.transact_items {
            stator_kit::trace::record_table(&get.table_name);
        }
        Ok(self.pass(call).await)
    }

    pub(super) async fn transact_write_items(
        self: &Arc<Self>,
        call: &Call,
    ) -> Result<Answer, Refusal> {
        let request = TransactWriteItemsRequest::parse(&call.body)?;
        for item in &request.transact_items {
            stator_kit::trace::record_table(&item.table_name);
        }
        let now = Instant::now();
        let mut written = Vec::new();
        for item in &request.transact_items {
            let Some(table) = self.table(&item.table_name, now).await? else {
                // One missing table fails the whole transaction. The upstream says so.
                return self.write_unknown_table(call).await;
            };
            match written_key(&table.key_schema, item) {
                None => {}
                Some(Ok(primary_key)) => written.push(Written {
                    table_name: item.table_name.clone(),
                    table,
                    primary_key,
                }),
                // The upstream refuses the whole transaction, unless the table has been replaced meanwhile.
                Some(Err(_)) => return self.write_unknown_table(call).await,
            }
        }
        // The proxy sends the items as it has read them. If a name comes twice, proxy and upstream must not differ about
        // which one counts.
        let body = request.to_json().into();
        let (proxy, operation) = (Arc::clone(self), call.operation);
        let (sender, memory) = (call.sender.clone(), call.memory.clone());
        let invocation = call.invocation;
        self.run_to_end("transaction", call, async move {
            let fence = |item: &Written| {
                let key = item_key(item.table.handle.id(), &item.primary_key);
                proxy.items.start_write(&item.table.handle, key)
            };
            let fences: Vec<_> = written.iter().map(fence).collect();
            let answered = proxy
                .upstream
                .call_named(&sender, operation, body, invocation, AnswerMemory::Write(&memory))
                .await;
            let outcome = match &answered {
                Ok(answered) => outcome_of(answered),
                Err(error) => outcome_of_silence(*error),
            };
            let now = Instant::now();
            let mut changes = proxy.changes_of_keys(fences.iter().map(WriteTicket::key));
            let tenure = proxy.tenure();
            for (item, fence) in written.iter().zip(fences) {
                fence.finish(outcome.clone(), now);
                changes.extend(proxy.drop_successor(&item.table_name, &item.table));
            }
            let again = answered
                .as_ref()
                .is_ok_and(UpstreamAnswer::is_success)
                .then(|| request_of(&written));
            // The tables must be in use until here: see `Table::may_store`.
            drop(written);
            match answered {
                Ok(answered) => {
                    for item in &request.transact_items {
                        proxy.note_error(&item.table_name, &answered);
                    }
                    proxy.note_cancellation(&request, &answered).await;
                    let answer = Answer::passed(answered, CacheOutcome::Bypass);
                    let answer = proxy.settled(tenure, &changes, answer).await;
                    // A sidecar may lack the right to read what its pod writes.
                    let may_read = !proxy.mode.is_sidecar() || proxy.exempts(&sender, &[]);
                    if let Some(again) = again.filter(|_| may_read) {
                        proxy.read_again(again, memory.budget().reservation());
                    }
                    answer
                }
                Err(error) => error.into(),
            }
        })
        .await
    }

    /// Checks the entries of the items whose conditions have cancelled the transaction.
    async fn note_cancellation(
        &self,
        request: &TransactWriteItemsRequest,
        answered: &UpstreamAnswer,
    ) {
        if answered.is_success() {
            return;
        }
        let refusal = ApiError::from_json_body(answered.status.as_u16(), &answered.body);
        for (action, reason) in request.transact_items.iter().zip(refusal.cancellation_reasons) {
            if reason.code == CancellationCode::ConditionalCheckFailed
                && let Some(table) = self.tables.known(&action.table_name, Instant::now())
                && let Ok(key) = key_of(&table.key_schema, action)
            {
                self.note_failed_condition(
                    &table,
                    &key,
                    &FailedCondition::of_action(action, reason.item),
                );
            }
        }
        self.wait_for_replicas().await;
    }

    /// Reads the items of a transaction for whoever asks next. Nobody waits for it. If too many transactions are being
    /// read, the next reader fetches the items.
    fn read_again(self: &Arc<Self>, request: Vec<u8>, memory: Reservation) {
        let Ok(place) = Arc::clone(&self.limits.refreshes).try_acquire_owned() else {
            return;
        };
        let proxy = Arc::clone(self);
        self.tasks.spawn_background("refresh", async move {
            if let Err(refusal) = proxy.fill_batch(&request, &memory).await {
                debug!(status = %refusal.answer().status, "the items of a transaction could not be read again");
            }
            drop(place);
        });
    }
}

/// The body of a BatchGetItem of these items.
fn request_of(written: &[Written]) -> Vec<u8> {
    let mut tables: BTreeMap<&str, Vec<Vec<u8>>> = BTreeMap::new();
    for item in written {
        let key = item.primary_key.to_item(&item.table.key_schema);
        let keys = tables.entry(&item.table_name).or_default();
        keys.push(item_json(&key));
    }
    let mut request_items = ObjectWriter::new();
    for (name, keys) in tables {
        let mut table = ObjectWriter::new();
        table.member("Keys", &array(keys.iter().map(Vec::as_slice)));
        request_items.member(name, &table.finish());
    }
    let mut body = ObjectWriter::new();
    body.member("RequestItems", &request_items.finish());
    body.finish()
}

/// The key of the item that an action writes; `None` for a check, which writes nothing.
fn written_key(
    schema: &KeySchema,
    item: &TransactWriteItem,
) -> Option<Result<PrimaryKey, ApiError>> {
    let writes = !matches!(item.action, TransactWriteAction::ConditionCheck { .. });
    writes.then(|| key_of(schema, item))
}

fn key_of(schema: &KeySchema, item: &TransactWriteItem) -> Result<PrimaryKey, ApiError> {
    match &item.action {
        TransactWriteAction::Put { item } => schema.key_of_item(item),
        TransactWriteAction::ConditionCheck { key }
        | TransactWriteAction::Update { key, .. }
        | TransactWriteAction::Delete { key } => schema.key_from_map(key),
    }
}

fn outcome_of(answered: &UpstreamAnswer) -> WriteOutcome {
    if answered.is_success() {
        WriteOutcome::NoImage
    } else if answered.surely_not_executed() {
        WriteOutcome::NotExecuted
    } else {
        WriteOutcome::Unknown
    }
}
