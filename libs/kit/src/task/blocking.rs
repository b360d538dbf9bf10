//! Blocking work, and the channels between it and async tasks.
//!
//! Blocking work normally runs beside the runtime. In a simulation that race would decide the order of events. So after
//! [`run_in_lockstep_on_this_thread`], the runtime's thread waits while blocking work runs. The work gives control back when it
//! ends, and when it has to wait in [`recv`] or [`send`]. Only one thread runs at a time, and the simulation repeats from its seed.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::task::{Context, Poll, Waker};
use std::thread::JoinHandle;

use tokio::sync::mpsc;

thread_local! {
    static IS_IN_LOCKSTEP: Cell<bool> = const { Cell::new(false) };
    /// Set on a thread that does blocking work in lockstep.
    static TURN: RefCell<Option<Turn>> = const { RefCell::new(None) };
}

/// Makes all blocking work that this thread starts run in lockstep with it. For simulations, whose runtime has one thread.
pub fn run_in_lockstep_on_this_thread() {
    IS_IN_LOCKSTEP.set(true);
}

/// Starts `work` on another thread. For work that has an owner, use [`super::TaskOwner::spawn_blocking`].
#[expect(clippy::disallowed_methods, reason = "the one place blocking work is started")]
pub fn spawn<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> tokio::task::JoinHandle<T> {
    if IS_IN_LOCKSTEP.get() {
        tokio::spawn(Lockstep::new(Box::new(work)))
    } else {
        tokio::task::spawn_blocking(work)
    }
}

/// Like [`mpsc::Receiver::blocking_recv`], and also works in lockstep.
#[expect(clippy::disallowed_methods, reason = "this is its replacement")]
pub fn recv<T>(receiver: &mut mpsc::Receiver<T>) -> Option<T> {
    if has_turn() { wait(receiver.recv()).flatten() } else { receiver.blocking_recv() }
}

/// Like [`mpsc::Sender::blocking_send`], and also works in lockstep.
///
/// # Errors
/// If the receiver is gone.
#[expect(clippy::disallowed_methods, reason = "this is its replacement")]
pub fn send<T>(sender: &mpsc::Sender<T>, value: T) -> Result<(), mpsc::error::SendError<T>> {
    if !has_turn() {
        return sender.blocking_send(value);
    }
    let Some(Ok(permit)) = wait(sender.reserve()) else {
        return Err(mpsc::error::SendError(value));
    };
    permit.send(value);
    Ok(())
}

/// The worker thread's side of a [`Lockstep`].
struct Turn {
    /// Wakes the task that waits for this thread. `None` once that task has been dropped.
    waker: Option<Waker>,
    resumed: Receiver<Waker>,
    paused: SyncSender<()>,
}

fn has_turn() -> bool {
    TURN.with_borrow(Option::is_some)
}

/// Polls `future` in this thread's turns. Returns `None` if the task has been dropped, because no turn will follow.
fn wait<F: Future>(future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    TURN.with_borrow_mut(|turn| {
        let turn = turn.as_mut()?;
        loop {
            let mut context = Context::from_waker(turn.waker.as_ref()?);
            if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
                return Some(output);
            }
            turn.waker = turn.paused.send(()).ok().and_then(|()| turn.resumed.recv().ok());
        }
    })
}

/// Blocking work as a future: each poll lets its thread run until the work ends or waits.
struct Lockstep<T> {
    resume: Option<SyncSender<Waker>>,
    paused: Receiver<()>,
    thread: Option<JoinHandle<Option<T>>>,
}

impl<T: Send + 'static> Lockstep<T> {
    fn new(work: Box<dyn FnOnce() -> T + Send>) -> Self {
        let ((resume, resumed), (pause, paused)) = (sync_channel(1), sync_channel(1));
        let runtime = tokio::runtime::Handle::current();
        let thread = std::thread::spawn(move || {
            let waker = resumed.recv().ok()?;
            // The work reads the runtime's simulated clock.
            let _runtime = runtime.enter();
            TURN.set(Some(Turn { waker: Some(waker), resumed, paused: pause }));
            let output = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
            // Closing `paused` tells the task that the work has ended.
            TURN.take();
            Some(output.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        });
        Self { resume: Some(resume), paused, thread: Some(thread) }
    }
}

impl<T> Future for Lockstep<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let waker = context.waker().clone();
        let is_resumed = self.resume.as_ref().is_some_and(|resume| resume.send(waker).is_ok());
        if is_resumed && self.paused.recv().is_ok() {
            return Poll::Pending;
        }
        match self.thread.take().map(JoinHandle::join) {
            Some(Ok(Some(output))) => Poll::Ready(output),
            Some(Err(panic)) => std::panic::resume_unwind(panic),
            Some(Ok(None)) | None => unreachable!("polled after its end"),
        }
    }
}

impl<T> Drop for Lockstep<T> {
    /// Work that has begun sees its channels as closed, and runs to its end before the runtime goes on.
    fn drop(&mut self) {
        self.resume = None;
        drop(self.thread.take().map(JoinHandle::join));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use parking_lot::Mutex;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn in_lockstep_no_task_runs_while_blocking_work_does() {
        run_in_lockstep_on_this_thread();
        let events = Arc::new(Mutex::new(Vec::new()));
        let of_work = Arc::clone(&events);
        let work = spawn(move || {
            std::thread::sleep(Duration::from_millis(50));
            of_work.lock().push("work");
        });
        tokio::task::yield_now().await;
        events.lock().push("task");
        work.await.unwrap();
        assert_eq!(*events.lock(), ["work", "task"]);
    }

    #[tokio::test(start_paused = true)]
    async fn in_lockstep_time_passes_while_blocking_work_waits_for_a_channel() {
        run_in_lockstep_on_this_thread();
        let ((input, mut inputs), (output, mut outputs)) = (mpsc::channel(1), mpsc::channel(1));
        let start = tokio::time::Instant::now();
        let work = spawn(move || {
            while let Some(number) = recv(&mut inputs) {
                send(&output, number).unwrap();
                send(&output, start.elapsed().as_secs()).unwrap();
            }
        });
        for number in [10, 20] {
            tokio::time::sleep(Duration::from_secs(1)).await;
            input.send(number).await.unwrap();
            assert_eq!(outputs.recv().await, Some(number));
            assert_eq!(outputs.recv().await, Some(number / 10));
        }
        drop(input);
        work.await.unwrap();
    }

    #[tokio::test]
    async fn in_lockstep_aborted_work_sees_its_channel_closed_and_a_panic_reaches_the_task() {
        run_in_lockstep_on_this_thread();
        let (_input, mut inputs) = mpsc::channel::<u8>(1);
        let (result, mut received) = tokio::sync::oneshot::channel();
        let work = spawn(move || result.send(recv(&mut inputs)).unwrap());
        tokio::task::yield_now().await;
        work.abort();
        assert!(work.await.unwrap_err().is_cancelled());
        assert_eq!(received.try_recv(), Ok(None));
        assert!(spawn::<()>(|| panic!("bad block")).await.unwrap_err().is_panic());
    }
}
