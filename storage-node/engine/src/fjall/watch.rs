//! A thread that calls a function again and again, for [`super::trash`] and [`super::trickle`].

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::thread::JoinHandle;
use std::time::Duration;

/// Dropping this ends the thread after its current look.
pub(super) struct Watch {
    stop: SyncSender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Watch {
    /// Each call of `look` returns the pause before the next one.
    pub(super) fn start(
        name: &str,
        mut look: impl FnMut() -> Duration + Send + 'static,
    ) -> io::Result<Self> {
        let (stop, stopped) = mpsc::sync_channel(1);
        let run = move || while stopped.recv_timeout(look()) == Err(RecvTimeoutError::Timeout) {};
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
