//! Clients run short scripts while calls arrive late and twice, nodes crash, and partitions move.
//!
//! Each script has an item or a tag of its own. Its last write undoes what a late message of an
//! earlier step would do. A script that gets a 500 proves nothing, and is dropped. At the end, when
//! all messages have arrived, each item must be as its script has left it.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, join3};
use serde_json::json;
use stator_catalog::Table;
use stator_catalog::message::ControlOperation;
use stator_core::options::Upkeep;
use stator_core::routing::finality::NamedCall;
use stator_formats::FormatLevel;
use stator_group::faults::{self, Fault};
use stator_harness::{Delays, TestNodes, simulate, write};
use stator_items::write::ItemWrite;
use stator_kit::rng::RandomSource as _;
use stator_kit::testing::assert_caught;
use stator_kit::testing::seeds;
use stator_model::error::ApiError;
use stator_replication::NodeId;
use stator_transactions::{TransactAction, TransactWrite};
use tokio::time::{Instant, sleep};

use super::{NAME, add, attempt, count, lock, soon};

const SEEDS: u64 = 4;
const CLIENTS: usize = 12;
const HISTORY: Duration = Duration::from_secs(12);
const DELAYS: Delays = Delays { one_in: 12, max: Duration::from_secs(8) };
/// A table has at most 50 tags.
const TAGS_MAX: usize = 30;

/// One call of a script.
#[expect(clippy::large_enum_variant, reason = "a history has only a few at a time")]
enum Step {
    Write(ItemWrite),
    Transaction(TransactWrite),
    Control(ControlOperation, String),
}

/// What a script has left.
#[derive(Debug)]
enum Expected {
    /// As [`count`] returns it.
    Item(String, Option<u64>),
    Tag(String),
}

struct History {
    nodes: TestNodes,
    table: Arc<Table>,
    until: Instant,
    last_number: Cell<u128>,
    expected: RefCell<Vec<Expected>>,
}

/// The calls of one script.
struct Client<'a> {
    history: &'a History,
    /// Whether it names its calls and retries them, as an SDK does.
    is_sdk: bool,
    /// The first attempts that a proxy still holds, with their names.
    held: Vec<(Arc<Step>, u128)>,
}

impl History {
    fn random(&self, bound: u64) -> u64 {
        self.nodes.random.below(bound)
    }

    fn next_number(&self) -> u128 {
        self.last_number.replace(self.last_number.get() + 1)
    }

    /// Makes one attempt through any node. Returns whether it has succeeded, or `None` if unknown.
    async fn attempt(&self, step: &Step, call: Option<NamedCall>) -> Option<bool> {
        let node = self.nodes.any_node().await;
        let answer = async {
            match step {
                Step::Write(write) => node
                    .items
                    .write_for(call, write, soon())
                    .await
                    .map(drop)
                    .map_err(ApiError::from),
                Step::Transaction(request) => {
                    node.transactions.transact_write_for(call, request, soon()).await.map(drop)
                }
                Step::Control(operation, body) => {
                    let body = body.clone().into();
                    node.cluster.control_for(call, *operation, body, soon()).await.map(drop)
                }
            }
        };
        match node.cluster.tasks.token().run_until_cancelled(Box::pin(answer)).await? {
            Ok(()) => Some(true),
            Err(error) if error.code.is_retryable() => None,
            // A conflict ends only its own attempt, so an SDK's earlier one may still take effect.
            Err(error) if error.to_string().contains("TransactionConflict") => None,
            Err(_) => Some(false),
        }
    }

    async fn run_scripts(&self) {
        while Instant::now() < self.until {
            let mut client =
                Client { history: self, is_sdk: self.random(2) == 0, held: Vec::new() };
            let expected = Box::pin(client.script(format!("k{}", self.next_number()))).await;
            self.expected.borrow_mut().extend(expected);
            for (step, name) in client.held {
                sleep(Duration::from_millis(self.random(1_000))).await;
                self.attempt(&step, attempt(name, false)).await;
            }
            sleep(Duration::from_millis(self.random(100))).await;
        }
    }

    async fn crash_nodes(&self) {
        while Instant::now() < self.until {
            sleep(Duration::from_millis(3_000 + self.random(3_000))).await;
            let node = NodeId(1 + self.random(3));
            self.nodes.crash(&[node]).await;
            sleep(Duration::from_millis(self.random(1_000))).await;
            self.nodes.restart(node).await;
        }
    }

    async fn reshape(&self) {
        while Instant::now() < self.until {
            sleep(Duration::from_millis(self.random(500))).await;
            self.nodes.reshape_at_random(NAME).await;
        }
    }

    /// Returns how many scripts have ended, or the first one whose result is gone.
    async fn check(&self) -> Result<usize, String> {
        let node = self.nodes.any_node().await;
        node.cluster.barrier(Instant::now() + Duration::from_secs(60)).await.unwrap();
        let table = node.cluster.catalog.table(NAME).unwrap();
        let expected = self.expected.take();
        for one in &expected {
            let holds = match one {
                Expected::Item(pk, counted) => count(&node, &table, pk).await == *counted,
                Expected::Tag(key) => table.row.tags.contains_key(key),
            };
            if !holds {
                return Err(format!("the table no longer has {one:?}"));
            }
        }
        Ok(expected.len())
    }
}

