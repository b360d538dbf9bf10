//! A thread that calls a function again and again, for [`super::trash`], [`super::trickle`] and [`super::manifest`].

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::thread::JoinHandle;
use std::time::Duration;

use fjall::Database;

/// After this many looks without a write or a compaction, the thread pauses for longer.
const QUIET_LOOKS_MAX: u32 = 30;
const PAUSE_IF_QUIET: Duration = Duration::from_secs(1);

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
        let (mut seen, mut quiet_looks) = (database.seqno(), 0_u32);
        let mut pause = move || {
            let (pause, before) = (look(), std::mem::replace(&mut seen, database.seqno()));
            let is_quiet = seen == before && database.active_compactions() == 0;
            quiet_looks = if is_quiet { quiet_looks.saturating_add(1) } else { 0 };
            if quiet_looks > QUIET_LOOKS_MAX { PAUSE_IF_QUIET } else { pause }
        };
        let run = move || while stopped.recv_timeout(pause()) == Err(RecvTimeoutError::Timeout) {};
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(run)?;
        Ok(Self { stop, thread: Some(thread) })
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
