//! Clients against a model of a service, in simulated time.
//!
//! The service has a bottleneck that serves in the order of arrival, as a latch or a log does. Several nodes send to it, each with
//! its own admission control.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use parking_lot::Mutex;
use stator_model::error::Wait;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::{Admission, AdmissionMetrics, Limits, Outcome, Refusal, Request};

const SECOND: Duration = Duration::from_secs(1);
const MILLI: Duration = Duration::from_millis(1);
const DEADLINE: Duration = Duration::from_secs(5);
const UNLIMITED: Limits = Limits { requests_max: usize::MAX, running_max: None };
const PLAIN: Request = Request { flow: 1, key: None, caller: 1, size_bytes: 0, origin: None };

struct Service {
    nodes: Vec<Admission>,
    servers: Arc<Semaphore>,
    cost: Duration,
    /// A delay of each request that does not depend on the load.
    round_trip: Duration,
    /// No request is served in these seconds.
    stall: Range<f64>,
    began: Instant,
}

/// What the clients of one kind have seen.
#[derive(Debug, Default)]
struct Seen {
    /// The times of the answers, in seconds.
    answers: Vec<f64>,
    refusals: Vec<Refusal>,
    /// The refusals that have followed a wait.
    late_refusals: usize,
    /// The attempts that have ended in a timeout.
    lost: usize,
    /// The attempts that were not refused early.
    examined: usize,
    /// The times at which attempts have ended that took over 1.5 s, in seconds.
    slow: Vec<f64>,
}

impl Seen {
    fn rate(&self, seconds: Range<f64>) -> f64 {
        let answers = self.answers.iter().filter(|at| seconds.contains(at)).count();
        answers as f64 / (seconds.end - seconds.start)
    }
}

/// A kind of client.
#[derive(Clone, Copy)]
struct Client {
    request: Request,
    timeout: Duration,
    /// Whether its requests pass the bottleneck.
    is_costly: bool,
}

const IMPATIENT: Client = Client { request: PLAIN, timeout: SECOND, is_costly: true };
const PATIENT: Client = Client { timeout: Duration::from_secs(60), ..IMPATIENT };

impl Service {
    fn new(nodes: usize, servers: usize, cost_millis: u32) -> Self {
        let node = |_| Admission::new(UNLIMITED, AdmissionMetrics::default());
        Self {
            nodes: (0..nodes).map(node).collect(),
            servers: Arc::new(Semaphore::new(servers)),
            cost: MILLI * cost_millis,
            round_trip: MILLI,
            stall: 0.0..0.0,
            began: Instant::now(),
        }
    }

    fn at(&self, seconds: f64) -> Instant {
        self.began + Duration::from_secs_f64(seconds)
    }

    async fn work(&self, is_costly: bool) {
        if self.stall.contains(&self.began.elapsed().as_secs_f64()) {
            sleep_until(self.at(self.stall.end)).await;
        }
        if is_costly {
            let (server, cost) = (Arc::clone(&self.servers).acquire_owned().await, self.cost);
            // Work that has begun is done, also if its client leaves.
            let mut work = JoinSet::new();
            work.spawn(sleep(cost).map(move |()| drop(server)));
            work.detach_all();
            sleep(cost).await;
        }
        sleep(self.round_trip).await;
    }

    /// Makes one attempt, and returns whether it was answered.
    async fn attempt(&self, client: Client, number: usize, seen: &Mutex<Seen>) -> bool {
        let call = async {
            let node = &self.nodes[number % self.nodes.len()];
            if let Some(origin) = client.request.origin.filter(|_| node.is_flooded()) {
                node.screen(origin).await?;
            }
            seen.lock().examined += 1;
            let permit = node.admit(client.request, DEADLINE).await?;
            let is_answered = timeout(DEADLINE, self.work(client.is_costly)).await.is_ok();
            permit.end(if is_answered { Outcome::Answered } else { Outcome::GaveUp(Wait::Answer) });
            Ok(is_answered)
        };
        let sent = Instant::now();
        let result = timeout(client.timeout, call).await.unwrap_or(Ok(false));
        let mut seen = seen.lock();
        if sent.elapsed() > MILLI * 1_500 {
            seen.slow.push(self.began.elapsed().as_secs_f64());
        }
        match result {
            Ok(true) => seen.answers.push(self.began.elapsed().as_secs_f64()),
            Ok(false) => seen.lost += 1,
            Err(refusal) => {
                seen.refusals.push(refusal);
                seen.late_refusals += usize::from(!sent.elapsed().is_zero());
            }
        }
        result == Ok(true)
    }

