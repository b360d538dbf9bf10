//! The sidecar's side: it learns of changes, drops the entries, and may serve hits for a second.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use http::{HeaderMap, StatusCode};
use stator_dax_cache::hits_until::HitsUntil;
use stator_dax_cache::{CacheKey, ItemCache, TableHandle, TableId};
use stator_dax_codec::message::{MessageError, decode, encode};
use stator_dax_upstream::answer::Failure;
use stator_dax_upstream::{FeedError, Tables, Upstream};
use tokio::time::{Instant, sleep_until};
use tracing::{debug, info, warn};

use super::message::{
    Cursor, ENCRYPTED_HEADER, FED_HEADER, FEED_PATH, FRESH_QUERIES_HEADER, FeedAnswer, FeedRequest,
    Image, Invalidation, PAUSED_HEADER, SNAPSHOT_HEADER, TABLE_NAMES_BYTES_MAX,
};
use super::permits::Permits;
use crate::metrics::Metrics;

/// How long hits are served after the sidecar has sent a question that was answered well.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// How long a node may wait for a change before it answers. It is short, so that hits go on when one or two questions
/// are lost.
const WAIT: Duration = Duration::from_millis(250);
/// How long the sidecar waits for an answer: not longer than it serves hits.
const TIMEOUT: Duration = Duration::from_millis(900);
/// Time from one question to the next. With many writes, one answer then brings many changes.
const EVERY: Duration = Duration::from_millis(20);
/// The same after a question without an answer.
const RETRY_EVERY: Duration = Duration::from_millis(100);
/// The same after a refusal: the endpoint may not be a cache node at all.
const REFUSED_EVERY: Duration = Duration::from_secs(1);
/// After this time, the other nodes almost always have a change that one node has reported. The sidecar then applies it again.
const USUALLY_SETTLED: Duration = Duration::from_millis(100);
/// How often the sidecar applies a change once more, each time after [`HEARTBEAT`]. By then every node knows of it, or serves no
/// hits: a replica that renews its lease without carrying changes out gets two seconds, and then its lease must run out.
const SETTLING_ROUNDS: u8 = 4;
/// How long a change waits for the sidecar's own write to the same key, which may be that very change.
const OWN_WRITE_TIMEOUT: Duration = Duration::from_millis(500);
/// Changes that wait to be carried out again. With more of them, the sidecar drops everything instead.
const SETTLING_MAX: usize = 65_536;

/// Asks the cluster behind a sidecar what has changed.
pub(crate) struct FeedReader {
    pub(crate) permits: Permits,
    hits: HitsUntil,
    /// Whether the node that last answered has fresh queries.
    fresh_queries: AtomicBool,
    paused_tables: AtomicUsize,
    upstream: Arc<Upstream>,
    items: Arc<ItemCache<Failure>>,
    tables: Arc<Tables>,
    metrics: Arc<Metrics>,
}

/// What the reader has learned.
#[derive(Default)]
struct Heard {
    cursor: Option<Cursor>,
    /// Changes to carry out for the second time, and when, in that order.
    recent: VecDeque<(Instant, Invalidation)>,
    /// Changes to carry out again after that, with the number of rounds that are left.
    settling: VecDeque<(Instant, Invalidation, u8)>,
    /// Whether the node follows the change feed.
    is_fed: bool,
    /// The tables that have no progress mark on the node.
    paused: Vec<TableHandle>,
    /// Changes of keys that this sidecar is writing itself, and how long they wait for that write.
    undecided: Vec<(Instant, Invalidation)>,
}

/// The result of a question. It is logged only when it changes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// A node has answered. `serving`: it may serve hits itself.
    Told {
        serving: bool,
    },
    /// The endpoint does not answer such questions, or not to this key.
    Refused(StatusCode),
    Unreadable(MessageError),
    NoAnswer,
}

impl Outcome {
    fn log(self) {
        match self {
            Self::Told { serving: true } => {
                info!("the cluster reports changes: this sidecar serves hits")
            }
            Self::Told { serving: false } => {
                info!(
                    "the node that reports changes serves no hits now, so this sidecar serves none"
                );
            }
            Self::Refused(status) => {
                warn!(%status, "the endpoint refuses to report changes: every request is forwarded");
            }
            Self::Unreadable(error) => {
                warn!(%error, "the cluster's reports cannot be read: every request is forwarded");
            }
            Self::NoAnswer => info!("the cluster does not answer: every request is forwarded"),
        }
    }
}

