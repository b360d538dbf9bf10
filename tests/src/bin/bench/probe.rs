//! The light application whose latency shows what a load does to other tables.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::Result;
use serde_json::Value;
use stator_tests::client::Answer;
use tokio::time::{Instant, sleep};

use crate::median;
use crate::servers::Endpoint;

/// Sends one request about a hundred times a second. It has its own thread, so that it does not wait for the other clients.
pub(crate) struct Probe {
    is_stopped: Arc<AtomicBool>,
    thread: std::thread::JoinHandle<Result<Latencies>>,
}

/// When each request was sent, and its latency in seconds. That of a failure is infinite.
pub(crate) struct Latencies(Vec<(Instant, f64)>);

impl Probe {
    pub(crate) fn start(nodes: &[Endpoint], operation: &'static str, request: Value) -> Self {
        let nodes = Vec::from_iter(nodes.iter().map(Endpoint::client));
        let is_stopped = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&is_stopped);
        let send = move || async move {
            let mut latencies = Vec::new();
            for node in nodes.iter().cycle().take_while(|_| !stop.load(Relaxed)) {
                let sent = Instant::now();
                let is_answered = matches!(node.call(operation, &request).await, Answer::Ok(_));
                let seconds =
                    if is_answered { sent.elapsed().as_secs_f64() } else { f64::INFINITY };
                latencies.push((sent, seconds));
                sleep(Duration::from_millis(10)).await;
            }
            Latencies(latencies)
        };
        let thread = std::thread::spawn(|| {
            Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(send()))
        });
        Self { is_stopped, thread }
    }

    pub(crate) fn stop(self) -> Result<Latencies> {
        self.is_stopped.store(true, Relaxed);
        self.thread.join().map_err(|_panic| anyhow::anyhow!("the probe has panicked"))?
    }
}

impl Latencies {
    /// Returns the median of the requests that were sent in `period`.
    pub(crate) fn median(&self, period: &Range<Instant>) -> f64 {
        median(self.0.iter().filter(|(sent, _)| period.contains(sent)).map(|(_, took)| *took))
    }
}
