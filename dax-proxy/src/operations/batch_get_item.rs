//! BatchGetItem: looks each key up in the cache, and fetches all missing items in one call.
//!
//! Tables that are read strongly consistently are sent to the upstream as they came, and nothing of them is stored. If
//! another request is already fetching an item, this one waits for it, but only after its own fetch. So two batches
//! never wait for each other.

mod request;

use stator_dax_cache::item_cache::{FillResult, Flight, joined};
use stator_dax_cache::{Age, CachedItem, FillStart, FillTicket};
use stator_dax_codec::read::ReadRequest;
use stator_dax_codec::wire::{Members, ObjectWriter, ReadCapacity, batch_parts, parse_read};
use stator_dax_upstream::answer::{CacheOutcome, Failure, Refusal};
use stator_dax_upstream::{Sender, UpstreamAnswer};
use stator_kit::memory::Reservation;
use stator_model::Operation;
use tokio::time::Instant;

use self::request::{BatchKey, BatchRequest, TablePart};
use super::limits::Need;
use super::reads::Read;
use super::reads::{ANSWER_BYTES_MAX, Content, Found, FoundItems, FoundPart};
use super::shared_fills::Fetch;
use super::{Call, Proxy};

/// How often a key is tried if the requests that fetch it go away. After this the key is answered as unprocessed.
const ROUNDS_MAX: usize = 3;

enum KeyState {
    /// Nobody has looked for the key yet, or the request that fetched it has gone.
    Open,
    /// From the cache.
    Hit(CachedItem),
    /// Fetched by this request or another.
    Fetched(CachedItem),
    /// The upstream did not process it.
    Unprocessed,
    /// This request fetches it.
    Leads(FillTicket<Failure>),
    /// Another request fetches it.
    Joins(Flight<Failure>),
}

impl Proxy {
    pub(super) async fn batch_get_item(
        &self,
        call: &Call,
        asked: &ReadRequest<'_>,
    ) -> Result<Read, Refusal> {
        let request = BatchRequest::read(self, asked, &call.body).await?;
        // The upstream may have taken longer to describe a table than the right to serve hits lasts.
        let now = Instant::now();
        let mut request = match request {
            Some(request) if self.mode.may_hit(now) => request,
            Some(_) if self.strong_fills => {
                return Ok(Read::Passed(self.pass(&consistently(call)?).await));
            }
            _ => return Ok(Read::Passed(self.pass(call).await)),
        };
        self.look_up(&mut request, now);
        let permit = match outcome(&request) {
            CacheOutcome::Hit => None,
            _ => Some(self.permit(call, Need::Fill).await?),
        };
        let fetched = self.fill(&call.sender.filling(), &mut request, now, &call.memory).await;
        let found = fetched.map(|fetched| Read::Found(found(request, fetched)));
        match permit {
            Some(permit) => permit.end_with_result(found),
            None => found,
        }
    }

    /// Finds a replica's items in the cache and the upstream. `None`: the request cannot be read.
    pub(super) async fn batch_for_replica(
        &self,
        call: &Call,
        asked: &ReadRequest<'_>,
    ) -> Option<Result<Found, Refusal>> {
        let mut request = BatchRequest::read(self, asked, &call.body).await.ok()??;
        let sender = call.sender.filling();
        let fetched = self.fill(&sender, &mut request, Instant::now(), &call.memory).await;
        Some(fetched.map(|fetched| found(request, fetched)))
    }

    /// Fetches those of the keys that the cache does not hold.
    pub(super) async fn fill_batch(
        &self,
        body: &[u8],
        memory: &Reservation,
    ) -> Result<(), Refusal> {
        let asked = parse_read(Operation::BatchGetItem, body, &self.projections)?;
        let Some(asked) = asked.filter(|_| self.mode.may_hit(Instant::now())) else {
            return Ok(());
        };
        let Some(mut request) = BatchRequest::read(self, &asked, body).await? else {
            return Ok(());
        };
        self.fill(&Sender::Itself, &mut request, Instant::now(), memory).await?;
        Ok(())
    }

