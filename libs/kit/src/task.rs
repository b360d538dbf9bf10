//! Tasks with owners: each one ends in a known way, and none fails unnoticed.
//!
//! A [`TaskOwner`] is a cheap handle to a group of tasks. *Foreground* tasks watch
//! [`TaskOwner::token`] and end by themselves. A shutdown waits for them, up to a grace period, and
//! names those that take longer. *Background* tasks (pooled client connections, signal watchers) run until they are aborted,
//! which happens when all foreground tasks have ended. A panic is logged and resolves [`TaskOwner::failed`], on which `main` ends
//! the process.
//!
//! A process that must shut down in an order (clients first, then the log) uses one owner for each stage.

pub mod blocking;

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{Instrument as _, debug, debug_span, error, warn};

/// Makes an `async fn` return a boxed future.
///
/// rustc compiles the body of an `async fn` in each crate that awaits it. With this attribute it compiles the body once, in the
/// crate that defines it, and a call costs one allocation. The future drops arguments that the body does not use at once.
pub use async_recursion::async_recursion as boxed;

/// A handle to a group of tasks that end together. Clones are handles to the same group.
#[derive(Clone)]
pub struct TaskOwner {
    inner: Arc<Inner>,
}

struct Inner {
    name: &'static str,
    token: CancellationToken,
    /// Counts foreground tasks only: a shutdown waits for these.
    foreground: TaskTracker,
    running: Mutex<Running>,
    failure: watch::Sender<Option<TaskFailure>>,
}

/// The running tasks. A shutdown names and aborts those that are late.
#[derive(Default)]
struct Running {
    next_id: u64,
    tasks: BTreeMap<u64, (&'static str, Kind, AbortHandle)>,
    /// Set when a shutdown has aborted the tasks. No task may start any more.
    closed: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Kind {
    Foreground,
    Background,
}

/// A task that panicked, or reported that it cannot go on.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct TaskFailure {
    /// The owner's name.
    pub owner: &'static str,
    /// The task's name.
    pub task: &'static str,
    /// The panic's message, or the reason given.
    pub message: String,
}

impl fmt::Display for TaskFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "task {} of {} failed: {}", self.task, self.owner, self.message)
    }
}

impl std::error::Error for TaskFailure {}

/// An executor for libraries that start tasks of their own, as hyper does for each stream of HTTP/2. The tasks belong to an owner,
/// which notices when one panics. With the runtime's own executor nobody would.
#[derive(Clone, Debug)]
pub struct OwnedExecutor {
    owner: TaskOwner,
    task: &'static str,
    kind: Kind,
}

impl<F> hyper::rt::Executor<F> for OwnedExecutor
where
    F: Future<Output = ()> + Send + 'static,
{
    fn execute(&self, task: F) {
        match self.kind {
            Kind::Foreground => self.owner.spawn(self.task, task),
            Kind::Background => self.owner.spawn_background(self.task, task),
        }
    }
}

/// How a shutdown went.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ShutdownReport {
    /// Names of the tasks that were still running after the grace period and were aborted.
    pub overdue: Vec<&'static str>,
}

impl TaskOwner {
    /// An owner of no tasks yet.
    #[must_use]
    pub fn new(name: &'static str) -> Self {
        let inner = Inner {
            name,
            token: CancellationToken::new(),
            foreground: TaskTracker::new(),
            running: Mutex::default(),
            failure: watch::channel(None).0,
        };
        Self { inner: Arc::new(inner) }
    }

    /// Cancelled when the shutdown begins. Foreground tasks watch it and end.
    #[must_use]
    pub fn token(&self) -> CancellationToken {
        self.inner.token.clone()
    }

    /// Starts a foreground task: a shutdown waits for it.
    pub fn spawn<F>(&self, name: &'static str, task: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.start(name, Kind::Foreground, Box::pin(task));
    }

