//! Invariant 6 over several nodes in simulated time, against a model of the upstream and its history.
//!
//! Three nodes run all code of a process but its sockets ([`node`]): the caches with their fences, the sessions, leases
//! and election of [`super`], the operations and the client of the upstream. The connections between them are simulated.
//! Messages are late, overtake each other and get lost, and links are cut ([`network`]). The API server is slow, stalls or
//! cannot be reached, and the lease is deleted ([`api_server`]). In every third run, processes may lack the calls that release 0.4 or 0.5 lacks ([`Release`]).
//! The upstream executes requests that were given up ([`upstream`]). Processes die and come back, and entries are evicted.
//! Time stands still while any task can run, so that minutes take a moment, and a run depends only on its seed.
//!
//! The checker knows everything that the upstream has ever held and, for each key, the newest write that was acknowledged
//! when a read began. The read, which may be a Query, must return that write or a later one. A write past the cluster must be seen when the
//! entry expires.
//!
//! The checker itself is tested: each [`Mistake`] breaks one of the rules, and `every_mistake_is_caught` asserts that
//! the checker finds it. [`scenarios`] and [`elections`] script the cases that random runs seldom reach.

#[cfg(not(tokio_unstable))]
compile_error!(
    "this test needs --cfg tokio_unstable, which .cargo/config.toml sets; a RUSTFLAGS variable overrides it"
);

mod api_server;
mod elections;
mod late_writes;
mod network;
mod node;
mod scenarios;
mod upstream;
mod warmth;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::try_join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};
use stator_dax_upstream::Sender;
use stator_dax_upstream::answer::{Answer, CacheOutcome};
use stator_kit::rng::{RandomSource as _, SeededRandom};
use stator_kit::task::TaskOwner;
use stator_kit::testing::assert_caught;
use stator_kit::testing::seeds;
use stator_model::Operation;
use tokio::runtime::{Builder, RngSeed};
use tokio::time::{Instant, sleep, timeout};

use self::network::{Cut, Fault, Network, Release};
use self::node::Node;
use self::upstream::{ModelUpstream, Version, item};
use crate::operations::Call;

const NAMES: [&str; 3] = ["a", "b", "c"];
/// Named as a peer, but never started, like most peers in Kubernetes.
const NOBODY: &str = "d";
/// Keys that clients write through the cluster.
const KEYS: [&str; 3] = ["x", "y", "z"];
/// A key that others write past the cluster.
const FOREIGN: &str = "foreign";
const CLIENTS: usize = 6;
/// Lifetime of an entry.
const TTL: Duration = Duration::from_secs(6);
/// How much older an entry may be than its age says: the time that it took from the upstream, and from node to node.
const UNSEEN: Duration = Duration::from_secs(3);
/// Simulated duration of one run.
const LASTS: Duration = Duration::from_secs(30);
/// The timeout of a scenario in simulated time. A scenario that reaches it is stuck.
const ENDLESS: Duration = Duration::from_secs(600);

/// Breaks one rule of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    /// A replica says that it has carried changes out, and has not.
    ChangesAreNotCarriedOut,
    /// A replica serves hits for longer than the primary waits for it.
    LeasesLastTooLong,
    /// If a node does not answer, others assume that it has dropped the key and is not the primary.
    SilenceIsConsent,
    /// A new primary keeps its entries, whatever it has missed.
    EverybodyIsInSync,
    /// A session, or a time as the primary, begins with the old entries.
    SessionsBeginWithWhatWasHeld,
    /// A replica that resumes is not told what it has missed.
    NothingIsReplayed,
    /// The primary executes a forwarded write whenever it arrives.
    WritesAreNotStamped,
    /// A node does not ask its peers how they choose the primary.
    ElectionsAreNotCompared,
    /// Fills do not read consistently.
    FillsReadAnyReplica,
    /// Pages are read eventually consistently, and live to their TTL.
    WritesEndNoPages,
    /// If a replica does not answer, the primary assumes that it has promised again.
    SilenceVouches,
    /// A primary that stops hands over directly, although a replica has not confirmed the end of its lease.
    SilenceEndsALease,
    /// A restarted node takes over as a voucher, although it has forgotten the promise of its previous process.
    NamesAreProcesses,
    /// A node that is cut off from its peers, and so no voucher, takes the lease for a released one.
    NobodyWaitsOutTheLease,
    /// A write of the lease whose outcome is unknown counts as done.
    UnknownWritesSucceed,
    /// A node takes a blank lease, although a peer still serves under the deleted one.
    BlankLeasesAreFree,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Counts {
    hits: usize,
    other_reads: usize,
    /// Hits of Query. The two counts above are of items.
    page_hits: usize,
    acknowledged: usize,
    /// The write was refused, or its outcome is unknown.
    not_acknowledged: usize,
    /// How often the lease was seen with another holder.
    successions: usize,
}