    /// Fetches everything that is missing, or waits for other requests that do. Returns the upstream's first answer, which
    /// contains the strongly consistent tables.
    async fn fill(
        &self,
        sender: &Sender,
        request: &mut BatchRequest<'_>,
        now: Instant,
        memory: &Reservation,
    ) -> Result<Option<UpstreamAnswer>, Refusal> {
        let mut first_answer = None;
        for round in 0..ROUNDS_MAX {
            self.start_fills(request, now);
            let answered = self.fetch(sender, request, round == 0, memory).await?;
            if round == 0 {
                first_answer = answered;
            }
            // The keys that it stops waiting for are answered as unprocessed.
            let some_have_left = tokio::select! {
                biased;
                left = wait_for_others(request) => left,
                () = memory.needed_by_others() => false,
            };
            if !some_have_left {
                break;
            }
        }
        Ok(first_answer)
    }

    fn look_up(&self, request: &mut BatchRequest<'_>, now: Instant) {
        for part in &mut request.cached {
            let mut misses = 0;
            for key in &mut part.keys {
                match self.items.lookup(&part.table.handle, key.cache_key.as_bytes(), now) {
                    Some(item) => key.state = KeyState::Hit(item),
                    None => misses += 1,
                }
            }
            let hits = part.keys.iter().filter_map(|key| match &key.state {
                KeyState::Hit(item) => Some(item),
                _ => None,
            });
            self.count_items(&part.table, hits, misses);
        }
    }

    fn start_fills(&self, request: &mut BatchRequest<'_>, now: Instant) {
        for part in &mut request.cached {
            for key in part.keys.iter_mut().filter(|key| matches!(key.state, KeyState::Open)) {
                key.state = match self.items.start_fill(&part.table.handle, &key.cache_key, now) {
                    FillStart::Hit(item) => KeyState::Fetched(item),
                    FillStart::Lead(ticket) => KeyState::Leads(ticket),
                    FillStart::Join(flight) => KeyState::Joins(flight),
                };
            }
        }
    }

    /// Fetches the keys that this request leads. The first call also has the strongly consistent tables. `None`: there
    /// was nothing to fetch.
    async fn fetch(
        &self,
        sender: &Sender,
        request: &mut BatchRequest<'_>,
        first: bool,
        memory: &Reservation,
    ) -> Result<Option<UpstreamAnswer>, Refusal> {
        let Some(body) = request.upstream_body(self.strong_fills, first) else {
            return Ok(None);
        };
        let may_store: Vec<bool> =
            request.cached.iter().map(|part| part.table.may_store()).collect();
        let fetch = Fetch { sender, operation: Operation::BatchGetItem, memory };
        let copied = Box::pin(self.fetch_from_primary(&fetch, || request.fill_for_primary(first)));
        let (answered, age) = match copied.await {
            Some(copied) => copied,
            None => (self.fetch_from_upstream(&fetch, body.into()).await, Age::default()),
        };
        let answered = match answered {
            Ok(answered) if answered.is_success() => answered,
            Ok(answered) => {
                request.cached.iter().for_each(|part| self.note_error(part.name, &answered));
                return Err(give_up(request, Failure::Refused(answered)));
            }
            Err(failure) => return Err(give_up(request, failure)),
        };
        let now = Instant::now();
        let read = Members::parse(&answered.body).ok().and_then(|members| {
            let responses = members.get("Responses").unwrap_or("{}");
            let unprocessed = members.get("UnprocessedKeys").unwrap_or("{}");
            for (part, may_store) in request.cached.iter_mut().zip(may_store) {
                distribute(
                    part,
                    &answered,
                    (responses, unprocessed),
                    may_store.then_some(age),
                    now,
                )?;
            }
            Some(())
        });
        match read {
            Some(()) => Ok(Some(answered)),
            None => Err(give_up(request, Failure::unreadable())),
        }
    }
}

/// Returns the same batch with every table read strongly consistently, as fills are. It serves while no hit may be served.
fn consistently(call: &Call) -> Result<Call, Refusal> {
    let members = Members::parse(&call.body)?;
    let mut request_items = ObjectWriter::new();
    for (table_name, part) in batch_parts(&call.body)?.iter() {
        let strong = Members::parse(part.as_bytes())?.with(&[("ConsistentRead", Some(b"true"))]);
        request_items.member(table_name, &strong);
    }
    let body = members.with(&[("RequestItems", Some(&request_items.finish()))]);
    Ok(Call { body: body.into(), ..call.clone() })
}

