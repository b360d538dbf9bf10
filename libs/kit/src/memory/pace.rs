//! Disconnects a peer that stalls or trickles in the middle of a message.
//!
//! The peer must move [`RATE_BYTES_MIN`] each second. What it moves less adds to its lag, and what it moves more pays the lag back,
//! but buys no time in advance. A transfer that never has to wait sets no timer.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

use super::Budget;

const TICK: Duration = Duration::from_secs(1);

/// Bytes in each [`TICK`]: half a megabit a second.
const RATE_BYTES_MIN: usize = 64 * 1024;

/// The lag that ends a transfer. It outlasts a pause of the client's runtime, and several retransmissions.
const LAG_TICKS_MAX: usize = 20;

/// The same while requests wait for memory. It is shorter than their wait.
const LAG_TICKS_MAX_WHILE_OTHERS_WAIT: usize = 3;

/// The peer has fallen too far behind.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the peer reads or writes too slowly")]
pub struct TooSlow;

/// Watches the progress of one transfer.
#[derive(Default)]
pub struct Pace {
    /// The timer, which starts at the first wait.
    timer: Option<Pin<Box<Sleep>>>,
    /// Bytes transferred since the last tick.
    moved_bytes: usize,
    lag_bytes: usize,
}

impl Pace {
    /// Notes progress.
    pub fn moved(&mut self, bytes: usize) {
        self.moved_bytes = self.moved_bytes.saturating_add(bytes);
    }

    /// The caller polls this whenever the peer makes it wait. Ready means that it must give up.
    pub fn poll_too_slow(&mut self, cx: &mut Context<'_>, budget: &Budget) -> Poll<TooSlow> {
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(TICK)));
        // A late tick counts once, so a pause of this process is not held against the peer.
        while timer.as_mut().poll(cx).is_ready() {
            timer.as_mut().reset(Instant::now() + TICK);
            let moved = std::mem::take(&mut self.moved_bytes);
            self.lag_bytes = (self.lag_bytes + RATE_BYTES_MIN).saturating_sub(moved);
            let ticks_max = match budget.waiting() {
                0 => LAG_TICKS_MAX,
                _ => LAG_TICKS_MAX_WHILE_OTHERS_WAIT,
            };
            if self.lag_bytes >= ticks_max * RATE_BYTES_MIN {
                budget.counters().slow_peers.inc();
                return Poll::Ready(TooSlow);
            }
        }
        Poll::Pending
    }

    /// Waits for the next step of the transfer.
    ///
    /// # Errors
    /// [`TooSlow`].
    pub async fn wait_for<F: Future>(
        &mut self,
        step: F,
        budget: &Budget,
    ) -> Result<F::Output, TooSlow> {
        let mut step = std::pin::pin!(step);
        std::future::poll_fn(|cx| match step.as_mut().poll(cx) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => self.poll_too_slow(cx, budget).map(Err),
        })
        .await
    }
}

/// A connection whose writes fail when the peer reads too slowly. A flush ends a transfer.
pub struct PacedWrites<S> {
    stream: S,
    pace: Pace,
    budget: Budget,
}

impl<S: AsyncWrite + Unpin> PacedWrites<S> {
    /// `budget` tells whether requests wait, and counts the peers that are given up.
    pub fn new(stream: S, budget: Budget) -> Self {
        Self { stream, pace: Pace::default(), budget }
    }

    fn paced<T>(&mut self, cx: &mut Context<'_>, step: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if step.is_ready() {
            return step;
        }
        let too_slow = self.pace.poll_too_slow(cx, &self.budget);
        too_slow.map(|error| Err(io::Error::new(io::ErrorKind::TimedOut, error)))
    }

    fn wrote(
        &mut self,
        cx: &mut Context<'_>,
        step: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = step {
            self.pace.moved(bytes);
        }
        self.paced(cx, step)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for PacedWrites<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let step = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.wrote(cx, step)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let step = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.wrote(cx, step)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let step = Pin::new(&mut self.stream).poll_flush(cx);
        if step.is_ready() {
            self.pace = Pace::default();
        }
        self.paced(cx, step)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let step = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.paced(cx, step)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for PacedWrites<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// Writes 4 MiB to a peer that reads so many bytes twice a second. Returns the second at which the peer is given up.
    async fn given_up_at(budget: &Budget, read_bytes: usize) -> Option<u64> {
        let (ours, mut theirs) = tokio::io::duplex(RATE_BYTES_MIN);
        let mut ours = PacedWrites::new(ours, budget.clone());
        let reading = async {
            let mut buffer = vec![0; read_bytes];
            loop {
                tokio::time::sleep(TICK / 2).await;
                theirs.read_exact(&mut buffer).await.unwrap();
            }
        };
        let (started, message) = (Instant::now(), vec![0; 4 << 20]);
        tokio::select! {
            written = ours.write_all(&message) => written.err().map(|_| started.elapsed().as_secs()),
            never = reading => never,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_stalls_or_trickles_is_given_up_and_a_slow_steady_one_is_not() {
        let budget = Budget::default();
        assert_eq!(given_up_at(&budget, 0).await, Some(21));
        assert_eq!(given_up_at(&budget, 100).await, Some(22));
        assert_eq!(given_up_at(&budget, RATE_BYTES_MIN / 2).await, None);
        assert_eq!(budget.counters().slow_peers.get(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_peer_is_given_up_in_time_for_those_who_wait_for_its_memory() {
        let budget = Budget::new(64 << 20);
        let (stalled, waiter) = (budget.reservation(), budget.reservation());
        assert!(stalled.try_reserve(40 << 20));
        let stalling = async {
            given_up_at(&budget, 0).await;
            drop(stalled);
        };
        let ((), reserved) = tokio::join!(stalling, waiter.reserve(40 << 20));
        assert_eq!(reserved, Ok(()));
    }
}