impl Client<'_> {
    /// Makes a call, and returns `None` unless it has the `expected` success.
    async fn call(&mut self, step: Step, expected: bool) -> Option<()> {
        let history = self.history;
        if !self.is_sdk {
            return (history.attempt(&step, None).await? == expected).then_some(());
        }
        let step = Arc::new(step);
        let name = history.next_number();
        let mut answer = None;
        match history.random(4) {
            0 => self.held.push((Arc::clone(&step), name)),
            // The answer is lost.
            1 => drop(history.attempt(&step, attempt(name, false)).await),
            _ => answer = history.attempt(&step, attempt(name, false)).await,
        }
        for _ in 0..3 {
            if answer.is_none() {
                sleep(Duration::from_millis(history.random(500))).await;
                answer = history.attempt(&step, attempt(name, true)).await;
            }
        }
        (answer? == expected).then_some(())
    }

    async fn script(&mut self, pk: String) -> Option<Expected> {
        let table = &self.history.table;
        let put = || Step::Write(write(table, &pk, Some(&[])));
        let delete = || Step::Write(write(table, &pk, None));
        let tags = || {
            let expected = self.history.expected.borrow();
            expected.iter().filter(|one| matches!(one, Expected::Tag(_))).count()
        };
        let counted = match self.history.random(6) {
            0 => {
                self.call(delete(), true).await?;
                self.call(put(), true).await?;
                Some(0)
            }
            kind @ (1 | 2) => {
                self.call(put(), true).await?;
                let refused = match kind {
                    1 => Step::Write(lock(table, &pk)),
                    _ => transaction([lock(table, &pk), add(table, &format!("{pk}+"))]),
                };
                self.call(refused, false).await?;
                self.call(delete(), true).await?;
                None
            }
            3 => {
                self.call(transaction([add(table, &pk), add(table, &format!("{pk}+"))]), true)
                    .await?;
                Some(1)
            }
            4 if tags() < TAGS_MAX => return self.tag(pk).await,
            _ => {
                self.call(Step::Write(add(table, &pk)), true).await?;
                Some(1)
            }
        };
        Some(Expected::Item(pk, counted))
    }

    /// Removes a tag that is not there, and then sets it.
    async fn tag(&mut self, key: String) -> Option<Expected> {
        let arn = &self.history.table.arn;
        let untag = json!({"ResourceArn": arn, "TagKeys": [key]});
        let tag = json!({"ResourceArn": arn, "Tags": [{"Key": key, "Value": "v"}]});
        self.call(Step::Control(ControlOperation::UntagResource, untag.to_string()), true).await?;
        self.call(Step::Control(ControlOperation::TagResource, tag.to_string()), true).await?;
        Some(Expected::Tag(key))
    }
}

fn transaction(writes: [ItemWrite; 2]) -> Step {
    let actions = writes.map(|write| TransactAction { write, check_only: false });
    Step::Transaction(TransactWrite { actions: actions.into(), token: None })
}

async fn run(seed: u64) -> Result<usize, String> {
    let nodes = TestNodes::start_at(FormatLevel::NEWEST, seed, Upkeep::default()).await;
    let history = History {
        table: nodes.create_table(NAME).await,
        nodes,
        until: Instant::now() + HISTORY,
        last_number: Cell::new(0),
        expected: RefCell::default(),
    };
    history.nodes.delay_calls(Some(DELAYS));
    let clients = join_all((0..CLIENTS).map(|_| history.run_scripts()));
    Box::pin(join3(clients, history.crash_nodes(), history.reshape())).await;
    history.nodes.delay_calls(None);
    // The last message arrives, and the locks of its transaction are resolved.
    sleep(DELAYS.max + Duration::from_secs(5)).await;
    let checked = history.check().await;
    history.nodes.stop().await;
    checked
}

fn assert_final(seed: u64) {
    let scripts = simulate(run(seed)).unwrap_or_else(|it| panic!("seed {seed}: {it}"));
    assert!(scripts >= 3 * CLIENTS, "only {scripts} scripts of seed {seed} have ended");
}

#[test]
fn no_message_takes_effect_after_its_answer() {
    assert_final(0);
}

/// In this history a partition ends between a retry that changes nothing and the logging of its answer.
#[test]
#[ignore = "cargo xtask test --extended"]
fn a_retry_that_changes_nothing_is_final_although_its_partition_ends() {
    assert_final(11);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn no_message_takes_effect_after_its_answer_in_any_history() {
    seeds(1..SEEDS, 16).for_each(assert_final);
}

fn is_caught(fault: Fault, pinned: u64) {
    faults::set(Some(fault));
    assert_caught(pinned, 0..40, |seed| simulate(run(seed)).is_err());
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn an_answer_that_is_not_logged_after_an_unanswered_attempt_is_caught() {
    is_caught(Fault::AnswersNotFinalized, 0);
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn a_copy_that_is_executed_is_caught() {
    is_caught(Fault::StampsIgnored, 2);
}