impl FeedReader {
    pub(crate) fn new(
        upstream: Arc<Upstream>,
        items: Arc<ItemCache<Failure>>,
        tables: Arc<Tables>,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            permits: Permits::default(),
            hits: HitsUntil::never(Instant::now()),
            fresh_queries: AtomicBool::new(false),
            paused_tables: AtomicUsize::new(0),
            upstream,
            items,
            tables,
            metrics,
        }
    }

    pub(crate) fn may_hit(&self, now: Instant) -> bool {
        self.hits.allows(now)
    }

    /// Whether writes end this sidecar's pages. The sidecar drops all its entries when that changes.
    pub(crate) fn has_fresh_queries(&self) -> bool {
        self.fresh_queries.load(Ordering::Acquire)
    }

    /// Asks for ever.
    pub(crate) async fn run(&self) {
        let mut heard = Heard::default();
        let mut before = None;
        loop {
            let sent = Instant::now();
            let outcome = self.ask(&mut heard, sent).await;
            if before != Some(outcome) {
                outcome.log();
            }
            let every = match outcome {
                Outcome::Told { .. } => EVERY,
                Outcome::Refused(_) => REFUSED_EVERY,
                Outcome::NoAnswer | Outcome::Unreadable(_) => RETRY_EVERY,
            };
            before = Some(outcome);
            sleep_until(sent + every).await;
        }
    }

    /// Asks once, and carries out the changes in the answer and those that are due.
    async fn ask(&self, heard: &mut Heard, sent: Instant) -> Outcome {
        let request = FeedRequest {
            cursor: heard.cursor,
            wait_millis: u32::try_from(heard.wait(sent).as_millis()).unwrap_or(0),
        };
        let question = match self.upstream.key.is_issued() {
            true => encode(&(request, self.table_names())),
            false => encode(&request),
        };
        let answer = self.upstream.poll(FEED_PATH, question.into(), sent + TIMEOUT).await;
        let now = Instant::now();
        heard.settle(self, now);
        match answer.map(|answer| (decode::<FeedAnswer>(answer.body()), answer)) {
            Ok((Ok(told), answer)) => {
                let snapshot =
                    answer.headers().get(SNAPSHOT_HEADER).and_then(|digest| digest.to_str().ok());
                if answer.headers().contains_key(ENCRYPTED_HEADER) {
                    self.upstream.encrypts.notify_one();
                }
                self.follow_rules(heard, answer.headers());
                let (serving, paused) = (told.serving, self.pause(answer.headers()));
                self.heard(heard, told, snapshot, sent, now);
                // A table has hits again only now, when its changes are applied.
                let before = std::mem::replace(&mut heard.paused, paused);
                let is_paused =
                    |table: &TableHandle| heard.paused.iter().any(|it| it.id() == table.id());
                before.iter().filter(|table| !is_paused(table)).for_each(|table| table.mark(None));
                Outcome::Told { serving }
            }
            Ok((Err(error), _)) => Outcome::Unreadable(error),
            Err(FeedError::Refused(status)) => {
                if status == StatusCode::FORBIDDEN {
                    self.upstream.key.refused.notify_waiters();
                }
                self.upstream.refuses_feed.notify_one();
                Outcome::Refused(status)
            }
            Err(FeedError::NoAnswer) => Outcome::NoAnswer,
        }
    }

    /// Takes over the node's rules for pages, and drops what was stored under others.
    fn follow_rules(&self, heard: &mut Heard, headers: &HeaderMap) {
        let is_fresh = headers.contains_key(FRESH_QUERIES_HEADER);
        let is_fed = headers.contains_key(FED_HEADER);
        let was_fresh = self.fresh_queries.swap(is_fresh, Ordering::AcqRel);
        let was_fed = std::mem::replace(&mut heard.is_fed, is_fed);
        self.tables.generations().set_fed(is_fed);
        if (was_fresh, was_fed) != (is_fresh, is_fed) {
            self.tables.generations().drop_all();
        }
    }

    /// Returns how many tables the node has named as paused in its last answer.
    pub(crate) fn paused_tables(&self) -> usize {
        self.paused_tables.load(Ordering::Relaxed)
    }

    /// Ends the hits of the tables that the node names as paused, and returns them.
    fn pause(&self, headers: &HeaderMap) -> Vec<TableHandle> {
        let ids = headers.get_all(PAUSED_HEADER).iter().filter_map(|id| id.to_str().ok());
        let paused: Vec<_> =
            ids.map(|id| self.tables.make_handle(TableId::from_text(id))).collect();
        paused.iter().for_each(TableHandle::end_mark);
        self.paused_tables.store(paused.len(), Ordering::Relaxed);
        paused
    }

    fn table_names(&self) -> Vec<String> {
        let (mut names, mut bytes) = (self.tables.names(), 0);
        names.retain(|name| {
            bytes += name.len() + 2;
            bytes <= TABLE_NAMES_BYTES_MAX
        });
        names
    }

    /// Carries out the changes of an answer. Only then may hits be served for another second.
    fn heard(
        &self,
        heard: &mut Heard,
        told: FeedAnswer,
        snapshot: Option<&str>,
        sent: Instant,
        now: Instant,
    ) {
        let FeedAnswer { cursor, serving, whole, changes } = told;
        if !whole {
            debug!("this sidecar has missed changes: it clears its cache");
            heard.recent.clear();
            heard.settling.clear();
            heard.apply(self, Invalidation::Everything, now);
        }
        for change in changes {
            heard.apply(self, change, now);
        }
        heard.cursor = Some(cursor);
        self.permits.follow(snapshot, whole);
        if serving {
            self.hits.set(Some(sent + HEARTBEAT));
        }
    }

    /// Whether the change may be a write of this sidecar whose answer is still on its way.
    fn is_undecided(&self, change: &Invalidation) -> bool {
        match change {
            Invalidation::Key { key, image } if *image != Image::Unknown => {
                CacheKey::from_bytes(key).is_some_and(|(_, key)| self.items.has_write(&key))
            }
            _ => false,
        }
    }

    fn carry_out(&self, change: &Invalidation, now: Instant) {
        match change {
            Invalidation::Key { key, image } => {
                self.metrics.told_changes.inc();
                let Some((table, key)) = CacheKey::from_bytes(key) else {
                    return;
                };
                let Some(table) = self.tables.handle(table) else {
                    return;
                };
                let held = self.items.held(&table, &key, now);
                if held.is_some_and(|held| *image != Image::Unknown && Image::of(&held) == *image) {
                    // A page may be older than the item.
                    return table.end_pages_of(&key, now);
                }
                self.items.changed_elsewhere(&table, key, now);
            }
            Invalidation::Table { table } => self.tables.doubt_id(TableId::from_bytes(*table)),
            Invalidation::Everything => self.tables.forget_all(),
        }
    }
}

