//! Invariant 15: above its capacity a cluster keeps serving, refuses the rest, and recovers.
//!
//! Simulated work takes no time, so each request here costs [`COST`] on the processor of the node that leads its partition. A refusal
//! costs [`REFUSAL_COST`] on the node that was called. Clients arrive at a fixed rate, wait for one second, and try three times.
//! They pass admission control as the API does.

use std::cell::RefCell;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_admin_api::{Finding, Severity, Stage};
use stator_catalog::Table;
use stator_core::options::Upkeep;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_kit::rng::RandomSource as _;
use stator_model::error::{ApiError, CancellationReason, Wait};
use stator_throughput::admission::{Caller, Kind, Scope};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use stator_harness::{GROUPS, Surroundings, TestNodes, simulate, write};

const COST: Duration = Duration::from_millis(40);
const REFUSAL_COST: Duration = Duration::from_millis(2);
/// Requests a second, on three processors. One group has two of a table's four partitions, so its leader is overloaded first.
const CAPACITY: f64 = 75.0;
const TIMEOUT: Duration = Duration::from_secs(1);
const OVERLOAD: Range<f64> = 2.0..16.0;

#[derive(Clone, Copy, PartialEq)]
enum Bug {
    None,
    /// A node does not notice that a client has gone.
    ServesDepartedClients,
}

struct History {
    nodes: TestNodes,
    /// The processor of each group's leader. It serves in the order of arrival.
    processors: Arc<[Mutex<()>; 3]>,
    began: Instant,
    bug: Bug,
}

/// What the clients of one table have seen.
#[derive(Default)]
struct Seen {
    /// The second of each success.
    successes: Vec<f64>,
    /// The second of each attempt that has failed.
    failures: Vec<f64>,
    /// The key of each attempt that was throttled.
    refused: Vec<String>,
}

impl History {
    async fn begin(seed: u64, bug: Bug) -> (Self, [Arc<Table>; 2]) {
        let surroundings = Surroundings { has_real_timing: true, ..Surroundings::default() };
        let (level, upkeep) = (FormatLevel::NEWEST, Upkeep::default());
        let nodes = TestNodes::start_in(surroundings, level, seed, upkeep).await;
        let tables = [nodes.create_table("loud").await, nodes.create_table("quiet").await];
        (Self { nodes, processors: Arc::default(), began: Instant::now(), bug }, tables)
    }

    async fn until(&self, second: f64) {
        sleep_until(self.began + Duration::from_secs_f64(second)).await;
    }

    /// Writes the new item `key` through `node`. Returns `None` if the client gives up.
    async fn attempt(
        &self,
        node: &Arc<Database>,
        table: &Arc<Table>,
        key: &str,
    ) -> Option<Result<(), ApiError>> {
        let put = write(table, key, Some(&[]));
        let (server, processors) = (Arc::clone(node), Arc::clone(&self.processors));
        let own = self.nodes.nodes.iter().position(|it| Arc::ptr_eq(it, node)).unwrap();
        let call = async move {
            let group = put.table.partition_for(&put.key)?.group_id;
            let processor = &processors[GROUPS.iter().position(|it| *it == group).unwrap()];
            let admitted = server
                .throughput
                .admission
                .admit(&put.table, Kind::Write, Scope::Item(&put.key), Caller::default())
                .await;
            if admitted.is_err() {
                // The node takes this time from its other work, and does not let the refusal wait for that.
                let processors = Arc::clone(&processors);
                server.cluster.tasks.spawn("refusal", async move {
                    let _busy = processors[own].lock().await;
                    sleep(REFUSAL_COST).await;
                });
            }
            let work = pin!(async {
                let busy = processor.lock().await;
                sleep(COST).await;
                drop(busy);
                server.items.write(&put, Instant::now() + REQUEST_TIMEOUT).await.map(drop)
            });
            admitted?.run(work).await
        };
        if self.bug == Bug::ServesDepartedClients {
            let answer = node.cluster.tasks.spawn_with_result("request", call);
            return timeout(TIMEOUT, answer).await.ok()?.ok();
        }
        timeout(TIMEOUT, Box::pin(call)).await.ok()
    }

    /// Sends requests through the first `nodes`, at each of `rates` in its seconds.
    async fn clients(&self, table: &Arc<Table>, nodes: usize, rates: &[(Range<f64>, f64)]) -> Seen {
        let seen = RefCell::new(Seen::default());
        let arrivals = rates.iter().flat_map(|(seconds, rate)| {
            let times = (0..).map(move |number| seconds.start + f64::from(number) / rate);
            times.take_while(|due| *due < seconds.end)
        });
        let client = async |(number, due): (usize, f64)| {
            self.until(due).await;
            for attempt in 0..3 {
                let key = format!("{number}-{attempt}");
                let answer = self.attempt(&self.nodes.nodes[number % nodes], table, &key).await;
                let second = self.began.elapsed().as_secs_f64();
                match answer {
                    Some(Ok(())) => return seen.borrow_mut().successes.push(second),
                    Some(Err(error)) if error.is_throttled() => seen.borrow_mut().refused.push(key),
                    Some(Err(_)) | None => {}
                }
                seen.borrow_mut().failures.push(second);
                sleep(self.nodes.random.jitter(Duration::from_millis(50 << attempt))).await;
            }
        };
        join_all(Vec::from_iter(arrivals.enumerate().map(client))).await;
        seen.into_inner()
    }

    async fn findings_at(&self, second: f64) -> Vec<Finding> {
        self.until(second).await;
        let status = self.nodes.nodes[0].cluster.cluster_status().await;
        status.with_findings().findings.unwrap_or_default()
    }
}

fn require(holds: bool, problem: String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(problem) }
}

