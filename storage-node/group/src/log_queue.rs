//! The fair queue in front of a group's log (ADR 0103).
//!
//! The log serves its entries in order, so a write waits for all bytes that were proposed before it. The leader therefore keeps
//! only a *window* of bytes in flight. Further writes wait here, where tables take turns by bytes, as in start-time fair queueing.
//!
//! The size of a write is known only after its evaluation. So a write that leaves the queue gets a permit for the size of its
//! table's recent writes. It keeps the permit for one poll, in which it evaluates and proposes. The table is then charged for the
//! bytes that the poll has proposed. A write that has to wait for a latch or a lock instead has given up its permit by then.

#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use stator_catalog::message::Refusal;
use stator_replication::{ENTRY_COMMANDS_MAX, ENTRY_SIZE_BYTES_MAX};
use stator_table::keys::StorageId;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use crate::LocalGroup;
use crate::request_stage::{Stage, note_stage};

/// The window on a fast network. It keeps the entries full, and lets leader and followers work side by side.
const WINDOW_BYTES_MIN: usize = 4 * ENTRY_SIZE_BYTES_MAX;
/// From a round trip of 8 ms on, the window grows so that the group can still write this much: 32 MB a second.
const BYTES_PER_MICRO: usize = 32;
/// A smaller command counts as this, because it takes as much of an entry.
const COMMAND_BYTES_MIN: usize = ENTRY_SIZE_BYTES_MAX / ENTRY_COMMANDS_MAX;
/// Each busy table gets this many times the bytes of all background work together.
const BACKGROUND_COST_FACTOR: u64 = 4;

thread_local! {
    /// The bytes that this thread has proposed. Its growth during a poll is the cost of that poll.
    static PROPOSED_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// Who pays for a write.
#[derive(Clone, Copy, Debug)]
pub enum Payer {
    /// A client of this table.
    Client(StorageId),
    /// This table, for a write that it has already acknowledged: an index entry, or a write of another Region. It goes before
    /// the table's new writes, so a table is written no faster than its indexes follow.
    Acknowledged(StorageId),
    /// Imports, restores, backfills, expiry and moves.
    Background,
}

/// A table, or `None` for all background work.
type FlowId = Option<StorageId>;

#[derive(Default)]
pub(crate) struct LogQueue(Mutex<State>);

/// While the window has space, no write waits and `flows` is empty.
#[derive(Default)]
struct State {
    proposed_bytes: usize,
    /// The sum of the permits that were granted and not yet used.
    permitted_bytes: usize,
    /// The round trip to a majority, when a write last joined the queue.
    round_trip: Duration,
    flows: BTreeMap<FlowId, Flow>,
    /// The same flows, by their virtual time.
    order: BTreeSet<(u64, FlowId)>,
    /// The virtual time of the last permit. A new flow starts there, and so ahead of the busy ones.
    virtual_now: u64,
}

struct Flow {
    /// It advances by the bytes that the flow is charged.
    virtual_time: u64,
    /// The size of its next permit. It rises at once and falls slowly, or one small write would let a window of large ones pass.
    expected_bytes: usize,
    /// Each gets the size of its permit.
    waiters: VecDeque<oneshot::Sender<usize>>,
}

/// A place in the queue, and later its permit. Dropping it gives up either.
struct Permit<'a> {
    queue: &'a LogQueue,
    flow: FlowId,
    grant: oneshot::Receiver<usize>,
    granted_bytes: Option<usize>,
    used_bytes: usize,
}

/// Counts the bytes of a proposal until its outcome is settled.
pub(crate) struct Proposed {
    queue: Arc<LogQueue>,
    bytes: usize,
}

impl LocalGroup {
    /// Runs `write` when it is the turn of `payer`. `write` should propose in its first poll, unless it meets another write.
    ///
    /// # Errors
    /// Those of `write`. It has not begun if the deadline or the leadership ends in the queue.
    pub async fn in_turn<T>(
        self: &Arc<Self>,
        payer: Payer,
        deadline: Instant,
        mut write: Pin<&mut impl Future<Output = Result<T, Refusal>>>,
    ) -> Result<T, Refusal> {
        if self.log_queue.is_busy() {
            let permit = Box::pin(self.await_permit(payer, deadline)).await?;
            if let Poll::Ready(result) = permit.spend_on(write.as_mut()).await {
                return result;
            }
        }
        write.await
    }

    async fn await_permit(
        self: &Arc<Self>,
        payer: Payer,
        deadline: Instant,
    ) -> Result<Permit<'_>, Refusal> {
        let leader = self.lead()?;
        tokio::select! {
            biased;
            permit = self.log_queue.permit(payer, self.replica.handle.round_trip()) => Ok(permit),
            () = leader.lost() => Err(self.not_leader()),
            () = sleep_until(deadline) => Err(Refusal::NotExecuted),
        }
    }
}

impl LogQueue {
    /// Counts commands of these sizes as in flight, until the result is dropped.
    pub(crate) fn proposing(self: &Arc<Self>, sizes: impl IntoIterator<Item = usize>) -> Proposed {
        self.count(sizes.into_iter().map(|bytes| bytes.max(COMMAND_BYTES_MIN)).sum())
    }

