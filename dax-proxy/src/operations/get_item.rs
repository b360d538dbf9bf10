//! GetItem over HTTP: answered from the item cache. After a miss, one consistent read fetches the whole item.

use stator_model::{KeySchema, Operation, PrimaryKey};
use tokio::time::Instant;

use super::item_lookup::{Entry, Lookup};
use super::limits::Need;
use super::projection::Projection;
use super::shared_fills::{Fetch, fill_of_table};
use super::{Call, Proxy, item_key, malformed, table_name};
use crate::answer::{Answer, CacheOutcome, Failure};
use crate::cache::item_cache::{FillResult, joined};
use crate::cache::{Age, CachedItem, FillStart};
use crate::cluster::Fill;
use crate::upstream::StoreAnswer;
use crate::wire::{CapacityMode, Members, ObjectWriter, ReadCapacity, item_json, parse_item};

/// Members that the cache understands. The store answers a request with others.
const KNOWN: [&str; 6] = [
    "TableName",
    "Key",
    "ConsistentRead",
    "ProjectionExpression",
    "ExpressionAttributeNames",
    "ReturnConsumedCapacity",
];

/// What the answer depends on, beside the item.
struct Shape<'a> {
    table_name: &'a str,
    projection: Projection,
    capacity: CapacityMode,
}

impl Proxy {
    pub(super) async fn get_item(&self, call: &Call) -> Result<Answer, Answer> {
        let members = Members::parse(&call.body).map_err(malformed)?;
        let table_name = table_name(&members)?;
        stator_kit::trace::record_table(&table_name);
        // The store answers what the cache cannot, and refuses what is wrong. A read changes nothing.
        let Some(shape) = Shape::of(&members, &table_name) else {
            return Ok(self.pass(call).await);
        };
        if !self.admits(call, &[&table_name], None).await {
            return Ok(self.pass(call).await);
        }
        match self
            .look_up_item(&table_name, Instant::now(), |schema| key_of(&members, schema))
            .await?
        {
            Lookup::Hit(.., item) => shape.answer(&item, CacheOutcome::Hit),
            Lookup::Miss(entry) => {
                let place = self.place(call, Need::Fill).await?;
                self.metrics.item_misses.inc();
                self.use_table(&entry.table).counters.item_misses.inc();
                let result = self.fill_item(&shape, &entry, call).await;
                place.end_with_result(self.fetched(&shape, result, CacheOutcome::Miss))
            }
            Lookup::NoHits(entry) => {
                let place = self.place(call, Need::Fill).await?;
                let (result, _) = self.fetch_item(&shape, &entry, call).await;
                place.end_with_result(self.fetched(&shape, result, CacheOutcome::Bypass))
            }
            Lookup::Unclear => Ok(self.pass(call).await),
        }
    }

    /// Answers a replica's GetItem from the cache or the store. `None`: the request names no item.
    pub(super) async fn get_item_for_replica(&self, call: &Call) -> Option<Result<Answer, Answer>> {
        let members = Members::parse(&call.body).ok()?;
        let table_name = table_name(&members).ok()?;
        let shape = Shape::of(&members, &table_name)?;
        let table = self.known_table(&table_name, Instant::now()).await.ok()?;
        let primary_key = key_of(&members, &table.key_schema)?;
        let entry = Entry { key: item_key(table.handle.id(), &primary_key), table, primary_key };
        let result = self.fill_item(&shape, &entry, call).await;
        Some(self.fetched(&shape, result, CacheOutcome::Miss))
    }

    /// Fetches an item and stores it, or waits for the request that already does.
    async fn fill_item(
        &self,
        shape: &Shape<'_>,
        entry: &Entry,
        call: &Call,
    ) -> FillResult<Failure> {
        let Entry { table, key, .. } = entry;
        loop {
            match self.items.start_fill(&table.handle, key, Instant::now()) {
                FillStart::Hit(item) => return Ok(item),
                FillStart::Join(flight) => {
                    if let Some(result) = joined(flight).await {
                        return result;
                    }
                    // The client of the request that fetched it has left: some other request fetches it again.
                }
                FillStart::Lead(ticket) => {
                    let may_store = table.may_store();
                    let (result, age) = self.fetch_item(shape, entry, call).await;
                    if result.as_ref().is_err_and(Failure::refuses_sender) {
                        return result;
                    }
                    let now = Instant::now();
                    match may_store {
                        true => ticket.aged(age).finish(result.clone(), now),
                        false => ticket.finish_without_storing(result.clone(), now),
                    }
                    return result;
                }
            }
        }
    }

