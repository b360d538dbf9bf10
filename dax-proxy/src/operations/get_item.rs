//! GetItem after [`Proxy::hit`] has found nothing. After a miss, one consistent read fetches the whole item.

use std::sync::Arc;

use stator_change_feed::Version;
use stator_dax_cache::item_cache::{FillResult, joined};
use stator_dax_cache::{Age, CacheKey, CachedItem, FillStart, item_key};
use stator_dax_cluster::Fill;
use stator_dax_codec::read::ReadRequest;
use stator_dax_codec::wire::{Members, ObjectWriter, ReadCapacity, item_json};
use stator_dax_upstream::answer::{CacheOutcome, Failure, Refusal};
use stator_dax_upstream::{Table, UpstreamAnswer};
use stator_model::{Operation, PrimaryKey};
use tokio::time::Instant;

use super::limits::Need;
use super::reads::Read;
use super::reads::{Content, Found, FoundItems, FoundPart};
use super::shared_fills::{Fetch, fill_of_table};
use super::{Call, Proxy};

/// Where the cache keeps the item, or would keep it.
struct Entry<'r> {
    /// The table's name or ARN, as the request gives it.
    name: &'r str,
    table: Arc<Table>,
    primary_key: PrimaryKey,
    key: CacheKey,
}

impl Proxy {
    pub(super) async fn get_item(
        &self,
        call: &Call,
        request: &ReadRequest<'_>,
    ) -> Result<Read, Refusal> {
        let Some(entry) = self.entry_of(request).await? else {
            return Ok(Read::Passed(self.pass(call).await));
        };
        // The upstream may have taken longer to describe the table than the right to serve hits lasts.
        let now = Instant::now();
        if !self.mode.may_hit(now) {
            let permit = self.permit(call, Need::Fill).await?;
            let (result, ..) = self.fetch_item(&entry, call).await;
            return permit
                .end_with_result(self.fetched(entry, result, CacheOutcome::Bypass))
                .map(Read::Found);
        }
        if let Some(item) = self.items.lookup(&entry.table.handle, entry.key.as_bytes(), now) {
            self.count_items(&entry.table, [&item], 0);
            return Ok(Read::Found(found(entry.table, item, CacheOutcome::Hit)));
        }
        let permit = self.permit(call, Need::Fill).await?;
        self.count_items(&entry.table, [], 1);
        let result = self.fill_item(&entry, call).await;
        permit.end_with_result(self.fetched(entry, result, CacheOutcome::Miss)).map(Read::Found)
    }

    /// Finds a replica's item in the cache or the upstream. `None`: the request names no item.
    pub(super) async fn get_item_for_replica(
        &self,
        call: &Call,
        request: &ReadRequest<'_>,
    ) -> Option<Result<Found, Refusal>> {
        let entry = self.entry_of(request).await.ok()??;
        let result = self.fill_item(&entry, call).await;
        Some(self.fetched(entry, result, CacheOutcome::Miss))
    }

    /// `None`: only the upstream can answer. It has no such table, or the request does not name one item of it.
    async fn entry_of<'r>(
        &self,
        request: &'r ReadRequest<'_>,
    ) -> Result<Option<Entry<'r>>, Refusal> {
        let [part] = request.parts() else { unreachable!("GetItem has one table") };
        let Some(table) = self.table(&part.table, Instant::now()).await? else { return Ok(None) };
        let primary_key = part.keys.first().and_then(|key| key.decode(&table.key_schema));
        Ok(primary_key.map(|primary_key| Entry {
            name: &part.table,
            key: item_key(table.handle.id(), &primary_key),
            table,
            primary_key,
        }))
    }

    /// Fetches an item and stores it, or waits for the request that already does.
    async fn fill_item(&self, entry: &Entry<'_>, call: &Call) -> FillResult<Failure> {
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
                    let (result, age, version) = self.fetch_item(entry, call).await;
                    if result.as_ref().is_err_and(Failure::refuses_sender) {
                        return result;
                    }
                    let now = Instant::now();
                    match may_store {
                        true => ticket.aged(age).versioned(version).finish(result.clone(), now),
                        false => ticket.finish_without_storing(result.clone(), now),
                    }
                    return result;
                }
            }
        }
    }

    /// Returns the fetched item, or the upstream's refusal.
    fn fetched(
        &self,
        entry: Entry<'_>,
        result: FillResult<Failure>,
        outcome: CacheOutcome,
    ) -> Result<Found, Refusal> {
        if let Err(Failure::Refused(answered)) = &result {
            self.note_error(entry.name, answered);
        }
        Ok(found(entry.table, result?, outcome))
    }

    /// Reads the whole item from the primary or the upstream.
    async fn fetch_item(
        &self,
        entry: &Entry<'_>,
        call: &Call,
    ) -> (FillResult<Failure>, Age, Option<Version>) {
        let key = item_json(&entry.primary_key.to_item(&entry.table.key_schema));
        let body = |is_strong| {
            let mut body = ObjectWriter::new();
            body.text_member("TableName", entry.name);
            body.member("Key", &key);
            if is_strong {
                body.member("ConsistentRead", b"true");
            }
            body.finish()
        };
        let sender = call.sender.filling();
        let fetch = Fetch { sender: &sender, operation: Operation::GetItem, memory: &call.memory };
        let of_table = || fill_of_table(entry.name, &entry.table, [&entry.key]);
        let fill = || Some(Fill { tables: vec![of_table()], body: body(false) });
        let (answered, age) = match Box::pin(self.fetch_from_primary(&fetch, fill)).await {
            Some(copied) => copied,
            None => (
                self.fetch_from_upstream(&fetch, body(self.strong_fills).into()).await,
                Age::default(),
            ),
        };
        let version = answered.as_ref().ok().and_then(|answered| answered.version_of(&entry.key));
        let item = answered.and_then(|answered| match answered.is_success() {
            true => item_of_answer(&answered, "Item"),
            false => Err(Failure::Refused(answered)),
        });
        (item, age, version)
    }
}

fn found(table: Arc<Table>, item: CachedItem, outcome: CacheOutcome) -> Found {
    let consumed = match outcome {
        CacheOutcome::Hit => ReadCapacity::default(),
        CacheOutcome::Miss | CacheOutcome::Bypass => item.read_capacity(),
    };
    let parts = [FoundPart { table, items: [Some(item)].into(), consumed }].into();
    Found { outcome, content: Content::Items(FoundItems { parts, fetched: None }) }
}

/// The item in a member of the upstream's answer. Without the member there is no item.
fn item_of_answer(answered: &UpstreamAnswer, member: &str) -> FillResult<Failure> {
    match Members::parse(&answered.body) {
        Ok(members) => Ok(match members.get(member) {
            Some(item) => CachedItem::from_item_json(item.as_bytes()),
            None => CachedItem::Absent,
        }),
        Err(_) => Err(Failure::unreadable()),
    }
}
