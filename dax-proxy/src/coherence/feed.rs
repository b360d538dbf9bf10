//! Reads Stator's change feed, and applies it to the caches.

use std::time::Duration;

use http::StatusCode;
use stator_change_feed::{Batch, PATH, Poll, Progress, TableChanges, decode, encode};
use stator_dax_cache::{CacheKey, Reported, TableId};
use stator_dax_cluster::{ChangeSource, Trouble};
use stator_dax_upstream::{FeedError, Upstream};
use tokio::time::{Instant, sleep, timeout_at};

use super::{Coherence, Lead, MARK_LASTS};
use crate::access::means_absent;

/// The time from one poll to the next. A write that bypasses the cache shows after half of it, on average.
const POLL_EVERY: Duration = Duration::from_millis(40);
/// The same after a poll without an answer.
const RETRY_EVERY: Duration = Duration::from_millis(100);
/// A node answers within a second, even if groups have no leader.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// How soon the cache notices that an upstream was upgraded.
const ABSENT_EVERY: Duration = Duration::from_secs(3);

impl Coherence {
    /// Polls the feed. It returns when the upstream turns out to have none.
    pub(super) async fn read_feed(&self, upstream: &Upstream, lead: Lead<'_>) {
        loop {
            let (poll, sent) = (self.next_poll(), Instant::now());
            let is_fed = self.source() == ChangeSource::Feed;
            if is_fed && poll.tables.is_empty() {
                self.has_new_table.notified().await;
                continue;
            }
            let pause = match ask(upstream, &poll).await {
                Ok(batch) => {
                    self.choose(ChangeSource::Feed);
                    self.apply(batch, sent, lead).await;
                    POLL_EVERY
                }
                Err(FeedError::Refused(status))
                    if means_absent(status, is_fed.then_some(false)) =>
                {
                    return;
                }
                Err(error) => {
                    self.parts.metrics.streams_lost.inc();
                    for (id, _) in poll.tables {
                        self.trouble(TableId::from_bytes(id), trouble_of(error));
                    }
                    RETRY_EVERY
                }
            };
            drop(timeout_at(sent + pause, self.has_new_table.notified()).await);
        }
    }

    fn next_poll(&self) -> Poll {
        let state = self.state.lock();
        let tables = state.followed.iter().map(|(id, table)| (*id.as_bytes(), table.name.clone()));
        Poll { position: state.position.clone(), tables: tables.collect() }
    }

    /// Applies the changes of a poll that was sent at `sent`. Only then do the position and the marks advance.
    async fn apply(&self, batch: Batch, sent: Instant, lead: Lead<'_>) {
        for changes in &batch.tables {
            self.invalidate(changes).await;
        }
        if !lead.lasts() {
            return;
        }
        self.state.lock().position = batch.position;
        for TableChanges { table, progress, .. } in batch.tables {
            let id = TableId::from_bytes(table);
            match progress {
                Progress::Current | Progress::Reset => self.mark(id, Some(sent + MARK_LASTS)),
                Progress::Behind => self.trouble(id, Trouble::Behind),
                Progress::Denied(reason) => {
                    let remedy = "allow the cache's key dynamodb:Scan on the table and its indexes";
                    self.trouble(id, Trouble::Denied(format!("{reason}; {remedy}")));
                }
                Progress::Gone => self.forget(id),
            }
        }
    }

    async fn invalidate(&self, changes: &TableChanges) {
        let (id, items) = (TableId::from_bytes(changes.table), &self.parts.items);
        if changes.progress == Progress::Reset {
            return self.parts.tables.drop_id(id);
        }
        let table = self.parts.tables.make_handle(id);
        for (key, version) in &changes.items {
            let key = CacheKey::new(id, |out| out.extend_from_slice(key));
            self.parts.metrics.changes_seen.inc();
            if items.changed_at(&table, key, *version, Instant::now()) == Reported::Dropped {
                self.parts.metrics.changes_dropped.inc();
            }
            tokio::task::consume_budget().await;
        }
        let of_indexes = changes.index_keys.iter().map(|key| CacheKey::of_index(id, *key));
        let of_table = changes.has_other_indexes.then(|| CacheKey::of_description(id));
        for key in of_indexes.chain(of_table) {
            items.end_copies(&table, &key, Instant::now());
            tokio::task::consume_budget().await;
        }
    }
}

/// Returns when an upstream that had no change feed answers a poll.
pub(super) async fn appears(upstream: &Upstream) {
    loop {
        sleep(ABSENT_EVERY).await;
        if ask(upstream, &Poll::default()).await.is_ok() {
            return;
        }
    }
}

async fn ask(upstream: &Upstream, poll: &Poll) -> Result<Batch, FeedError> {
    let answer = upstream.poll(PATH, encode(poll).into(), Instant::now() + POLL_TIMEOUT).await?;
    decode(answer.body()).ok_or(FeedError::Refused(StatusCode::OK))
}

fn trouble_of(error: FeedError) -> Trouble {
    match error {
        FeedError::Refused(StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN) => {
            Trouble::Denied("the upstream refuses the cache's own key".to_owned())
        }
        FeedError::Refused(status) => {
            Trouble::Unreachable(format!("the change feed answers {status}; see `stator status`"))
        }
        FeedError::NoAnswer => Trouble::Unreachable("the change feed does not answer".to_owned()),
    }
}
