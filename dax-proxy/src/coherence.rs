//! The coherent mode: the cache follows the writes that bypass it (ADR 0104).
//!
//! # Promise
//!
//! **Invariant 16.** In front of Stator, no hit lacks a write that the Region applied more than [`MARK_LASTS`] earlier.
//!
//! One rule keeps it: a table has hits only under a *progress mark*. A mark says that the cache has applied every change up to
//! some moment, and it allows hits until [`MARK_LASTS`] after that moment. Without a mark the entries stay, and reads go to the
//! upstream.
//!
//! # Who reads the changes
//!
//! A single node does, or else the primary. It reads Stator's change [`feed`], or the [`streams`] of any other upstream. Its
//! invalidations reach replicas and sidecars like those of its writes. A replica gets the primary's [`marks`], and its position
//! for a takeover. [`pauses`] reports the tables that have no mark.

mod feed;
mod marks;
mod pauses;
#[cfg(test)]
mod silence_test;
mod streams;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stator_dax_cache::{CacheKey, ItemCache, TableHandle, TableId};
use stator_dax_cluster::{ChangeSource, Cluster, Trouble};
use stator_dax_upstream::answer::Failure;
use stator_dax_upstream::{Table, Tables, Upstream};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{info, warn};

use self::streams::StreamPosition;
pub(crate) use self::streams::streams_endpoint;
use crate::metrics::Metrics;
use crate::sidecar::{Feed, Invalidation};

/// How long a progress mark allows hits.
const MARK_LASTS: Duration = Duration::from_secs(1);
/// How often a node looks whether its role in the cluster has changed, and a replica asks for marks.
const ROLE_EVERY: Duration = Duration::from_millis(100);

/// What a [`Coherence`] works with.
pub(crate) struct CoherenceParts {
    /// The upstream, unless it surely has no change feed.
    pub(crate) feed: Option<Arc<Upstream>>,
    /// The endpoint of the upstream's streams.
    pub(crate) streams: Arc<Upstream>,
    pub(crate) tables: Arc<Tables>,
    pub(crate) items: Arc<ItemCache<Failure>>,
    pub(crate) sidecars: Arc<Feed>,
    pub(crate) metrics: Arc<Metrics>,
}

/// The tables that a coherent cache follows, and their marks.
pub(crate) struct Coherence {
    parts: CoherenceParts,
    state: Mutex<State>,
    /// Notified when a request begins to wait for a table's first mark.
    has_new_table: Notify,
    /// Changes when a table gets its first verdict.
    judged: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    source: ChangeSource,
    followed: BTreeMap<TableId, Followed>,
    /// The position in the change feed.
    position: Vec<u8>,
    /// How often this node has forgotten its primary. It ignores an answer that it has asked for before that.
    epoch: u64,
    /// When `followed` was last known to have all tables of the cluster.
    listed: Option<Instant>,
}

struct Followed {
    name: String,
    handle: TableHandle,
    /// When a request last resolved the table's name.
    used: Instant,
    standing: Standing,
    /// Since when the table has had no mark, as far as [`pauses`] has seen.
    paused: Option<Instant>,
    /// The position in its stream.
    stream: Option<StreamPosition>,
}

/// The result of the last attempt to get a table's mark.
#[derive(Clone, PartialEq, Eq)]
enum Standing {
    /// There was none since this moment, at which the cache began to follow the table.
    New(Instant),
    Marked,
    Troubled(Trouble),
}

/// A time during which this node reads the changes for its cluster.
#[derive(Clone, Copy)]
struct Lead<'a>(Option<(&'a Cluster, u64)>);

impl Lead<'_> {
    /// Whether it goes on. If so, the replicas have been sent every change that this node has applied under it.
    fn lasts(self) -> bool {
        self.0
            .is_none_or(|(cluster, tenure)| cluster.sessions.tenure(Instant::now()) == Some(tenure))
    }
}

impl Coherence {
    /// Makes every table of the process wait for a mark. No table gets one before [`Self::run`].
    pub(crate) fn new(parts: CoherenceParts) -> Arc<Self> {
        parts.tables.generations().require_marks();
        let (state, has_new_table) = (Mutex::default(), Notify::new());
        Arc::new(Self { parts, state, has_new_table, judged: watch::Sender::new(()) })
    }

    /// Reads the changes, or asks the primary of `cluster` for its marks. It never returns.
    pub(crate) async fn run(self: Arc<Self>, cluster: Option<Arc<Cluster>>) {
        let follow = async {
            let Some(cluster) = &cluster else { return self.lead(Lead(None)).await };
            let mut asked_position = None;
            loop {
                match cluster.sessions.tenure(Instant::now()) {
                    Some(tenure) => self.lead(Lead(Some((cluster, tenure)))).await,
                    None => self.mirror(cluster, &mut asked_position).await,
                }
                drop(timeout(ROLE_EVERY, self.has_new_table.notified()).await);
            }
        };
        tokio::join!(follow, self.report_pauses());
    }

    /// Returns what reports the changes.
    pub(crate) fn source(&self) -> ChangeSource {
        self.state.lock().source
    }

