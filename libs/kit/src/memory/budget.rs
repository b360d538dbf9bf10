//! One counter of reserved bytes, and the queues of those who wait for it to fall.
//!
//! The size of a reservation decides how far it may fill the budget ([`Class`]). So smaller requests always find space that larger
//! ones cannot take, and each class has a queue of its own. Within a queue, the [`Payer`]s take turns.
//!
//! No deadlock can arise among waiters. Together they hold at most 1/8 of the budget, one reservation is at most 5/8, and every
//! class may fill 6/8. So when all running requests have ended, the first waiter of each queue fits.
//!
//! A request that does not wait takes no lock. A waiter joins its queue before it looks at the counter again, and a release lowers
//! the counter before it looks for waiters, so one of the two sees the other.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::BUFFER_BYTES;
use super::metrics::Counters;

/// Longer than a stalled client keeps its reservation while others wait, and far shorter than the timeouts of SDKs.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The maximum number of waiters in one class. More could not be served within [`WAIT_MAX`].
const QUEUE_LENGTH_MAX: usize = 1_024;

/// The kernel takes an answer of this size from a client that does not read, so such a client holds no small reservation.
const SMALL_BYTES_MAX: usize = 128 * 1024;

/// Enough for any request on one item, and for a page.
const MEDIUM_BYTES_MAX: usize = 4 * 1024 * 1024;

/// How often [`Reservation::needed_by_others`] looks for waiters.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The bytes that all requests in flight may hold together. Clones share them. The default has no limit.
#[derive(Clone)]
pub struct Budget(Arc<Shared>);

/// What one request holds of a [`Budget`]. Clones share it, and the last one releases it.
///
/// Sizes are totals, not increments. A size above [`Budget::request_bytes_max`] counts as that, so that a small budget still serves
/// the largest requests, one at a time.
#[derive(Clone)]
pub struct Reservation(Arc<Held>);

/// Whose request a reservation is, such as a table's. Payers take turns while they wait, so one backlog holds up no other payer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Payer(pub u64);

/// The budget had no space in time, or too many wait for it. The client should retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the memory for requests in flight is used up")]
pub struct Exhausted;

struct Shared {
    limit_bytes: usize,
    used_bytes: AtomicUsize,
    /// The lengths of `queues`, to be read without the lock.
    waiting: PerClass<AtomicUsize>,
    queues: Mutex<Queues>,
    counters: Counters,
}

struct Held {
    budget: Budget,
    bytes: AtomicUsize,
    payer: AtomicU64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    Small,
    Medium,
    Large,
}

#[derive(Default)]
struct PerClass<T>([T; 3]);

#[derive(Default)]
struct Queues {
    waiters: PerClass<VecDeque<Waiter>>,
    /// What all waiters hold while they wait.
    parked_bytes: usize,
    next_id: u64,
}

struct Waiter {
    id: u64,
    payer: Payer,
    /// Each queue is sorted by this. A payer has at most one waiter in each round.
    round: u64,
    more_bytes: usize,
    parked_bytes: usize,
    granted: oneshot::Sender<()>,
}

/// A place in a queue. Dropping it leaves the queue, or adds the grant to the reservation.
struct QueueSlot<'a> {
    held: &'a Held,
    class: Class,
    id: u64,
    more_bytes: usize,
    /// `None` once the waiter has left.
    grant: Option<oneshot::Receiver<()>>,
}

/// Bytes that release a reservation when they are freed.
struct Attached {
    bytes: Bytes,
    _reservation: Reservation,
}

impl Budget {
    /// A budget of which nothing is reserved.
    #[must_use]
    pub fn new(limit_bytes: usize) -> Self {
        Self(Arc::new(Shared {
            limit_bytes,
            used_bytes: AtomicUsize::new(0),
            waiting: PerClass::default(),
            queues: Mutex::default(),
            counters: Counters::default(),
        }))
    }

    /// An empty reservation for one request.
    #[must_use]
    pub fn reservation(&self) -> Reservation {
        let held = Held { budget: self.clone(), bytes: 0.into(), payer: 0.into() };
        Reservation(Arc::new(held))
    }

    /// The size of the budget.
    #[must_use]
    pub fn limit_bytes(&self) -> usize {
        self.0.limit_bytes
    }

    /// The sum of all reservations. Only [`Reservation::force`] can take it above the limit.
    #[must_use]
    pub fn used_bytes(&self) -> usize {
        self.0.used_bytes.load(Relaxed)
    }

    /// The largest reservation.
    #[must_use]
    pub fn request_bytes_max(&self) -> usize {
        self.0.eighths(5)
    }

    /// The number of requests that wait.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.0.waiting.0.iter().map(|length| length.load(SeqCst)).sum()
    }

    pub(super) fn counters(&self) -> &Counters {
        &self.0.counters
    }

    fn release(&self, bytes: usize) {
        if bytes == 0 {
            return;
        }
        self.0.used_bytes.fetch_sub(bytes, SeqCst);
        if self.waiting() > 0 {
            self.0.grant(&mut self.0.queues.lock());
        }
    }
}

