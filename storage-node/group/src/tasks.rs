//! The background work of one group on this node. It has ended before the replica ends.

use stator_kit::task::TaskOwner;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The background tasks of one group on this node.
#[derive(Default)]
pub struct GroupTasks {
    ended: CancellationToken,
    running: TaskTracker,
}

impl GroupTasks {
    /// Starts a task of `owner`. It is dropped wherever it waits when the group ends.
    pub fn spawn<F>(&self, owner: &TaskOwner, name: &'static str, task: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let ended = self.ended.clone();
        let until_ended = async move {
            tokio::select! {
                biased;
                () = ended.cancelled() => {}
                () = task => {}
            }
        };
        owner.spawn(name, self.running.track_future(until_ended));
    }

    /// Ends all tasks, and returns when they have.
    pub async fn end(&self) {
        self.ended.cancel();
        self.running.close();
        self.running.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn nothing_runs_after_the_end() {
        let (owner, tasks, held) = (TaskOwner::new("test"), GroupTasks::default(), Arc::new(()));
        for _ in 0..3 {
            let held = Arc::clone(&held);
            tasks.spawn(&owner, "waits", async move {
                std::future::pending::<()>().await;
                drop(held);
            });
        }
        assert_eq!(Arc::strong_count(&held), 4);
        tasks.end().await;
        assert_eq!(Arc::strong_count(&held), 1);
    }
}
