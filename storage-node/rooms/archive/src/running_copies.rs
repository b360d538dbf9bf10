//! The copies of partitions that this node makes as their leader.
//!
//! The requester polls. Its first request starts the copy, and the leader stops the copy when the polling stops.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stator_catalog::message::archive::CopyAnswer;
use stator_catalog::rows::CopyId;
use stator_replication::PartitionId;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep_until, timeout_at};

/// A copy is abandoned after this long without a poll. Electing another requester takes seconds.
const WANTED_FOR: Duration = Duration::from_secs(60);
/// The most copies that a node tracks. A finished copy needs memory only for its file names.
const KNOWN_MAX: usize = 1_024;
/// Copies that are made at the same time. Each holds a file in memory, and uses half of a processor at most.
const MADE_AT_ONCE: usize = 2;

/// A partition and the job that wants its copy.
pub(crate) type CopyKey = (PartitionId, CopyId);

/// The copies that this node tracks, by partition and job.
pub struct RunningCopies {
    by_key: Mutex<BTreeMap<CopyKey, Arc<Copying>>>,
    /// A permit for each copy that is being made.
    pub made: Semaphore,
}

/// One copy. It stays here for a while when it is done.
#[derive(Debug)]
pub(crate) struct Copying {
    key: CopyKey,
    /// The term of the leader that makes it.
    pub(crate) term: u64,
    progress: watch::Sender<CopyAnswer>,
    asked_at: Mutex<Instant>,
}

/// The outcome of registering a copy.
#[derive(Debug)]
pub(crate) enum Entered {
    /// The caller has to begin this copy.
    First(Arc<Copying>),
    /// It has begun.
    Known(Arc<Copying>),
    /// This node has too many.
    Full,
}

impl Default for RunningCopies {
    fn default() -> Self {
        Self { by_key: Mutex::default(), made: Semaphore::new(MADE_AT_ONCE) }
    }
}

impl RunningCopies {
    pub(super) fn being_made(&self) -> u32 {
        u32::try_from(MADE_AT_ONCE - self.made.available_permits()).unwrap_or(u32::MAX)
    }

    /// Finds or registers a copy for the leader of `term`. Replaces a copy from an earlier term,
    /// which has lost its leader.
    pub(crate) fn enter(&self, key: CopyKey, term: u64) -> Entered {
        let mut by_key = self.by_key.lock();
        if let Some(known) = by_key.get(&key).filter(|known| known.term == term) {
            *known.asked_at.lock() = Instant::now();
            return Entered::Known(Arc::clone(known));
        }
        if by_key.len() >= KNOWN_MAX {
            return Entered::Full;
        }
        let copying = Arc::new(Copying {
            key,
            term,
            progress: watch::channel(CopyAnswer::Running { items: 0, bytes: 0, held: None }).0,
            asked_at: Mutex::new(Instant::now()),
        });
        by_key.insert(key, Arc::clone(&copying));
        Entered::First(copying)
    }

    /// Forgets a copy, unless another one has taken its place.
    pub(crate) fn forget(&self, copying: &Arc<Copying>) {
        let mut by_key = self.by_key.lock();
        if by_key.get(&copying.key).is_some_and(|known| Arc::ptr_eq(known, copying)) {
            by_key.remove(&copying.key);
        }
    }
}

impl Copying {
    pub(crate) fn is_wanted(&self) -> bool {
        self.wanted_until() > Instant::now()
    }

    fn wanted_until(&self) -> Instant {
        *self.asked_at.lock() + WANTED_FOR
    }

    /// Returns after `WANTED_FOR` without a poll.
    pub(crate) async fn unwanted(&self) {
        while self.is_wanted() {
            sleep_until(self.wanted_until()).await;
        }
    }

    pub(crate) fn report_progress(&self, progress: CopyAnswer) {
        self.progress.send_replace(progress);
    }

    /// Returns the progress when the copy ends or the deadline passes. Also returns once the items are held, if the requester
    /// does not know that yet.
    pub(crate) async fn answer(&self, knows_period: bool, deadline: Instant) -> CopyAnswer {
        let mut progress = self.progress.subscribe();
        let is_news = |told: &CopyAnswer| match told {
            CopyAnswer::Running { held, .. } => held.is_some() && !knows_period,
            _ => true,
        };
        let _in_time = timeout_at(deadline, progress.wait_for(is_news)).await.is_ok();
        self.progress.borrow().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_copy_is_begun_once_and_again_by_the_next_leader() {
        let copies = RunningCopies::default();
        let Entered::First(first) = copies.enter((PartitionId(1), CopyId(7)), 3) else {
            panic!("it is new")
        };
        let Entered::Known(same) = copies.enter((PartitionId(1), CopyId(7)), 3) else {
            panic!("it has begun")
        };
        first.report_progress(CopyAnswer::Failed("full".to_owned()));
        let answer = same.answer(false, Instant::now() + WANTED_FOR).await;
        assert_eq!(answer, CopyAnswer::Failed("full".to_owned()));
        let Entered::First(second) = copies.enter((PartitionId(1), CopyId(7)), 4) else {
            panic!("a new term")
        };
        copies.forget(&first);
        assert!(matches!(copies.enter((PartitionId(1), CopyId(7)), 4), Entered::Known(_)));
        copies.forget(&second);
        assert!(matches!(copies.enter((PartitionId(1), CopyId(7)), 4), Entered::First(_)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_copy_is_wanted_as_long_as_somebody_asks() {
        let copies = RunningCopies::default();
        let Entered::First(copying) = copies.enter((PartitionId(1), CopyId(7)), 3) else {
            panic!("it is new")
        };
        let began = Instant::now();
        tokio::time::advance(WANTED_FOR / 2).await;
        let _asked = copies.enter((PartitionId(1), CopyId(7)), 3);
        copying.unwanted().await;
        assert!(began.elapsed() >= WANTED_FOR + WANTED_FOR / 2);
        assert!(!copying.is_wanted());
    }
}
