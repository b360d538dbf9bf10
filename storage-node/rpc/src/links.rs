//! The measured speed of this node's links to its peers (ADR 0049).
//!
//! Timers adapt to the round-trip times. Each peer has a send window for bulk data, so that heartbeats do not queue for long.
//! Background work sizes its batches so that they arrive before their deadlines.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{NodeId, Sizer};

/// A message up to this size is not bulk data, and bypasses the send window.
pub const SMALL_BYTES_MAX: usize = 16 << 10;
/// The slowest rate that deadlines allow for: 0.5 Mbit/s.
const BYTES_PER_MILLI_MIN: usize = 64;
/// The cap on measured round-trip times, and so on the timers that adapt to them.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(2);
/// The send window: bulk bytes in flight to one peer. Its target time exceeds the slowest supported round trip, to keep the link full.
const WINDOW: Sizer =
    Sizer::new(128 << 10, 16 << 20, Duration::from_millis(1_200)).starting_at(1 << 20);
/// The size of one batch of background work. Its target time allows for a retry within the deadline of a request.
const BATCH: Sizer = Sizer::new(32 << 10, 16 << 20, Duration::from_secs(1));

/// Returns how long `bytes` take at the slowest rate that deadlines allow for.
#[must_use]
pub fn transfer_time(bytes: usize) -> Duration {
    Duration::from_millis((bytes / BYTES_PER_MILLI_MIN) as u64)
}

/// The links of one node.
#[derive(Debug)]
pub struct Links {
    /// One entry for each node id that this process has called.
    by_peer: Mutex<BTreeMap<NodeId, Arc<Link>>>,
    batch: Mutex<Sizer>,
}

/// The link to one peer.
#[derive(Debug)]
pub struct Link {
    state: Mutex<State>,
    /// Senders of bulk data take turns, so that no group starves.
    turn: tokio::sync::Mutex<()>,
    freed: Notify,
}

#[derive(Debug)]
struct State {
    /// The last samples, newest first.
    round_trips: [Option<Duration>; 3],
    answered_at: Option<Instant>,
    /// The time of a sync of the peer's log, and when the peer has reported it.
    sync_time: Option<(Duration, Instant)>,
    window: Sizer,
    bytes_in_flight: usize,
}

/// Bulk bytes in flight. Dropping it without [`Flight::arrived`] counts as a failure.
#[derive(Debug)]
pub struct Flight<'a> {
    link: &'a Link,
    bytes: usize,
    /// The link's bytes in flight when this message was sent, including its own.
    bytes_sharing: usize,
    left_at: Instant,
    has_arrived: bool,
}

impl Default for Links {
    fn default() -> Self {
        Self { by_peer: Mutex::default(), batch: Mutex::new(BATCH) }
    }
}

impl Links {
    /// Returns the link to `peer`.
    pub fn to(&self, peer: NodeId) -> Arc<Link> {
        Arc::clone(self.by_peer.lock().entry(peer).or_default())
    }

    /// Returns the round trip to `peer`; zero if none was measured.
    pub fn round_trip(&self, peer: NodeId) -> Duration {
        self.by_peer.lock().get(&peer).and_then(|link| link.round_trip()).unwrap_or_default()
    }

    /// Returns the round trip within which enough of `peers` answer to make a majority with this node.
    ///
    /// It ignores peers that have long been silent, because their last sample is stale.
    pub fn round_trip_of_majority(&self, peers: impl IntoIterator<Item = NodeId>) -> Duration {
        let (by_peer, mut count, mut known) = (self.by_peer.lock(), 0_usize, Vec::new());
        for peer in peers {
            count += 1;
            let link = by_peer.get(&peer).filter(|link| !link.is_silent_for(ROUND_TRIP_MAX * 2));
            known.extend(link.and_then(|link| link.round_trip()));
        }
        known.sort_unstable();
        known.truncate(count.div_ceil(2));
        known.last().copied().unwrap_or_default()
    }

    /// Returns how many bytes a batch of background work may have, at most `bytes_max`.
    pub fn batch_bytes(&self, bytes_max: usize) -> usize {
        self.batch.lock().bytes().min(bytes_max)
    }

    /// Notes how long a forwarded request or a proposal of `bytes` has taken, and whether it was answered.
    pub fn note_batch(&self, bytes: usize, took: Duration, was_answered: bool) {
        match (bytes > SMALL_BYTES_MAX, was_answered) {
            (false, _) => {}
            (true, true) => self.batch.lock().carried(bytes, took),
            (true, false) => self.batch.lock().failed(bytes, took),
        }
    }
}