struct World {
    random: Arc<SeededRandom>,
    network: Arc<Network>,
    upstream: Arc<ModelUpstream>,
    nodes: Mutex<BTreeMap<&'static str, Arc<Node>>>,
    /// For each key, the index in its history of the newest acknowledged write.
    floors: Mutex<BTreeMap<&'static str, usize>>,
    next_version: Mutex<u64>,
    counts: Mutex<Counts>,
    /// The releases that a process may run.
    releases: &'static [Release],
    end: Instant,
}

impl World {
    fn new(
        seed: u64,
        mistake: Option<Mistake>,
        releases: &'static [Release],
        tasks: &TaskOwner,
    ) -> Self {
        let random = Arc::new(SeededRandom::new(seed));
        let network = Network::new(Arc::clone(&random), tasks.clone(), mistake);
        let upstream = ModelUpstream::new(Arc::clone(&random), tasks.clone());
        let world = Self {
            nodes: Mutex::default(),
            releases,
            random,
            network,
            upstream,
            floors: Mutex::default(),
            next_version: Mutex::default(),
            counts: Mutex::default(),
            end: Instant::now() + LASTS,
        };
        for name in NAMES {
            world.start(name, world.one_of(releases));
        }
        world
    }

    fn start(&self, name: &'static str, release: Release) {
        self.start_with(name, release, None);
    }

    fn start_with(&self, name: &'static str, release: Release, fixed: Option<&str>) {
        let node = Node::start(name, (release, fixed), &self.network, &self.upstream);
        self.nodes.lock().insert(name, node);
    }

    fn one_of<T: Copy>(&self, all: &[T]) -> T {
        all[usize::try_from(self.random.below(all.len() as u64)).unwrap()]
    }

    fn node(&self, name: &str) -> Arc<Node> {
        Arc::clone(&self.nodes.lock()[name])
    }

    fn floor(&self, key: &str) -> usize {
        self.floors.lock().get(key).copied().unwrap_or(0)
    }

    fn new_version(&self) -> u64 {
        let mut next = self.next_version.lock();
        *next += 1;
        *next
    }

    /// Sends one request after another through random nodes, until the run ends.
    async fn client(&self) -> Result<(), String> {
        while Instant::now() < self.end {
            sleep(self.random.jitter(Duration::from_millis(60))).await;
            let name = self.one_of(&NAMES);
            let node = self.node(name);
            if !node.lives() {
                continue;
            }
            let asked = Instant::now();
            let done = match self.random.below(11) {
                0..3 => self.write(&node).await,
                3 => self.read_all(&node).await,
                4 => self.query(&node).await,
                _ => self.read(&node).await,
            };
            let at = self.end - LASTS;
            done.map_err(|error| {
                let (asked, now) = (asked - at, Instant::now() - at);
                format!("{error}; through {name}, asked after {asked:?}, answered after {now:?}")
            })?;
        }
        Ok(())
    }

    /// `None`: the node has died meanwhile, and its client has no answer.
    async fn call(
        &self,
        node: &Node,
        operation: Operation,
        body: Value,
    ) -> Option<(Answer, Value)> {
        let call = Call {
            sender: Sender::Itself,
            operation,
            body: body.to_string().into(),
            memory: stator_kit::memory::Budget::default().reservation(),
            received: Instant::now(),
            invocation: None,
        };
        let answer = node.proxy.call(call).await;
        let body = serde_json::from_slice(&answer.body).unwrap();
        node.lives().then_some((answer, body))
    }

