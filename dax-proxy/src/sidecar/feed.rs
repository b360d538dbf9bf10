//! The node's side: the latest changes of its item cache.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::message::{Cursor, FeedAnswer, FeedRequest, Invalidation};

/// Changes that are kept for sidecars that ask late. If one asks later still, it has missed some, and drops everything.
const KEPT_MAX: usize = 65_536;
const KEPT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Most changes in one answer, well below the limit of a message.
const ANSWER_MAX: usize = 8_192;
const ANSWER_BYTES_MAX: usize = 1024 * 1024;
/// If no sidecar has asked for this long, no changes are kept until one does.
const UNWANTED_AFTER: Duration = Duration::from_secs(5);
/// The longest time that an answer waits for a change.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The latest changes, numbered.
pub(crate) struct Feed {
    epoch: u64,
    /// Whether any sidecar asks. Without sidecars, a change costs only a look at this.
    wanted: AtomicBool,
    kept: Mutex<Kept>,
    /// Number of the next change.
    newest: watch::Sender<u64>,
}

#[derive(Default)]
struct Kept {
    changes: VecDeque<Invalidation>,
    bytes: usize,
    /// Number of the first change that is kept, or of the next one.
    first: u64,
    asked: Option<Instant>,
}

impl Kept {
    fn next(&self) -> u64 {
        self.first + u64::try_from(self.changes.len()).unwrap_or(u64::MAX)
    }

    fn push(&mut self, change: Invalidation) {
        self.bytes += change.size_bytes();
        self.changes.push_back(change);
        while self.changes.len() > KEPT_MAX || self.bytes > KEPT_BYTES_MAX {
            let Some(oldest) = self.changes.pop_front() else {
                break;
            };
            self.bytes -= oldest.size_bytes();
            self.first += 1;
        }
    }

    /// Every sidecar has missed something when it asks next.
    fn clear(&mut self) {
        self.first = self.next() + 1;
        self.changes.clear();
        self.bytes = 0;
    }
}

impl Feed {
    /// `epoch` is random, so that cursors of another process are not valid here.
    pub(crate) fn new(epoch: u64) -> Self {
        Self {
            epoch,
            wanted: AtomicBool::new(false),
            kept: Mutex::default(),
            newest: watch::channel(0).0,
        }
    }

    /// Adds a change. The critical section that has decided about it calls this before the cache changes. `change` is
    /// called only if a sidecar wants to know.
    pub(crate) fn publish(&self, change: impl FnOnce() -> Invalidation, now: Instant) {
        if !self.wanted.load(Ordering::Acquire) {
            return;
        }
        let mut kept = self.kept.lock();
        let wanted =
            kept.asked.is_some_and(|asked| now.saturating_duration_since(asked) < UNWANTED_AFTER);
        if !wanted {
            kept.clear();
            self.wanted.store(false, Ordering::Release);
            return;
        }
        kept.push(change());
        let next = kept.next();
        drop(kept);
        self.newest.send_replace(next);
    }

    /// Answers a sidecar as soon as there is a change, or after the time that it is willing to wait. `serving` is
    /// called before the changes are read, so that the answer contains everything that was known at that moment.
    pub(crate) async fn answer(
        &self,
        request: FeedRequest,
        mut serving: impl FnMut() -> bool,
    ) -> FeedAnswer {
        let wait = Duration::from_millis(u64::from(request.wait_millis)).min(WAIT_MAX);
        let deadline = Instant::now() + wait;
        let mut newest = self.newest.subscribe();
        let mut waits = true;
        loop {
            newest.borrow_and_update();
            let serving = serving();
            let told = self.read(request.cursor, serving, Instant::now());
            if !waits || !told.whole || !told.changes.is_empty() {
                return told;
            }
            // After the wait this reads once more, because the answer must describe the moment when it is sent.
            waits = matches!(tokio::time::timeout_at(deadline, newest.changed()).await, Ok(Ok(())));
        }
    }

