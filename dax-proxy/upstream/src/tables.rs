//! What the proxy knows about the upstream's tables: identity and key schema, from `DescribeTable`.
//!
//! Entries are found by TableId, so that a deleted and recreated table is another table. The proxy asks for a table
//! again after [`REFRESH_AFTER`], without making a request wait for it. After [`USE_AT_MOST`] requests wait for the
//! answer. It forgets a table when the upstream says that there is none, or when a request has changed the table.
//!
//! **Two identities under one name.** While requests that use the old identity are in flight, their fences are on other
//! keys than those of the new one. Until they have ended, nothing of the new table is stored: [`Table::may_store`].
//!
//! **Access rules refer to table names, and cache entries to table ids.** [`confirmation`] checks that the two match.

mod confirmation;
mod describe;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use prometheus_client::metrics::counter::Counter;
use stator_dax_cache::{Generations, TableHandle, TableId};
use stator_kit::task::TaskOwner;
use stator_model::{ErrorCode, KeySchema, Operation};
use tokio::sync::Semaphore;
use tokio::time::Instant;

pub use self::describe::Described;
use super::client::{Upstream, UpstreamError};
use super::response::UpstreamAnswer;
use crate::{Question, Sender};

/// Age at which the proxy asks for a table again. Within this time it notices that another client has deleted and
/// recreated the table. The answer is small, and there is one for each table and minute.
const REFRESH_AFTER: Duration = Duration::from_secs(60);

/// Pause before the proxy asks again, after a failure or if the table may have been replaced.
const REFRESH_PAUSE: Duration = Duration::from_secs(1);

/// Age at which knowledge of a table is not used any more. Until then, an upstream that cannot be reached or refuses to
/// answer costs no hits.
const USE_AT_MOST: Duration = Duration::from_secs(600);

/// Most names that are remembered; with more, all are forgotten. Only names of existing tables get here. DynamoDB's
/// highest quota is 10,000 tables, each of which may have a name and an ARN.
const NAMES_MAX: usize = 32_768;

/// How often the proxy asks for a table whose name is forgotten meanwhile. With the last answer nothing is stored.
const DESCRIBE_ATTEMPTS: u32 = 3;

/// Requests that wait for the description of a table. Hits of known tables are not among them.
const WAITING_MAX: usize = 4_096;

/// The lookups of one table. Pages are those of Query and Scan.
#[derive(Debug)]
pub struct TableCounters {
    pub item_hits: Counter,
    pub item_misses: Counter,
    pub page_hits: Counter,
    pub page_misses: Counter,
    pub item_units_saved: Counter<f64, AtomicU64>,
    pub page_units_saved: Counter<f64, AtomicU64>,
}

/// How the proxy caches a table that requests use.
#[derive(Debug)]
pub struct TableUse {
    /// `None`: its pages are not cached.
    pub query_ttl: Option<Duration>,
    pub counters: TableCounters,
}

/// A table as a request uses it.
#[derive(Debug)]
pub struct Table {
    /// The caches know the table by this.
    pub handle: TableHandle,
    /// The name, also if requests give the ARN.
    pub name: String,
    pub key_schema: KeySchema,
    /// Set by the first request.
    pub in_use: OnceLock<TableUse>,
    /// The stream, if it is enabled.
    pub stream_arn: Option<String>,
    known_since: Instant,
    /// Whether a request has started to ask for the table again.
    refreshing: AtomicBool,
    /// Whether the name may stand for another table by now.
    doubted: AtomicBool,
    /// Whether the name must be resolved again before the next request uses it.
    is_superseded: AtomicBool,
    /// Tables that had this name before, while requests may still use them.
    predecessors: Vec<Weak<Table>>,
    /// The name was forgotten while the upstream was asked. Only one request uses this table, and it stores nothing.
    passing: bool,
}

