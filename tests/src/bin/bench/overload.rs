//! Each application workload at twice the capacity of three nodes (invariant 15).
//!
//! Actions arrive at a fixed rate: half the capacity, then twice the capacity, and half again. Each takes an idle client of the
//! workload. A request waits for one second and has three attempts, so a write may take effect twice, and the oracles do not apply.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use stator_kit::clock::{SystemWallClock, WallClock as _, unix_millis};
use stator_kit::rng::{OsRandom, RandomSource as _};
use stator_tests::client::get;
use stator_workloads::{Application, Failure, Outcome, Pending, Request, Settings, Workload};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::pool::{Pool, Requests};
use crate::probe::Probe;
use crate::processors::Processors;
use crate::servers::{Endpoint, START_LIMIT, Servers, table};
use crate::{Options, machine};

const TIMEOUT: Duration = Duration::from_secs(1);
const ATTEMPTS: u32 = 3;
/// The longest pause before the second attempt. It doubles for the third.
const BACKOFF: Duration = Duration::from_millis(50);
/// The capacity is the rate of this many clients that each wait for their answer.
const CLOSED_LOOP: usize = 64;
/// Each client of `series` names a table of its own. Thousands of tables would measure something else, so they share this one.
const SERIES: &str = "shared-series";

/// The nodes, and what the clients of one workload have seen there.
pub(crate) struct Load {
    requests: Requests,
    nodes: Vec<Pool>,
    idle: Mutex<VecDeque<stator_workloads::Client>>,
    attempts: AtomicU64,
    /// The requests with a definite answer in time. A failed condition and a conflict count, and throttling does not.
    answers: AtomicU64,
    refusals: AtomicU64,
    /// The last arrival that has found no idle client, or whose attempts have all failed.
    last_failure: Mutex<Option<Instant>>,
    /// The time of each answered attempt, in seconds.
    latencies: Mutex<Vec<f64>>,
}

/// What a closed loop reaches, per second.
pub(crate) struct Capacity {
    pub(crate) requests: f64,
    pub(crate) actions: f64,
}

/// What the clients have seen at one rate of arrivals. The counts are per second.
pub(crate) struct Period {
    pub(crate) attempts: f64,
    pub(crate) refusals: f64,
    pub(crate) answers: f64,
    /// The time of each answered attempt, in seconds.
    pub(crate) latencies: Vec<f64>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no client has panicked")
}

pub(crate) async fn run(options: &Options, clients: usize) -> Result<()> {
    let mut workloads = Workload::EVERYDAY.to_vec();
    workloads.retain(|workload| options.selects(workload.name()));
    ensure!(!workloads.is_empty(), "no workload's name contains a text of --only");
    ensure!(clients >= CLOSED_LOOP, "--overload needs at least {CLOSED_LOOP} clients");
    stator_kit::descriptors::raise_limit();
    let processors = Processors::choose()?;
    println!(
        "| workload | capacity, requests/s | attempts, to the capacity | refusals/s | goodput, to the capacity \
         | seconds until recovery | quiet reads, to alone | leader changes |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    for workload in workloads {
        let folder = tempfile::tempdir().context("no temporary folder")?;
        let servers = Servers::none(&options.bin_dir, folder.path())?;
        let nodes = processors.start(servers.nodes(3, &[], None)).await?;
        let figures = measure(&nodes, workload, clients, options.seconds).await?;
        println!("| {} | {figures} |", workload.name());
    }
    Ok(())
}

