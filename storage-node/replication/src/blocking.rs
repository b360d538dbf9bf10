//! Work that blocks on disk, off the threads that carry heartbeats.

use stator_kit::task::TaskOwner;

use crate::Execution;

impl Execution {
    /// Runs `work` on a thread of its own; a simulation runs it in place. `None` when the node stops before the end of it.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        self,
        owner: &TaskOwner,
        name: &'static str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        match self {
            Self::Threads => owner.spawn_blocking(name, work).await.ok(),
            Self::Simulated { .. } => Some(work()),
        }
    }
}
