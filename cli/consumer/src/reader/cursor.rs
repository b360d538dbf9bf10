//! Reads one shard from its checkpoint, through outages and expired iterators.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use jiff::Timestamp;
use stator_client::{CallError, Pause};
use stator_model::error::ErrorCode;
use tokio::time::{Instant, sleep_until};

use super::entries::{Lease, Origin, Position};
use super::plan::is_past_retention;
use super::progress::Activity;
use super::shards::began_at;
use super::streams::{IteratorType, Pace, Page, Place, Stream};
use super::{Budget, OnExpiry, Progress, Record, RecordsExpired, Start};
use crate::renewal::with_remedy;

/// Throttling is reported once it has lasted this long.
const THROTTLING_TOLERATED: Duration = Duration::from_secs(5);
/// An iterator expires after 15 minutes.
const ANCHOR_EVERY: Duration = Duration::from_secs(60);

pub(super) struct Cursor {
    stream: Arc<Stream>,
    origin: Origin,
    on_expiry: OnExpiry,
    progress: Progress,
    budget: Option<Budget>,
    /// Its position is that of the last record read.
    lease: Lease,
    iterator: Option<String>,
    /// The endpoint has trimmed the shard, and it is not decided yet whether wanted records were among them.
    is_trimmed: bool,
    has_ended: bool,
    /// The first call does not wait, so that the lag is known soon.
    may_wait: bool,
    pace: Pace,
    anchored: Option<Instant>,
}

impl Cursor {
    pub(super) fn new(
        stream: Arc<Stream>,
        origin: Origin,
        on_expiry: OnExpiry,
        progress: Progress,
        budget: Option<Budget>,
    ) -> Self {
        let lease = progress.lease();
        let created = stream.created();
        let began = began_at(&lease.shard_id, created).or(created);
        Self {
            pace: Pace::new(began.unwrap_or(Timestamp::UNIX_EPOCH)),
            iterator: match &lease.position {
                Position::Iterator(iterator) => Some(iterator.clone()),
                Position::Beginning | Position::After(_) => None,
            },
            stream,
            origin,
            on_expiry,
            progress,
            budget,
            lease,
            is_trimmed: false,
            has_ended: false,
            may_wait: false,
            anchored: None,
        }
    }

