//! Transactions across partitions and groups: all actions happen, at one moment, or none.
//!
//! ADR 0016 has the reasons. The leader of one group *coordinates*, and the leaders of the groups that hold the items
//! *participate*:
//!
//! 1. The router sends the whole transaction to the coordinator (`route.rs`). The coordinator registers the *attempt* in
//!    memory (`running.rs`) and runs it (`coordinate.rs`).
//! 2. Each participant decides its actions under the latches of their items (`decide.rs`), and logs a *lock* for each item
//!    with the change to make (`participate.rs`). It waits for another transaction's lock only if the coordinator allows that,
//!    in an order that rules out deadlocks (`prepare.rs`, `contention.rs`).
//! 3. When everything is locked, the coordinator logs a *record*. That is the decision. An attempt without a record in the
//!    group's applied state, and not running in the memory of the leader who applied that state, never happens. Nobody else
//!    can log its record, because a command is applied only in the term in which it was evaluated.
//! 4. Each participant writes the new items, all with the timestamp of the record, and frees the locks.
//!
//! A leader whose group has old locks asks the coordinator for the decision and carries it out (`recover.rs`). If all items
//! lie in the coordinator's group, the transaction is one command (`alone.rs`). A token chooses the coordinator (`tokens.rs`). Reads look twice and write nothing (`read.rs`).
//!
//! Invariants: An item has at most one lock. While it is locked, only the holder of the lock changes it. A record is removed
//! only when no participant has a lock of it.

mod alone;
mod contention;
mod coordinate;
mod decide;
mod gather;
mod participate;
mod prepare;
mod read;
mod recover;
mod route;
pub mod running;
mod tokens;

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use stator_catalog::message::Refusal;
pub use stator_catalog::message::transactions::Charge;
use stator_catalog::message::transactions::{TransactionAnswer, TransactionRequest};
use stator_core::Cluster;
use stator_core::options::Spread;
use stator_core::room::Room;
use stator_core::routing::deadline_in;
use stator_group::LocalGroup;
use stator_items::Items;
use stator_items::write::ItemWrite;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_throughput::Throughput;
use tokio::time::Instant;

use self::contention::Contention;
use self::running::Running;

/// How long a repeated request finds a transaction by its token after the decision.
pub const TOKEN_KEPT_FOR: Duration = Duration::from_secs(600);

/// A write transaction, parsed and validated. Every key fits its table's schema.
#[derive(Debug)]
pub struct TransactWrite {
    /// No two of them are about the same item.
    pub actions: Vec<TransactAction>,
    /// Makes retries of the request idempotent. `None` if the client sent no token.
    pub token: Option<TransactionToken>,
}

/// One action of a transaction.
#[derive(Debug)]
pub struct TransactAction {
    /// Its return values are not used.
    pub write: ItemWrite,
    /// Only the condition counts. The write is then a deletion that is not carried out.
    pub check_only: bool,
}

/// `ClientRequestToken`.
#[derive(Debug, Clone)]
pub struct TransactionToken {
    /// The token as the client sent it.
    pub token: String,
    /// Hash of the request's parameters, to recognise a token that is used with others.
    pub fingerprint: u128,
}

impl TransactionToken {
    /// Creates a token with the fingerprint of `parameters`.
    /// `parameters` may be in any encoding that is the same for the same parameters.
    pub fn new(token: impl Into<String>, parameters: &[u8]) -> Self {
        Self { token: token.into(), fingerprint: xxhash_rust::xxh3::xxh3_128(parameters) }
    }
}

/// The room that runs transactions: as router, coordinator and participant.
pub struct Transactions {
    cluster: Arc<Cluster>,
    throughput: Arc<Throughput>,
    items: Arc<Items>,
    /// The transactions that this node coordinates.
    pub running: Arc<Running>,
    contention: Contention,
    spread: Spread,
    /// The generation of coordinators whose former groups this node has fenced, and when.
    fenced: Mutex<Option<(u64, Instant)>>,
    /// For tasks that outlive their request.
    this: Weak<Self>,
}

impl Room for Transactions {
    fn start(self: Arc<Self>) {
        self.cluster.run("sweep transactions", &self, async |room| room.sweep_transactions().await);
        self.cluster.run_as_meta_leader("maintain coordinators", &self, async |room| {
            room.maintain_coordinators().await
        });
    }

    fn start_group(self: Arc<Self>, local: &LocalGroup) {
        let (group, tasks) = (local.replica.id(), self.cluster.tasks.clone());
        local.tasks.spawn(&tasks, "maintain transactions", async move {
            self.maintain_transactions(group).await
        });
    }
}

impl Transactions {
    /// Creates the room, with no transaction running.
    pub fn new(
        cluster: &Arc<Cluster>,
        throughput: &Arc<Throughput>,
        items: &Arc<Items>,
        spread: Spread,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            cluster: Arc::clone(cluster),
            throughput: Arc::clone(throughput),
            items: Arc::clone(items),
            running: Arc::default(),
            contention: Contention::default(),
            spread,
            fenced: Mutex::default(),
            this: Weak::clone(this),
        })
    }

    /// Answers another node.
    #[boxed]
    pub async fn transaction_for_router(
        &self,
        request: TransactionRequest,
    ) -> Result<TransactionAnswer, Refusal> {
        match request {
            TransactionRequest::Run(message) => {
                let deadline = deadline_in(message.deadline_millis);
                let written = self.run_as_coordinator(Arc::new(message), deadline).await?;
                Ok(TransactionAnswer::Ran(written))
            }
            TransactionRequest::Prepare(message) => {
                let deadline = deadline_in(message.deadline_millis);
                let prepared = self.prepare_as_leader(&message, deadline).await?;
                Ok(TransactionAnswer::Prepared(prepared))
            }
            TransactionRequest::Finish(message) => {
                let deadline = deadline_in(message.deadline_millis);
                self.finish_as_leader(message, deadline).await?;
                Ok(TransactionAnswer::Finished)
            }
            TransactionRequest::Outcome(message) => {
                let deadline = deadline_in(message.deadline_millis);
                let outcome = self.outcome_as_coordinator(message, deadline).await?;
                Ok(TransactionAnswer::Outcome(outcome))
            }
            TransactionRequest::Read(message) => {
                let deadline = deadline_in(message.deadline_millis);
                let versions = self.versions_as_leader(&message, deadline).await?;
                Ok(TransactionAnswer::Versions(versions))
            }
            TransactionRequest::Recall(message) => {
                let deadline = deadline_in(message.deadline_millis);
                Ok(TransactionAnswer::Recalled(self.recall_as_leader(message, deadline).await?))
            }
            TransactionRequest::OldestLock { group, deadline_millis } => {
                let deadline = deadline_in(deadline_millis);
                let oldest = self.oldest_lock_as_leader(group, deadline).await?;
                Ok(TransactionAnswer::OldestLock(oldest))
            }
            TransactionRequest::LockedRecords { group, deadline_millis } => {
                let deadline = deadline_in(deadline_millis);
                let records = self.locked_records_as_leader(group, deadline).await?;
                Ok(TransactionAnswer::LockedRecords(records))
            }
        }
    }
}

/// Nothing was executed, and the client may repeat the transaction.
fn not_executed() -> ApiError {
    ApiError::timed_out("The transaction was not executed")
}