impl Reservation {
    /// The budget that this reservation belongs to.
    #[must_use]
    pub fn budget(&self) -> &Budget {
        &self.0.budget
    }

    /// The current size of the reservation.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.0.bytes.load(Relaxed)
    }

    /// Sets whose turn its later waits take.
    pub fn set_payer(&self, payer: Payer) {
        self.0.payer.store(payer.0, Relaxed);
    }

    /// Grows to at least `bytes` if that needs no wait, and returns whether it has.
    #[must_use]
    pub fn try_reserve(&self, bytes: usize) -> bool {
        let (shared, held) = (&*self.budget().0, self.bytes());
        let bytes = bytes.min(self.budget().request_bytes_max());
        if bytes <= held {
            return true;
        }
        let class = Class::of(bytes);
        // A request that is in its class already may pass the queue: it frees memory by ending.
        let enters = held == 0 || Class::of(held) != class;
        if (enters && shared.waiting.of(class).load(SeqCst) > 0)
            || !shared.take(class, bytes - held)
        {
            return false;
        }
        self.0.bytes.fetch_add(bytes - held, Relaxed);
        true
    }

    /// Grows to at least `bytes`, before the caller allocates them.
    ///
    /// # Errors
    /// [`Exhausted`], after five seconds at most.
    ///
    /// # Cancel safety
    /// After a drop the reservation has either its old or its new size.
    pub async fn reserve(&self, bytes: usize) -> Result<(), Exhausted> {
        if self.try_reserve(bytes) {
            return Ok(());
        }
        Box::pin(self.wait(bytes, self.bytes())).await
    }

    /// As [`Self::reserve`], for `bytes` that the caller has allocated already. They count against the bound of the queues.
    ///
    /// # Errors
    /// [`Exhausted`]. The caller must free the bytes.
    pub async fn keep(&self, bytes: usize) -> Result<(), Exhausted> {
        if self.try_reserve(bytes) {
            return Ok(());
        }
        Box::pin(self.wait(bytes, bytes)).await
    }

    /// Grows to at least `bytes` at once, even beyond the limit. For what must neither wait nor fail.
    pub fn force(&self, bytes: usize) {
        let held = self.bytes();
        if bytes > held {
            self.budget().0.used_bytes.fetch_add(bytes - held, SeqCst);
            self.0.bytes.fetch_add(bytes - held, Relaxed);
        }
    }

    /// Releases everything above `bytes`.
    pub fn shrink_to(&self, bytes: usize) {
        if self.bytes() > bytes {
            let before = self.0.bytes.fetch_min(bytes, Relaxed);
            self.budget().release(before.saturating_sub(bytes));
        }
    }

    /// Counts a refusal by a caller that does not wait.
    pub fn refuse(&self) -> Exhausted {
        self.budget().0.counters.refusals.inc();
        Exhausted
    }

    /// Ends the request: the reservation takes the size of `answer`, and lasts until the returned bytes are freed.
    #[must_use]
    pub fn attach(self, answer: Bytes) -> Bytes {
        if answer.len() <= BUFFER_BYTES {
            return answer;
        }
        self.force(answer.len());
        self.shrink_to(answer.len());
        Bytes::from_owner(Attached { bytes: answer, _reservation: self })
    }

    /// Resolves when other requests wait, unless this one is small. A request that waits for another request must stop waiting
    /// then: the other one may be in a queue, behind the memory that this one holds.
    pub async fn needed_by_others(&self) {
        if Class::of(self.bytes()) == Class::Small {
            return std::future::pending().await;
        }
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            if self.budget().waiting() > 0 {
                return;
            }
        }
    }

    async fn wait(&self, bytes: usize, parked_bytes: usize) -> Result<(), Exhausted> {
        let shared = &*self.budget().0;
        let bytes = bytes.min(self.budget().request_bytes_max());
        let (class, more_bytes) = (Class::of(bytes), bytes.saturating_sub(self.bytes()));
        let (granted, grant) = oneshot::channel();
        let payer = Payer(self.0.payer.load(Relaxed));
        let id = shared.join(class, payer, more_bytes, parked_bytes, granted);
        let id = id.ok_or_else(|| self.refuse())?;
        let mut slot = QueueSlot { held: &self.0, class, id, more_bytes, grant: None };
        shared.counters.waits.inc();
        let woken = tokio::time::timeout(WAIT_MAX, slot.grant.insert(grant)).await;
        let is_granted = slot.leave(matches!(woken, Ok(Ok(()))));
        if is_granted { Ok(()) } else { Err(self.refuse()) }
    }
}

impl Shared {
    fn eighths(&self, count: usize) -> usize {
        self.limit_bytes / 8 * count
    }

