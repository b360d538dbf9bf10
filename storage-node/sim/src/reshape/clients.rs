//! Requests for a table `lists`, whose items have a list that writes append to.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use stator_catalog::Table;
use stator_catalog::message::{ControlOperation, WriteMessageAction};
use stator_database::Database;
use stator_items::page::{PageQuery, PageSource};
use stator_items::write::{ItemWrite, WriteTexts};
use stator_items::write_message::{from_message, to_message};
use stator_model::error::ApiError;
use stator_model::key::{PrimaryKey, partition_hash};
use stator_model::value::{AttributeValue, Item};
use stator_table::codec::attributes_to_bytes;
use stator_table::keys::{item_key, partition_key_prefix, query_range};
use stator_table::{ReturnValues, WriteAction, WriteOperation};
use tokio::time::Instant;

use stator_harness::TestNodes;

pub(super) const NAME: &str = "lists";
const APPEND: &str = "SET l = list_append(if_not_exists(l, :none), :l), g = :g, x = :x";

/// The numbers of partition key and sort key.
pub(super) type Key = (u64, u64);

pub(super) fn soon() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

pub(super) async fn control(nodes: &TestNodes, operation: ControlOperation, body: Value) {
    nodes.nodes[0].cluster.control(operation, Bytes::from(body.to_string()), soon()).await.unwrap();
}

/// With the global index `by-g`, and perhaps the local index `by-x` and a stream.
pub(super) async fn create(nodes: &TestNodes, has_local: bool, has_stream: bool) -> Arc<Table> {
    let key = |name, kind| json!({"AttributeName": name, "KeyType": kind});
    let names = ["pk", "sk", "g", "x"].into_iter().take(if has_local { 4 } else { 3 });
    let attributes = names.map(|name| json!({"AttributeName": name, "AttributeType": "S"}));
    let mut body = json!({
        "TableName": NAME,
        "KeySchema": [key("pk", "HASH"), key("sk", "RANGE")],
        "AttributeDefinitions": attributes.collect::<Vec<_>>(),
        "BillingMode": "PAY_PER_REQUEST",
        "GlobalSecondaryIndexes": [
            {"IndexName": "by-g", "KeySchema": [key("g", "HASH")], "Projection": {"ProjectionType": "ALL"}},
        ],
    });
    if has_local {
        let schema = [key("pk", "HASH"), key("x", "RANGE")];
        body["LocalSecondaryIndexes"] = json!([{"IndexName": "by-x", "KeySchema": schema, "Projection": {"ProjectionType": "KEYS_ONLY"}}]);
    }
    if has_stream {
        body["StreamSpecification"] = json!({"StreamEnabled": true, "StreamViewType": "NEW_IMAGE"});
    }
    control(nodes, ControlOperation::CreateTable, body).await;
    nodes.table(NAME).await
}

fn text(value: impl ToString) -> AttributeValue {
    AttributeValue::S(value.to_string())
}

fn key_item((pk, sk): Key) -> Item {
    [("pk".to_owned(), text(pk)), ("sk".to_owned(), text(format!("{sk:04}")))].into()
}

pub(super) fn primary(table: &Table, key: Key) -> PrimaryKey {
    table.key_schema.key_of_item(&key_item(key)).unwrap()
}

pub(super) fn delete(table: &Arc<Table>, key: Key) -> ItemWrite {
    let operation = WriteOperation {
        action: WriteAction::Delete,
        condition: None,
        return_values: ReturnValues::None,
        return_item_on_failure: false,
    };
    ItemWrite {
        table: Arc::clone(table),
        key: primary(table, key),
        operation,
        texts: WriteTexts::default(),
    }
}

/// Also moves the item within both indexes.
pub(super) fn append(table: &Arc<Table>, key: Key, number: u64) -> ItemWrite {
    let values = [
        (":none", AttributeValue::L(Vec::new())),
        (":l", AttributeValue::L(vec![text(number)])),
        (":g", text(number % 5)),
        (":x", text(number % 7)),
    ];
    let values = Some(values.map(|(name, value)| (name.to_owned(), value)).into());
    let texts = WriteTexts { update: Some(APPEND.to_owned()), values, ..WriteTexts::default() };
    let write = ItemWrite { texts, ..delete(table, key) };
    let mut message = to_message(&write, table, &table.row.partitions[0]);
    let (key, expression) = (attributes_to_bytes(&key_item(key)), write.texts.update.clone());
    message.action = WriteMessageAction::Update { key, expression };
    ItemWrite { operation: from_message(table, &message).unwrap().1, ..write }
}

fn number(value: &AttributeValue) -> u64 {
    let AttributeValue::S(text) = value else { panic!("{value:?} is no text") };
    text.parse().unwrap()
}

pub(super) fn list_of(item: &Item) -> (Key, Vec<u64>) {
    let AttributeValue::L(list) = &item["l"] else { panic!("{item:?} has no list") };
    ((number(&item["pk"]), number(&item["sk"])), list.iter().map(number).collect())
}

fn lists_in(items_json: &[u8]) -> Vec<(Key, Vec<u64>)> {
    let items: Vec<Value> = serde_json::from_slice(&[b"[", items_json, b"]"].concat()).unwrap();
    let number = |value: &Value| value["S"].as_str().unwrap().parse().unwrap();
    let list = |item: &Value| item["l"]["L"].as_array().unwrap().iter().map(number).collect();
    items.iter().map(|item| ((number(&item["pk"]), number(&item["sk"])), list(item))).collect()
}

pub(super) fn source<'a>(table: &'a Table, index: Option<&str>) -> PageSource<'a> {
    PageSource { table, index: index.map(|name| table.index(name).unwrap()), fetches_items: true }
}

/// The items of one partition key, from the table or its local index. A page that is short of time ends early, so this follows
/// `LastEvaluatedKey` as a client does. With a limit, it reads one page.
pub(super) async fn query(
    node: &Database,
    source: PageSource<'_>,
    pk: u64,
    query: &PageQuery,
    deadline: Instant,
) -> Result<Vec<(Key, Vec<u64>)>, ApiError> {
    let hash = partition_hash(&text(pk));
    let mut range = query_range(&partition_key_prefix(source.storage_id(), hash, &text(pk)), None);
    let mut lists = Vec::new();
    loop {
        let page = node.items.query(source, hash, range.clone(), query, deadline).await?;
        lists.extend(lists_in(&page.items_json));
        let Some(last) = page.last_key.filter(|_| query.limit.is_none()) else {
            return Ok(lists);
        };
        let after = Bound::Excluded(match source.index {
            Some(index) => index.entry_key(&last).unwrap().to_vec(),
            None => {
                item_key(source.storage_id(), &source.table.key_schema.key_of_item(&last).unwrap())
            }
        });
        *(if query.backward { &mut range.1 } else { &mut range.0 }) = after;
    }
}

/// All items, in the order of their keys' numbers.
pub(super) async fn scan(node: &Database, source: PageSource<'_>) -> Vec<(Key, Vec<u64>)> {
    let query = PageQuery { consistent: source.index.is_none(), ..PageQuery::default() };
    let page = node.items.scan(source, (0, u64::MAX), None, &query, soon()).await.unwrap();
    assert_eq!(page.last_key, None);
    let mut lists = lists_in(&page.items_json);
    lists.sort();
    lists
}