    fn read(&self, cursor: Option<Cursor>, serving: bool, now: Instant) -> FeedAnswer {
        let mut kept = self.kept.lock();
        kept.asked = Some(now);
        self.wanted.store(true, Ordering::Release);
        let next = kept.next();
        let heard = cursor.filter(|cursor| {
            cursor.epoch == self.epoch && (kept.first..=next).contains(&cursor.next)
        });
        let told = |next, whole, changes| FeedAnswer {
            cursor: Cursor { epoch: self.epoch, next },
            serving,
            whole,
            changes,
        };
        let Some(heard) = heard else {
            return told(next, false, Vec::new());
        };
        let skipped = usize::try_from(heard.next - kept.first).unwrap_or(usize::MAX);
        let mut bytes = 0;
        let changes: Vec<Invalidation> = kept
            .changes
            .iter()
            .skip(skipped)
            .take(ANSWER_MAX)
            .take_while(|change| {
                let fits = bytes < ANSWER_BYTES_MAX;
                bytes += change.size_bytes();
                fits
            })
            .cloned()
            .collect();
        let upto = heard.next + u64::try_from(changes.len()).unwrap_or(u64::MAX);
        told(upto, true, changes)
    }
}

#[cfg(test)]
mod tests {
    use super::super::message::Image;
    use super::*;

    fn change(number: u8) -> Invalidation {
        Invalidation::Key { key: vec![number], image: Image::Unknown }
    }

    fn ask(cursor: Option<Cursor>) -> FeedRequest {
        FeedRequest { cursor, wait_millis: 0 }
    }

    #[tokio::test(start_paused = true)]
    async fn it_is_told_in_order_and_a_gap_is_told_as_one() {
        let feed = Feed::new(7);
        // No sidecar has asked yet, so the closure is not called.
        feed.publish(|| unreachable!(), Instant::now());
        let first = feed.answer(ask(None), || true).await;
        assert!(!first.whole && first.serving && first.changes.is_empty());
        for number in 0..3 {
            feed.publish(|| change(number), Instant::now());
        }
        let told = feed.answer(ask(Some(first.cursor)), || true).await;
        assert_eq!(told.changes, [change(0), change(1), change(2)]);
        assert!(told.whole);
        // A sidecar that asks again gets the same changes, and one that knows them gets nothing.
        assert_eq!(feed.answer(ask(Some(first.cursor)), || true).await, told);
        let nothing = feed.answer(ask(Some(told.cursor)), || false).await;
        assert!(nothing.whole && nothing.changes.is_empty() && !nothing.serving);
        // A cursor of another process, and one from the future.
        for (epoch, next) in [(8, told.cursor.next), (7, told.cursor.next + 1)] {
            let told = feed.answer(ask(Some(Cursor { epoch, next })), || true).await;
            assert!(!told.whole);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn who_is_silent_for_long_has_missed_something() {
        let feed = Feed::new(7);
        let first = feed.answer(ask(None), || true).await;
        tokio::time::advance(UNWANTED_AFTER).await;
        feed.publish(|| unreachable!(), Instant::now());
        let told = feed.answer(ask(Some(first.cursor)), || true).await;
        assert!(!told.whole, "a change was not kept");
        let more = feed.answer(ask(Some(told.cursor)), || true).await;
        assert!(more.whole);
        for _ in 0..=KEPT_MAX {
            feed.publish(|| change(1), Instant::now());
        }
        assert!(!feed.answer(ask(Some(told.cursor)), || true).await.whole);
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_is_bounded_and_the_rest_comes_with_the_next() {
        let feed = Feed::new(7);
        let mut cursor = feed.answer(ask(None), || true).await.cursor;
        for _ in 0..20_000 {
            feed.publish(|| change(1), Instant::now());
        }
        let mut heard = 0;
        while heard < 20_000 {
            let told = feed.answer(ask(Some(cursor)), || true).await;
            assert!(told.whole && !told.changes.is_empty() && told.changes.len() <= ANSWER_MAX);
            heard += told.changes.len();
            cursor = told.cursor;
        }
        assert_eq!(heard, 20_000);
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_waits_for_news_and_says_how_it_is_at_its_end() {
        let feed = Feed::new(7);
        let cursor = Some(feed.answer(ask(None), || true).await.cursor);
        let patient = FeedRequest { cursor, wait_millis: 250 };
        let begun = Instant::now();
        let serving = || begun.elapsed() < Duration::from_millis(100);
        let told = feed.answer(patient, serving).await;
        assert_eq!(begun.elapsed(), Duration::from_millis(250));
        assert!(told.changes.is_empty() && !told.serving);
        let later = async {
            tokio::time::sleep(Duration::from_millis(30)).await;
            feed.publish(|| change(9), Instant::now());
        };
        let begun = Instant::now();
        let (told, ()) = tokio::join!(feed.answer(patient, || true), later);
        assert_eq!(told.changes, [change(9)]);
        assert_eq!(begun.elapsed(), Duration::from_millis(30));
    }
}
