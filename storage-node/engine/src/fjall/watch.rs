//! A thread that calls a function again and again, for [`super::trash`], [`super::trickle`] and [`super::manifest`].

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::thread::JoinHandle;
use std::time::Duration;

use fjall::Database;

/// After this many looks without a flush, a compaction or [`BUSY_BYTES`] of writes, the thread pauses for longer.
const QUIET_LOOKS_MAX: u32 = 30;
const PAUSE_IF_QUIET: Duration = Duration::from_secs(1);
/// Rare small writes, such as the heartbeats of a trigger, count as quiet.
const BUSY_BYTES: u64 = 64 << 10;

/// Dropping this ends the thread after its current look.
pub(super) struct Watch {
    stop: SyncSender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Watch {
    /// Each call of `look` returns the pause before the next one.
    pub(super) fn start(
        name: &str,
        database: Database,
        mut look: impl FnMut() -> Duration + Send + 'static,
    ) -> io::Result<Self> {
        let (stop, stopped) = mpsc::sync_channel(1);
        let mut activity = Activity::default();
        let mut pause = move || {
            let pause = look();
            let is_working = database.active_compactions() + database.outstanding_flushes() > 0;
            activity.note(database.write_buffer_size(), is_working);
            if activity.is_quiet() { PAUSE_IF_QUIET } else { pause }
        };
        let run = move || while stopped.recv_timeout(pause()) == Err(RecvTimeoutError::Timeout) {};
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(run)?;
        Ok(Self { stop, thread: Some(thread) })
    }
}

#[derive(Default)]
struct Activity {
    /// The size of all memtables at the last look, and at the last busy one.
    buffered_bytes: u64,
    buffered_bytes_when_busy: u64,
    quiet_looks: u32,
}

impl Activity {
    fn note(&mut self, buffered_bytes: u64, is_working: bool) {
        let has_flushed = buffered_bytes < self.buffered_bytes;
        self.buffered_bytes = buffered_bytes;
        self.quiet_looks = self.quiet_looks.saturating_add(1);
        if is_working || has_flushed || buffered_bytes >= self.buffered_bytes_when_busy + BUSY_BYTES
        {
            (self.buffered_bytes_when_busy, self.quiet_looks) = (buffered_bytes, 0);
        }
    }

    fn is_quiet(&self) -> bool {
        self.quiet_looks > QUIET_LOOKS_MAX
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let Some(thread) = self.thread.take() else { return };
        let name = thread.thread().name().unwrap_or_default().to_owned();
        // Only a thread that has panicked takes no message.
        let _taken = self.stop.send(());
        if thread.join().is_err() {
            tracing::error!(name, "a thread of the engine panicked");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_writes_are_quiet_and_a_burst_a_flush_or_a_compaction_is_not() {
        let quiet_after = |buffered_bytes, is_working| {
            let mut activity = Activity::default();
            (0..=QUIET_LOOKS_MAX).for_each(|look| activity.note(u64::from(look) * 100, false));
            activity.note(buffered_bytes, is_working);
            activity.is_quiet()
        };
        assert!(quiet_after(BUSY_BYTES - 1, false));
        assert!(!quiet_after(BUSY_BYTES, false));
        assert!(!quiet_after(0, false));
        assert!(!quiet_after(BUSY_BYTES - 1, true));
    }
}
