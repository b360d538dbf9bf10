//! An open loop: requests arrive at a fixed rate, and latency counts from the time at which a request was due.

use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use bytes::Bytes;
use futures::future::try_join_all;
use futures::stream::{FuturesUnordered, TryStreamExt as _};
use hdrhistogram::Histogram;
use stator_tests::load::{Connection, Parser};
use tokio::sync::{Mutex, mpsc};
use tokio::time::{Instant, timeout};

use crate::servers::Endpoint;

/// Connections for each kind of request to each node.
pub(crate) const POOL: usize = 16;
const ANSWER_LIMIT: Duration = Duration::from_secs(60);

/// Equal shares of several kinds of request, spread over all nodes.
pub(crate) struct Arrivals<'a> {
    pub(crate) nodes: &'a [Endpoint],
    /// What each connection sends first.
    pub(crate) opening: &'a [u8],
    /// One for each kind.
    pub(crate) parsers: &'a [Parser],
    /// Makes a request of the kind with this position.
    pub(crate) request: &'a (dyn Fn(usize, &Endpoint) -> Result<Bytes> + Sync),
}

pub(crate) struct Outcome {
    /// Of successes, in microseconds, for each kind.
    pub(crate) latencies: Vec<Histogram<u64>>,
    pub(crate) failures: u64,
    /// Until the last answer.
    pub(crate) seconds: f64,
}

type Arrival = (Instant, Bytes);

impl Outcome {
    pub(crate) fn rate(&self) -> f64 {
        self.latencies.iter().map(Histogram::len).sum::<u64>() as f64 / self.seconds
    }
}

impl Arrivals<'_> {
    /// Sends `rate` requests a second while `work` runs. Without a rate, it sends as fast as the nodes answer.
    pub(crate) fn during(
        &self,
        rate: Option<f64>,
        work: impl FnOnce() -> Result<()>,
    ) -> Result<Outcome> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (mut queues, mut pools) = (Vec::new(), Vec::new());
        // At a fixed rate, a queue holds several seconds of arrivals, so that a stalled kind does not delay the others.
        let capacity = if rate.is_some() { 8192 } else { POOL };
        for node in self.nodes {
            for (kind, parser) in self.parsers.iter().enumerate() {
                let (sender, receiver) = mpsc::channel(capacity);
                let pool = (0..POOL).map(|_| Connection::open(node.address, self.opening, *parser));
                pools.push((kind, receiver, runtime.block_on(try_join_all(pool))?));
                queues.push((kind, node, sender));
            }
        }
        let (start, end) = (Instant::now(), &OnceLock::new());
        // A thread sets the pace, because tokio's timers round up to a millisecond.
        let pace = move || {
            let waiter = tokio::runtime::Builder::new_current_thread().build()?;
            for (number, (kind, node, queue)) in queues.iter().cycle().enumerate() {
                let request = (self.request)(*kind, node)?;
                let due = rate.map_or_else(Instant::now, |rate| {
                    start + Duration::from_secs_f64(number as f64 / rate)
                });
                std::thread::sleep(due.duration_since(Instant::now()));
                if end.get().is_some_and(|end| due > *end)
                    || waiter.block_on(queue.send((due, request))).is_err()
                {
                    break;
                }
            }
            anyhow::Ok(())
        };
        let latencies = vec![Histogram::new(3)?; self.parsers.len()];
        let outcome = Mutex::new(Outcome { latencies, failures: 0, seconds: 0.0 });
        let pools = pools.into_iter().map(|(kind, queue, pool)| send(kind, queue, pool, &outcome));
        std::thread::scope(|scope| {
            let threads = [
                scope.spawn(pace),
                scope.spawn(|| runtime.block_on(try_join_all(pools)).map(drop)),
            ];
            let done = work();
            end.get_or_init(Instant::now);
            for thread in threads {
                thread.join().map_err(|_panic| anyhow!("the load generator panicked"))??;
            }
            done
        })?;
        Ok(Outcome { seconds: start.elapsed().as_secs_f64(), ..outcome.into_inner() })
    }
}

async fn send(
    kind: usize,
    queue: mpsc::Receiver<Arrival>,
    pool: Vec<Connection>,
    outcome: &Mutex<Outcome>,
) -> Result<()> {
    let queue = &Mutex::new(queue);
    let connections = pool.into_iter().map(|mut connection| async move {
        loop {
            let Some((due, request)) = queue.lock().await.recv().await else {
                return anyhow::Ok(());
            };
            let answer =
                timeout(ANSWER_LIMIT, connection.call(&request)).await.context("no answer")??;
            let micros = u64::try_from(due.elapsed().as_micros())?;
            let mut outcome = outcome.lock().await;
            outcome.failures += u64::from(answer.is_err());
            match answer {
                Ok(()) => outcome.latencies[kind].record(micros)?,
                Err(answer) if outcome.failures == 1 => eprintln!("the first failure: {answer:?}"),
                Err(_) => {}
            }
        }
    });
    connections.collect::<FuturesUnordered<_>>().try_collect().await
}

/// The work of a period in which nothing happens beside the arrivals.
pub(crate) fn wait(duration: Duration) -> Result<()> {
    std::thread::sleep(duration);
    Ok(())
}
