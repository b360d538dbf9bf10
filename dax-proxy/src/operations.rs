//! What the cache does with each request. Each operation that it understands has a file, and [`handling`] lists
//! all operations.

mod admission;
mod batch_get_item;
mod batch_write_item;
mod failed_conditions;
mod get_item;
pub(crate) mod handling;
mod invalidate;
pub(crate) mod json_reads;
mod keyed_writes;
mod lease_table;
mod limits;
mod page_plan;
mod primary_writes;
mod query;
pub(crate) mod reads;
mod shared_fills;
mod statements;
mod table_settings;
mod tables_written;
mod to_end;
mod transactions;
mod unknown_writes;
mod update_item;
mod updated_new;
mod write;

#[cfg(test)]
mod hit_path_test;

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use stator_dax_cache::{ItemCache, QueryCache};
use stator_dax_codec::read::Projections;
use stator_dax_codec::wire::Members;
use stator_dax_upstream::answer::{Answer, CacheOutcome, Failure, Refusal};
use stator_dax_upstream::stalls::Stalls;
use stator_dax_upstream::{
    AnswerMemory, Sender, Table, TableError, Tables, Upstream, UpstreamAnswer,
};
use stator_front::Invocation;
use stator_kit::memory::Reservation;
use stator_kit::task::TaskOwner;
use stator_kit::trace;
use stator_model::{ErrorCode, Operation};
use tokio::time::Instant;

use self::handling::Handling;
pub(crate) use self::limits::Limits;
use self::limits::Need;
pub(crate) use self::table_settings::TableSettings;
pub use self::table_settings::TableTtls;
use crate::access::{Auditor, Policies};
use crate::coherence::Coherence;
use crate::metrics::Metrics;
use crate::mode::Mode;

/// The caches, and everything that the operations need beside them.
pub(crate) struct Proxy {
    pub(crate) upstream: Arc<Upstream>,
    pub(crate) tables: Arc<Tables>,
    pub(crate) items: Arc<ItemCache<Failure>>,
    /// `None` if no table has a query TTL.
    pub(crate) queries: Option<Arc<QueryCache<Failure>>>,
    pub(crate) metrics: Arc<Metrics>,
    /// Only with `--coherent`.
    pub(crate) coherence: Option<Arc<Coherence>>,
    pub(crate) mode: Mode,
    /// Whether fills read consistently: see [`stator_dax_cache`].
    pub(crate) strong_fills: bool,
    pub(crate) policies: Arc<Policies>,
    pub(crate) auditor: Auditor,
    /// Runs the writes whose clients have left, so that their outcome is seen.
    pub(crate) tasks: TaskOwner,
    pub(crate) settings: TableSettings,
    /// Those of requests in JSON.
    pub(crate) projections: Projections,
    pub(crate) limits: Limits,
    pub(crate) stalls: Arc<Stalls>,
}

/// A request whose caller is verified.
#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) sender: Sender,
    pub(crate) operation: Operation,
    pub(crate) body: Bytes,
    /// A write that outlives its client keeps a clone of this reservation.
    pub(crate) memory: Reservation,
    /// When this node began to read the request.
    pub(crate) received: Instant,
    /// The name of an SDK's call that may write. With it, the upstream counts a retry once.
    pub(crate) invocation: Option<Invocation>,
}

/// Where the upstream's answer to `operation` is kept.
pub(crate) fn answer_memory(operation: Operation, memory: &Reservation) -> AnswerMemory<'_> {
    match Handling::of(operation).only_reads() {
        true => AnswerMemory::Read(memory),
        false => AnswerMemory::Write(memory),
    }
}

impl Proxy {
    /// Answers a request. In a cluster, the primary executes writes.
    pub(crate) async fn call(self: &Arc<Self>, call: Call) -> Answer {
        let handling = Handling::of(call.operation);
        if !handling.writes() || (handling == Handling::Statements && statements::only_read(&call))
        {
            return self.execute(&call, None).await;
        }
        if let Err(refusal) = self.protect_lease_table(&call) {
            return refusal.into();
        }
        let members = Members::parse(&call.body).ok();
        let permit = match self.permit_for_write(&call, members.as_ref()).await {
            Ok(permit) => permit,
            Err(refusal) => return refusal.into(),
        };
        permit.end_with(match self.mode.cluster() {
            Some(cluster) => self.write_in_cluster(cluster, &call, members).await,
            None => self.execute(&call, members).await,
        })
    }

    /// Executes a write that a replica has forwarded.
    pub(crate) async fn call_here(self: &Arc<Self>, call: Call) -> Answer {
        self.execute(&call, Members::parse(&call.body).ok()).await
    }

