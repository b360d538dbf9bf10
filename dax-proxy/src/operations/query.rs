//! Query and Scan: answered from the query cache.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_model::{ErrorCode, Operation};
use tokio::time::Instant;

use super::limits::Need;
use super::page_plan::Source;
use super::{Call, Proxy, malformed, table_name};
use crate::answer::{Answer, CacheOutcome, Failure};
use crate::cache::item_cache::joined;
use crate::cache::{CacheKey, PageFillStart, QueryCache, QueryPage};
use crate::metrics::Pages;
use crate::upstream::{AnswerMemory, StoreAnswer, Table};
use crate::wire::{CapacityMode, Members, ReadCapacity, normalised};

/// A Query or Scan that the cache cannot answer from a stored page.
struct Miss<'a> {
    call: &'a Call,
    members: &'a Members<'a>,
    table_name: &'a str,
    table: &'a Table,
    capacity: CapacityMode,
    /// Where its page is stored, and for how long. `None` if it is not.
    entry: Option<(&'a Arc<QueryCache<Failure>>, &'a CacheKey, Duration)>,
}

impl Proxy {
    pub(super) async fn query(&self, call: &Call) -> Result<Answer, Answer> {
        let members = Members::parse(&call.body).map_err(malformed)?;
        let table_name = table_name(&members)?;
        stator_kit::trace::record_table(&table_name);

        let capacity = members.text("ReturnConsumedCapacity").ok();
        let capacity = capacity.and_then(|text| CapacityMode::from_text(text.as_deref()));
        let (Some(capacity), Ok(false)) = (capacity, members.is_true("ConsistentRead")) else {
            return Ok(self.pass(call).await);
        };
        let is_admitted = self.admits(call, &[&table_name], members.get("IndexName")).await;
        let now = Instant::now();
        let queries = self.queries.as_ref().filter(|_| is_admitted && self.may_hit(now));
        // A fresh Query is read consistently even without the cache. The store authorises it as its caller's request.
        if queries.is_none() && !self.settings.fresh_queries {
            return Ok(self.pass(call).await);
        }
        let Some(table) = self.table(&table_name, now).await? else {
            return Ok(self.pass(call).await);
        };
        let mut readable = Some(());
        let key = CacheKey::new(table.handle.id(), |out| {
            readable = normalised(call.operation, &members, out);
        });
        let in_use = self.use_table(&table);
        let entry =
            readable.and(queries).zip(in_use.query_ttl).map(|(queries, ttl)| (queries, &key, ttl));
        if let Some((queries, key, ttl)) = entry {
            let pages = match call.operation {
                Operation::Scan => Pages::Scan,
                _ => Pages::Query,
            };
            if let Some(page) = queries.lookup(&table.handle, key.as_bytes(), ttl, now) {
                self.metrics.page_hit(pages);
                in_use.counters.page_hits.inc();
                return Ok(answer(&page, capacity, &table_name, CacheOutcome::Hit));
            }
            self.metrics.page_miss(pages);
            in_use.counters.page_misses.inc();
        }
        let place = self.place(call, Need::Fill).await?;
        let miss = Miss {
            call,
            members: &members,
            table_name: &table_name,
            table: &table,
            capacity,
            entry,
        };
        place.end_with_result(Box::pin(self.fill_page(&miss)).await)
    }