    /// Sends requests at each of `rates`, in its seconds. Each request gets three attempts.
    async fn open_loop(self: &Arc<Self>, client: Client, rates: &[(Range<f64>, f64)]) -> Seen {
        let (seen, mut tasks) = (Arc::new(Mutex::new(Seen::default())), JoinSet::new());
        for (seconds, rate) in rates {
            let times = (0..).map(|number| seconds.start + f64::from(number) / rate);
            for due in times.take_while(|due| *due < seconds.end) {
                sleep_until(self.at(due)).await;
                let (service, seen, number) = (Arc::clone(self), Arc::clone(&seen), tasks.len());
                tasks.spawn(async move {
                    for attempt in 0..3 {
                        if service.attempt(client, number, &seen).await {
                            break;
                        }
                        sleep(MILLI * u32::try_from((number * 37 % 50) << attempt).unwrap()).await;
                    }
                });
            }
        }
        tasks.join_all().await;
        Arc::into_inner(seen).unwrap().into_inner()
    }

    /// Runs `clients` that each wait for their answer, in these seconds.
    async fn closed_loop(&self, client: Client, clients: usize, seconds: Range<f64>) -> Seen {
        let seen = Mutex::default();
        sleep_until(self.at(seconds.start)).await;
        let run = async |number| {
            while Instant::now() < self.at(seconds.end) {
                if !self.attempt(client, number, &seen).await {
                    sleep(MILLI * 50).await;
                }
            }
        };
        join_all((0..clients).map(run)).await;
        seen.into_inner()
    }
}

/// Offers half the capacity, then `factor` times the capacity, and then half again.
async fn check_overload(service: Service, client: Client, factor: f64) {
    let capacity = service.servers.available_permits() as f64 / service.cost.as_secs_f64();
    let (half, service) = (capacity / 2.0, Arc::new(service));
    let rates = [(0.0..2.0, half), (2.0..14.0, factor * capacity), (14.0..20.0, half)];
    let seen = service.open_loop(client, &rates).await;
    let seconds = (0..20).map(|at| seen.rate(f64::from(at)..f64::from(at + 1)));
    let story = format!("capacity {capacity}, factor {factor}: {:?}", Vec::from_iter(seconds));
    assert!(seen.rate(2.0..14.0) >= 0.7 * capacity, "{story}");
    assert!(seen.rate(8.0..14.0) >= 0.9 * capacity, "{story}");
    assert!(seen.rate(16.0..20.0) >= 0.95 * half, "{story}");
    assert!(!seen.refusals.is_empty(), "{story}");
    assert!(service.nodes.iter().all(Admission::is_empty));
}

#[tokio::test(start_paused = true)]
async fn goodput_stays_near_the_capacity_and_returns() {
    for (nodes, servers, cost_millis, factor) in
        [(1, 1, 13, 2.0), (3, 1, 13, 2.0), (3, 2, 100, 2.0), (3, 4, 10, 2.0), (1, 1, 20, 10.0)]
    {
        check_overload(Service::new(nodes, servers, cost_millis), IMPATIENT, factor).await;
    }
}

/// Offers twice the capacity of `servers` to eight flows, as a table's writes spread over its replica groups. Returns what they see.
async fn flood(servers: usize, cost_millis: u32) -> Vec<Seen> {
    let service = Arc::new(Service::new(1, servers, cost_millis));
    let capacity = servers as f64 / service.cost.as_secs_f64();
    let rates = [(0.0..1.0, capacity / 16.0), (1.0..6.0, capacity / 4.0)];
    let client = |flow| Client { request: Request { flow, ..PLAIN }, ..IMPATIENT };
    let quiet_rates = [(0.0..5.0, 10.0)];
    let (flows, quiet) = tokio::join!(
        join_all((0..8).map(|flow| service.open_loop(client(flow), &rates))),
        service.open_loop(client(8), &quiet_rates),
    );
    let goodput: f64 = flows.iter().map(|seen| seen.rate(1.0..6.0)).sum();
    assert!(goodput >= 0.9 * capacity, "{goodput} of {capacity}");
    assert_eq!(quiet.refusals, []);
    assert!(service.nodes.iter().all(Admission::is_empty));
    flows
}

#[tokio::test(start_paused = true)]
async fn a_flood_over_several_flows_is_refused_in_each() {
    assert!(flood(10, 10).await.iter().all(|seen| seen.refusals.len() > seen.lost));
}

#[tokio::test(start_paused = true)]
async fn refusals_are_immediate_while_they_are_few() {
    let service = Arc::new(Service::new(1, 2, 10));
    let Seen { refusals, late_refusals, .. } =
        service.open_loop(IMPATIENT, &[(0.0..12.0, 300.0)]).await;
    assert!(late_refusals * 10 < refusals.len(), "{late_refusals} of {}", refusals.len());
}