    /// Starts a foreground task and returns a receiver of its result. The task also runs to its end when the
    /// receiver is dropped, so a write is completed even if its client has gone. The receiver returns an error when the
    /// task has panicked or was aborted.
    pub fn spawn_with_result<F, T>(&self, name: &'static str, task: F) -> oneshot::Receiver<T>
    where
        F: Future<Output = T> + Send + 'static,
        T: Send + 'static,
    {
        let (result, receiver) = oneshot::channel();
        self.spawn(name, async move {
            // The receiver may be gone, which does not matter to the task.
            drop(result.send(task.await));
        });
        receiver
    }

    /// Starts a task for which a shutdown does not wait. It is aborted when all foreground tasks have ended.
    pub fn spawn_background<F>(&self, name: &'static str, task: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.start(name, Kind::Background, Box::pin(task));
    }

    /// An executor whose tasks are foreground tasks of this owner, all called `task`.
    #[must_use]
    pub fn executor(&self, task: &'static str) -> OwnedExecutor {
        OwnedExecutor { owner: self.clone(), task, kind: Kind::Foreground }
    }

    /// An executor whose tasks are background tasks of this owner, all called `task`.
    #[must_use]
    pub fn background_executor(&self, task: &'static str) -> OwnedExecutor {
        OwnedExecutor { owner: self.clone(), task, kind: Kind::Background }
    }

    /// Runs blocking work (disk, long computing) on a thread of its own. A shutdown waits for it
    /// but cannot abort it, so it must end by itself. The receiver returns an error when the work has panicked.
    pub fn spawn_blocking<F, T>(&self, name: &'static str, work: F) -> oneshot::Receiver<T>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        let (result, receiver) = oneshot::channel();
        let owner = self.clone();
        let mut running = self.inner.running.lock();
        if running.closed {
            debug!(owner = self.inner.name, task = name, "not started, the owner has shut down");
            return receiver;
        }
        let id = running.reserve();
        let tracked = self.inner.foreground.token();
        let handle = blocking::spawn(move || {
            let _tracked = tracked;
            let _registration = Registration { owner: &owner.inner, id };
            match std::panic::catch_unwind(AssertUnwindSafe(work)) {
                Ok(value) => drop(result.send(value)),
                Err(panic) => owner.report_failure(name, &panic_message(panic.as_ref())),
            }
        });
        running.tasks.insert(id, (name, Kind::Foreground, handle.abort_handle()));
        receiver
    }

    /// Makes a failure that is not a panic visible through [`Self::failed`]; the first one stays.
    pub fn report_failure(&self, task: &'static str, message: &str) {
        error!(owner = self.inner.name, task, message, "task failed");
        self.inner.failure.send_if_modified(|failure| {
            if failure.is_some() {
                return false;
            }
            let owner = self.inner.name;
            *failure = Some(TaskFailure { owner, task, message: message.to_owned() });
            true
        });
    }

    /// Waits for the first task that fails.
    ///
    /// # Cancel safety
    /// A failure is remembered, so nothing is lost by dropping this future.
    pub async fn failed(&self) -> TaskFailure {
        let mut failures = self.inner.failure.subscribe();
        loop {
            if let Some(failure) = failures.borrow_and_update().clone() {
                return failure;
            }
            if failures.changed().await.is_err() {
                // `self` holds the sender, so this cannot happen. If it did, there would be no failure to return.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Number of tasks that run now, background ones included.
    #[must_use]
    pub fn running(&self) -> usize {
        self.inner.running.lock().tasks.len()
    }

    /// Cancels the token, waits up to `grace` for the foreground tasks, then aborts the remaining
    /// tasks. Afterwards no task can start on this owner or its clones.
    pub async fn shutdown(self, grace: Duration) -> ShutdownReport {
        self.inner.token.cancel();
        self.inner.foreground.close();
        let started = Instant::now();
        let mut report = ShutdownReport::default();
        if tokio::time::timeout(grace, self.inner.foreground.wait()).await.is_err() {
            report.overdue = self.running_foreground();
            let owner = self.inner.name;
            warn!(owner, tasks = ?report.overdue, grace = ?grace, "tasks overdue, aborting them");
        }
        self.close_and_abort();
        debug!(owner = self.inner.name, elapsed = ?started.elapsed(), "tasks shut down");
        report
    }

    /// Takes a boxed task, so that a program has one copy of tokio's task code instead of one for each future.
    fn start(&self, name: &'static str, kind: Kind, task: BoxFuture<'static, ()>) {
        let tracked = (kind == Kind::Foreground).then(|| self.inner.foreground.token());
        let owner = self.clone();
        // At debug level, because an enabled span costs time at every poll, and every connection is a task.
        let span = debug_span!("task", owner = self.inner.name, task = name);
        // The lock is held until the task is registered, so that the task cannot end before.
        let mut running = self.inner.running.lock();
        if running.closed {
            debug!(owner = self.inner.name, task = name, "not started, the owner has shut down");
            return;
        }
        let id = running.reserve();
        let supervised = async move {
            let _registration = Registration { owner: &owner.inner, id };
            let ended = AssertUnwindSafe(task).catch_unwind().await;
            drop(tracked);
            if let Err(panic) = ended {
                owner.report_failure(name, &panic_message(panic.as_ref()));
            }
        };
        #[expect(clippy::disallowed_methods, reason = "the one place tasks are started")]
        let handle = tokio::spawn(supervised.instrument(span));
        running.tasks.insert(id, (name, kind, handle.abort_handle()));
    }

    fn running_foreground(&self) -> Vec<&'static str> {
        let running = self.inner.running.lock();
        let foreground = running.tasks.values().filter(|(_, kind, _)| *kind == Kind::Foreground);
        foreground.map(|(name, ..)| *name).collect()
    }

    fn close_and_abort(&self) {
        // `abort` may drop a task on this thread. Its registration then takes the lock, so the lock must be free.
        let late = {
            let mut running = self.inner.running.lock();
            running.closed = true;
            std::mem::take(&mut running.tasks)
        };
        for (_, _, handle) in late.into_values() {
            handle.abort();
        }
    }
}

impl fmt::Debug for TaskOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TaskOwner")
            .field("name", &self.inner.name)
            .field("running", &self.running())
            .finish_non_exhaustive()
    }
}

impl Running {
    fn reserve(&mut self) -> u64 {
        let id = self.next_id;
        self.next_id = id.wrapping_add(1);
        id
    }
}

/// Takes a task off the list when it ends, is dropped or panics.
struct Registration<'a> {
    owner: &'a Inner,
    id: u64,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        // The handle is dropped after the lock is released.
        let _ended = self.owner.running.lock().tasks.remove(&self.id);
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    if let Some(text) = panic.downcast_ref::<&'static str>() {
        (*text).to_owned()
    } else if let Some(text) = panic.downcast_ref::<String>() {
        text.clone()
    } else {
        "panic without a message".to_owned()
    }
}

#[cfg(test)]
mod tests;
