//! Many clients that write the same few items: [`rounds`] of single writes, and the turns of [`transactions`].

mod history;
mod rounds;
mod transactions;

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use stator_catalog::Table;
use stator_catalog::message::{ControlOperation, WriteMessage, WriteMessageAction, WriteOutcome};
use stator_core::options::Upkeep;
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_group::LocalGroup;
use stator_items::write::{ItemWrite, WriteTexts};
use stator_items::write_message::{from_message, to_message};
use stator_model::error::{ApiError, ErrorCode};
use stator_model::value::{AttributeValue, Item};
use stator_replication::GroupId;
use stator_table::ReturnValues;
use stator_table::codec::{attributes_to_bytes, decode_attributes};
use tokio::time::Instant;

use stator_harness::{GROUPS, Surroundings, TestNodes, write};

const NAME: &str = "counters";
/// Counts the write, and notes its id and that of the write before it.
const COUNT: &str = "SET id = :id, prev = if_not_exists(id, :id) ADD n :one";

/// Three nodes on a fast network, and a table of counters with a stream.
struct Counters {
    nodes: TestNodes,
    table: Arc<Table>,
}

/// The state of a counter. The default is an absent item.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Counter {
    count: u64,
    /// The id of the last write.
    id: u64,
}

impl Counter {
    fn of(item: &Item) -> Self {
        Self { count: number(&item["n"]), id: number(&item["id"]) }
    }

    /// Returns the state that a write has made, or the one that has failed its condition. `None` for any other error.
    fn seen_by(answer: &Result<WriteOutcome, ApiError>) -> Option<Self> {
        match answer {
            Ok(outcome) => {
                Some(Self::of(&decode_attributes(outcome.attributes.as_ref()?).unwrap()))
            }
            Err(error) => (error.code == ErrorCode::ConditionalCheckFailedException)
                .then(|| error.item.as_ref().map(Self::of).unwrap_or_default()),
        }
    }
}

fn number(value: &AttributeValue) -> u64 {
    let AttributeValue::N(number) = value else { panic!("{value:?} is no number") };
    number.to_string().parse().unwrap()
}

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(5)
}

impl Counters {
    /// Returns when each node leads one group of the table.
    async fn begin(level: FormatLevel, seed: u64) -> Self {
        let surroundings =
            Surroundings { travel: Duration::from_micros(200), ..Surroundings::default() };
        let nodes = TestNodes::start_in(surroundings, level, seed, Upkeep::default()).await;
        let body = json!({
            "TableName": NAME,
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
            "StreamSpecification": {"StreamEnabled": true, "StreamViewType": "NEW_IMAGE"},
        });
        let (first, body) = (&nodes.nodes[0].cluster, body.to_string().into());
        first.control(ControlOperation::CreateTable, body, soon()).await.unwrap();
        let leads =
            |at: usize| nodes.nodes[at].cluster.groups.get(GROUPS[at]).unwrap().replica.leads();
        nodes.eventually("spread", || (0..3).all(leads)).await;
        Self { table: nodes.table(NAME).await, nodes }
    }

    /// Returns the keys of items in `group`.
    fn keys_in(&self, group: GroupId) -> impl Iterator<Item = String> {
        let is_in = move |pk: &String| {
            let key = write(&self.table, pk, None).key;
            self.table.partition_for(&key).unwrap().group_id == group
        };
        (0_u32..).map(|number| number.to_string()).filter(is_in)
    }

    fn leader(&self, group: GroupId) -> (Arc<Database>, Arc<LocalGroup>) {
        let node = self.nodes.leader_of(group).unwrap();
        let local = node.cluster.groups.get(group).unwrap();
        (node, local)
    }

    /// Returns a write that counts, and that returns the item whether or not `condition` holds.
    fn count(&self, pk: &str, id: u64, condition: Option<&str>) -> ItemWrite {
        let number = |number: u64| AttributeValue::N(number.cast_signed().into());
        let texts = WriteTexts {
            condition: condition.map(str::to_owned),
            update: Some(COUNT.to_owned()),
            names: None,
            values: Some([(":id".to_owned(), number(id)), (":one".to_owned(), number(1))].into()),
        };
        let write = ItemWrite { texts, ..write(&self.table, pk, None) };
        let key = attributes_to_bytes(&write.key.to_item(&self.table.key_schema));
        let message = WriteMessage {
            action: WriteMessageAction::Update { key, expression: write.texts.update.clone() },
            return_values: ReturnValues::AllNew,
            return_item_on_failure: true,
            ..self.message(&write)
        };
        ItemWrite { operation: from_message(&self.table, &message).unwrap().1, ..write }
    }

    fn message(&self, write: &ItemWrite) -> WriteMessage {
        to_message(write, &self.table, self.table.partition_for(&write.key).unwrap())
    }

    async fn read(&self, node: &Database, pk: &str) -> Result<Counter, ApiError> {
        let key = write(&self.table, pk, None).key;
        let item = node.items.get(&self.table, &key, true, soon()).await?;
        Ok(item.map(|item| Counter::of(&item.item().unwrap())).unwrap_or_default())
    }
}