/// With immediate refusals, these clients would send 40,000 requests a second.
#[tokio::test(start_paused = true)]
async fn clients_that_retry_at_once_are_slowed_down() {
    let service = Service::new(1, 10, 10);
    let seen = service.closed_loop(IMPATIENT, 2_000, 0.0..8.0).await;
    assert!(seen.refusals.len() < 8 * 3_000, "{}", seen.refusals.len());
    assert!(seen.rate(5.0..8.0) >= 900.0, "{}", seen.rate(5.0..8.0));
}

#[tokio::test(start_paused = true)]
async fn most_of_a_flood_is_refused_early_and_nothing_of_another_origin() {
    let service = Arc::new(Service::new(1, 5, 10));
    let from =
        |id| Client { request: Request { caller: id, origin: Some(id), ..PLAIN }, ..IMPATIENT };
    let (loud, quiet) = tokio::join!(
        service.open_loop(from(1), &[(0.0..8.0, 1_000.0), (8.0..12.0, 250.0)]),
        service.open_loop(from(2), &[(4.0..8.0, 20.0)]),
    );
    let examined_in_vain = loud.examined - loud.answers.len();
    assert!(
        examined_in_vain * 3 < loud.refusals.len(),
        "{examined_in_vain} of {}",
        loud.refusals.len()
    );
    assert!(loud.rate(4.0..8.0) >= 450.0, "{}", loud.rate(4.0..8.0));
    assert!(loud.rate(10.0..12.0) >= 245.0, "{}", loud.rate(10.0..12.0));
    assert_eq!((quiet.refusals, quiet.answers.len()), (vec![], 80));
}

/// Clients with a fixed backoff return in waves, and the flow is empty between two of them.
#[tokio::test(start_paused = true)]
async fn a_pause_between_waves_of_retries_does_not_end_the_overload() {
    let (service, seen) = (Service::new(1, 1, 50), Mutex::default());
    let is_lost = async |number| {
        let own = Mutex::<Seen>::default();
        let is_answered = service.attempt(IMPATIENT, number, &own).await;
        !is_answered && own.into_inner().refusals.is_empty()
    };
    service.closed_loop(IMPATIENT, 500, 0.0..5.0).await;
    for wave in 0..5 {
        sleep(SECOND).await;
        assert!(service.nodes[0].is_empty());
        let lost = join_all((0..500).map(is_lost)).await.into_iter().filter(|it| *it).count();
        assert_eq!(lost, 0, "wave {wave}");
    }
    sleep(SECOND * 6).await;
    join_all((0..90).map(|number| service.attempt(PATIENT, number, &seen))).await;
    assert_eq!(seen.into_inner().refusals, []);
}

#[tokio::test(start_paused = true)]
async fn a_crowd_without_timeouts_is_throttled() {
    check_overload(Service::new(1, 2, 10), PATIENT, 2.0).await;
}

#[tokio::test(start_paused = true)]
async fn clients_without_timeouts_soon_get_an_answer_or_a_refusal() {
    let service = Service::new(1, 1, 40);
    let seen = service.closed_loop(PATIENT, 200, 0.0..40.0).await;
    assert_eq!(seen.slow.iter().filter(|at| **at > 11.0).count(), 0);
    assert!(seen.rate(20.0..40.0) >= 23.0, "{}", seen.rate(20.0..40.0));
}

#[tokio::test(start_paused = true)]
async fn a_slow_network_does_not_close_the_window() {
    let service = Service { round_trip: MILLI * 200, ..Service::new(3, 1, 10) };
    check_overload(service, IMPATIENT, 2.0).await;
}

#[tokio::test(start_paused = true)]
async fn an_overload_that_begins_in_a_failover_is_noticed() {
    let service = Arc::new(Service { stall: 0.0..1.5, ..Service::new(1, 1, 20) });
    let seen = service.open_loop(IMPATIENT, &[(0.0..10.0, 200.0)]).await;
    assert!(seen.rate(6.0..10.0) >= 45.0, "{}", seen.rate(6.0..10.0));
}

#[tokio::test(start_paused = true)]
async fn clients_that_wait_for_their_answers_are_not_refused() {
    let service = Service::new(1, 1, 13);
    let seen = service.closed_loop(PATIENT, 256, 0.0..20.0).await;
    assert_eq!(seen.refusals, []);
    assert!(seen.rate(0.0..20.0) >= 75.0);
}

#[tokio::test(start_paused = true)]
async fn a_steady_crowd_with_quick_answers_is_not_refused() {
    let service = Service::new(1, 20, 10);
    assert_eq!(service.closed_loop(PATIENT, 600, 0.0..3.0).await.refusals, []);
}