    async fn read(&self, node: &Node) -> Result<(), String> {
        let key = self.one_of(&[KEYS[0], KEYS[1], KEYS[2], FOREIGN]);
        let floor = self.floor(key);
        let body = json!({"TableName": "orders", "Key": {"pk": {"S": key}}});
        match self.call(node, Operation::GetItem, body).await {
            Some((answer, body)) if answer.status.is_success() => {
                self.check(key, floor, version(&body["Item"]), answer.outcome)
            }
            _ => Ok(()),
        }
    }

    async fn query(&self, node: &Node) -> Result<(), String> {
        let key = self.one_of(&[KEYS[0], KEYS[1], KEYS[2], FOREIGN]);
        let floor = self.floor(key);
        let body = json!({
            "TableName": "orders", "KeyConditionExpression": "pk = :pk", "ExpressionAttributeValues": {":pk": {"S": key}},
        });
        match self.call(node, Operation::Query, body).await {
            Some((answer, body)) if answer.status.is_success() => {
                self.counts.lock().page_hits += usize::from(answer.outcome == CacheOutcome::Hit);
                self.check_version(key, floor, version(&body["Items"][0]), answer.outcome)
            }
            _ => Ok(()),
        }
    }

    async fn read_all(&self, node: &Node) -> Result<(), String> {
        let floors = KEYS.map(|key| self.floor(key));
        let keys = KEYS.map(|key| json!({"pk": {"S": key}}));
        let body = json!({"RequestItems": {"orders": {"Keys": keys}}});
        let Some((answer, body)) = self.call(node, Operation::BatchGetItem, body).await else {
            return Ok(());
        };
        let found = body["Responses"]["orders"].as_array();
        let (true, Some(found)) = (answer.status.is_success(), found) else {
            return Ok(());
        };
        let unprocessed = body["UnprocessedKeys"]["orders"]["Keys"].as_array();
        let is_unprocessed =
            |key| unprocessed.is_some_and(|keys| keys.iter().any(|other| other["pk"]["S"] == key));
        for (key, floor) in KEYS.into_iter().zip(floors) {
            // The answer says nothing about such a key.
            if is_unprocessed(key) {
                continue;
            }
            let found = found.iter().find(|item| item["pk"]["S"] == key);
            self.check(key, floor, found.and_then(version), answer.outcome)?;
        }
        Ok(())
    }

    fn check(
        &self,
        key: &str,
        floor: usize,
        seen: Version,
        outcome: CacheOutcome,
    ) -> Result<(), String> {
        let hit = outcome == CacheOutcome::Hit;
        {
            let mut counts = self.counts.lock();
            counts.hits += usize::from(hit);
            counts.other_reads += usize::from(!hit);
        }
        self.check_version(key, floor, seen, outcome)
    }

    fn check_version(
        &self,
        key: &str,
        floor: usize,
        seen: Version,
        outcome: CacheOutcome,
    ) -> Result<(), String> {
        let now = Instant::now();
        self.upstream.history(key, |held| {
            if !held[floor..].iter().any(|(version, _)| *version == seen) {
                let acknowledged = held[floor].0;
                return Err(format!(
                    "{outcome:?} of {key} is {seen:?}, and {acknowledged:?} had been acknowledged"
                ));
            }
            // A version was there until the next one came.
            let ends = held.iter().skip(1).map(|(_, since)| *since).chain([now]);
            let spans = held.iter().zip(ends);
            let last = spans.filter(|((version, _), _)| *version == seen).last();
            match last {
                Some((_, end)) if now - end <= TTL + UNSEEN => Ok(()),
                _ => Err(format!("{outcome:?} of {key} is {seen:?}, past its time")),
            }
        })
    }

