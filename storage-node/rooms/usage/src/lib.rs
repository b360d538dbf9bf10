//! Read units, write units and stored bytes for each table and UTC day (ADR 0047).
//!
//! The node that answers a client counts the units of the answer in memory. It books them in the catalog every minute, before a
//! report, and when it stops. The leader of the meta group also notes the sizes of tables when they change.

pub mod ledger;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use stator_catalog::CatalogError;
use stator_catalog::message::figures::{Booking, FiguresRequest};
use stator_catalog::message::{DataAnswer, DataRequest, Refusal};
use stator_catalog::rows::usage::DAYS_PREFIX;
use stator_core::Cluster;
use stator_core::room::Room;
use stator_formats::{FormatLevel, needs_level};
use stator_group::changes::Changes;
use stator_group::leader::{Entry, LogTarget, Unconfirmed};
use stator_kit::task::boxed;
use stator_model::error::{ApiError, Usage};
use stator_replication::{EngineWrite, GroupId, NodeId};
use tokio::time::{Instant, sleep, timeout_at};

use self::ledger::Ledger;
pub use self::ledger::{DAYS_MAX, DayOfTable};

const DAY_MILLIS: u64 = 86_400_000;
/// Pause between two bookings. A node that is killed loses the units of at most this time.
pub const SAVE_EVERY: Duration = Duration::from_secs(60);
/// How long a node may take to book its units.
pub const SAVE_WITHIN: Duration = Duration::from_secs(3);
/// How long another node's answer may take after it has saved.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// With the longest names, such a booking has 270 KB.
const BOOKED_TABLES_MAX: usize = 1_000;

/// The room that counts the units of this node's answers, and books them in the catalog.
pub struct UsageMeter {
    cluster: Arc<Cluster>,
    /// By day.
    unbooked: Mutex<BTreeMap<u64, UnitsByTable>>,
    /// Held while the node books, so that its bookings arrive in order.
    outbox: tokio::sync::Mutex<Outbox>,
}

/// The usage of all tables over a range of days.
#[derive(Debug)]
pub struct UsageReport {
    /// One entry for each table and day that has units or bytes.
    pub days: Vec<DayOfTable>,
    /// The nodes whose latest units may be missing.
    pub missing_nodes: Vec<String>,
}

/// Read and write units.
type UnitsByTable = BTreeMap<String, (f64, f64)>;

/// The sequence of this process's bookings, and the booking that awaits an answer.
#[derive(Default)]
struct Outbox {
    /// Drawn for the first booking.
    run: Option<u128>,
    sequence: u64,
    /// It may or may not be in the catalog.
    unanswered: Option<Booking>,
}

impl Room for UsageMeter {
    fn start(self: Arc<Self>) {
        self.cluster.run("save usage", &self, async |room| room.save_regularly().await);
    }
}