    /// The answer made of a fetched item, or of the store's refusal.
    fn fetched(
        &self,
        shape: &Shape<'_>,
        result: FillResult<Failure>,
        outcome: CacheOutcome,
    ) -> Result<Answer, Answer> {
        match result {
            Ok(item) => shape.answer(&item, outcome),
            Err(failure) => {
                if let Failure::Refused(answered) = &failure {
                    self.note_error(shape.table_name, answered);
                }
                Err(failure.into())
            }
        }
    }

    /// Reads the whole item from the primary or the store.
    async fn fetch_item(
        &self,
        shape: &Shape<'_>,
        entry: &Entry,
        call: &Call,
    ) -> (FillResult<Failure>, Age) {
        let key = item_json(&entry.primary_key.to_item(&entry.table.key_schema));
        let body = |is_strong| {
            let mut body = ObjectWriter::new();
            body.text_member("TableName", shape.table_name);
            body.member("Key", &key);
            if is_strong {
                body.member("ConsistentRead", b"true");
            }
            body.finish()
        };
        let sender = call.sender.filling();
        let fetch = Fetch { sender: &sender, operation: Operation::GetItem, memory: &call.memory };
        let of_table = || fill_of_table(shape.table_name, &entry.table, [&entry.key]);
        let fill = || Some(Fill { tables: vec![of_table()], body: body(false) });
        let (answered, age) = match Box::pin(self.fetch_from_primary(&fetch, fill)).await {
            Some(copied) => copied,
            None => (
                self.fetch_from_store(&fetch, body(self.strong_fills).into()).await,
                Age::default(),
            ),
        };
        let item = answered.and_then(|answered| match answered.is_success() {
            true => item_of_answer(&answered, "Item"),
            false => Err(Failure::Refused(answered)),
        });
        (item, age)
    }
}

/// The item in a member of the store's answer. Without the member there is no item.
fn item_of_answer(answered: &StoreAnswer, member: &str) -> FillResult<Failure> {
    match Members::parse(&answered.body) {
        Ok(members) => Ok(match members.get(member) {
            Some(item) => CachedItem::from_item_json(item.as_bytes()),
            None => CachedItem::Absent,
        }),
        Err(_) => Err(Failure::unreadable()),
    }
}

/// The key of the item that the request asks for; `None` if it is not one of the table.
fn key_of(members: &Members<'_>, schema: &KeySchema) -> Option<PrimaryKey> {
    let key = parse_item(members.get("Key")?).ok()?;
    schema.key_from_map(&key).ok()
}

impl<'a> Shape<'a> {
    /// `None` if the cache cannot answer such a request.
    fn of(members: &Members<'_>, table_name: &'a str) -> Option<Self> {
        if members.is_true("ConsistentRead").unwrap_or(true) || !members.are_among(&KNOWN) {
            return None;
        }
        let capacity = members.text("ReturnConsumedCapacity").ok()?;
        Some(Self {
            table_name,
            projection: Projection::of(members).ok()?,
            capacity: CapacityMode::from_text(capacity.as_deref())?,
        })
    }

    fn answer(&self, item: &CachedItem, outcome: CacheOutcome) -> Result<Answer, Answer> {
        if self.capacity == CapacityMode::None && self.projection.is_whole() {
            return Ok(Answer::item(item, outcome));
        }
        let mut body = ObjectWriter::new();
        if let Some(json) = item.item_json() {
            body.member("Item", &self.projection.apply(json)?);
        }
        let consumed = match outcome {
            CacheOutcome::Hit => ReadCapacity::default(),
            CacheOutcome::Miss | CacheOutcome::Bypass => ReadCapacity::of_cached(item)?,
        };
        if let Some(consumed) = consumed.json(self.capacity, self.table_name) {
            body.member("ConsumedCapacity", &consumed);
        }
        Ok(Answer::ok(body.finish(), outcome))
    }
}