    async fn write(&self, node: &Node) -> Result<(), String> {
        let (one, other) = (self.one_of(&KEYS[..2]), KEYS[2]);
        let number = self.new_version();
        let put = |key| json!({"TableName": "orders", "Item": item(key, number)});
        let (operation, body, keys, version) = match self.random.below(8) {
            0..3 => (Operation::PutItem, put(one), vec![one], Some(number)),
            3 => {
                let body = json!({"TableName": "orders", "Key": {"pk": {"S": one}}});
                (Operation::DeleteItem, body, vec![one], None)
            }
            4 | 5 => {
                let body = json!({
                    "TableName": "orders", "Key": {"pk": {"S": one}}, "UpdateExpression": "SET v = :v",
                    "ExpressionAttributeValues": {":v": {"N": number.to_string()}},
                });
                (Operation::UpdateItem, body, vec![one], Some(number))
            }
            6 => {
                let puts =
                    [one, other].map(|key| json!({"PutRequest": {"Item": item(key, number)}}));
                let body = json!({"RequestItems": {"orders": puts}});
                (Operation::BatchWriteItem, body, vec![one, other], Some(number))
            }
            _ => {
                let puts = [one, other].map(|key| json!({"Put": put(key)}));
                let body = json!({"TransactItems": puts});
                (Operation::TransactWriteItems, body, vec![one, other], Some(number))
            }
        };
        let length = |key: &&str| self.upstream.history(key, <[_]>::len);
        let before: Vec<usize> = keys.iter().map(length).collect();
        let answer = self.call(node, operation, body).await;
        if !answer.is_some_and(|(answer, _)| answer.status.is_success()) {
            self.counts.lock().not_acknowledged += 1;
            return Ok(());
        }
        self.counts.lock().acknowledged += 1;
        for (key, before) in keys.into_iter().zip(before) {
            let place = self.upstream.history(key, |held| {
                let new = held.iter().skip(before);
                new.map(|(held, _)| *held).position(|held| held == version)
            });
            let place =
                place.ok_or_else(|| format!("{operation:?} of {key} was never executed"))?;
            let mut floors = self.floors.lock();
            let floor = floors.entry(key).or_default();
            *floor = (*floor).max(before + place);
        }
        Ok(())
    }

    /// Evicts entries, alters tables, and writes past the cluster.
    async fn surroundings(&self) -> Result<(), String> {
        while Instant::now() < self.end {
            sleep(self.random.jitter(Duration::from_millis(100))).await;
            let node = self.node(self.one_of(&NAMES));
            match self.random.below(50) {
                0 => self.upstream.write(FOREIGN, Some(self.new_version())),
                1 if node.lives() => {
                    let body = json!({"TableName": "orders", "ReplicaUpdates": []});
                    self.call(&node, Operation::UpdateTable, body).await;
                }
                // If this happened too often, no old entry would be left to find on a node that has missed changes.
                place @ 2..5 => drop(node.held.evict(usize::try_from(place).unwrap())),
                _ => {}
            }
        }
        Ok(())
    }

    /// Kills a process, and starts another one of the same name after a while.
    async fn restart(&self, name: &'static str, after: Duration) {
        match self.random.below(2) {
            0 => self.node(name).kill().await,
            _ => self.node(name).stop().await,
        }
        sleep(after).await;
        self.start(name, self.one_of(self.releases));
    }

    /// May start a fault of the API server, which overlaps with the next fault of the nodes.
    fn disturb_the_api_server(&self) {
        let api = &self.network.api;
        api.set_latency(Duration::ZERO);
        match self.random.below(10) {
            0 | 1 => api.set_latency(self.random.jitter(Duration::from_millis(1_200))),
            2 | 3 => api.stall(self.random.jitter(Duration::from_secs(6))),
            4 => api.delete(self.random.below(2) == 0),
            _ => {}
        }
    }

    /// Plays one fault after another, and heals each before the next.
    async fn faults(&self) -> Result<(), String> {
        let mut holder = String::new();
        while Instant::now() < self.end {
            sleep(self.random.jitter(Duration::from_millis(2_500))).await;
            self.disturb_the_api_server();
            let now = self.network.holder().unwrap_or_default();
            if now != holder {
                self.counts.lock().successions += 1;
                holder = now;
            }
            // Half of the faults hit the primary.
            let any = self.one_of(&NAMES);
            let primary = NAMES.into_iter().find(|name| *name == holder);
            let name = primary.filter(|_| self.random.below(2) == 0).unwrap_or(any);
            let lasts = self.random.jitter(Duration::from_millis(3_500));
            let cut = Some(self.one_of(&[Cut::Hangs, Cut::Refuses, Cut::Nameless, Cut::Deaf]));
            let fault = match self.random.below(6) {
                0 => {
                    self.restart(name, lasts).await;
                    continue;
                }
                5 => {
                    // A replica misses writes, and may take over from a primary that leaves.
                    let fault = Fault {
                        peers: Some(self.one_of(&[Cut::Hangs, Cut::Refuses])),
                        lease: false,
                    };
                    self.network.set_fault(any, fault);
                    sleep(Duration::from_millis(1_200) + lasts / 3).await;
                    if let Some(primary) = primary.filter(|primary| *primary != any) {
                        self.node(primary).retire();
                        sleep(Duration::from_secs(1)).await;
                        self.restart(primary, lasts / 3).await;
                    }
                    self.network.set_fault(any, Fault::default());
                    continue;
                }
                1 => {
                    let lease = true;
                    for name in NAMES {
                        self.network.set_fault(name, Fault { peers: None, lease });
                    }
                    Fault { peers: None, lease }
                }
                2 => Fault { peers: None, lease: true },
                3 => Fault { peers: cut, lease: false },
                _ => Fault { peers: cut, lease: true },
            };
            self.network.set_fault(name, fault);
            sleep(lasts).await;
            for name in NAMES {
                self.network.set_fault(name, Fault::default());
            }
        }
        Ok(())
    }
}