impl Table {
    /// How old the knowledge may be before the proxy asks again.
    fn good_for(&self) -> Duration {
        match self.doubted.load(Ordering::Acquire) {
            true => REFRESH_PAUSE,
            false => REFRESH_AFTER,
        }
    }

    /// Whether the name still stands for this description. A connection that has remembered the table asks this for each hit.
    pub fn is_current(&self) -> bool {
        !self.is_superseded.load(Ordering::Acquire)
    }

    fn supersede(&self) {
        self.is_superseded.store(true, Ordering::Release);
    }

    /// Whether a request that begins now may store entries: see the module.
    pub fn may_store(&self) -> bool {
        !self.passing && self.predecessors.iter().all(|table| table.strong_count() == 0)
    }
}

#[derive(Clone, Debug)]
pub enum TableError {
    /// The upstream has answered something else than a table.
    Refused(UpstreamAnswer),
    Unreachable(UpstreamError),
}

impl TableError {
    pub fn says_there_is_none(&self) -> bool {
        matches!(self, Self::Refused(answer) if answer.is_error(ErrorCode::ResourceNotFoundException))
    }
}

/// The tables by the names that requests use.
pub struct Tables {
    upstream: Arc<Upstream>,
    generations: Arc<Generations>,
    names: RwLock<BTreeMap<String, Arc<Slot>>>,
    /// `None` in some tests.
    peers: Option<Arc<dyn TablePeers>>,
    waiting: Semaphore,
    tasks: TaskOwner,
}

/// Learns of tables that are dropped, and may know their identity: the other nodes of a cache cluster, where every node
/// must find a table's entries under the same id, and sidecars.
pub trait TablePeers: Send + Sync + 'static {
    /// Which table has that name in the whole cluster. `None`: this node must ask the upstream.
    fn identify(&self, name: String) -> BoxFuture<'_, Option<Result<Described, TableError>>>;

    /// The caches have dropped a table; `None`: every table.
    fn table_dropped(&self, table: Option<TableId>);
}

/// What is known about one name.
#[derive(Default)]
struct Slot {
    state: Mutex<SlotState>,
    /// Held by the request that asks the upstream, so that many requests ask once.
    asking: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct SlotState {
    current: Option<Arc<Table>>,
    previous: Vec<Weak<Table>>,
    /// The table that the upstream has last named.
    last: Option<TableId>,
    /// The id that the upstream itself last returned, and when it was asked. An id from the primary does not count: it may be stale.
    confirmed: Option<(TableId, Instant)>,
    /// How often the name was forgotten. An answer to an earlier question is not kept.
    forgotten: u64,
}

impl Tables {
    #[cfg(any(test, feature = "testing"))]
    pub fn new(upstream: Arc<Upstream>, tasks: TaskOwner) -> Arc<Self> {
        Self::with_peers(None, upstream, tasks)
    }

    /// Tables whose changes `peers` learn of.
    pub fn with_peers(
        peers: Option<Arc<dyn TablePeers>>,
        upstream: Arc<Upstream>,
        tasks: TaskOwner,
    ) -> Arc<Self> {
        Arc::new(Self {
            upstream,
            generations: Arc::default(),
            names: RwLock::new(BTreeMap::new()),
            peers,
            waiting: Semaphore::new(WAITING_MAX),
            tasks,
        })
    }

    /// The table of that name.
    pub async fn get(self: &Arc<Self>, name: &str, now: Instant) -> Result<Arc<Table>, TableError> {
        match self.known(name, now) {
            Some(table) => Ok(table),
            None => self.ask(name, now).await,
        }
    }

    /// As [`Self::get`], but `None` if the upstream must be asked first.
    pub fn known(self: &Arc<Self>, name: &str, now: Instant) -> Option<Arc<Table>> {
        let table = self.current(name)?;
        let age = now.saturating_duration_since(table.known_since);
        if age >= USE_AT_MOST || !table.is_current() {
            return None;
        }
        if age >= table.good_for() {
            self.refresh_beside(name, &table, now);
        }
        Some(table)
    }