#[tokio::test(start_paused = true)]
async fn an_application_that_stops_gets_no_other_refused() {
    let service = Service::new(1, 1, 13);
    let stopping = timeout(SECOND * 5, service.closed_loop(PATIENT, 100, 0.0..20.0));
    let (seen, _) = tokio::join!(service.closed_loop(PATIENT, 150, 0.0..20.0), stopping);
    assert_eq!(seen.refusals, []);
}

#[tokio::test(start_paused = true)]
async fn a_burst_is_not_refused() {
    let service = Arc::new(Service::new(1, 5, 10));
    let seen = service.open_loop(PATIENT, &[(0.0..0.5, 3_000.0), (0.5..6.0, 100.0)]).await;
    assert_eq!((seen.refusals, seen.answers.len()), (vec![], 2_050));
}

#[tokio::test(start_paused = true)]
async fn a_failover_is_not_refused() {
    for client in [IMPATIENT, PATIENT] {
        let service = || Arc::new(Service { stall: 1.0..3.0, ..Service::new(1, 5, 10) });
        let seen = service().open_loop(client, &[(0.0..8.0, 250.0)]).await;
        assert_eq!(seen.refusals, []);
        // The first clients in the stall use up their three attempts.
        assert!(seen.answers.len() >= 1_900, "{}", seen.answers.len());
        assert_eq!(service().closed_loop(client, 256, 0.0..6.0).await.refusals, []);
    }
}

#[tokio::test(start_paused = true)]
async fn the_key_table_or_caller_that_causes_the_load_pays() {
    let hot = Client { request: Request { key: Some(1), ..PLAIN }, ..IMPATIENT };
    for (request, is_costly) in [
        (Request { key: Some(2), ..PLAIN }, false),
        (Request { flow: 2, ..hot.request }, false),
        (Request { caller: 2, ..hot.request }, true),
    ] {
        let service = Arc::new(Service::new(1, 1, 10));
        // Only a request that needs the bottleneck may wait at all.
        let timeout = if is_costly { MILLI * 250 } else { MILLI * 3 };
        let (loud, quiet) = tokio::join!(
            service.open_loop(hot, &[(0.0..8.0, 200.0)]),
            service.open_loop(Client { request, timeout, is_costly }, &[(5.0..8.0, 20.0)]),
        );
        assert_eq!(loud.refusals.last(), Some(&Refusal::HotKey));
        assert_eq!((quiet.refusals, quiet.answers.len()), (vec![], 60), "{request:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_client_has_gone_never_starts() {
    let limits = Limits { running_max: Some(1), ..UNLIMITED };
    let admission = Admission::new(limits, AdmissionMetrics::default());
    let running = admission.admit(PLAIN, SECOND).await.unwrap();
    assert!(timeout(MILLI, admission.admit(PLAIN, SECOND)).await.is_err());
    assert_eq!(admission.admit(PLAIN, SECOND).await.unwrap_err(), Refusal::Overloaded);
    let end = sleep(MILLI * 5).map(|()| running.end(Outcome::Answered));
    let (next, ()) = tokio::join!(admission.admit(PLAIN, SECOND), end);
    assert_eq!(next.unwrap().waited(), MILLI * 5);
    assert!(admission.is_empty());
}

#[tokio::test(start_paused = true)]
async fn large_requests_of_a_flow_run_one_after_another_without_any_overload() {
    let admission = Admission::new(UNLIMITED, AdmissionMetrics::default());
    let batch = Request { size_bytes: 8 << 20, ..PLAIN };
    let wait = async |request| {
        let permit = admission.admit(request, DEADLINE).await.unwrap();
        let waited = permit.waited();
        sleep(SECOND).await;
        permit.end(Outcome::Answered);
        waited.as_secs()
    };
    let waits = join_all([batch, batch, batch, Request { flow: 2, ..batch }].map(wait)).await;
    assert_eq!(waits, [0, 1, 2, 0]);
    assert!(admission.is_empty());
}

#[tokio::test(start_paused = true)]
async fn one_flow_cannot_take_all_permits() {
    let limits = Limits { requests_max: 170, ..UNLIMITED };
    let admission = Admission::new(limits, AdmissionMetrics::default());
    let mut permits = Vec::new();
    for (flow, expected) in [(1, 160), (2, 170)] {
        while let Ok(permit) = admission.admit(Request { flow, ..PLAIN }, SECOND).await {
            permits.push(permit);
        }
        assert_eq!(permits.len(), expected);
    }
    assert_eq!(admission.admit(PLAIN, SECOND).await.unwrap_err(), Refusal::Full);
}