fn version(item: &Value) -> Version {
    item["v"]["N"].as_str().map(|number| number.parse().unwrap())
}

/// Plays something in a world of its own, in simulated time.
fn play<T>(
    seed: u64,
    mistake: Option<Mistake>,
    scene: impl AsyncFnOnce(&World) -> Result<T, String>,
) -> Result<T, String> {
    play_with(seed, mistake, Release::CURRENT, scene)
}

/// As [`play`], with processes of these releases.
fn play_with<T>(
    seed: u64,
    mistake: Option<Mistake>,
    releases: &'static [Release],
    scene: impl AsyncFnOnce(&World) -> Result<T, String>,
) -> Result<T, String> {
    let runtime = Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        // It decides, among other things, which of several tasks that wait for the same value wakes first.
        .rng_seed(RngSeed::from_bytes(&seed.to_le_bytes()))
        .build()
        .unwrap();
    runtime.block_on(async {
        let tasks = TaskOwner::new("world");
        let world = World::new(seed, mistake, releases, &tasks);
        let played = timeout(ENDLESS, scene(&world)).await;
        let played = played.unwrap_or_else(|_| panic!("seed {seed} does not end"));
        let played = played.map_err(|error| format!("seed {seed}: {error}"))?;
        match tasks.failed().now_or_never() {
            Some(failure) => Err(format!("seed {seed}: {failure}")),
            None => Ok(played),
        }
    })
}

fn run(seed: u64, mistake: Option<Mistake>) -> Result<Counts, String> {
    let releases = if seed % 3 == 2 { Release::ALL } else { Release::CURRENT };
    play_with(seed, mistake, releases, async |world| {
        let clients = try_join_all((0..CLIENTS).map(|_| world.client()));
        tokio::try_join!(clients, world.surroundings(), world.faults())?;
        Ok(world.counts.lock().clone())
    })
}

#[test]
fn no_read_through_any_node_is_older_than_the_last_acknowledged_write() {
    let mut all = Counts::default();
    for seed in seeds(0..12, 100) {
        let counts = run(seed, None).unwrap();
        all.hits += counts.hits;
        all.page_hits += counts.page_hits;
        all.acknowledged += counts.acknowledged;
        all.other_reads += counts.other_reads;
        all.not_acknowledged += counts.not_acknowledged;
        all.successions += counts.successions;
    }
    println!("{all:?}");
    // Without hits, and without faults that matter, the test would prove nothing.
    assert!(all.hits > all.other_reads / 4 && all.acknowledged > all.not_acknowledged, "{all:?}");
    assert!(all.successions > 10 && all.page_hits > 30, "{all:?}");
}

#[test]
fn every_mistake_is_caught() {
    for (mistake, pinned) in [
        (Mistake::ChangesAreNotCarriedOut, 0),
        (Mistake::LeasesLastTooLong, 0),
        (Mistake::SilenceIsConsent, 0),
        (Mistake::SessionsBeginWithWhatWasHeld, 17),
        (Mistake::NothingIsReplayed, 1),
        (Mistake::FillsReadAnyReplica, 0),
        (Mistake::WritesEndNoPages, 0),
    ] {
        println!("{mistake:?}");
        assert_caught(pinned, 0..200, |seed| run(seed, Some(mistake)).is_err());
    }
}

#[test]
fn a_run_depends_on_its_seed_alone() {
    assert_eq!(run(1, None), run(1, None));
}