/// Returns the cells of a row. The overload lasts for `seconds`, and each other phase for half of that.
async fn measure(
    nodes: &[Endpoint],
    workload: Workload,
    clients: usize,
    seconds: Duration,
) -> Result<String> {
    nodes[0].client().call_until_ok("CreateTable", &table("quiet"), START_LIMIT).await?;
    let load = Load::create(nodes, workload, clients).await?;
    let read = json!({"TableName": "quiet", "Key": crate::key(0)});
    let probe = Probe::start(nodes, "GetItem", read);
    let idle = Instant::now();
    sleep(seconds / 2).await;
    let alone = idle..Instant::now();

    let Capacity { requests: capacity, actions: rate } = load.capacity(seconds / 2).await?;
    let (leaders, mut tasks) = (leader_changes(nodes).await?, JoinSet::new());
    load.open_loop(rate / 2.0, seconds / 2, &mut tasks).await?;
    let began = Instant::now();
    let Period { attempts, refusals, answers, .. } =
        load.open_loop(rate * 2.0, seconds, &mut tasks).await?;
    let overload = began..Instant::now();
    load.open_loop(rate / 2.0, seconds / 2, &mut tasks).await?;
    tasks.join_all().await.into_iter().collect::<Result<()>>()?;

    let recovery = lock(&load.last_failure).map_or(Duration::ZERO, |at| at - overload.end);
    let over = if recovery > seconds / 2 * 9 / 10 { "over " } else { "" };
    let reads = probe.stop()?;
    Ok(format!(
        "{capacity:.0} | {:.1} | {refusals:.0} | {:.2} | {over}{:.1} | {:.1} | {}",
        attempts / capacity,
        answers / capacity,
        recovery.as_secs_f64(),
        reads.median(&overload) / reads.median(&alone),
        leader_changes(nodes).await? - leaders,
    ))
}

/// Returns the sum over all nodes, each of which counts a change.
pub(crate) async fn leader_changes(nodes: &[Endpoint]) -> Result<u64> {
    let mut sum = 0;
    for node in nodes {
        let (_, page) = get(node.metrics.as_ref().context("a node without metrics")?).await?;
        sum += machine::counter(&page, "leader_changes_total").context("no count of leaders")?;
    }
    Ok(sum)
}

impl Load {
    pub(crate) async fn create(
        nodes: &[Endpoint],
        workload: Workload,
        clients: usize,
    ) -> Result<Arc<Self>> {
        let load = Self {
            requests: Requests::new(),
            nodes: nodes.iter().map(|node| Pool::new(node.address)).collect(),
            idle: Mutex::default(),
            attempts: AtomicU64::new(0),
            answers: AtomicU64::new(0),
            refusals: AtomicU64::new(0),
            last_failure: Mutex::default(),
            latencies: Mutex::default(),
        };
        let items = match workload {
            // No period ends.
            Workload::Series => 1_000_000 * clients,
            // One item for each client, and the most accounts.
            _ => clients,
        };
        let settings =
            Settings { clients, items, ttl_seconds: 3_600, ..Settings::new(workload, 1) };
        let mut application = Application::create(&settings, &load).await?;
        // The reader of the stream is no client that arrives.
        lock(&load.idle).extend(application.clients.drain(..clients));
        Ok(Arc::new(load))
    }

    /// Returns the client that has been idle the longest.
    fn idle_client(&self) -> Option<stator_workloads::Client> {
        lock(&self.idle).pop_front()
    }

    async fn act(&self, mut client: stator_workloads::Client) -> Result<()> {
        let acted = client.step(self).await;
        lock(&self.idle).push_back(client);
        match acted {
            Ok(()) | Err(Failure::WrongAnswer(_)) => Ok(()),
            Err(failure) => Err(failure.into()),
        }
    }

    /// Runs each client's first action, which creates its data. Then measures a closed loop for `duration`.
    pub(crate) async fn capacity(&self, duration: Duration) -> Result<Capacity> {
        let clients = lock(&self.idle).len() as u64;
        self.closed_loop(|actions| actions < clients).await?;
        let (answers, began) = (self.answers.load(Relaxed), Instant::now());
        let actions = self.closed_loop(move |_| began.elapsed() < duration).await?;
        let took = began.elapsed().as_secs_f64();
        let requests = (self.answers.load(Relaxed) - answers) as f64 / took;
        Ok(Capacity { requests, actions: actions as f64 / took })
    }

