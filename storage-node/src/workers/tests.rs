//! Each test allows only one cause of a release, so it hangs until [`LIMIT`] if that one fails.

use std::sync::mpsc;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::task::{JoinSet, yield_now};

use super::*;

const WORKERS: usize = 3;
const LIMIT: Duration = Duration::from_mins(1);
const SOON: Duration = Duration::from_millis(1);
const NEVER: Duration = Duration::from_hours(1);
const NO_RELEASE: Timing = Timing { busy_max: NEVER, watch: NEVER, pause: NEVER, stay_max: NEVER };

fn start(timing: Timing) -> Workers {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(WORKERS);
    Workers::start_with(builder, timing).unwrap()
}

impl Workers {
    /// Waits outside the runtime, because its timers may be what hangs.
    fn run(&self, task: impl Future<Output = ()> + Send + 'static) {
        let (done, is_done) = mpsc::channel();
        self.runtime.spawn(async move {
            task.await;
            done.send(()).unwrap();
        });
        is_done.recv_timeout(LIMIT).expect("a task hangs");
    }

    fn members(&self) -> usize {
        self.reserve.state.lock().members
    }

    fn fill_reserve(&self) {
        let began = Instant::now();
        while self.members() < WORKERS - 1 {
            assert!(began.elapsed() < LIMIT, "{:?}", self.reserve);
            self.run(request());
        }
    }
}

/// Wakes several tasks at once, which yield, use a socket and wait for a timer.
async fn request() {
    let mut tasks = JoinSet::new();
    for number in 0..4 {
        let (mut one, mut other) = UnixStream::pair().unwrap();
        tasks.spawn(async move { assert_eq!(other.read_u8().await.unwrap(), number) });
        tasks.spawn(async move {
            if number == 0 {
                tokio::time::sleep(Duration::ZERO).await;
            }
            for _ in 0..number {
                std::thread::yield_now();
                yield_now().await;
            }
            one.write_u8(number).await.unwrap();
        });
    }
    tasks.join_all().await;
}

#[test]
fn light_load_leaves_one_worker_and_no_task_behind() {
    let workers = start(NO_RELEASE);
    for _ in 0..200 {
        workers.fill_reserve();
        workers.run(request());
        assert_eq!(workers.members(), WORKERS - 1);
        let mut state = workers.reserve.state.lock();
        workers.reserve.release(&mut state, Phase::OpenFrom(Instant::now()));
    }
}

#[test]
fn neither_the_last_worker_nor_one_with_an_earlier_poll_enters() {
    for (awake, polls) in [(1, 1), (2, 2)] {
        let (done, is_done) = mpsc::channel();
        std::thread::spawn(move || {
            let reserve = Reserve::new(NO_RELEASE);
            reserve.awake.store(awake, SeqCst);
            POLLS.set(polls);
            Builder::new_current_thread().build().unwrap().block_on(async { reserve.enter() });
            done.send(()).unwrap();
        });
        is_done.recv_timeout(LIMIT).unwrap();
    }
}

#[test]
fn a_busy_worker_releases_the_reserve() {
    let workers = start(Timing { busy_max: SOON, pause: Duration::ZERO, ..NO_RELEASE });
    workers.fill_reserve();
    let reserve = Arc::clone(&workers.reserve);
    workers.run(async move {
        let releases = reserve.state.lock().releases;
        while reserve.state.lock().releases == releases {
            yield_now().await;
        }
    });
}

#[test]
fn a_blocked_worker_releases_the_reserve() {
    let workers = start(Timing { watch: SOON * 10, pause: Duration::ZERO, ..NO_RELEASE });
    workers.fill_reserve();
    let ((start, has_started), (unblock, is_unblocked)) = (mpsc::channel(), mpsc::channel());
    workers.runtime.spawn(async move {
        start.send(()).unwrap();
        is_unblocked.recv_timeout(LIMIT * 2)
    });
    has_started.recv_timeout(LIMIT).unwrap();
    workers.run(async move { unblock.send(()).unwrap() });
}

#[test]
fn after_a_release_for_load_the_reserve_stays_empty() {
    let workers = start(NO_RELEASE);
    workers.fill_reserve();
    workers.reserve.release_for_load(&mut workers.reserve.state.lock());
    for _ in 0..200 {
        workers.run(request());
    }
    assert_eq!(workers.members(), 0);
}

#[test]
fn a_shutdown_ends_the_reserve() {
    let (workers, (done, is_done)) = (start(NO_RELEASE), mpsc::channel());
    workers.fill_reserve();
    std::thread::spawn(move || {
        drop(workers);
        done.send(()).unwrap();
    });
    is_done.recv_timeout(LIMIT).unwrap();
}
