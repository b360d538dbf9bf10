//! Runs a write to its end, even if its client leaves.
//!
//! The task of the client's connection runs the write. A task for each write would cost two hand-overs, often between threads.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use stator_dax_upstream::abandoned;
use stator_kit::task::TaskOwner;
use tokio::runtime::Handle;

/// A future that moves to a task of its own if it is dropped before its end.
pub(super) struct ToEnd<'t, T: 'static> {
    name: &'static str,
    tasks: &'t TaskOwner,
    /// `None` after the end, and after a panic.
    work: Option<BoxFuture<'static, T>>,
}

impl<'t, T> ToEnd<'t, T> {
    pub(super) fn new(
        name: &'static str,
        tasks: &'t TaskOwner,
        work: BoxFuture<'static, T>,
    ) -> Self {
        Self { name, tasks, work: Some(work) }
    }
}

impl<T> Future for ToEnd<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let mut work = self.work.take().expect("a future is not polled after its end");
        let polled = work.as_mut().poll(cx);
        if polled.is_pending() {
            self.work = Some(work);
        }
        polled
    }
}

impl<T> Drop for ToEnd<'_, T> {
    fn drop(&mut self) {
        // Without a runtime the process is ending.
        if let Some(work) = self.work.take().filter(|_| Handle::try_current().is_ok()) {
            self.tasks.spawn(self.name, async move { drop(abandoned(work).await) });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn only_work_whose_caller_leaves_gets_a_task_and_a_shutdown_waits_for_it() {
        let tasks = TaskOwner::new("test");
        ToEnd::new("write", &tasks, tokio::task::yield_now().boxed()).await;
        assert_eq!(tasks.running(), 0);

        let (ended, mut end) = oneshot::channel();
        let work = async move {
            tokio::task::yield_now().await;
            ended.send(()).unwrap();
        };
        assert_eq!(ToEnd::new("write", &tasks, work.boxed()).now_or_never(), None);
        assert_eq!(tasks.running(), 1);
        tasks.shutdown(Duration::from_secs(20)).await;
        assert_eq!(end.try_recv(), Ok(()));
    }
}
