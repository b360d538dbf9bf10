//! Runs many futures that wake each other inside one task of the runtime (ADR 0083).
//!
//! When a task of tokio wakes two others, tokio also wakes a sleeping worker, which mostly finds nothing to do. That costs system calls
//! and context switches. A wake between the futures of an event loop costs neither.
//!
//! A future that blocks holds up all others of its loop. So a loop is for short steps between channels, sockets and timers.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;

use super::own_wakes::OwnWakes;

type Task = BoxFuture<'static, ()>;

/// A handle to an event loop. The loop has a task of the runtime exactly while it has futures.
#[derive(Clone, Default)]
pub struct EventLoop(Arc<Mutex<Inbox>>);

#[derive(Default)]
struct Inbox {
    /// The futures that the loop's task has not taken yet.
    added: Vec<Task>,
    runner: Runner,
}

/// The state of a loop's task.
#[derive(Default)]
enum Runner {
    #[default]
    Absent,
    /// It will look at the inbox before it sleeps.
    Awake,
    Asleep(Waker),
}

impl EventLoop {
    /// Runs `task` to its end. The task must catch its own panics, because a panic ends all futures of the loop.
    pub fn spawn(&self, task: Task) {
        let mut inbox = self.0.lock();
        inbox.added.push(task);
        let runner = std::mem::replace(&mut inbox.runner, Runner::Awake);
        drop(inbox);
        match runner {
            #[expect(
                clippy::disallowed_methods,
                reason = "it ends with its futures, which have owners"
            )]
            Runner::Absent => drop(tokio::spawn(self.clone().run())),
            Runner::Awake => {}
            Runner::Asleep(waker) => waker.wake(),
        }
    }

    async fn run(self) {
        let (mut tasks, own_wakes) = (FuturesUnordered::new(), OwnWakes::new());
        poll_fn(|context| own_wakes.poll(context, |context| self.poll(&mut tasks, context))).await;
    }

    fn poll(&self, tasks: &mut FuturesUnordered<Task>, context: &mut Context<'_>) -> Poll<()> {
        let mut is_idle = false;
        loop {
            let mut inbox = self.0.lock();
            if inbox.added.is_empty() && tasks.is_empty() {
                inbox.runner = Runner::Absent;
                return Poll::Ready(());
            }
            if inbox.added.is_empty() && is_idle {
                inbox.runner = Runner::Asleep(context.waker().clone());
                return Poll::Pending;
            }
            inbox.runner = Runner::Awake;
            tasks.extend(inbox.added.drain(..));
            drop(inbox);
            // All futures share the task's cooperative budget. When it is used up, they wait until the runtime has served others.
            is_idle = tasks.poll_next_unpin(context).is_pending();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::runtime::Handle;
    use tokio::sync::{mpsc, oneshot};
    use tokio::task::{id, yield_now};

    use super::*;
    use crate::task::TaskOwner;

    fn owner() -> TaskOwner {
        TaskOwner::with_event_loops("test", [EventLoop::default(), EventLoop::default()].into())
    }

    async fn until_no_task_is_alive() {
        while Handle::current().metrics().num_alive_tasks() > 0 {
            yield_now().await;
        }
    }

    #[tokio::test]
    async fn the_futures_of_a_loop_share_one_task_which_ends_with_them() {
        let owner = owner();
        for _ in 0..2 {
            let ask = |key| owner.in_loop(key).spawn_with_result("asks", async { id() });
            let ids = futures::future::try_join_all([0, 1, 2].map(ask)).await.unwrap();
            assert!(ids[0] == ids[2] && ids[0] != ids[1], "{ids:?}");
            until_no_task_is_alive().await;
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn no_future_is_lost_that_is_added_while_the_loop_ends_or_sleeps() {
        let owner = owner();
        owner.in_loop(1).spawn_background("keeps its loop", std::future::pending());
        for number in 0..10_000 {
            let in_loop = owner.in_loop(number % 2);
            assert_eq!(in_loop.spawn_with_result("echo", async move { number }).await, Ok(number));
        }
    }

    #[tokio::test]
    async fn a_busy_loop_lets_other_tasks_and_its_other_futures_run() {
        let (owner, (sender, mut receiver)) = (owner(), mpsc::channel(1));
        owner.in_loop(0).spawn_background("busy", async move {
            while sender.send(()).await.is_ok() {
                receiver.recv().await;
            }
        });
        let sleep = || tokio::time::sleep(Duration::from_millis(1));
        owner.spawn_with_result("beside", sleep()).await.unwrap();
        owner.in_loop(0).spawn_with_result("within", sleep()).await.unwrap();
    }

    #[tokio::test]
    async fn a_panic_and_a_shutdown_end_only_the_futures_that_they_concern() {
        let loops: Arc<[EventLoop]> = [EventLoop::default()].into();
        let [ending, staying] =
            ["ending", "staying"].map(|name| TaskOwner::with_event_loops(name, loops.clone()));
        let (go_on, told) = oneshot::channel();
        let survivor = staying.in_loop(0).spawn_with_result("survives", told);
        ending.in_loop(0).spawn("panics", async { panic!("planted") });
        assert_eq!(ending.failed().await.task, "panics");
        let aborted = ending.in_loop(0).spawn_with_result("hangs", std::future::pending::<()>());
        assert_eq!(ending.shutdown(Duration::ZERO).await.overdue, ["hangs"]);
        assert!(aborted.await.is_err());
        go_on.send(7).unwrap();
        assert_eq!(survivor.await, Ok(Ok(7)));
        until_no_task_is_alive().await;
    }
}