impl Heard {
    /// How long a node may wait before it answers the next question: not longer than until the next change is due.
    fn wait(&self, now: Instant) -> Duration {
        if !self.undecided.is_empty() {
            return Duration::ZERO;
        }
        let dues = [self.recent.front().map(|it| it.0), self.settling.front().map(|it| it.0)];
        dues.into_iter()
            .flatten()
            .map(|due| due.saturating_duration_since(now))
            .fold(WAIT, Duration::min)
    }

    fn apply(&mut self, feed_reader: &FeedReader, change: Invalidation, now: Instant) {
        if feed_reader.is_undecided(&change) && self.undecided.len() < SETTLING_MAX {
            self.undecided.push((now + OWN_WRITE_TIMEOUT, change.clone()));
        } else {
            feed_reader.carry_out(&change, now);
        }
        let due = now + USUALLY_SETTLED;
        if self.recent.len() + self.settling.len() < SETTLING_MAX {
            self.recent.push_back((due, change));
        } else {
            self.settling.clear();
            self.recent.clear();
            feed_reader.carry_out(&Invalidation::Everything, now);
            self.recent.push_back((due, Invalidation::Everything));
        }
    }

    /// Carries out changes that have waited long enough for the sidecar's own write, and again those that are due.
    fn settle(&mut self, feed_reader: &FeedReader, now: Instant) {
        self.undecided.retain(|(until, change)| {
            let waits = now < *until && feed_reader.is_undecided(change);
            if !waits {
                feed_reader.carry_out(change, now);
            }
            waits
        });
        while let Some((_, change, rounds)) = self.settling.pop_front_if(|(due, ..)| *due <= now) {
            feed_reader.carry_out(&change, now);
            self.settling.extend((rounds > 1).then(|| (now + HEARTBEAT, change, rounds - 1)));
        }
        // Under the change feed, no node serves an item that was replaced more than a second ago.
        let rounds = if self.is_fed { 1 } else { SETTLING_ROUNDS };
        while let Some((_, change)) = self.recent.pop_front_if(|(due, _)| *due <= now) {
            feed_reader.carry_out(&change, now);
            self.settling.push_back((now + HEARTBEAT, change, rounds));
        }
    }
}