    /// Fetches a page and stores it, or waits for the request that already does.
    async fn fill_page(&self, miss: &Miss<'_>) -> Result<Answer, Answer> {
        let Miss { call, members, table_name, table, capacity, entry } = *miss;
        let (mode, index) = (self.page_mode(), members.text("IndexName").ok().flatten());
        let mut plan = mode.plan(|| Source::of(call, table, index.as_deref()));
        let mut has_refused_strong = false;
        loop {
            let start = entry.map(|(queries, key, ttl)| {
                queries.start_fill(&table.handle, key, plan.scope, ttl, Instant::now())
            });
            let ticket = match start {
                None => None,
                Some(PageFillStart::Lead(ticket)) => Some(ticket),
                Some(PageFillStart::Hit(page)) => {
                    return Ok(answer(&page, capacity, table_name, CacheOutcome::Miss));
                }
                Some(PageFillStart::Join(flight)) => match joined(flight).await {
                    Some(page) => {
                        return Ok(answer(&page?, capacity, table_name, CacheOutcome::Miss));
                    }
                    None => continue,
                },
            };
            let answered = self.read_page(miss, plan.is_strong).await;
            match (&answered, &index) {
                (Err(failure), _) if failure.refuses_sender() => {
                    return Err(failure.clone().into());
                }
                // A global index refuses consistent reads. If the request has another mistake, the next answer says so.
                (Err(Failure::Refused(refusal)), Some(_))
                    if plan.is_strong && refusal.is_error(ErrorCode::ValidationException) =>
                {
                    (plan, has_refused_strong) = (mode.plan(|| Source::GlobalIndex), true);
                    continue;
                }
                (Ok(_), Some(index)) if has_refused_strong => table.handle.note_global(index),
                _ => {}
            }
            let Some(ticket) = ticket else {
                return Ok(Answer::passed(answered?, CacheOutcome::Bypass));
            };
            let page = answered
                .clone()
                .and_then(|answered| page_of(&answered.body).ok_or_else(Failure::unreadable));
            ticket.finish(page.clone(), Instant::now());
            return Ok(Answer::passed(page.and(answered)?, CacheOutcome::Miss));
        }
    }

    /// Sends the client's own request, which is eventually consistent unless `is_strong` is set.
    async fn read_page(&self, miss: &Miss<'_>, is_strong: bool) -> Result<StoreAnswer, Failure> {
        let Call { sender, operation, body, memory, .. } = miss.call;
        let body = match is_strong {
            true => miss.members.with(&[("ConsistentRead", Some(b"true"))]).into(),
            false => body.clone(),
        };
        let answered =
            self.upstream.call_within(sender, *operation, body, AnswerMemory::Read(memory));
        let answered = answered.await.map_err(Failure::Upstream)?;
        self.note_error(miss.table_name, &answered);
        match answered.is_success() {
            true => Ok(answered),
            false => Err(Failure::Refused(answered)),
        }
    }
}

/// The page in an answer, without `ConsumedCapacity`.
fn page_of(body: &Bytes) -> Option<QueryPage> {
    let members = Members::parse(body).ok()?;
    // The answer is part of a buffer that may be much longer. A copy keeps the cache from holding all of that buffer.
    Some(QueryPage::new(match members.get("ConsumedCapacity") {
        None => Bytes::copy_from_slice(body),
        Some(_) => members.with(&[("ConsumedCapacity", None)]).into_boxed_slice().into(),
    }))
}

/// The answer to a request that has fetched nothing, and so has consumed nothing.
fn answer(
    page: &QueryPage,
    capacity: CapacityMode,
    table_name: &str,
    outcome: CacheOutcome,
) -> Answer {
    let body = page.body.clone();
    let Some(consumed) = ReadCapacity::default().json(capacity, table_name) else {
        return Answer { crc32: Some(page.crc32), ..Answer::ok(body, outcome) };
    };
    // A page is an object with at least a Count: see `page_of`.
    let mut with_capacity = body.to_vec();
    while with_capacity.pop().is_some_and(|last| last != b'}') {}
    with_capacity.extend_from_slice(b",\"ConsumedCapacity\":");
    with_capacity.extend_from_slice(&consumed);
    with_capacity.push(b'}');
    Answer::ok(with_capacity, outcome)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cache counts a page by its length, but an answer may be part of a buffer with many.
    #[test]
    fn a_page_does_not_hold_the_buffer_that_it_came_in() {
        let buffer = Bytes::from(br#"{"Count":0,"Items":[]}        "#.to_vec());
        let body = buffer.slice(..22);
        let page = page_of(&body).unwrap();
        assert_eq!(page.body, body);
        drop(body);
        assert!(buffer.is_unique());
    }
}