    /// Drops everything that is held of the table, and asks for it again when it is next needed. Called when the upstream
    /// says that there is no such table, and after an operation that may have changed it.
    pub fn forget(&self, name: &str) {
        let slot = self.names.read().get(name).cloned();
        if let Some(slot) = slot {
            self.forget_table(&slot);
        }
    }

    /// Forgets all tables, for changes that cannot be traced to one.
    pub fn forget_all(&self) {
        for slot in self.slots() {
            self.forget_slot(&slot);
        }
        self.generations.drop_all();
        self.tell_dropped(None);
    }

    /// Makes the next request of each name resolve it again. The entries stay, unless it then stands for another table.
    pub fn identify_again(&self) {
        for slot in self.slots() {
            let mut state = slot.state.lock();
            state.forgotten += 1;
            state.current.iter().for_each(|table| table.supersede());
        }
    }

    /// Returns the tables that `name` may stand for, as far as this node holds entries of them, without asking anybody.
    /// Those are the tables last known by any spelling of the name. If there is none, they are those without a name here.
    pub fn candidates(&self, name: &str) -> BTreeSet<TableId> {
        let current = |slot: &Arc<Slot>| slot.state.lock().current.clone();
        let known: Vec<_> = self.slots().iter().filter_map(current).collect();
        let same = known.iter().filter(|table| table.name == plain_name(name));
        let ids: BTreeSet<_> = same.map(|table| table.handle.id()).collect();
        if !ids.is_empty() {
            return ids;
        }
        let named: BTreeSet<_> = known.iter().map(|table| table.handle.id()).collect();
        let held = self.generations.handles().into_iter().map(|table| table.id());
        held.filter(|id| !named.contains(id)).collect()
    }

    pub fn generations(&self) -> &Arc<Generations> {
        &self.generations
    }

    /// Forgets the table with that id under all its names.
    pub fn forget_id(&self, id: TableId) {
        for slot in self.slots() {
            let named = slot.state.lock().current.clone();
            // A name that the upstream is being asked about may turn out to be one of this table.
            if named.is_none_or(|table| table.handle.id() == id) {
                self.forget_slot(&slot);
            }
        }
        if let Some(table) = self.generations.known(id) {
            self.generations.drop_table(&table);
        }
    }

    /// Drops all entries of the table with that id, and tells the other nodes. Its names stay known.
    pub fn drop_id(&self, id: TableId) {
        if let Some(table) = self.generations.known(id) {
            self.generations.drop_table(&table);
        }
        self.tell_dropped(Some(id));
    }

    /// As [`Self::drop_id`]. The name may also stand for another table by now: the proxy asks for it again, at most
    /// once a second, without making a request wait.
    pub fn doubt_id(&self, id: TableId) {
        self.drop_id(id);
        self.describe_again(id);
    }

    /// Asks for the table again after its next use, without making a request wait. Its entries stay.
    pub fn describe_again(&self, id: TableId) {
        for slot in self.slots() {
            if let Some(table) = &slot.state.lock().current
                && table.handle.id() == id
            {
                table.doubted.store(true, Ordering::Release);
            }
        }
    }

    /// The handle of the table with that id, if the caches may hold entries of it.
    pub fn handle(&self, id: TableId) -> Option<TableHandle> {
        self.generations.known(id)
    }

    /// The handle of the table with that id, which is made if there is none.
    pub fn make_handle(&self, id: TableId) -> TableHandle {
        self.generations.handle(id)
    }

    /// The id of the table with that name, if the name is known.
    pub fn id_of(&self, name: &str) -> Option<TableId> {
        self.current(name).map(|table| table.handle.id())
    }

    pub fn names(&self) -> Vec<String> {
        self.names.read().keys().cloned().collect()
    }

    fn slots(&self) -> Vec<Arc<Slot>> {
        self.names.read().values().cloned().collect()
    }