impl Default for Link {
    fn default() -> Self {
        let state = State {
            round_trips: [None; 3],
            answered_at: None,
            sync_time: None,
            window: WINDOW,
            bytes_in_flight: 0,
        };
        Self { state: Mutex::new(state), turn: tokio::sync::Mutex::new(()), freed: Notify::new() }
    }
}

impl Link {
    /// Records a round-trip sample. It must come from a small call that the peer answers at once.
    pub fn note_round_trip(&self, took: Duration) {
        let mut state = self.state.lock();
        let [newest, older, _] = state.round_trips;
        state.round_trips = [Some(took.min(ROUND_TRIP_MAX)), newest, older];
        state.answered_at = Some(Instant::now());
    }

    /// Returns the shortest of the last three round trips, so that one stall slows no timer.
    pub fn round_trip(&self) -> Option<Duration> {
        self.state.lock().round_trips.into_iter().flatten().min()
    }

    /// Records how long a sync of the peer's log takes, as the peer reports it.
    pub fn note_sync_time(&self, time: Duration) {
        self.state.lock().sync_time = Some((time, Instant::now()));
    }

    /// Returns how long a sync of the peer's log takes. It is zero without a recent report, so a dead peer soon slows no timer.
    pub fn sync_time(&self) -> Duration {
        let report = self.state.lock().sync_time;
        let recent = report.filter(|(_, at)| at.elapsed() < ROUND_TRIP_MAX * 2);
        recent.map(|(time, _)| time).unwrap_or_default()
    }

    /// Whether the peer has answered no measured call for `limit`.
    pub fn is_silent_for(&self, limit: Duration) -> bool {
        self.state.lock().answered_at.is_none_or(|at| at.elapsed() >= limit)
    }

    /// Waits until the window has space for a message. `size` gets the limit for one message, and returns the size of this one.
    ///
    /// The last message may overfill the window. Otherwise large entries would leave the link idle for a round trip each.
    pub async fn admit(&self, size: impl FnOnce(usize) -> usize) -> Flight<'_> {
        let _turn = self.turn.lock().await;
        let limit = self.state.lock().window.bytes() / 2;
        let bytes = size(limit);
        loop {
            let freed = self.freed.notified();
            {
                let mut state = self.state.lock();
                let bytes_sharing = state.bytes_in_flight + bytes;
                if state.bytes_in_flight < state.window.bytes() {
                    state.bytes_in_flight = bytes_sharing;
                    let left_at = Instant::now();
                    return Flight {
                        link: self,
                        bytes,
                        bytes_sharing,
                        left_at,
                        has_arrived: false,
                    };
                }
            }
            freed.await;
        }
    }
}

impl Flight<'_> {
    /// Returns how long this message may take, given the other bytes in flight.
    #[must_use]
    pub fn time_max(&self) -> Duration {
        transfer_time(self.bytes_sharing.max(self.bytes * 2))
    }

    /// Notes that the peer has answered.
    pub fn arrived(mut self) {
        self.has_arrived = true;
    }
}

impl Drop for Flight<'_> {
    fn drop(&mut self) {
        let mut state = self.link.state.lock();
        let (bytes, took) = (self.bytes_sharing.max(state.bytes_in_flight), self.left_at.elapsed());
        if self.has_arrived {
            state.window.carried(bytes, took);
            state.answered_at = Some(Instant::now());
        } else {
            state.window.failed(bytes, took);
        }
        state.bytes_in_flight -= self.bytes;
        drop(state);
        self.link.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const MILLI: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn the_majority_is_as_slow_as_its_slowest_needed_peer_that_answers() {
        let (links, peers) = (Links::default(), [NodeId(2), NodeId(3)]);
        assert_eq!(links.round_trip_of_majority(peers), Duration::ZERO);
        for millis in [1, 900, 2] {
            links.to(NodeId(2)).note_round_trip(MILLI * millis);
        }
        links.to(NodeId(3)).note_round_trip(MILLI * 500);
        assert_eq!(links.round_trip_of_majority(peers), MILLI);
        tokio::time::advance(ROUND_TRIP_MAX * 2).await;
        links.to(NodeId(3)).note_round_trip(MILLI * 500);
        assert_eq!(links.round_trip_of_majority(peers), MILLI * 500);
    }

    #[tokio::test(start_paused = true)]
    async fn bulk_data_waits_for_the_window_and_a_late_answer_shrinks_it() {
        let link = Link::default();
        let (first, second) = (link.admit(|limit| limit).await, link.admit(|limit| limit).await);
        assert!(link.admit(|limit| limit).now_or_never().is_none());
        tokio::time::advance(MILLI * 4_800).await;
        second.arrived();
        drop(first);
        let third = link.admit(|limit| limit).await;
        assert_eq!(third.bytes, 64 << 10);
        drop(third);
        assert!(link.admit(|limit| limit * 100).now_or_never().is_some());
    }
}
