//! Query and Scan: answered from the query cache.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_dax_cache::item_cache::joined;
use stator_dax_cache::{CacheKey, PageFillStart, QueryCache, QueryPage};
use stator_dax_codec::read::TablePage;
use stator_dax_codec::wire::Members;
use stator_dax_upstream::answer::{Answer, CacheOutcome, Failure, Refusal};
use stator_dax_upstream::{AnswerMemory, Table, UpstreamAnswer};
use stator_model::ErrorCode;
use tokio::time::Instant;

use super::limits::Need;
use super::page_plan::{PageMode, Reading, Source};
use super::reads::Read;
use super::reads::{Content, Found};
use super::{Call, Proxy};

/// A Query or Scan that the cache cannot answer from a stored page.
struct Miss<'a> {
    call: &'a Call,
    asked: &'a TablePage<'a>,
    table: &'a Arc<Table>,
    /// Where its page is stored, and for how long. `None` if it is not.
    entry: Option<(&'a Arc<QueryCache<Failure>>, &'a CacheKey, Duration)>,
}

impl Proxy {
    /// Returns the stored page. The sender must be admitted, and this node may serve hits.
    pub(super) fn held_page(
        &self,
        asked: &TablePage<'_>,
        table: &Table,
        now: Instant,
    ) -> Option<QueryPage> {
        let (queries, in_use) = (self.queries.as_ref()?, self.use_table(table));
        let (identity, ttl) = (asked.identity.as_ref()?, in_use.query_ttl?);
        CacheKey::with_buffer(table.handle.id(), |key| {
            key.extend(identity);
            queries.lookup(&table.handle, key, ttl, now)
        })
    }

    /// Replaces a page that was found by its native encoding.
    pub(crate) fn keep_native(
        &self,
        asked: &TablePage<'_>,
        table: &Table,
        page: &QueryPage,
        native: &[u8],
    ) {
        if let (Some(queries), Some(key)) = (&self.queries, page_key(asked, table)) {
            queries.reencode(&key, page, native);
        }
    }

    pub(super) async fn query(
        &self,
        call: &Call,
        asked: &TablePage<'_>,
        is_admitted: bool,
    ) -> Result<Read, Refusal> {
        let queries = |now| self.queries.as_ref().filter(|_| is_admitted && self.mode.may_hit(now));
        // A fresh Query is read consistently even without the cache. The upstream authorises it as its caller's request.
        if queries(Instant::now()).is_none() && !self.has_fresh_queries() {
            return Ok(Read::Passed(self.pass(call).await));
        }
        let Some(table) = self.table(&asked.table, Instant::now()).await? else {
            return Ok(Read::Passed(self.pass(call).await));
        };
        // The upstream may have taken longer to describe the table than the right to serve hits lasts.
        let now = Instant::now();
        let (key, in_use) = (page_key(asked, &table), self.use_table(&table));
        let entry =
            queries(now).and_then(|queries| Some((queries, key.as_ref()?, in_use.query_ttl?)));
        if entry.is_some() {
            if let Some(page) = self.held_page(asked, &table, now) {
                let content = Content::Page(table, page);
                self.count_hit(call.operation, &content);
                return Ok(Read::Found(Found { outcome: CacheOutcome::Hit, content }));
            }
            self.metrics.page_miss(call.operation);
            in_use.counters.page_misses.inc();
        }
        let permit = self.permit(call, Need::Fill).await?;
        let miss = Miss { call, asked, table: &table, entry };
        permit.end_with_result(Box::pin(self.fill_page(&miss)).await)
    }