async fn overload(seed: u64, bug: Bug) -> Result<(), String> {
    let (history, [loud, quiet]) = History::begin(seed, bug).await;
    let (Range { start, end }, half) = (OVERLOAD, CAPACITY / 2.0);
    let rates = [(0.0..start, half), (OVERLOAD, 2.0 * CAPACITY), (end..end + 5.0, half)];
    let quiet_rates = [(start + 6.0..end, 2.0)];
    let (seen, beside, findings) = tokio::join!(
        history.clients(&loud, 3, &rates),
        history.clients(&quiet, 3, &quiet_rates),
        history.findings_at(end),
    );

    let served = seen.successes.iter().filter(|second| OVERLOAD.contains(second)).count();
    let goodput = served as f64 / (end - start) / CAPACITY;
    require(goodput >= 0.7, format!("the goodput is {goodput:.2} of the capacity"))?;
    let recovery = seen.failures.last().map_or(0.0, |second| second - end);
    require(recovery <= 3.0, format!("requests fail {recovery:.1} s after the overload"))?;
    require(!seen.refused.is_empty(), "nothing was refused".to_owned())?;
    require(beside.failures.is_empty(), format!("the quiet table fails at {:?}", beside.failures))?;

    let names_the_table =
        |it: &Finding| it.severity == Severity::Warning && it.what.contains("table loud");
    require(findings.iter().any(names_the_table), format!("the status has {findings:?}"))?;
    let later = history.findings_at(end + 15.0).await;
    require(!later.iter().any(names_the_table), format!("the status still has {later:?}"))?;

    let keys = Vec::from_iter(seen.refused.iter().map(|key| write(&loud, key, None).key));
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    let items = history.nodes.nodes[0].items.get_many(&loud, &keys, true, deadline).await.unwrap();
    require(items.iter().all(Option::is_none), "a refused write has taken effect".to_owned())
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn goodput_survives_an_overload_and_returns() {
    simulate(overload(1, Bug::None)).unwrap();
}

#[test]
#[ignore = "cargo xtask test --long"]
fn goodput_survives_an_overload_with_other_seeds() {
    for seed in 2..6 {
        simulate(overload(seed, Bug::None))
            .unwrap_or_else(|problem| panic!("seed {seed}: {problem}"));
    }
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_node_that_serves_departed_clients_is_caught() {
    let problem = simulate(overload(1, Bug::ServesDepartedClients)).unwrap_err();
    assert!(problem.starts_with("the goodput is"), "{problem}");
}

#[test]
fn a_failover_causes_no_refusal() {
    simulate(async {
        let (history, [table, _]) = History::begin(1, Bug::None).await;
        let third = &history.nodes.nodes[2].cluster;
        let leads = || third.groups.get(GROUPS[2]).unwrap().replica.leads();
        history.nodes.eventually("spread", leads).await;
        let history = History { began: Instant::now(), ..history };
        let cut = async {
            history.until(1.0).await;
            history.nodes.cut_off(2, true);
        };
        let (seen, ()) =
            tokio::join!(history.clients(&table, 2, &[(0.0..6.0, CAPACITY / 3.0)]), cut);
        assert_eq!((seen.refused.len(), seen.successes.len()), (0, 150));
    });
}

#[test]
fn scans_that_are_answered_after_the_deadline_are_throttled() {
    simulate(async {
        let (history, [table, _]) = History::begin(1, Bug::None).await;
        let admission = &history.nodes.nodes[0].throughput.admission;
        let scan = async || {
            let admitted = admission.admit(&table, Kind::Scan, Scope::Table, Caller::default());
            let page = pin!(async {
                let _busy = history.processors[0].lock().await;
                sleep(COST).await;
                Ok(())
            });
            admitted.await?.run(page).await
        };
        let client = async |_| {
            let mut late = 0;
            while history.began.elapsed() < Duration::from_secs(24) {
                let sent = Instant::now();
                let is_answered = scan().await.is_ok();
                let counts = sent - history.began > Duration::from_secs(12);
                late += usize::from(counts && sent.elapsed() >= REQUEST_TIMEOUT);
                sleep(if is_answered { Duration::ZERO } else { TIMEOUT }).await;
            }
            late
        };
        let (late, findings) =
            tokio::join!(join_all((0..200).map(client)), history.findings_at(6.0));
        assert_eq!(late.iter().sum::<usize>(), 0);
        assert!(findings.iter().any(|it| it.what.contains("table loud")), "{findings:?}");
    });
}

#[test]
fn a_few_transactions_that_wait_for_locks_in_vain_are_reported_and_not_throttled() {
    simulate(async {
        let (history, [table, _]) = History::begin(1, Bug::None).await;
        let admission = &history.nodes.nodes[0].throughput.admission;
        let transact = async |wins: bool| {
            let admitted =
                admission.admit(&table, Kind::TransactWrite, Scope::Table, Caller::default());
            let wait = pin!(async {
                sleep(history.nodes.random.jitter(TIMEOUT) + TIMEOUT / 2).await;
                let conflict = ApiError::transaction_canceled(vec![CancellationReason::conflict()])
                    .after(Wait::Lock);
                if wins { Ok(()) } else { Err(conflict) }
            });
            admitted.await?.run(wait).await
        };
        let client = async |number: usize| {
            sleep(history.nodes.random.jitter(TIMEOUT)).await;
            for _ in 0..10 {
                assert!(!transact(number == 0).await.is_err_and(|error| error.is_throttled()));
            }
        };
        join_all((0..16).map(client)).await;
        let stages = admission.troubled_requests().into_iter().map(|it| it.slowest_stage);
        assert_eq!(Vec::from_iter(stages), [Stage::Locks]);
    });
}
