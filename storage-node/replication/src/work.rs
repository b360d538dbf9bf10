//! Counts how full a group's log entries are, and how long this node takes to apply them.
//!
//! The balancer derives from these counters whether a group needs another leader beside it (ADR 0098).

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// The fill of an entry that could not take another command.
pub const FILL_MAX: u64 = 1_000;

/// What a replica has done since it started.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Work {
    /// The entries that it has proposed as the leader.
    pub entries: u64,
    /// The sum of their fills, each between 0 and [`FILL_MAX`].
    pub fill: u64,
    /// The time for which applying has occupied a worker. One task applies a group's entries, so
    /// this can limit a group while other processors are idle.
    pub apply_micros: u64,
}

#[derive(Debug, Default)]
pub(crate) struct WorkCounters {
    entries: AtomicU64,
    fill: AtomicU64,
    apply_nanos: AtomicU64,
}

impl WorkCounters {
    pub(crate) fn note_entry(&self, fill: u64) {
        self.entries.fetch_add(1, Relaxed);
        self.fill.fetch_add(fill, Relaxed);
    }

    /// Runs `apply`, and counts the time of its polls. Its waits for the disk do not count.
    pub(crate) async fn time_apply<F: Future>(&self, apply: F) -> F::Output {
        let mut apply = pin!(apply);
        let timed = poll_fn(|context| {
            let began = Instant::now();
            let polled = apply.as_mut().poll(context);
            let nanos = u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX);
            self.apply_nanos.fetch_add(nanos, Relaxed);
            polled
        });
        timed.await
    }

    pub(crate) fn read(&self) -> Work {
        Work {
            entries: self.entries.load(Relaxed),
            fill: self.fill.load(Relaxed),
            apply_micros: self.apply_nanos.load(Relaxed) / 1_000,
        }
    }
}
