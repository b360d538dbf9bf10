//! The application workloads on three nodes that crash and lose their links, while partitions split and move.

use std::time::Duration;

use futures::future::{join4, try_join_all};
use stator_core::options::Upkeep;
use stator_formats::FormatLevel;
use stator_harness::{TestNodes, simulate};
use stator_kit::rng::RandomSource as _;
use stator_kit::testing::seeds;
use stator_workloads::{
    Application, Client, Endpoint, Failure, Outcome, Pending, Request, Settings, Totals, Workload,
};
use tokio::time::{Instant, sleep, timeout};

const FAULTS_FOR: Duration = Duration::from_secs(12);
/// Longer than a node's own deadline, so only the crash of the node reaches it.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(8);
const PAUSE: Duration = Duration::from_millis(100);
/// These workloads keep one table throughout.
const RESHAPED: [Workload; 4] =
    [Workload::Sessions, Workload::Jobs, Workload::Orders, Workload::Transfers];

/// An endpoint that sends each request to a random node.
struct AnyNode<'a>(&'a TestNodes);

impl Endpoint for AnyNode<'_> {
    fn call<'a>(&'a self, request: &'a Request) -> Pending<'a, Outcome> {
        Box::pin(async move {
            let (node, body) = (self.0.any_node().await, request.body());
            match timeout(CLIENT_TIMEOUT, super::call(&node, request.operation(), &body)).await {
                Ok(Ok(answer)) => Outcome::Ok(answer),
                Ok(Err(error)) if error.http_status() != 500 => {
                    Outcome::refused(error.code.as_str(), &error.message.unwrap_or_default())
                }
                Ok(Err(_)) | Err(_) => Outcome::Unknown,
            }
        })
    }

    fn now_seconds(&self) -> i64 {
        let clocks = self.0.nodes.iter().map(|node| node.cluster.now_millis());
        clocks.max().unwrap().div_ceil(1_000).cast_signed()
    }

    fn pause(&self) -> Pending<'_, ()> {
        Box::pin(sleep(PAUSE))
    }
}

async fn work(client: &mut Client, nodes: &TestNodes, until: Instant) -> Result<(), Failure> {
    while Instant::now() < until {
        client.step(&AnyNode(nodes)).await?;
        sleep(Duration::from_millis(nodes.random.below(300))).await;
    }
    Ok(())
}

async fn crash_and_restart(nodes: &TestNodes, until: Instant) {
    while Instant::now() < until {
        sleep(Duration::from_millis(1_000 + nodes.random.below(3_000))).await;
        let victim = nodes.any_node().await.cluster.node_id();
        nodes.crash(&[victim]).await;
        sleep(Duration::from_millis(nodes.random.below(1_500))).await;
        nodes.restart(victim).await;
    }
}

async fn reshape(nodes: &TestNodes, seed: u64, until: Instant) {
    for workload in RESHAPED.into_iter().cycle().take_while(|_| Instant::now() < until) {
        nodes.reshape_at_random(&format!("{}-{seed}", workload.name())).await;
        sleep(Duration::from_secs(1)).await;
    }
}

/// Returns the totals of each workload, after its oracle has checked all answers and the stored items.
async fn history(seed: u64) -> Result<Vec<Totals>, Failure> {
    let upkeep = Upkeep { expiry_scan: Duration::from_secs(1), ..Upkeep::default() };
    let nodes = TestNodes::start_at(FormatLevel::NEWEST, seed, upkeep).await;
    let (endpoint, mut applications) = (AnyNode(&nodes), Vec::new());
    for workload in Workload::EVERYDAY {
        let usual = Settings::new(workload, seed);
        let item_bytes = usual.item_bytes.min(2_000);
        let settings = Settings { items: 8, item_bytes, ttl_seconds: 4, ..usual };
        applications.push(Application::create(&settings, &endpoint).await?);
    }
    let until = Instant::now() + FAULTS_FOR;
    let clients = applications.iter_mut().flat_map(|application| &mut application.clients);
    let (worked, ..) = join4(
        try_join_all(clients.map(|client| work(client, &nodes, until))),
        Box::pin(crash_and_restart(&nodes, until)),
        nodes.disturb_calls(until),
        Box::pin(reshape(&nodes, seed, until)),
    )
    .await;
    worked?;
    for application in &mut applications {
        application.verify(&endpoint).await?;
    }
    nodes.stop().await;
    Ok(applications.iter().map(Application::totals).collect())
}

#[test]
fn applications_get_correct_answers_through_crashes_cuts_and_splits() {
    for seed in seeds(0..1, 12) {
        let totals = simulate(history(seed)).unwrap_or_else(|it| panic!("seed {seed}: {it}"));
        assert!(totals.iter().all(|totals| totals.writes > 0), "seed {seed}: {totals:?}");
    }
}