    fn tell_dropped(&self, table: Option<TableId>) {
        if let Some(peers) = &self.peers {
            peers.table_dropped(table);
        }
    }

    /// Makes a table known as if the upstream had described it.
    #[cfg(any(test, feature = "testing"))]
    pub fn know(&self, name: &str, id: TableId, key_schema: KeySchema, now: Instant) -> Arc<Table> {
        let slot = self.slot(name);
        let mut state = slot.state.lock();
        let stream_arn = None;
        let described = Described { id, key_schema, stream_arn };
        self.install(&mut state, name, described, true, now)
    }

    fn current(&self, name: &str) -> Option<Arc<Table>> {
        let names = self.names.read();
        let slot = names.get(name)?;
        slot.state.lock().current.clone()
    }

    /// Forgets the table of a name under all its names: a table may be known by its name and by its ARN.
    fn forget_table(&self, slot: &Slot) {
        let id = slot.state.lock().current.as_ref().map(|t| t.handle.id());
        self.forget_slot(slot);
        if let Some(id) = id {
            self.forget_id(id);
        }
    }

    fn forget_slot(&self, slot: &Slot) {
        let mut state = slot.state.lock();
        state.forgotten += 1;
        if let Some(table) = state.current.take() {
            table.supersede();
            self.generations.drop_table(&table.handle);
            self.tell_dropped(Some(table.handle.id()));
            state.previous.push(Arc::downgrade(&table));
        }
    }

    fn refresh_beside(self: &Arc<Self>, name: &str, table: &Arc<Table>, now: Instant) {
        if table.refreshing.swap(true, Ordering::AcqRel) {
            return;
        }
        let (tables, name, table) = (Arc::clone(self), name.to_owned(), Arc::downgrade(table));
        self.tasks.spawn_background("table refresh", async move {
            if let Err(error) = tables.ask(&name, now).await {
                tracing::debug!(table = name, ?error, "table could not be refreshed");
                tokio::time::sleep(REFRESH_PAUSE).await;
                if let Some(table) = table.upgrade() {
                    table.refreshing.store(false, Ordering::Release);
                }
            }
        });
    }

    async fn ask(&self, name: &str, now: Instant) -> Result<Arc<Table>, TableError> {
        let _place =
            self.waiting.try_acquire().map_err(|_| TableError::Unreachable(UpstreamError::Busy))?;
        let slot = self.slot(name);
        let _asking = slot.asking.lock().await;
        // Another request may have asked while this one waited.
        let known = slot.state.lock().current.clone();
        if let Some(table) = known
            && table.is_current()
            && now.saturating_duration_since(table.known_since) < table.good_for()
        {
            return Ok(table);
        }
        let mut attempts = DESCRIBE_ATTEMPTS;
        let (described, mut state, keeps) = loop {
            let before = slot.state.lock().forgotten;
            let described = self.describe(&slot, name).await;
            attempts -= 1;
            let state = slot.state.lock();
            // If the name was forgotten since the question was sent, the answer may be the table that was to be
            // forgotten.
            let keeps = state.forgotten == before;
            if keeps || attempts == 0 {
                break (described, state, keeps);
            }
        };
        match described {
            Ok(described) => {
                let before = state.last.replace(described.id);
                let table = self.install(&mut state, name, described, keeps, now);
                drop(state);
                if let Some(before) = before.filter(|id| *id != table.handle.id()) {
                    self.forget_id(before);
                }
                Ok(table)
            }
            Err(TableError::Refused(answer)) => {
                let usable = state.current.as_ref().is_some_and(|table| {
                    now.saturating_duration_since(table.known_since) < USE_AT_MOST
                });
                // A refusal for other reasons, such as throttling, does not say that the table is another one.
                if !usable || answer.is_error(ErrorCode::ResourceNotFoundException) {
                    drop(state);
                    self.forget_table(&slot);
                    let mut names = self.names.write();
                    if unused(&slot, 2) {
                        names.remove(name);
                    }
                }
                Err(TableError::Refused(answer))
            }
            Err(error) => Err(error),
        }
    }

