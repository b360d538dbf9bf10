//! Writers against a model of a log, in simulated time.

use std::pin::pin;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::*;

const LOUD: Payer = Payer::Client(StorageId(1));
const QUIET: Payer = Payer::Client(StorageId(2));
const MILLI: Duration = Duration::from_millis(1);
/// The speed of the model.
const BYTES_PER_MILLI: usize = 20_000;

/// A log that carries its entries in order, and then waits for a round trip.
struct Log {
    queue: Arc<LogQueue>,
    round_trip: Duration,
    busy_until: Mutex<Instant>,
}

impl Log {
    fn new(round_trip: Duration) -> Self {
        Self { queue: Arc::default(), round_trip, busy_until: Mutex::new(Instant::now()) }
    }

    /// Returns the latency.
    async fn write(&self, payer: Payer, bytes: usize) -> Duration {
        let began = Instant::now();
        let mut write = pin!(async {
            let _proposed = self.queue.count(bytes);
            let carried = {
                let mut busy_until = self.busy_until.lock();
                let takes = MILLI.mul_f64(bytes as f64 / BYTES_PER_MILLI as f64);
                *busy_until = Instant::now().max(*busy_until) + takes;
                *busy_until
            };
            sleep_until(carried + self.round_trip).await;
        });
        assert!(
            self.queue
                .permit(payer, self.round_trip)
                .await
                .spend_on(write.as_mut())
                .await
                .is_pending()
        );
        write.await;
        began.elapsed()
    }

    /// Runs `writers` that each wait for their write, for ten seconds. Returns their share of the log's speed.
    async fn load(&self, payer: Payer, writers: usize, bytes: usize) -> f64 {
        let written = Cell::new(0);
        let writer = async |_| loop {
            self.write(payer, bytes).await;
            written.set(written.get() + bytes);
        };
        let _never_ends = timeout(MILLI * 10_000, join_all((0..writers).map(writer))).await;
        written.get() as f64 / (10_000 * BYTES_PER_MILLI) as f64
    }

    fn assert_is_empty(&self) {
        let state = self.queue.0.lock();
        assert_eq!((state.proposed_bytes, state.permitted_bytes), (0, 0));
        assert_eq!((state.flows.len(), state.order.len()), (0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_write_waits_for_one_window_and_the_loader_keeps_its_rate() {
    for (writers, bytes) in [(800, 300_000), (2_000, 20_000)] {
        let log = Log::new(MILLI);
        let small = async {
            sleep(MILLI * 5_000).await;
            log.write(QUIET, COMMAND_BYTES_MIN).await
        };
        let (share, latency) = tokio::join!(log.load(LOUD, writers, bytes), small);
        // An item that fills the window alone leaves the log idle for each round trip.
        assert!(share > 0.9, "{share}");
        // All waiting writes of the loader take 2 s or more.
        assert!(latency < MILLI * 150, "{latency:?}");
        log.assert_is_empty();
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_write_of_a_table_does_not_let_all_its_large_ones_pass() {
    let log = Log::new(MILLI);
    let most = async {
        let mut most = 0;
        for _ in 0..5_000 {
            sleep(MILLI).await;
            most = log.queue.0.lock().proposed_bytes.max(most);
        }
        most
    };
    let (_, _, most) =
        tokio::join!(log.load(LOUD, 100, 300_000), log.load(LOUD, 1, COMMAND_BYTES_MIN), most);
    assert!(most < 5 * 300_000, "{most}");
}

#[tokio::test(start_paused = true)]
async fn tables_share_bytes_whatever_their_writers_and_sizes() {
    let log = Log::new(MILLI);
    let (large, small) = tokio::join!(log.load(LOUD, 500, 300_000), log.load(QUIET, 400, 10_000));
    assert!((large - small).abs() < 0.05 && large + small > 0.95, "{large}, {small}");
}

#[tokio::test(start_paused = true)]
async fn background_work_yields_to_clients_and_takes_an_idle_log() {
    let log = Log::new(MILLI);
    let background = || log.load(Payer::Background, 2, 1 << 20);
    let (_, beside) = tokio::join!(log.load(LOUD, 500, 20_000), background());
    assert!((0.15..0.25).contains(&beside), "{beside}");
    assert!(background().await > 0.9);
}

#[tokio::test(start_paused = true)]
async fn acknowledged_writes_pass_the_new_ones_of_their_table() {
    let log = Log::new(MILLI);
    let delivery = async {
        sleep(MILLI * 5_000).await;
        log.write(Payer::Acknowledged(StorageId(1)), 20_000).await
    };
    let (_, latency) = tokio::join!(log.load(LOUD, 2_000, 20_000), delivery);
    assert!(latency < MILLI * 50, "{latency:?}");
}

#[tokio::test(start_paused = true)]
async fn a_long_round_trip_lowers_no_throughput() {
    let share = Log::new(MILLI * 200).load(LOUD, 500, 20_000).await;
    assert!(share > 0.9, "{share}");
}

#[tokio::test(start_paused = true)]
async fn writes_that_give_up_at_any_point_leave_nothing() {
    let log = Log::new(MILLI);
    let stuck = log.queue.count(WINDOW_BYTES_MIN);
    for _ in 0..100 {
        assert!(log.queue.permit(LOUD, MILLI).now_or_never().is_none());
    }
    assert!(log.queue.0.lock().flows.values().all(|flow| flow.waiters.len() == 1));
    let mut granted = Box::pin(log.queue.permit(QUIET, MILLI));
    assert!(granted.as_mut().now_or_never().is_none());
    drop(stuck);
    drop(granted);
    log.assert_is_empty();
}
