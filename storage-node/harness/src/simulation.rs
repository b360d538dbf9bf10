//! The runtime of [`super::TestNodes`], on which a history depends on nothing but its seed.
//!
//! It has one thread and simulated time. Its own random choices have a fixed seed, and blocking work runs in lockstep with it.

use std::cell::RefCell;
use std::fmt::Debug;
use std::time::Duration;

use stator_kit::task::blocking;
use stator_replication::NodeId;
use tokio::runtime::{Builder, RngSeed};
use tokio::time::Instant;
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::layer::{Layer as _, SubscriberExt as _};
use xxhash_rust::xxh3::xxh3_64;

thread_local! {
    /// When the simulation on this thread began.
    static BEGAN: RefCell<Option<Instant>> = const { RefCell::new(None) };
    /// Recorded only for [`assert_repeats`].
    static TRACE: RefCell<Option<Vec<Message>>> = const { RefCell::new(None) };
}

/// A call or an answer between two nodes.
#[derive(Debug, PartialEq, Eq)]
struct Message {
    sent: Duration,
    from: NodeId,
    to: NodeId,
    size_bytes: usize,
    hash: u64,
}

/// Runs one history on a new runtime, so that it takes the same course alone as after others.
pub fn simulate<T>(history: impl Future<Output = T>) -> T {
    blocking::run_in_lockstep_on_this_thread();
    let mut builder = Builder::new_current_thread();
    // It decides which branch of a `select!` is polled first, and which of the tasks that watch one value wakes first.
    builder.rng_seed(RngSeed::from_bytes(b"stator")).enable_all().start_paused(true);
    let runtime = builder.build().unwrap();
    BEGAN.set(Some(runtime.block_on(async { Instant::now() })));
    let _log = log_if_asked();
    let output = runtime.block_on(Box::pin(history));
    drop(runtime);
    BEGAN.set(None);
    output
}

/// Prints the log of the nodes with the simulated time, if `STATOR_SIM_LOG` has a filter such as `info,openraft=warn`.
fn log_if_asked() -> Option<DefaultGuard> {
    let filter: Targets = std::env::var("STATOR_SIM_LOG").ok()?.parse().unwrap();
    let time: fn(&mut Writer<'_>) -> std::fmt::Result = |writer| {
        let began = BEGAN.with_borrow(|began| *began);
        write!(writer, "{:8.3}", began.map_or(0.0, |began| began.elapsed().as_secs_f64()))
    };
    let lines =
        tracing_subscriber::fmt::layer().with_ansi(false).with_timer(time).with_filter(filter);
    Some(tracing::subscriber::set_default(tracing_subscriber::registry().with(lines)))
}

/// Runs a history twice. Both runs must give the same result, and their nodes must send the same bytes at the same times.
pub fn assert_repeats<T: Debug + PartialEq>(history: impl Fn() -> T) {
    let [(first, first_trace), (second, second_trace)] = [(); 2].map(|()| {
        TRACE.set(Some(Vec::new()));
        (history(), TRACE.take().unwrap())
    });
    assert!(first_trace.len() > 1_000, "only {} messages", first_trace.len());
    for (number, (one, other)) in first_trace.iter().zip(&second_trace).enumerate() {
        assert_eq!(one, other, "message {number}");
    }
    assert_eq!((first, first_trace.len()), (second, second_trace.len()));
}

/// Notes a message for [`assert_repeats`].
pub(super) fn record(from: NodeId, to: NodeId, payload: &[u8]) {
    let began = BEGAN.with_borrow(|began| began.expect("nodes of tests run inside `simulate`"));
    TRACE.with_borrow_mut(|trace| {
        if let Some(trace) = trace {
            let (size_bytes, hash) = (payload.len(), xxh3_64(payload));
            trace.push(Message { sent: began.elapsed(), from, to, size_bytes, hash });
        }
    });
}