    /// Makes this the table of the name. Without `keeps` only the current request uses it.
    fn install(
        &self,
        state: &mut SlotState,
        name: &str,
        described: Described,
        keeps: bool,
        now: Instant,
    ) -> Arc<Table> {
        let handle = self.generations.handle(described.id);
        state.previous.retain(|table| table.strong_count() > 0);
        if let Some(old) = state.current.take() {
            old.supersede();
            if old.handle.id() != described.id {
                self.tell_dropped(Some(old.handle.id()));
            }
            state.previous.push(Arc::downgrade(&old));
        }
        // A table with the same id has the same fences, so nobody needs to wait for its users.
        let other = |table: &&Weak<Table>| {
            table.upgrade().is_some_and(|table| table.handle.id() != described.id)
        };
        let table = Arc::new(Table {
            handle,
            name: plain_name(name).to_owned(),
            in_use: OnceLock::new(),
            key_schema: described.key_schema,
            stream_arn: described.stream_arn,
            // The time of the question, not of the answer.
            known_since: now,
            refreshing: AtomicBool::new(false),
            doubted: AtomicBool::new(false),
            is_superseded: AtomicBool::new(false),
            predecessors: state.previous.iter().filter(other).cloned().collect(),
            passing: !keeps,
        });
        if keeps {
            state.current = Some(Arc::clone(&table));
        } else {
            state.previous.push(Arc::downgrade(&table));
        }
        table
    }

    fn slot(&self, name: &str) -> Arc<Slot> {
        if let Some(slot) = self.names.read().get(name) {
            return Arc::clone(slot);
        }
        if self.names.read().len() >= NAMES_MAX {
            // An outage leaves the names that could not be resolved.
            let is_resolved = |slot: &Slot| slot.state.lock().current.is_some();
            self.names.write().retain(|_, slot| is_resolved(slot) || !unused(slot, 1));
        }
        if self.names.read().len() >= NAMES_MAX {
            self.forget_all();
            self.names.write().retain(|_, slot| !unused(slot, 1));
        }
        Arc::clone(self.names.write().entry(name.to_owned()).or_default())
    }

    async fn describe(&self, slot: &Slot, name: &str) -> Result<Described, TableError> {
        if let Some(peers) = &self.peers
            && let Some(described) = peers.identify(name.to_owned()).await
        {
            return described;
        }
        self.describe_at_upstream(slot, name).await
    }

    /// The caller holds [`Slot::asking`].
    async fn describe_at_upstream(&self, slot: &Slot, name: &str) -> Result<Described, TableError> {
        let asked = Instant::now();
        let mut body = b"{\"TableName\":".to_vec();
        stator_dax_codec::wire::write_string(&mut body, name);
        body.push(b'}');
        let (operation, body) = (Operation::DescribeTable, body.into());
        let answered = match self.upstream.key.is_issued() {
            true => self.upstream.ask(&Sender::Itself, Question::Schema, operation, body).await,
            false => self.upstream.call_for_itself(operation, body).await,
        };
        let answer = answered.map_err(TableError::Unreachable)?;
        let described = Described::parse(&answer).ok_or(TableError::Refused(answer))?;
        slot.state.lock().confirmed = Some((described.id, asked));
        Ok(described)
    }
}

/// Returns the table's name in a name or an ARN.
pub fn plain_name(name_or_arn: &str) -> &str {
    name_or_arn.split_once(":table/").map_or(name_or_arn, |(_, name)| name)
}

/// Whether a name can be forgotten: nobody but `holders` uses it, and no request uses its earlier tables. The caller
/// holds the lock of the names, under which a name is handed out.
fn unused(slot: &Arc<Slot>, holders: usize) -> bool {
    Arc::strong_count(slot) <= holders
        && slot.state.lock().previous.iter().all(|table| table.strong_count() == 0)
}
