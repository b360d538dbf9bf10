//! Detects forward jumps of this node's clock, which must not cause deletions by age (ADR 0050).

use parking_lot::Mutex;
use stator_admin_api::ClockJump;
use stator_group::faults::{self, Fault};
use stator_volume::clock_file::ClockFile;
use stator_volume::clock_jumps::{ClockJumps, ClockRecord, Wait};
use tokio::time::Instant;

use crate::Cluster;
use crate::options::AfterClockJump;

/// Compares the node's time with its monotonic clock.
#[derive(Debug)]
pub struct ClockWatch {
    jumps: Mutex<ClockJumps>,
    started: Instant,
    /// What the node does after a jump.
    pub reaction: AfterClockJump,
    /// Keeps the steady time across restarts.
    pub file: ClockFile,
}

impl ClockWatch {
    /// Starts watching at the wall time `now_millis`. The time in `file` reveals a jump while the node was stopped.
    pub fn start(now_millis: u64, file: ClockFile, reaction: AfterClockJump) -> Self {
        let jumps = Mutex::new(ClockJumps::start(now_millis, file.read()));
        Self { jumps, started: Instant::now(), reaction, file }
    }
}

impl Cluster {
    /// Returns the wall time and the updated jump state. It reads both clocks on every call, so no caller acts on an unnoticed jump.
    fn look_at_clock(&self) -> (u64, ClockJumps) {
        let mut jumps = self.clocks.watch.jumps.lock();
        let now_millis = self.now_millis();
        jumps.look(now_millis, self.clocks.watch.started.elapsed());
        if faults::has(Fault::JumpsTrusted) {
            jumps.trust(now_millis, self.clocks.watch.started.elapsed());
        }
        (now_millis, *jumps)
    }

    /// Returns the time for expiry and retention, in milliseconds since 1970. While they wait after a jump, it is the steady time.
    pub fn retention_millis(&self) -> u64 {
        let (now_millis, jumps) = self.look_at_clock();
        match self.clocks.watch.reaction {
            AfterClockJump::Wait => {
                now_millis.saturating_sub(jumps.ahead().map_or(0, |(by_millis, _)| by_millis))
            }
            AfterClockJump::Warn => now_millis,
        }
    }

    /// Returns the clock's jump, if this node does not trust the new time yet.
    pub fn clock_jump(&self) -> Option<ClockJump> {
        let (by_millis, wait) = self.look_at_clock().1.ahead()?;
        Some(ClockJump { seconds: by_millis / 1_000, needs_command: wait == Wait::ACommand })
    }

    /// Returns the jump for which expiry and retention wait.
    pub fn awaited_clock_jump(&self) -> Option<ClockJump> {
        self.clock_jump().filter(|_| self.clocks.watch.reaction == AfterClockJump::Wait)
    }

    /// Returns this node's time if it has not jumped, so that it can confirm the time of a peer.
    pub fn steady_millis(&self) -> Option<u64> {
        let (now_millis, jumps) = self.look_at_clock();
        jumps.is_steady().then_some(now_millis)
    }

    /// Trusts the time `now_millis`, which this node's clock has just shown.
    pub fn trust_time(&self, now_millis: u64) {
        self.clocks.watch.jumps.lock().trust(now_millis, self.clocks.watch.started.elapsed());
    }

    /// Returns the clock state to persist for the next start.
    pub fn clock_record(&self) -> ClockRecord {
        self.look_at_clock().1.record(self.clocks.watch.started.elapsed())
    }
}
