//! PutItem and DeleteItem, and the steps that all writes share: fence, send, end the fence, answer.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use stator_dax_cache::{CachedItem, WriteOutcome, item_key};
use stator_dax_codec::wire::{Members, MembersError, item_json, parse_item, plain_item};
use stator_dax_upstream::answer::{Answer, CacheOutcome, Refusal, throttled};
use stator_dax_upstream::{AnswerMemory, Table, UpstreamAnswer, UpstreamError};
use stator_front::Invocation;
use stator_kit::trace::Trace;
use stator_model::{ApiError, ErrorCode, KeySchema, Operation, PrimaryKey};
use tokio::time::Instant;

use super::failed_conditions::FailedCondition;
use super::tables_written::TablesWritten;
use super::to_end::ToEnd;
use super::{Call, Proxy};

/// After an acknowledged write: the new entry of the key, and the caller's answer.
pub(super) type OnSuccess = Box<dyn FnOnce(UpstreamAnswer) -> (WriteOutcome, Answer) + Send>;

/// A write of one key that is ready to be sent.
pub(super) struct Write {
    pub(super) table_name: String,
    pub(super) table: Arc<Table>,
    pub(super) primary_key: PrimaryKey,
    pub(super) body: Bytes,
    pub(super) invocation: Option<Invocation>,
    pub(super) on_success: OnSuccess,
}

impl Proxy {
    pub(super) async fn write_item(
        self: &Arc<Self>,
        call: &Call,
        members: Option<Members<'_>>,
    ) -> Result<Answer, Refusal> {
        let members = members.ok_or(MembersError::Malformed)?;
        let table_name = members.table_name()?;
        stator_kit::trace::record_table(&table_name);
        let Some(table) = self.table(&table_name, Instant::now()).await? else {
            return self.write_unknown_table(call).await;
        };
        let puts = call.operation == Operation::PutItem;
        let member = if puts { "Item" } else { "Key" };
        // The upstream would refuse items without a valid key, too, so they are not sent.
        let (json, primary_key) = normalised(members.required(member)?, puts, &table.key_schema)
            .map_err(in_item_write)?;
        // The proxy sends the item as it has read it. If a name comes twice, the entry must not differ from what the
        // upstream has written.
        let body = members.with(&[(member, Some(&json))]).into();
        let write = Write {
            table_name: table_name.into_owned(),
            table,
            primary_key,
            body,
            invocation: call.invocation,
            on_success: Box::new(move |answered| {
                let item = match puts {
                    true => CachedItem::from_item_json(&json),
                    false => CachedItem::Absent,
                };
                (WriteOutcome::Image(item), Answer::passed(answered, CacheOutcome::Bypass))
            }),
        };
        self.write(call, write).await
    }

    /// Sends a write behind its fence. The cache learns the outcome before the client is answered, and even if the
    /// client has left.
    pub(super) async fn write(
        self: &Arc<Self>,
        call: &Call,
        write: Write,
    ) -> Result<Answer, Refusal> {
        let (proxy, operation) = (Arc::clone(self), call.operation);
        let (sender, memory) = (call.sender.clone(), call.memory.clone());
        self.run_to_end("write", call, async move {
            let Write { table_name, table, primary_key, body, invocation, on_success } = write;
            let may_store = table.may_store();
            let key = item_key(table.handle.id(), &primary_key);
            let ticket = proxy.items.start_write(&table.handle, key);
            let answered = proxy
                .upstream
                .call_named(
                    &sender,
                    operation,
                    body.clone(),
                    invocation,
                    AnswerMemory::Write(&memory),
                )
                .await;
            let failed =
                answered.as_ref().ok().and_then(|answered| failed_condition(&body, answered));
            let version = answered.as_ref().ok().and_then(|it| it.version_of(ticket.key()));
            let (outcome, answer) = match answered {
                Ok(answered) if answered.is_success() => on_success(answered),
                Ok(answered) => {
                    proxy.note_error(&table_name, &answered);
                    let outcome = outcome_of_answer(&answered);
                    (outcome, Answer::passed(answered, CacheOutcome::Bypass))
                }
                Err(error) => {
                    let outcome = outcome_of_silence(error);
                    (outcome, error.into())
                }
            };
            let outcome = match (outcome, may_store && !answer.is_repeated) {
                (WriteOutcome::Image(_), false) => WriteOutcome::NoImage,
                (outcome, _) => outcome,
            };
            let mut changes = proxy.changes_of_keys([ticket.key()]);
            let tenure = proxy.tenure();
            ticket.versioned(version).finish(outcome, Instant::now());
            changes.extend(proxy.drop_successor(&table_name, &table));
            if let Some(failed) = &failed {
                proxy.note_failed_condition(&table, &primary_key, failed);
            }
            drop(table);
            if failed.is_some() {
                proxy.wait_for_replicas().await;
            }
            proxy.settled(tenure, &changes, answer).await
        })
        .await
    }

