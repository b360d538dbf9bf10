//! A load generator for HTTP, RESP, etcd's gRPC and the native DAX protocol. Both sides of a comparison are measured by the same loop.
//!
//! It has one thread, and one request in flight for each connection. Requests are serialised and signed before the clock
//! starts. Answers are parsed just far enough to know where they end and whether they are successes.

mod connection;
pub mod dax;
pub mod etcd;
pub mod http;
pub mod resp;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use hdrhistogram::Histogram;
use tokio::task::JoinSet;
use tokio::time::Instant;

pub use connection::Connection;

/// How long [`Load::run_during`] warms up.
const WARM_UP: Duration = Duration::from_secs(1);

/// Where an answer ends and whether it was a success.
pub struct Parsed {
    /// In bytes.
    pub length: usize,
    /// Whether the answer counts as a success. Only successes count for the rate.
    pub success: bool,
}

/// Finds the end of the first answer in a buffer; `None` if it is not complete.
pub type Parser = fn(&[u8]) -> Option<Parsed>;

/// What to send to one server, over how many connections, and for how long.
#[derive(Clone)]
pub struct Load {
    /// The address of the server.
    pub address: SocketAddr,
    /// What each connection sends first. It has no answer.
    pub opening: Bytes,
    /// Serialised requests. Each connection gets an equal part of them and sends that again and again, so that no two
    /// connections use the same keys.
    pub requests: Vec<Bytes>,
    /// Finds the answers in the server's protocol.
    pub parser: Parser,
    /// How many connections there are, each with one request in flight.
    pub connections: usize,
    /// How long to measure. A warm-up of a tenth of this time comes first.
    pub duration: Duration,
}

/// From when to when answers count.
struct Period {
    /// May become known while the load runs, as the end.
    start: OnceLock<Instant>,
    end: OnceLock<Instant>,
    longest: Duration,
}

impl Period {
    fn has_begun(&self, now: Instant) -> bool {
        self.start.get().is_some_and(|start| now >= *start)
    }

    fn is_over(&self, now: Instant) -> bool {
        self.end().is_some_and(|end| now >= end)
    }

    /// `None` before the period has begun.
    fn end(&self) -> Option<Instant> {
        let latest = *self.start.get()? + self.longest;
        Some(self.end.get().map_or(latest, |end| latest.min(*end)))
    }

    fn length(&self) -> Duration {
        let ends = self.start.get().zip(self.end());
        ends.map_or(Duration::ZERO, |(start, end)| end.duration_since(*start))
    }
}

/// The results of one run of a [`Load`], over all its connections.
pub struct Measured {
    /// Successes per second.
    pub rate: f64,
    /// Latency in nanoseconds.
    pub latency: Histogram<u64>,
    /// Successes while measuring.
    pub successes: u64,
    /// Successes and failures, also during the warm-up.
    pub answers: u64,
    /// Failures, also during the warm-up.
    pub failures: u64,
    /// One failed answer as text, for diagnosis. `None` if none failed.
    pub first_failure: Option<String>,
}

impl Load {
    /// Runs the load on a thread of its own and waits for it.
    ///
    /// # Errors
    /// If a connection fails, or the server closes it.
    pub fn run(&self) -> Result<Measured> {
        Self::run_together(vec![self.clone()])
    }

    /// Runs several loads on one thread for the duration of the first, and adds up their results.
    ///
    /// # Errors
    /// As [`Load::run`].
    pub fn run_together(loads: Vec<Self>) -> Result<Measured> {
        let first = loads.first().context("no load")?;
        let period = first.period((Instant::now() + first.duration / 10).into());
        joined(Self::start(loads, Arc::new(period)))
    }

    /// Runs the load while `work` is done on this thread, and measures it from the beginning of the work to its end, but for no longer
    /// than [`Load::duration`]. The warm-up comes before.
    ///
    /// # Errors
    /// As [`Load::run`], and those of the work.
    pub fn run_during<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<(Measured, T)> {
        let period = Arc::new(self.period(OnceLock::new()));
        let thread = Self::start(vec![self.clone()], Arc::clone(&period));
        std::thread::sleep(WARM_UP);
        period.start.get_or_init(Instant::now);
        let done = work();
        period.end.get_or_init(Instant::now);
        let measured = joined(thread);
        Ok((measured?, done?))
    }

    fn period(&self, start: OnceLock<Instant>) -> Period {
        Period { start, end: OnceLock::new(), longest: self.duration }
    }

    fn start(loads: Vec<Self>, period: Arc<Period>) -> JoinHandle<Result<Measured>> {
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .context("no runtime")?;
            runtime.block_on(Self::run_here(loads, period))
        })
    }

    async fn run_here(loads: Vec<Self>, period: Arc<Period>) -> Result<Measured> {
        let mut connections = JoinSet::new();
        for load in loads {
            let part = load.requests.len() / load.connections.max(1);
            for own in load.requests.chunks(part.max(1)).take(load.connections) {
                let load = Self { requests: own.to_vec(), ..load.clone() };
                connections.spawn(drive(load, Arc::clone(&period)));
            }
        }
        let mut total = Measured {
            rate: 0.0,
            latency: Histogram::new(3).context("no histogram")?,
            successes: 0,
            answers: 0,
            failures: 0,
            first_failure: None,
        };
        while let Some(part) = connections.join_next().await {
            let part = part.context("a connection's task")??;
            total.latency.add(&part.latency).context("histograms differ")?;
            total.successes += part.successes;
            total.answers += part.answers;
            total.failures += part.failures;
            total.first_failure = total.first_failure.or(part.first_failure);
        }
        #[expect(clippy::cast_precision_loss, reason = "far below 2^52 answers")]
        let successes = total.successes as f64;
        total.rate = successes / period.length().as_secs_f64();
        Ok(total)
    }
}

fn joined(thread: JoinHandle<Result<Measured>>) -> Result<Measured> {
    thread.join().map_err(|_panic| anyhow::anyhow!("the load generator panicked"))?
}

async fn drive(load: Load, period: Arc<Period>) -> Result<Measured> {
    let mut connection = Connection::open(load.address, &load.opening, load.parser).await?;
    let mut measured = Measured {
        rate: 0.0,
        latency: Histogram::new(3).context("no histogram")?,
        successes: 0,
        answers: 0,
        failures: 0,
        first_failure: None,
    };
    let mut requests = load.requests.iter().cycle();
    loop {
        let request = requests.next().context("no requests to send")?;
        let sent = Instant::now();
        if period.is_over(sent) {
            return Ok(measured);
        }
        measured.answers += 1;
        if let Err(answer) = connection.call(request).await? {
            measured.failures += 1;
            measured.first_failure.get_or_insert(answer);
        } else if period.has_begun(sent) {
            measured.successes += 1;
            let nanoseconds = u64::try_from(sent.elapsed().as_nanos()).unwrap_or(u64::MAX);
            measured.latency.record(nanoseconds).context("a latency out of range")?;
        }
    }
}