    fn take(&self, class: Class, bytes: usize) -> bool {
        let ceiling = self.eighths(match class {
            Class::Small => 8,
            Class::Medium => 7,
            Class::Large => 6,
        });
        let taken = |used: usize| used.checked_add(bytes).filter(|used| *used <= ceiling);
        self.used_bytes.fetch_update(SeqCst, SeqCst, taken).is_ok()
    }

    /// Adds a waiter and returns its id; `None` if the queues are full.
    ///
    /// Waiters of later rounds are refused to make space. So the payer that has filled a queue gets its refusals.
    fn join(
        &self,
        class: Class,
        payer: Payer,
        more_bytes: usize,
        parked_bytes: usize,
        granted: oneshot::Sender<()>,
    ) -> Option<u64> {
        let mut queues = self.queues.lock();
        let waiters = queues.waiters.of(class);
        let round = match waiters.iter().rfind(|waiter| waiter.payer == payer) {
            Some(own) => own.round + 1,
            None => waiters.front().map_or(0, |first| first.round),
        };
        let at = waiters.partition_point(|waiter| waiter.round <= round);
        let later_bytes: usize = waiters.range(at..).map(|waiter| waiter.parked_bytes).sum();
        let all_parked = |queues: &Queues| queues.parked_bytes.saturating_add(parked_bytes);
        if all_parked(&queues) - later_bytes > self.eighths(1) || at >= QUEUE_LENGTH_MAX {
            return None;
        }
        while let length = queues.waiters.of(class).len()
            && (all_parked(&queues) > self.eighths(1) || length >= QUEUE_LENGTH_MAX)
        {
            self.remove(&mut queues, class, length - 1);
        }
        let id = queues.next_id;
        queues.next_id += 1;
        queues.parked_bytes += parked_bytes;
        let waiter = Waiter { id, payer, round, more_bytes, parked_bytes, granted };
        queues.waiters.of_mut(class).insert(at, waiter);
        self.waiting.of(class).fetch_add(1, SeqCst);
        self.grant(&mut queues);
        Some(id)
    }

    /// Serves each queue in its order, as far as there is space. The largest class comes first, because it has the lowest ceiling.
    fn grant(&self, queues: &mut Queues) {
        for class in [Class::Large, Class::Medium, Class::Small] {
            while let Some(first) = queues.waiters.of(class).front()
                && self.take(class, first.more_bytes)
                && let Some(waiter) = self.remove(queues, class, 0)
            {
                waiter.granted.send(()).expect("a waiter keeps its receiver while it is queued");
            }
        }
    }

    fn remove(&self, queues: &mut Queues, class: Class, at: usize) -> Option<Waiter> {
        let waiter = queues.waiters.of_mut(class).remove(at)?;
        queues.parked_bytes -= waiter.parked_bytes;
        self.waiting.of(class).fetch_sub(1, SeqCst);
        Some(waiter)
    }
}

impl Class {
    fn of(bytes: usize) -> Self {
        if bytes <= SMALL_BYTES_MAX {
            Self::Small
        } else if bytes <= MEDIUM_BYTES_MAX {
            Self::Medium
        } else {
            Self::Large
        }
    }
}

impl<T> PerClass<T> {
    fn of(&self, class: Class) -> &T {
        let [small, medium, large] = &self.0;
        match class {
            Class::Small => small,
            Class::Medium => medium,
            Class::Large => large,
        }
    }

    fn of_mut(&mut self, class: Class) -> &mut T {
        let [small, medium, large] = &mut self.0;
        match class {
            Class::Small => small,
            Class::Medium => medium,
            Class::Large => large,
        }
    }
}

impl QueueSlot<'_> {
    /// Leaves the queue, and returns whether the bytes were granted. `has_seen_grant` says that the caller has received the grant.
    fn leave(&mut self, has_seen_grant: bool) -> bool {
        let Some(mut grant) = self.grant.take() else { return false };
        let shared = &*self.held.budget.0;
        let mut queues = shared.queues.lock();
        let waiters = queues.waiters.of(self.class);
        if let Some(at) = waiters.iter().position(|waiter| waiter.id == self.id) {
            shared.remove(&mut queues, self.class, at);
            // The next waiter may need less.
            shared.grant(&mut queues);
        }
        // Grants are sent under the lock, so none is on its way.
        let is_granted = has_seen_grant || grant.try_recv().is_ok();
        if is_granted {
            self.held.bytes.fetch_add(self.more_bytes, Relaxed);
        }
        is_granted
    }
}

impl Drop for QueueSlot<'_> {
    fn drop(&mut self) {
        self.leave(false);
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.budget.release(*self.bytes.get_mut());
    }
}

impl AsRef<[u8]> for Attached {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

impl fmt::Debug for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Budget({} of {} bytes)", self.used_bytes(), self.limit_bytes())
    }
}

impl fmt::Debug for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Reservation({} bytes)", self.bytes())
    }
}

#[cfg(test)]
mod tests;