    /// Fetches a page and stores it, or waits for the request that already does. The request that fetches it gets the
    /// upstream's own answer, which has the capacity that it has consumed.
    async fn fill_page(&self, miss: &Miss<'_>) -> Result<Read, Refusal> {
        let Miss { call, asked, table, entry } = *miss;
        let (mut mode, index) = (self.page_mode(), asked.index.as_deref());
        let (source, is_fed) = (|| Source::of(call, table, index), table.handle.is_fed());
        let mut plan = mode.plan(source, is_fed);
        let mut has_refused_strong = false;
        loop {
            let start = entry.map(|(queries, key, ttl)| {
                queries.start_fill(&table.handle, key, plan.fill, ttl, Instant::now())
            });
            let ticket = match start {
                None => None,
                Some(PageFillStart::Lead(ticket)) => Some(ticket),
                Some(PageFillStart::Hit(page)) => {
                    return Ok(found(Arc::clone(table), page, CacheOutcome::Miss));
                }
                Some(PageFillStart::Join(flight)) => match joined(flight).await {
                    Some(page) => return Ok(found(Arc::clone(table), page?, CacheOutcome::Miss)),
                    None => continue,
                },
            };
            let answered = self.read_page(miss, plan.reading).await;
            match (&answered, index) {
                (Err(failure), _) if failure.refuses_sender() => {
                    return Err(failure.clone().into());
                }
                // A global index refuses consistent reads. If the request has another mistake, the next answer says so.
                (Err(Failure::Refused(refusal)), Some(_))
                    if plan.reading == Reading::Strong
                        && refusal.is_error(ErrorCode::ValidationException) =>
                {
                    plan = mode.plan(|| source().as_global(), is_fed);
                    has_refused_strong = true;
                    continue;
                }
                // During an upgrade, a storage node of release 0.5 may answer. It has not read the page as the feed needs it.
                (Ok(answered), _)
                    if plan.reading == Reading::Current && answered.versions.is_none() =>
                {
                    mode = PageMode::Undecided { is_fresh: true };
                    plan = mode.plan(source, is_fed);
                    continue;
                }
                (Ok(_), Some(index)) if has_refused_strong => table.handle.note_global(index),
                _ => {}
            }
            let Some(ticket) = ticket else {
                return Ok(Read::Passed(Answer::passed(answered?, CacheOutcome::Bypass)));
            };
            let page = answered
                .clone()
                .and_then(|answered| page_of(&answered.body).ok_or_else(Failure::unreadable));
            ticket.finish(page.clone(), Instant::now());
            return Ok(Read::Passed(Answer::passed(page.and(answered)?, CacheOutcome::Miss)));
        }
    }

    /// Sends the client's own request, with the consistency of `reading`.
    async fn read_page(
        &self,
        miss: &Miss<'_>,
        reading: Reading,
    ) -> Result<UpstreamAnswer, Failure> {
        let Call { sender, operation, body, memory, .. } = miss.call;
        let body = match reading {
            Reading::Strong => {
                let members = Members::parse(body).expect("the request was parsed or translated");
                members.with(&[("ConsistentRead", Some(b"true"))]).into()
            }
            Reading::Eventual | Reading::Current => body.clone(),
        };
        let (upstream, memory) = (&self.upstream, AnswerMemory::Read(memory));
        let answered = match reading {
            Reading::Current => upstream.read_current(sender, *operation, body, memory).await,
            _ => upstream.call_within(sender, *operation, body, memory).await,
        };
        let answered = answered.map_err(Failure::Upstream)?;
        self.note_error(&miss.asked.table, &answered);
        match answered.is_success() {
            true => Ok(answered),
            false => Err(Failure::Refused(answered)),
        }
    }
}

fn found(table: Arc<Table>, page: QueryPage, outcome: CacheOutcome) -> Read {
    Read::Found(Found { outcome, content: Content::Page(table, page) })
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

fn page_key(asked: &TablePage<'_>, table: &Table) -> Option<CacheKey> {
    let identity = asked.identity.as_ref()?;
    Some(CacheKey::new(table.handle.id(), |out| out.extend(identity)))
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
        assert_eq!(page.bytes(), &body);
        drop(body);
        assert!(buffer.is_unique());
    }
}