    /// Follows a table from now on. Returns until when requests wait for its first mark, if it has had no verdict yet.
    pub(crate) fn follow(&self, table: &Table) -> Option<Instant> {
        let (mut state, now) = (self.state.lock(), Instant::now());
        let followed = state.followed.entry(table.handle.id()).or_insert_with(|| {
            self.has_new_table.notify_one();
            Followed::new(table.name.clone(), table.handle.clone(), now)
        });
        followed.used = now;
        match followed.standing {
            Standing::New(since) => Some(since + MARK_LASTS),
            Standing::Marked | Standing::Troubled(_) => None,
        }
    }

    /// Follows a table, and waits for its first mark. That mark drops the table, so an earlier entry would be lost.
    pub(crate) async fn await_first_mark(&self, table: &Table) {
        let mut judged = self.judged.subscribe();
        let Some(deadline) = self.follow(table) else { return };
        let is_new = || {
            let state = self.state.lock();
            state.followed.get(&table.handle.id()).is_some_and(Followed::is_new)
        };
        while is_new() && timeout_at(deadline, judged.changed()).await.is_ok() {}
    }

    /// Reads the changes until `lead` ends.
    async fn lead(&self, lead: Lead<'_>) {
        if lead.0.is_some() {
            self.drop_sidecars();
        }
        let lasts = async {
            while lead.lasts() {
                self.state.lock().listed = Some(Instant::now());
                sleep(ROLE_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            () = lasts => {}
            () = self.read_changes(lead) => {}
        }
    }

    /// Reads the change feed while the upstream has one, and otherwise the streams. It never returns.
    async fn read_changes(&self, lead: Lead<'_>) {
        let Some(upstream) = &self.parts.feed else {
            self.choose(ChangeSource::Streams);
            return self.read_streams(lead).await;
        };
        loop {
            self.read_feed(upstream, lead).await;
            self.choose(ChangeSource::Streams);
            tokio::select! {
                biased;
                () = feed::appears(upstream) => {}
                () = self.read_streams(lead) => {}
            }
        }
    }

    /// Reads from `source` from now on, and drops what was cached under the rules of another one.
    fn choose(&self, source: ChangeSource) {
        if self.adopt(source) {
            self.parts.tables.forget_all();
        }
    }

    /// Applies the rules of `source`. Returns whether they replace those of another source.
    fn adopt(&self, source: ChangeSource) -> bool {
        let mut state = self.state.lock();
        let before = std::mem::replace(&mut state.source, source);
        if before == source {
            return false;
        }
        let (is_fed, now) = (source == ChangeSource::Feed, Instant::now());
        self.parts.tables.generations().set_fed(is_fed);
        self.parts.feed.iter().for_each(|upstream| upstream.want_versions(is_fed));
        match source {
            ChangeSource::Feed => info!(
                "the cache follows the upstream's change feed, so queries are fresh, and only the TTLs that you have set apply"
            ),
            ChangeSource::Streams if self.parts.feed.is_some() => warn!(
                "the upstream has no change feed, which Stator has from release 0.6 on: the cache sees other writers only in \
                 tables with a stream"
            ),
            ChangeSource::Streams | ChangeSource::Unknown => {}
        }
        if before == ChangeSource::Unknown {
            return false;
        }
        state.forget_positions();
        for table in self.parts.tables.generations().handles() {
            table.end_pages_of(&CacheKey::of_description(table.id()), now);
        }
        true
    }

    /// Gives a table a mark until `until`; `None`: for ever.
    fn mark(&self, id: TableId, until: Option<Instant>) {
        self.judge(id, |followed| {
            followed.handle.mark(until);
            Standing::Marked
        });
    }

    /// Notes why a table has got no new mark. Its last one runs out by itself.
    fn trouble(&self, id: TableId, trouble: Trouble) {
        self.judge(id, |_| Standing::Troubled(trouble));
    }

    fn judge(&self, id: TableId, standing: impl FnOnce(&Followed) -> Standing) {
        let mut state = self.state.lock();
        let Some(followed) = state.followed.get_mut(&id) else { return };
        if followed.is_new() {
            self.judged.send_replace(());
        }
        followed.standing = standing(followed);
    }

    /// Stops following a table. It has no hits until a request uses it again, and it has a new mark.
    fn unfollow(&self, id: TableId) {
        if let Some(followed) = self.state.lock().followed.remove(&id) {
            followed.handle.end_mark();
        }
        self.judged.send_replace(());
    }

    /// Drops a table that no longer exists, on all nodes.
    fn forget(&self, id: TableId) {
        self.parts.tables.forget_id(id);
        self.parts.tables.drop_id(id);
        self.unfollow(id);
    }

    /// Empties the sidecars of this node. They may hold a table that the last primary followed, and that the next one does not know.
    fn drop_sidecars(&self) {
        self.parts.sidecars.publish(|| Invalidation::Everything, Instant::now());
    }
}

impl State {
    /// Ends all marks. The next reader then begins at the newest change, and drops each table.
    fn forget_positions(&mut self) {
        self.position.clear();
        for followed in self.followed.values_mut() {
            followed.handle.end_mark();
            followed.stream = None;
        }
    }
}

impl Followed {
    fn new(name: String, handle: TableHandle, now: Instant) -> Self {
        Self { name, handle, used: now, standing: Standing::New(now), paused: None, stream: None }
    }

    fn is_new(&self) -> bool {
        matches!(self.standing, Standing::New(_))
    }
}
