//! Work that runs in the task of its caller, and goes on when the caller is dropped.

use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::runtime::Handle;

use super::TaskOwner;

/// See [`TaskOwner::see_through`].
#[must_use = "futures do nothing unless polled"]
pub struct SeenThrough<T: Send + 'static> {
    /// `None` when the work has ended.
    work: Option<Pin<Box<dyn Future<Output = T> + Send>>>,
    owner: TaskOwner,
    name: &'static str,
}

impl TaskOwner {
    /// Runs `work` in the task that awaits it. If the returned future is dropped before the work has ended (the client has gone,
    /// or the deadline has passed), the rest of it runs as a foreground task of this owner.
    ///
    /// It does the same as [`TaskOwner::spawn_with_result`], and is cheaper for work that nearly always ends in time, because it
    /// needs no task then. While the caller runs `work`, a panic of it reaches the caller.
    pub fn see_through<F, T>(&self, name: &'static str, work: F) -> SeenThrough<T>
    where
        F: Future<Output = T> + Send + 'static,
        T: Send + 'static,
    {
        SeenThrough { work: Some(Box::pin(work)), owner: self.clone(), name }
    }
}

impl<T: Send + 'static> Future for SeenThrough<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let Some(work) = &mut self.work else {
            // Polled again after its end, which callers must not do.
            return Poll::Pending;
        };
        let polled = work.as_mut().poll(context);
        if polled.is_ready() {
            self.work = None;
        }
        polled
    }
}

impl<T: Send + 'static> Drop for SeenThrough<T> {
    fn drop(&mut self) {
        let Some(work) = self.work.take() else { return };
        // Work that has panicked cannot go on. Without a runtime the process is ending.
        if std::thread::panicking() || Handle::try_current().is_err() {
            return;
        }
        self.owner.spawn(self.name, async move { drop(work.await) });
    }
}