impl UsageMeter {
    /// Creates the room, with nothing counted yet.
    pub fn new(cluster: &Arc<Cluster>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            unbooked: Mutex::default(),
            outbox: tokio::sync::Mutex::default(),
        })
    }

    /// Counts the `ConsumedCapacity` of an answer, whether or not the client asked for it. It belongs to the day of `at_millis`.
    pub fn count(&self, table: &str, usage: Usage, units: f64, at_millis: u64) {
        let (read, write) = match usage {
            Usage::Read => (units, 0.0),
            Usage::Write => (0.0, units),
        };
        let mut unbooked = self.unbooked.lock();
        let tables = unbooked.entry(at_millis / DAY_MILLIS).or_default();
        match tables.get_mut(table) {
            Some(held) => *held = (held.0 + read, held.1 + write),
            None => {
                tables.insert(table.to_owned(), (read, write));
            }
        }
    }

    /// Books all that this node has counted. Returns whether that has succeeded; otherwise the next call continues.
    #[boxed]
    pub async fn save(&self, deadline: Instant) -> bool {
        let state = self.cluster.catalog.current();
        if state.formats.level < FormatLevel::FIGURES {
            let mut unbooked = self.unbooked.lock();
            // Usage begins with that level, and a report says so. A node that only learns of it late keeps its units.
            if state.cluster.is_some() && state.formats.demanded < FormatLevel::FIGURES {
                unbooked.clear();
            }
            return unbooked.is_empty();
        }
        let Ok(mut outbox) = timeout_at(deadline, self.outbox.lock()).await else { return false };
        // Without this bound, a busy node would never finish.
        let mut left = {
            let unbooked = self.unbooked.lock();
            unbooked.values().map(|tables| tables.len().div_ceil(BOOKED_TABLES_MAX)).sum::<usize>()
        };
        loop {
            if let Some(booking) = &outbox.unanswered
                && self.cluster.route(booking, deadline).await.is_err()
            {
                return false;
            }
            outbox.unanswered = None;
            if left == 0 {
                return true;
            }
            left -= 1;
            outbox.unanswered = self.next_booking(&mut outbox);
        }
    }

    /// The last `days` days of all tables, with today. All nodes save first.
    ///
    /// # Errors
    /// A ValidationException below the format level, or a 500 without a leader of the meta group.
    #[boxed]
    pub async fn report(&self, days: u64) -> Result<UsageReport, ApiError> {
        let level = self.cluster.format_level();
        if level < FormatLevel::FIGURES {
            return Err(needs_level("usage", FormatLevel::FIGURES, level));
        }
        let nodes = self.cluster.nodes();
        let saved = join_all(nodes.iter().map(|node| self.ask_to_save(node.node_id))).await;
        let missing = nodes.into_iter().zip(saved).filter(|(_, is_saved)| !is_saved);
        let missing_nodes = missing.map(|(node, _)| node.name).collect();
        self.cluster.barrier(Instant::now() + SAVE_WITHIN).await?;
        let days = self.ledger().report(days).await.map_err(|problem| {
            tracing::error!(%problem, "usage cannot be read");
            ApiError::internal("usage cannot be read")
        })?;
        Ok(UsageReport { days, missing_nodes })
    }

    /// Saves this node's units and, on the leader of the meta group, the sizes of tables.
    #[boxed]
    pub async fn save_with_sizes(&self) -> Result<(), Refusal> {
        let deadline = Instant::now() + SAVE_WITHIN;
        if !self.save(deadline).await {
            return Err(Refusal::NotExecuted);
        }
        if self.cluster.leads_meta() && self.cluster.format_level() >= FormatLevel::FIGURES {
            self.log(|ledger| ledger.note_sizes(&self.counted_sizes()), deadline).await?;
        }
        Ok(())
    }

    /// Adds a node's booking to the catalog, as the leader of the meta group. A repeated booking changes nothing.
    #[boxed]
    pub async fn book_as_leader(
        &self,
        booking: &Booking,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        self.log(|ledger| ledger.book(booking), deadline).await
    }

    async fn save_regularly(&self) {
        let saving = async {
            loop {
                sleep(SAVE_EVERY).await;
                if let Err(refusal) = self.save_with_sizes().await {
                    tracing::warn!(?refusal, "cannot save usage; will retry");
                }
            }
        };
        self.cluster.tasks.token().run_until_cancelled(saving).await;
    }

    async fn ask_to_save(&self, node: NodeId) -> bool {
        if node == self.cluster.node_id() {
            return self.save_with_sizes().await.is_ok();
        }
        let request = DataRequest::Figures(FiguresRequest::SaveUsage);
        let deadline = Instant::now() + SAVE_WITHIN + ANSWER_WITHIN;
        matches!(self.cluster.call(node, &request, deadline).await, Ok(DataAnswer::Done))
    }

    /// Takes units of the oldest day out of memory.
    fn next_booking(&self, outbox: &mut Outbox) -> Option<Booking> {
        let mut unbooked = self.unbooked.lock();
        let mut oldest = unbooked.first_entry()?;
        let day = *oldest.key();
        let taken = std::iter::from_fn(|| oldest.get_mut().pop_first()).take(BOOKED_TABLES_MAX);
        let tables = taken.map(|(table, (read, write))| (table, read, write)).collect();
        if oldest.get().is_empty() {
            oldest.remove();
        }
        outbox.sequence += 1;
        let run = *outbox.run.get_or_insert_with(|| self.cluster.random.next_u128());
        Some(Booking { run, sequence: outbox.sequence, day, tables })
    }

    /// Logs what `plan` makes of the applied rows, as the leader of the meta group.
    async fn log(
        &self,
        plan: impl FnOnce(&Ledger) -> Result<Vec<EngineWrite>, CatalogError> + Send,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let meta = self.cluster.local_group(GroupId::META)?;
        let latch = meta.latch(DAYS_PREFIX, deadline).await?;
        let leader = meta.lead()?;
        let writes = plan(&self.ledger())?;
        if writes.is_empty() {
            // The applied state says so. That was committed, whoever leads now.
            return Ok(());
        }
        let entry = Entry::maintenance(LogTarget::GROUP, Changes::of_rows(writes, Vec::new()));
        leader.log(entry, Unconfirmed::new(()), latch, deadline).await
    }

    /// The bytes of each table with its indexes. `None` until this node has counted the table.
    fn counted_sizes(&self) -> BTreeMap<String, Option<u64>> {
        let sizes: BTreeMap<_, _> = self.cluster.sizes().all().collect();
        let state = self.cluster.catalog.current();
        let tables = state.tables.values().filter(|table| !table.row.is_hidden());
        let counted = tables.map(|table| {
            let indexes = table.local_indexes.iter().chain(&table.global_indexes);
            let of_indexes = indexes.filter_map(|index| sizes.get(&index.storage_id));
            let of_indexes: u64 = of_indexes.map(|size| size.bytes).sum();
            let bytes = sizes.get(&table.storage_id()).map(|size| size.bytes + of_indexes);
            (table.row.name.clone(), bytes)
        });
        counted.collect()
    }

    /// Returns the rows of usage as this node's replica has them.
    pub fn ledger(&self) -> Ledger {
        Ledger { state: self.cluster.engine.snapshot(), today: self.today() }
    }

    fn today(&self) -> u64 {
        self.cluster.now_millis() / DAY_MILLIS
    }
}