/// Returns the items that fit into an answer. `fetched` is the upstream's first answer.
fn found(request: BatchRequest<'_>, fetched: Option<UpstreamAnswer>) -> Found {
    let (outcome, mut spare_bytes) = (outcome(&request), ANSWER_BYTES_MAX);
    let part = |TablePart { table, keys, .. }| {
        let mut consumed = ReadCapacity::default();
        let item = |key: BatchKey| {
            let is_fetched = matches!(key.state, KeyState::Fetched(_));
            let (KeyState::Hit(item) | KeyState::Fetched(item)) = key.state else { return None };
            spare_bytes = spare_bytes.checked_sub(item.json_bytes())?;
            if is_fetched {
                consumed.add(item.read_capacity());
            }
            Some(item)
        };
        let items = keys.into_iter().map(item).collect();
        FoundPart { table, items, consumed }
    };
    let fetched = fetched.filter(|_| !request.passed.is_empty());
    let parts = request.cached.into_iter().map(part).collect();
    Found { outcome, content: Content::Items(FoundItems { parts, fetched }) }
}

/// Gives the upstream's items of one table to the keys that wait for them. If a key is neither in the answer nor
/// unprocessed, it has no item. Without `stored_with`, nothing is stored.
fn distribute(
    part: &mut TablePart<'_>,
    answered: &UpstreamAnswer,
    (responses, unprocessed): (&str, &str),
    stored_with: Option<Age>,
    now: Instant,
) -> Option<()> {
    let mut items = request::items_by_key(part, responses)?;
    let unprocessed = request::unprocessed_of(part, unprocessed)?;
    for key in &mut part.keys {
        key.state = match std::mem::replace(&mut key.state, KeyState::Open) {
            KeyState::Leads(ticket) if unprocessed.contains(&key.cache_key) => {
                // The requests that wait for the key get no result, and fetch it themselves.
                drop(ticket);
                KeyState::Unprocessed
            }
            KeyState::Leads(ticket) => {
                let item = items.remove(&key.cache_key).unwrap_or(CachedItem::Absent);
                let ticket = ticket.versioned(answered.version_of(&key.cache_key));
                match stored_with {
                    Some(age) => ticket.aged(age).finish(Ok(item.clone()), now),
                    None => ticket.finish_without_storing(Ok(item.clone()), now),
                }
                KeyState::Fetched(item)
            }
            other => other,
        };
    }
    Some(())
}

/// The fetch has failed. The caller and all who wait get the failure.
fn give_up(request: &mut BatchRequest<'_>, failure: Failure) -> Refusal {
    let now = Instant::now();
    for key in request.cached.iter_mut().flat_map(|part| &mut part.keys) {
        key.state = match std::mem::replace(&mut key.state, KeyState::Unprocessed) {
            KeyState::Leads(ticket) => {
                if !failure.refuses_sender() {
                    ticket.finish(Err(failure.clone()), now);
                }
                KeyState::Unprocessed
            }
            other => other,
        };
    }
    failure.into()
}

/// Waits for the fetches of other requests. `true`: some of them have gone without a result.
async fn wait_for_others(request: &mut BatchRequest<'_>) -> bool {
    let mut left = false;
    for key in request.cached.iter_mut().flat_map(|part| &mut part.keys) {
        key.state = match std::mem::replace(&mut key.state, KeyState::Open) {
            KeyState::Joins(flight) => match result_of(flight).await {
                Some(Ok(item)) => KeyState::Fetched(item),
                Some(Err(_)) => KeyState::Unprocessed,
                None => {
                    left = true;
                    KeyState::Open
                }
            },
            other => other,
        };
    }
    left
}

async fn result_of(flight: Flight<Failure>) -> Option<FillResult<Failure>> {
    joined(flight).await
}

fn outcome(request: &BatchRequest<'_>) -> CacheOutcome {
    let mut states = request.cached.iter().flat_map(|part| &part.keys).map(|key| &key.state);
    if request.cached.is_empty() {
        CacheOutcome::Bypass
    } else if request.passed.is_empty() && states.all(|state| matches!(state, KeyState::Hit(_))) {
        CacheOutcome::Hit
    } else {
        CacheOutcome::Miss
    }
}