    /// As a stream, a call in flight survives when the caller drops its future.
    pub(super) fn pages(self) -> BoxStream<'static, Result<Vec<Record>>> {
        let next = |mut cursor: Self| async move {
            Ok(Box::pin(cursor.next()).await?.map(|records| (records, cursor)))
        };
        futures::stream::try_unfold(self, next).fuse().boxed()
    }

    async fn next(&mut self) -> Result<Option<Vec<Record>>> {
        let (mut pause, mut failing_since) = (Pause::default(), None);
        while !self.has_ended {
            sleep_until(self.pace.next_call()).await;
            let read = match &self.budget {
                Some(budget) => Some(budget.read().await),
                None => None,
            };
            let allows_wait = read.as_ref().is_none_or(|read| read.may_wait);
            let (asked, began) = (self.stream.now(), Instant::now());
            match self.page(allows_wait).await {
                Ok(page) => {
                    (pause, failing_since) = (Pause::default(), None);
                    self.check_expiry()?;
                    self.pace(&page, asked, began, allows_wait);
                    let records = self.accept(page);
                    if !records.is_empty() {
                        return Ok(Some(records));
                    }
                }
                Err(error) => {
                    drop(read);
                    self.recover(&error, failing_since.get_or_insert(began).elapsed());
                    pause.wait().await;
                }
            }
        }
        Ok(None)
    }

    async fn page(&mut self, allows_wait: bool) -> Result<Page, CallError> {
        let Lease { shard_id, position, skipped, starting_sequence_number, .. } = &self.lease;
        let iterator = match &self.iterator {
            Some(iterator) => iterator,
            None => {
                // TRIM_HORIZON would hide that the shard has lost records.
                let start = match (position, skipped, starting_sequence_number) {
                    _ if self.is_trimmed => IteratorType::TrimHorizon,
                    (Position::After(number), ..) | (_, Some(number), _) => {
                        IteratorType::After(number)
                    }
                    (.., Some(first)) => IteratorType::At(first),
                    (.., None) => IteratorType::TrimHorizon,
                };
                self.iterator.insert(self.stream.iterator(shard_id, start).await?)
            }
        };
        self.stream.records(iterator, allows_wait && self.may_wait && !self.is_trimmed).await
    }

    fn recover(&mut self, error: &CallError, failing_for: Duration) {
        let is_limit = error.has_code(ErrorCode::LimitExceededException);
        let is_passing =
            is_limit || matches!(error, CallError::Refused(error) if error.code.is_retryable());
        if error.has_code(ErrorCode::TrimmedDataAccessException) {
            (self.iterator, self.is_trimmed) = (None, true);
        } else if error.has_code(ErrorCode::ExpiredIteratorException) {
            self.iterator = None;
        } else if !is_passing || failing_for >= THROTTLING_TOLERATED {
            let hint = if is_limit { "; Amazon allows only two readers of a shard" } else { "" };
            let (shard_id, error) = (&self.lease.shard_id, with_remedy(error));
            let message = format!("cannot read shard {shard_id}: {error}{hint}");
            tracing::warn!("{message}; will retry");
            self.progress.failed(Activity::Reading, &message);
        }
    }

    /// Runs after a successful call, which may have told the retention.
    fn check_expiry(&mut self) -> Result<(), RecordsExpired> {
        let now = self.stream.now();
        let has_begun = matches!(self.lease.position, Position::After(_));
        // The shards that were open at the starting time may be gone altogether.
        let may_lack_ancestors = !self.may_wait
            && self.lease.position == Position::Beginning
            && self.lease.parent_shard_id.is_none()
            && matches!(self.origin.start, Start::At(_));
        let is_late = is_past_retention(&self.origin, self.stream.retention(), now);
        let is_trimmed = std::mem::take(&mut self.is_trimmed);
        if !(is_trimmed && (has_begun || is_late) || may_lack_ancestors && is_late) {
            return Ok(());
        }
        let expired = RecordsExpired { shard_id: self.lease.shard_id.clone() };
        if self.on_expiry == OnExpiry::Fail {
            return Err(expired);
        }
        tracing::error!("{expired}");
        self.progress.change_lease(|lease| lease.note_expiry(now));
        Ok(())
    }

    /// Decides whether `page` shows the tip of the shard, and when the next call follows.
    fn pace(&mut self, page: &Page, asked: Timestamp, began: Instant, allows_wait: bool) {
        self.may_wait = true;
        match self.pace.judge(page, (asked, began), self.progress.is_closed(), allows_wait) {
            Place::Behind if page.records.is_empty() => self.progress.forget_lag(),
            Place::Behind | Place::NearTip => {}
            Place::AtTip => {
                self.progress.reached_tip(asked);
                self.anchor(page);
            }
        }
    }

    /// Saves the position in a shard that has had no record, so that its next owner can tell whether one has expired.
    fn anchor(&mut self, page: &Page) {
        let is_due = !matches!(self.lease.position, Position::After(_))
            && self.anchored.is_none_or(|at| at.elapsed() >= ANCHOR_EVERY);
        if let Some(iterator) = page.next_iterator.as_ref().filter(|_| is_due) {
            self.anchored = Some(Instant::now());
            self.lease.position = Position::Iterator(iterator.clone());
            let position = self.lease.position.clone();
            self.progress.change_lease(|lease| lease.position = position);
        }
    }

    /// Returns the wanted records of a page.
    fn accept(&mut self, page: Page) -> Vec<Record> {
        let Page { mut records, next_iterator, .. } = page;
        self.has_ended = next_iterator.is_none();
        self.iterator = next_iterator;
        let has_begun = matches!(self.lease.position, Position::After(_));
        if let Some(since) = self.origin.since().filter(|_| !has_begun) {
            let is_early = |record: &&Record| {
                record.created.as_second() < since.as_second()
                    && self.lease.unread.as_ref().is_none_or(|unread| !unread.includes(record))
            };
            let early = records.iter().take_while(is_early).count();
            if let Some(last) = records.drain(..early).next_back() {
                self.lease.skipped = Some(last.sequence_number.clone());
                self.progress.change_lease(|lease| lease.skipped = Some(last.sequence_number));
                self.progress.forget_lag();
            }
        }
        if let Some(last) = records.last() {
            self.lease.position = Position::After(last.sequence_number.clone());
        }
        self.progress.read(&records);
        records
    }
}
