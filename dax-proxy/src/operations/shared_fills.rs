//! A replica fills its misses from the primary, so that the cluster reads each item from the upstream only once (ADR 0072).
//!
//! The replica holds its fence as for a read of the upstream. While the primary may serve hits, its entries lack no acknowledged
//! write, and it sends every later write to the replica.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use stator_dax_cache::{Age, CacheKey};
use stator_dax_cluster::{Fill, FillOfTable, Filled, Purpose};
use stator_dax_codec::message::{decode, encode};
use stator_dax_codec::wire::parse_read;
use stator_dax_upstream::answer::{Answer, CacheOutcome, Failure};
use stator_dax_upstream::{AnswerMemory, Sender, Table, UpstreamAnswer};
use stator_kit::memory::Reservation;
use stator_model::Operation;
use tokio::time::Instant;

use super::{Call, Proxy, json_reads};

/// A read of whole items.
pub(super) struct Fetch<'a> {
    pub(super) sender: &'a Sender,
    /// GetItem or BatchGetItem.
    pub(super) operation: Operation,
    pub(super) memory: &'a Reservation,
}

impl Proxy {
    /// Asks the primary for the items that `request` describes. `None`: the caller must read them from the upstream.
    pub(super) async fn fetch_from_primary(
        &self,
        fetch: &Fetch<'_>,
        request: impl FnOnce() -> Option<Fill>,
    ) -> Option<(Result<UpstreamAnswer, Failure>, Age)> {
        let cluster = self.mode.cluster()?;
        let (source, asked) = (cluster.source_of_fills()?, Instant::now());
        let body = encode(&request()?).into();
        let forward = self.to_forward(Purpose::Fill, fetch.sender, fetch.operation, body).ok()?;
        let forwarded = cluster.fill(source, forward).await?;
        let Filled { status, body, age_millis, is_brief } = decode(&forwarded.body).ok()?;
        // This node may reach the upstream although the primary does not.
        let status =
            StatusCode::from_u16(status).ok().filter(|status| !status.is_server_error())?;
        let answered = match AnswerMemory::Read(fetch.memory).intake().exactly(body.len()).await {
            Ok(()) => Ok(UpstreamAnswer {
                status,
                body: body.into(),
                request_id: forwarded.request_id,
                is_repeated: false,
                versions: None,
            }),
            Err(_) => Err(Failure::Upstream(stator_dax_upstream::UpstreamError::NoMemory)),
        };
        let elapsed = Duration::from_millis(age_millis).saturating_add(asked.elapsed());
        Some((answered, Age { elapsed, is_brief }))
    }

    /// Reads whole items from the upstream.
    pub(super) async fn fetch_from_upstream(
        &self,
        fetch: &Fetch<'_>,
        body: Bytes,
    ) -> Result<UpstreamAnswer, Failure> {
        self.metrics.fills.inc();
        let memory = AnswerMemory::Read(fetch.memory);
        let answered = self.upstream.call_within(fetch.sender, fetch.operation, body, memory);
        answered.await.map_err(Failure::Upstream)
    }

    /// Answers a replica's [`Fill`], which the replica has authorised. `None`: the replica must read from the upstream.
    pub(crate) async fn fill_for_replica(&self, call: Call) -> Option<Answer> {
        let _place = self.limits.replica_fills.try_acquire().ok()?;
        let (Fill { tables, body }, now) = (decode(&call.body).ok()?, Instant::now());
        if !self.mode.cluster()?.sessions.may_hit(now) {
            return None;
        }
        // Before the read: an entry that is replaced meanwhile is only younger.
        let mut age = Age::default();
        for part in &tables {
            let table = self.table_of_fill(part).await?;
            for key in &part.keys {
                let own = self.items.age_of(&table.handle, &CacheKey::from_bytes(key)?.1, now);
                age = Age {
                    elapsed: age.elapsed.max(own.elapsed),
                    is_brief: age.is_brief || own.is_brief,
                };
            }
        }
        let call = Call { body: body.into(), ..call };
        let request = parse_read(call.operation, &call.body, &self.projections).ok()??;
        let found = match call.operation {
            Operation::GetItem => self.get_item_for_replica(&call, &request).await?,
            Operation::BatchGetItem => self.batch_for_replica(&call, &request).await?,
            _ => return None,
        };
        let answer = match found {
            Ok(found) => json_reads::answer(&call, &request, found).await,
            Err(refusal) => Err(refusal),
        };
        let answer = answer.unwrap_or_else(Answer::from);
        // A name may have come to stand for another table meanwhile.
        for part in &tables {
            self.table_of_fill(part).await?;
        }
        call.memory.keep(2 * answer.body.len()).await.ok()?;
        let filled = Filled {
            status: answer.status.as_u16(),
            body: answer.body.into(),
            age_millis: u64::try_from(age.elapsed.as_millis()).unwrap_or(u64::MAX),
            is_brief: age.is_brief,
        };
        Some(Answer {
            request_id: answer.request_id,
            ..Answer::ok(encode(&filled), CacheOutcome::Bypass)
        })
    }

    /// Returns the table, if its name stands for the same one as on the replica.
    async fn table_of_fill(&self, part: &FillOfTable) -> Option<Arc<Table>> {
        let table = self.known_table(&part.name, Instant::now()).await.ok()?;
        (*table.handle.id().as_bytes() == part.id).then_some(table)
    }
}

/// Describes the items of one table for the primary.
pub(super) fn fill_of_table<'k>(
    name: &str,
    table: &Table,
    keys: impl IntoIterator<Item = &'k CacheKey>,
) -> FillOfTable {
    FillOfTable {
        name: name.to_owned(),
        id: *table.handle.id().as_bytes(),
        keys: keys.into_iter().map(|key| key.as_bytes().to_vec()).collect(),
    }
}
