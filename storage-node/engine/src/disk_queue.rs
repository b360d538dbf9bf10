//! The fair queue in front of the disk's reads (ADR 0103).
//!
//! A disk serves reads in about their order of arrival. So the engine keeps a bounded number in flight, and further ones wait
//! here, where tables take turns. Reads that the caches serve never come here.

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::mpsc::{SyncSender, sync_channel};

use parking_lot::Mutex;

/// Enough for the queue of a local SSD, and for 30,000 reads a second from a volume that takes 2 ms for each.
pub(crate) const READS_MAX: usize = 64;

thread_local! {
    static READER: Cell<Reader> = const { Cell::new(Reader::BACKGROUND) };
}

/// Whose turn a read takes: a table's, or that of all background work together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reader(pub u64);

#[derive(Default)]
pub(crate) struct DiskQueue(Mutex<State>);

#[derive(Default)]
struct State {
    in_flight: usize,
    /// The readers that wait, in the order of their turns. None has an empty list. Each waiter is a thread, which bounds them.
    turns: VecDeque<(Reader, VecDeque<SyncSender<()>>)>,
}

/// The right to have one read in flight.
pub(crate) struct Permit<'a>(&'a DiskQueue);

impl Reader {
    const BACKGROUND: Self = Self(0);

    /// Runs `work`, whose reads on this thread take the turns of this reader.
    pub fn run<T>(self, work: impl FnOnce() -> T) -> T {
        let outer = READER.replace(self);
        let result = work();
        READER.set(outer);
        result
    }

    pub(crate) fn current() -> Self {
        READER.get()
    }
}

impl DiskQueue {
    /// Blocks until the current reader may start a read.
    pub(crate) fn enter(&self) -> Permit<'_> {
        let mut state = self.0.lock();
        if state.in_flight < READS_MAX {
            state.in_flight += 1;
            return Permit(self);
        }
        let reader = Reader::current();
        let (waiter, grant) = sync_channel(1);
        match state.turns.iter_mut().find(|(other, _)| *other == reader) {
            Some((_, waiters)) => waiters.push_back(waiter),
            None => state.turns.push_back((reader, VecDeque::from([waiter]))),
        }
        drop(state);
        grant.recv().expect("a read that ends passes its permit on");
        Permit(self)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        let Some((reader, mut waiters)) = state.turns.pop_front() else {
            state.in_flight -= 1;
            return;
        };
        let next = waiters.pop_front().expect("a reader without waiters has no turn");
        next.send(()).expect("a waiter blocks until its grant");
        if !waiters.is_empty() {
            state.turns.push_back((reader, waiters));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_waits_for_one_read_of_a_busy_table_and_not_for_its_backlog() {
        let (queue, order) = (DiskQueue::default(), Mutex::new(Vec::new()));
        let mut in_flight = Vec::from_iter((0..READS_MAX).map(|_| queue.enter()));
        let waiting = || queue.0.lock().turns.iter().map(|(_, all)| all.len()).sum::<usize>();
        std::thread::scope(|scope| {
            for (before, table) in [1, 1, 1, 1, 2].into_iter().enumerate() {
                let (queue, order) = (&queue, &order);
                scope.spawn(move || {
                    let _permit = Reader(table).run(|| queue.enter());
                    order.lock().push(table);
                });
                while waiting() == before {
                    std::thread::yield_now();
                }
            }
            in_flight.pop();
        });
        assert_eq!(*order.lock(), [1, 2, 1, 1, 1]);
        drop(in_flight);
        assert_eq!(queue.0.lock().in_flight, 0);
    }
}