    /// Takes actions while `goes_on` holds for their number so far. Returns that number.
    async fn closed_loop(&self, goes_on: impl Fn(u64) -> bool) -> Result<u64> {
        let actions = AtomicU64::new(0);
        let client = async |_| {
            while goes_on(actions.load(Relaxed)) {
                actions.fetch_add(1, Relaxed);
                self.act(self.idle_client().context("too few clients")?).await?;
            }
            anyhow::Ok(())
        };
        futures::future::try_join_all((0..CLOSED_LOOP).map(client)).await?;
        Ok(actions.load(Relaxed))
    }

    /// Starts `rate` actions a second for `duration`, however the nodes answer.
    pub(crate) async fn open_loop(
        self: &Arc<Self>,
        rate: f64,
        duration: Duration,
        tasks: &mut JoinSet<Result<()>>,
    ) -> Result<Period> {
        let counts = || [&self.attempts, &self.refusals, &self.answers].map(|it| it.load(Relaxed));
        lock(&self.latencies).clear();
        let (before, began) = (counts(), Instant::now());
        let times = (0..).map(|number| Duration::from_secs_f64(f64::from(number) / rate));
        for due in times.take_while(|due| *due < duration) {
            if began.elapsed() < due {
                sleep_until(began + due).await;
            }
            match self.idle_client() {
                Some(client) => {
                    let load = Arc::clone(self);
                    tasks.spawn(async move { load.act(client).await });
                }
                None => self.failed(began + due),
            }
            while let Some(ended) = tasks.try_join_next() {
                ended??;
            }
        }
        let (after, took) = (counts(), began.elapsed().as_secs_f64());
        let [attempts, refusals, answers] =
            [0, 1, 2].map(|at| (after[at] - before[at]) as f64 / took);
        let latencies = std::mem::take(&mut *lock(&self.latencies));
        Ok(Period { attempts, refusals, answers, latencies })
    }

    fn failed(&self, arrival: Instant) {
        let mut last = lock(&self.last_failure);
        *last = last.max(Some(arrival));
    }

    async fn send(&self, request: &Request) -> Outcome {
        let (arrival, mut body) = (Instant::now(), request.body().to_string());
        let own_table = body.split_once("\"series-").and_then(|(_, rest)| rest.split_once('"'));
        if let Some((number, _)) = own_table {
            body = body.replace(&format!("series-{number}"), SERIES);
        }
        let request = self.requests.signed(request.operation(), &body).expect("a valid request");
        for attempt in 0..ATTEMPTS {
            if attempt > 0 {
                sleep(OsRandom.jitter(BACKOFF * attempt)).await;
            }
            let number = usize::try_from(self.attempts.fetch_add(1, Relaxed)).unwrap_or(0);
            let node = &self.nodes[number % self.nodes.len()];
            let began = Instant::now();
            let sent = timeout(TIMEOUT, node.send(&request)).await;
            let Ok(Ok((status @ ..500, answer))) = sent else { continue };
            let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
            let code = answer["__type"].as_str().and_then(|name| name.rsplit('#').next());
            if code == Some("ThrottlingException") {
                self.refusals.fetch_add(1, Relaxed);
                continue;
            }
            self.answers.fetch_add(1, Relaxed);
            lock(&self.latencies).push(began.elapsed().as_secs_f64());
            return match status {
                200 => Outcome::Ok(answer),
                _ => Outcome::refused(code.unwrap_or_default(), &answer["message"].to_string()),
            };
        }
        self.failed(arrival);
        Outcome::Unknown
    }
}

impl stator_workloads::Endpoint for Load {
    fn call<'a>(&'a self, request: &'a Request) -> Pending<'a, Outcome> {
        Box::pin(self.send(request))
    }

    fn now_seconds(&self) -> i64 {
        unix_millis(SystemWallClock.now()).div_ceil(1_000).cast_signed()
    }

    fn pause(&self) -> Pending<'_, ()> {
        Box::pin(sleep(BACKOFF))
    }
}