    /// Answers a request on this node. A write comes with the `members` of its body, unless that is malformed.
    async fn execute(self: &Arc<Self>, call: &Call, members: Option<Members<'_>>) -> Answer {
        let handling = Handling::of(call.operation);
        let result = match handling {
            Handling::Read => self.read_json(call).await,
            Handling::WriteItem => self.write_item(call, members).await,
            Handling::UpdateItem => self.update_item(call, members).await,
            Handling::BatchWriteItem => self.batch_write_item(call).await,
            Handling::Statements => self.statements(call).await,
            Handling::TransactGetItems => self.transact_get_items(call).await,
            Handling::TransactWriteItems => self.transact_write_items(call).await,
            Handling::Pass => self.pass_parsed(call).await,
            Handling::PassAndDrop => self.table_operation(call).await,
            Handling::Refuse => Err(self.refuse(call)),
        };
        let result = match result {
            // The cache's own validation shows the key schema. The upstream authorises first.
            Err(refusal)
                if handling.writes()
                    && call.sender.has_issued_key()
                    && refusal.answer().is_error(ErrorCode::ValidationException) =>
            {
                Box::pin(self.write_unknown_table(call)).await
            }
            result => result,
        };
        let mut answer = result.unwrap_or_else(Answer::from);
        // A hit counts, too: a client that does not read would keep it in memory after its eviction.
        if handling.only_reads()
            && let Err(exhausted) = call.memory.keep(answer.body.len()).await
        {
            return exhausted.into();
        }
        self.auditor.read(
            &call.sender,
            call.operation,
            &call.body,
            answer.outcome,
            &mut answer.request_id,
        );
        answer
    }

    /// Sends the request to the upstream as it came.
    pub(crate) async fn pass(&self, call: &Call) -> Answer {
        self.pass_within(call, answer_memory(call.operation, &call.memory)).await
    }

    async fn pass_within(&self, call: &Call, memory: AnswerMemory<'_>) -> Answer {
        let permit = match self.permit(call, Need::Pass).await {
            Ok(permit) => permit,
            Err(refusal) => return refusal.into(),
        };
        let Call { sender, operation, body, invocation, .. } = call;
        let sent = self.upstream.call_named(sender, *operation, body.clone(), *invocation, memory);
        permit.end_with(match sent.await {
            Ok(answered) => Answer::passed(answered, CacheOutcome::Bypass),
            Err(error) => error.into(),
        })
    }

    /// Sends a request to the upstream with the signature of its caller, which the upstream verifies.
    pub(crate) async fn pass_as_signed(
        &self,
        operation: Operation,
        parts: &Parts,
        body: Bytes,
        memory: &Reservation,
        received: Instant,
    ) -> Answer {
        let permit = match self.permit_for_unread(operation, received).await {
            Ok(permit) => permit,
            Err(refusal) => return refusal.into(),
        };
        self.metrics.passed_signed.inc();
        let sent = self.upstream.pass_as_signed(parts, body, answer_memory(operation, memory));
        permit.end_with(match sent.await {
            Ok(answered) => Answer::passed(answered, CacheOutcome::Bypass),
            Err(error) => error.into(),
        })
    }

    async fn pass_parsed(&self, call: &Call) -> Result<Answer, Refusal> {
        let members = Members::parse(&call.body)?;
        record_table(&members);
        Ok(self.pass(call).await)
    }

    /// The table that a request names; `None` if the upstream must tell the caller what is wrong.
    pub(crate) async fn table(
        &self,
        name: &str,
        now: Instant,
    ) -> Result<Option<Arc<Table>>, Refusal> {
        match self.known_table(name, now).await {
            Ok(table) => Ok(Some(table)),
            Err(TableError::Refused(_)) => Ok(None),
            Err(TableError::Unreachable(error)) => Err(error.into()),
        }
    }

    /// As [`Self::table`], for a request that cannot be read without its table, so that the upstream cannot refuse it.
    pub(crate) async fn known_table(
        &self,
        name: &str,
        now: Instant,
    ) -> Result<Arc<Table>, TableError> {
        let table = self.tables.get(name, now).await?;
        self.use_table(&table);
        if let Some(coherence) = &self.coherence {
            coherence.await_first_mark(&table).await;
        }
        Ok(table)
    }

    /// If the upstream says that a table is missing, the proxy forgets it.
    pub(crate) fn note_error(&self, table_name: &str, answered: &UpstreamAnswer) {
        if answered.is_error(ErrorCode::ResourceNotFoundException) {
            self.tables.forget(table_name);
        }
    }
}

fn record_table(members: &Members<'_>) {
    trace::record_table(members.text("TableName").ok().flatten().as_deref().unwrap_or("*"));
}
