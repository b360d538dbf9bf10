//! Runs the application workloads of `stator_workloads` against real nodes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context as _, Result};
use hdrhistogram::Histogram;
use http::StatusCode;
use stator_kit::clock::{SystemWallClock, WallClock as _, unix_millis};
use stator_workloads::{Application, Endpoint, Outcome, Pending, Request, Settings, Totals};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::client::{Answer, Client, classify, is_unreachable};
use crate::node_processes::NodeProcesses;

const PAUSE: Duration = Duration::from_millis(100);
/// A part of the message with which a node refuses a write for lack of disk space.
const LOW_ON_SPACE: &str = "is low on space";
/// The same for a write that is throttled until compactions have caught up.
const COMPACTING: &str = "nearly full disk frees";

/// An endpoint that uses one node until a request fails there, and then the next.
pub struct Nodes {
    clients: Arc<[Client]>,
    current: AtomicUsize,
    observed: Arc<Mutex<Observed>>,
}

/// What the requests of all endpoints of a cluster have seen.
#[derive(Clone)]
pub struct Observed {
    /// The latency of each success, in microseconds.
    pub latency: Histogram<u64>,
    /// The writes that were refused for lack of disk space.
    pub refused_for_space: u64,
    /// The message of the first of those.
    pub first_refusal: Option<String>,
    /// The writes that were throttled while a disk freed its garbage.
    pub throttled_for_compactions: u64,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no client has panicked")
}

impl Nodes {
    /// Returns an endpoint that begins with the first of `clients`.
    #[must_use]
    pub fn new(clients: Vec<Client>) -> Self {
        let latency = Histogram::new(3).expect("three digits are valid");
        let observed = Observed {
            latency,
            refused_for_space: 0,
            first_refusal: None,
            throttled_for_compactions: 0,
        };
        let observed = Arc::new(Mutex::new(observed));
        Self { clients: clients.into(), current: AtomicUsize::new(0), observed }
    }

    /// Returns an endpoint with all nodes of `cluster`.
    #[must_use]
    pub fn of(cluster: &NodeProcesses) -> Self {
        Self::new((0..cluster.count()).map(|number| cluster.client(number)).collect())
    }

    /// Returns another endpoint of the same cluster, which begins with the node `number`.
    #[must_use]
    pub fn starting_at(&self, number: usize) -> Self {
        let (clients, observed) = (Arc::clone(&self.clients), Arc::clone(&self.observed));
        Self { clients, current: AtomicUsize::new(number), observed }
    }

    /// Returns what the requests have seen so far.
    #[must_use]
    pub fn observed(&self) -> Observed {
        lock(&self.observed).clone()
    }

    /// Forgets the latencies so far, such as those of a warm-up.
    pub fn reset_latency(&self) {
        lock(&self.observed).latency.reset();
    }

    async fn send(&self, request: &Request) -> Outcome {
        let position = self.current.load(Relaxed) % self.clients.len();
        let client = self.clients.get(position).expect("a cluster has a node");
        let (body, sent) = (request.body().to_string(), Instant::now());
        let outcome = match client.send_bytes(request.operation(), body.into()).await {
            Err(error) if is_unreachable(&error) => Outcome::unavailable(&error.to_string()),
            Err(_) => Outcome::Unknown,
            Ok((status, body)) => {
                let micros = u64::try_from(sent.elapsed().as_micros()).unwrap_or(u64::MAX);
                match classify(StatusCode::from_u16(status).expect("hyper has parsed it"), &body) {
                    Answer::Ok(body) => {
                        lock(&self.observed).latency += micros;
                        return Outcome::Ok(body);
                    }
                    Answer::Refused { code, message, .. } => {
                        lock(&self.observed).throttled_for_compactions +=
                            u64::from(message.contains(COMPACTING));
                        return Outcome::Refused { code, message };
                    }
                    Answer::NotSent => self.unavailable(&String::from_utf8_lossy(&body)),
                    Answer::Unknown { .. } => Outcome::Unknown,
                }
            }
        };
        self.current.fetch_add(1, Relaxed);
        sleep(PAUSE).await;
        outcome
    }

    fn unavailable(&self, message: &str) -> Outcome {
        if message.contains(LOW_ON_SPACE) {
            let mut observed = lock(&self.observed);
            observed.refused_for_space += 1;
            observed.first_refusal.get_or_insert_with(|| message.to_owned());
        }
        Outcome::unavailable(message)
    }
}