    /// Runs a write to its end, even if the client leaves. A write takes its place in
    /// [`Proxy::limits`] until it has ended.
    ///
    /// It is not `async`, so that `write` is boxed at once and does not enlarge the futures of all callers.
    pub(super) fn run_to_end<T: Send + 'static>(
        &self,
        name: &'static str,
        call: &Call,
        write: impl Future<Output = T> + Send + 'static,
    ) -> impl Future<Output = Result<T, Refusal>> {
        let started = self.check_not_delayed(call.received).and_then(|()| {
            let place = Arc::clone(&self.limits.writes).try_acquire_owned().map_err(|_| {
                self.metrics.throttled.inc();
                throttled()
            })?;
            let write = write.inspect(move |_| drop(place));
            Ok(ToEnd::new(name, &self.tasks, Box::pin(Trace::current().scope(write))))
        });
        async move { Ok(started?.await) }
    }

    /// A write to a table that the upstream does not describe. Most likely there is no such table, and the upstream says so.
    /// A write that the upstream will refuse as invalid takes this way too.
    /// If the table was created just now, the caches must drop what was read of it meanwhile.
    pub(super) async fn write_unknown_table(
        self: &Arc<Self>,
        call: &Call,
    ) -> Result<Answer, Refusal> {
        Box::pin(self.pass_and_drop(call, TablesWritten::of_call(call), false)).await
    }
}

/// Returns an item or a `Key` as the upstream would return it, and its key.
fn normalised(
    json: &str,
    is_item: bool,
    schema: &KeySchema,
) -> Result<(Vec<u8>, PrimaryKey), ApiError> {
    if is_item && let Some(plain) = plain_item(json, schema) {
        return Ok(plain);
    }
    let attributes = parse_item(json)?;
    let key = match is_item {
        true => schema.key_of_item(&attributes)?,
        false => schema.key_from_map(&attributes)?,
    };
    Ok((item_json(&attributes), key))
}

fn failed_condition(request: &[u8], answered: &UpstreamAnswer) -> Option<FailedCondition> {
    answered.is_error(ErrorCode::ConditionalCheckFailedException).then(|| {
        let refusal = ApiError::from_json_body(answered.status.as_u16(), &answered.body);
        FailedCondition::of_write(request, refusal.item)
    })
}

/// Whether the upstream has surely not executed the write, by its answer or because nothing was sent.
pub(super) fn is_refused(answered: &Result<UpstreamAnswer, UpstreamError>) -> bool {
    match answered {
        Ok(answered) => answered.surely_not_executed(),
        Err(error) => matches!(error, UpstreamError::NotSent | UpstreamError::Busy),
    }
}

/// What the upstream's refusal says about the write.
fn outcome_of_answer(answered: &UpstreamAnswer) -> WriteOutcome {
    match answered.surely_not_executed() {
        true => WriteOutcome::NotExecuted,
        false => WriteOutcome::Unknown,
    }
}

/// What a missing answer says about the write.
pub(super) fn outcome_of_silence(error: UpstreamError) -> WriteOutcome {
    match error {
        UpstreamError::NotSent | UpstreamError::Busy => WriteOutcome::NotExecuted,
        UpstreamError::Lost | UpstreamError::NoMemory => WriteOutcome::Unknown,
    }
}

/// PutItem, UpdateItem and DeleteItem have their own words for some errors.
pub(super) fn in_item_write(error: ApiError) -> Refusal {
    error.in_item_write().into()
}