    fn count(self: &Arc<Self>, bytes: usize) -> Proposed {
        PROPOSED_BYTES.set(PROPOSED_BYTES.get().wrapping_add(bytes));
        self.0.lock().proposed_bytes += bytes;
        Proposed { queue: Arc::clone(self), bytes }
    }

    /// Whether the smallest window is full.
    fn is_busy(&self) -> bool {
        self.0.lock().used_bytes() >= WINDOW_BYTES_MIN
    }

    async fn permit(&self, payer: Payer, round_trip: Duration) -> Permit<'_> {
        let (waiter, grant) = oneshot::channel();
        let flow = self.0.lock().join(payer, waiter, round_trip);
        let mut permit = Permit { queue: self, flow, grant, granted_bytes: None, used_bytes: 0 };
        let granted = poll_fn(|context| {
            // In each poll, because the other writes of a batch note their stages too.
            note_stage(Stage::Log);
            permit.grant.poll_unpin(context)
        });
        permit.granted_bytes = Some(granted.await.expect("the queue drops no waiter that listens"));
        note_stage(Stage::Replica);
        permit
    }
}

impl State {
    fn used_bytes(&self) -> usize {
        self.proposed_bytes + self.permitted_bytes
    }

    fn has_space(&self) -> bool {
        let micros = usize::try_from(self.round_trip.as_micros()).unwrap_or(usize::MAX);
        self.used_bytes() < WINDOW_BYTES_MIN.max(micros.saturating_mul(BYTES_PER_MICRO))
    }

    fn join(
        &mut self,
        payer: Payer,
        waiter: oneshot::Sender<usize>,
        round_trip: Duration,
    ) -> FlowId {
        self.round_trip = round_trip;
        let id = match payer {
            Payer::Client(table) | Payer::Acknowledged(table) => Some(table),
            Payer::Background => None,
        };
        let flow = self.flows.entry(id).or_insert_with(|| {
            self.order.insert((self.virtual_now, id));
            let waiters = VecDeque::new();
            Flow { virtual_time: self.virtual_now, expected_bytes: ENTRY_SIZE_BYTES_MAX, waiters }
        });
        // Otherwise a log that stands still would collect all writes that have given up.
        while flow.waiters.pop_front_if(|first| first.is_closed()).is_some() {}
        match payer {
            Payer::Acknowledged(_) => flow.waiters.push_front(waiter),
            Payer::Client(_) | Payer::Background => flow.waiters.push_back(waiter),
        }
        self.grant();
        id
    }

    /// Grants permits while the window has space. It forgets a flow whose turn finds no waiter.
    fn grant(&mut self) {
        while self.has_space()
            && let Some(&(virtual_time, id)) = self.order.first()
        {
            let flow = self.flows.get_mut(&id).expect("`order` and `flows` have the same flows");
            let bytes = flow.expected_bytes;
            match flow.waiters.pop_front().map(|waiter| waiter.send(bytes)) {
                Some(Ok(())) => {
                    self.virtual_now = self.virtual_now.max(virtual_time);
                    self.permitted_bytes += bytes;
                    self.recharge(id, 0, bytes);
                }
                Some(Err(_has_given_up)) => {}
                None => {
                    self.order.pop_first();
                    self.flows.remove(&id);
                }
            }
        }
    }

    /// Replaces a flow's charge of `before` bytes by one of `bytes`.
    fn recharge(&mut self, id: FlowId, before: usize, bytes: usize) {
        let Some(flow) = self.flows.get_mut(&id) else { return };
        let factor = if id.is_some() { 1 } else { BACKGROUND_COST_FACTOR };
        self.order.remove(&(flow.virtual_time, id));
        flow.virtual_time += bytes as u64 * factor;
        flow.virtual_time = flow.virtual_time.saturating_sub(before as u64 * factor);
        flow.expected_bytes = bytes.max(flow.expected_bytes - flow.expected_bytes / 8);
        self.order.insert((flow.virtual_time, id));
    }
}

impl Permit<'_> {
    /// Polls `write` once.
    async fn spend_on<F: Future>(mut self, mut write: Pin<&mut F>) -> Poll<F::Output> {
        poll_fn(|context| {
            let before = PROPOSED_BYTES.get();
            let progress = write.as_mut().poll(context);
            self.used_bytes = PROPOSED_BYTES.get().wrapping_sub(before);
            Poll::Ready(progress)
        })
        .await
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.grant.close();
        let Some(granted) = self.granted_bytes.or_else(|| self.grant.try_recv().ok()) else {
            return;
        };
        let mut state = self.queue.0.lock();
        state.permitted_bytes -= granted;
        state.recharge(self.flow, granted, self.used_bytes.max(COMMAND_BYTES_MIN));
        state.grant();
    }
}

impl Drop for Proposed {
    fn drop(&mut self) {
        let mut state = self.queue.0.lock();
        state.proposed_bytes -= self.bytes;
        state.grant();
    }
}