impl Endpoint for Nodes {
    fn call<'a>(&'a self, request: &'a Request) -> Pending<'a, Outcome> {
        Box::pin(self.send(request))
    }

    fn now_seconds(&self) -> i64 {
        // The nodes are on this machine. Rounding up covers a clock that has stepped back a little.
        unix_millis(SystemWallClock.now()).div_ceil(1_000).cast_signed()
    }

    fn pause(&self) -> Pending<'_, ()> {
        Box::pin(sleep(PAUSE))
    }
}

/// The position of a client: that of its application, and its own within that.
type Position = (usize, usize);

/// The totals of running clients, as of their last steps. Clones share them.
#[derive(Clone, Default)]
pub struct Progress(Arc<Mutex<BTreeMap<Position, Totals>>>);

impl Progress {
    /// Returns the sum over all clients.
    #[must_use]
    pub fn totals(&self) -> Totals {
        let mut sum = Totals::default();
        lock(&self.0).values().for_each(|totals| sum += *totals);
        sum
    }

    /// Returns the fewest acknowledged writes of any application.
    #[must_use]
    pub fn writes_min(&self) -> u64 {
        let mut writes = BTreeMap::<usize, u64>::new();
        for ((application, _), totals) in lock(&self.0).iter() {
            *writes.entry(*application).or_default() += totals.writes;
        }
        writes.into_values().min().unwrap_or(0)
    }
}

/// Applications whose clients each run in a task, at full speed. Dropping this ends them.
pub struct Running {
    /// Without their clients.
    applications: Vec<Application>,
    tasks: JoinSet<Result<(Position, stator_workloads::Client)>>,
    progress: Progress,
    stop: CancellationToken,
}

impl Running {
    /// Creates the applications, and starts their clients on all nodes in turn.
    ///
    /// # Errors
    /// If a table cannot be created.
    pub async fn start(nodes: &Nodes, settings: &[Settings]) -> Result<Self> {
        let create = settings.iter().map(|settings| Application::create(settings, nodes));
        let mut applications = futures::future::try_join_all(create).await?;
        let (mut tasks, progress) = (JoinSet::new(), Progress::default());
        let stop = CancellationToken::new();
        for (outer, application) in applications.iter_mut().enumerate() {
            let name = application.workload().name();
            for (inner, mut client) in application.clients.drain(..).enumerate() {
                let (nodes, position) = (nodes.starting_at(tasks.len()), (outer, inner));
                let (progress, stop) = (progress.clone(), stop.clone());
                lock(&progress.0).insert(position, client.totals());
                tasks.spawn(async move {
                    while !stop.is_cancelled() {
                        client
                            .step(&nodes)
                            .await
                            .with_context(|| format!("{name}, client {inner}"))?;
                        lock(&progress.0).insert(position, client.totals());
                    }
                    Ok((position, client))
                });
            }
        }
        Ok(Self { applications, tasks, progress, stop })
    }

    /// Returns a handle that follows the clients.
    #[must_use]
    pub fn progress(&self) -> Progress {
        self.progress.clone()
    }

    /// Does `work` while the clients run.
    ///
    /// # Errors
    /// Those of the work, or the failure of a client as soon as it happens.
    pub async fn beside<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            done = work => done,
            Some(ended) = self.tasks.join_next() => {
                ended??;
                unreachable!("a client ends only with a failure or after the stop")
            }
        }
    }

    /// Lets each client finish its step, and returns the applications with their clients.
    ///
    /// # Errors
    /// If a client has failed.
    pub async fn stop(mut self) -> Result<Vec<Application>> {
        self.stop.cancel();
        let mut clients = BTreeMap::new();
        while let Some(ended) = self.tasks.join_next().await {
            clients.extend([ended??]);
        }
        for ((outer, _), client) in clients {
            self.applications.get_mut(outer).context("no such application")?.clients.push(client);
        }
        Ok(self.applications)
    }

    /// Stops the clients, and compares all stored data with the oracles.
    ///
    /// # Errors
    /// If a client has failed, or the data is wrong.
    pub async fn stop_and_verify(self, nodes: &Nodes) -> Result<Vec<Application>> {
        let mut applications = self.stop().await?;
        let verified = applications.iter_mut().map(|application| async move {
            let name = application.workload().name();
            application.verify(nodes).await.context(name)
        });
        futures::future::try_join_all(verified).await?;
        Ok(applications)
    }
}
