//! A page on its way to the partition that it reads.

use std::ops::Bound;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::message::{DataAnswer, DataRequest, PageMessage, PageOutcome, Refusal};
use stator_catalog::rows::PartitionRow;
use stator_core::Cluster;
use stator_core::routing::{RouteError, Routed, deadline_in};
use stator_group::stage::check_whole;
use stator_group::state::is_retired;
use stator_model::error::ApiError;
use stator_model::expression::{
    ConditionExpression, ExpressionContext, ExpressionKind, ProjectionExpression,
};
use stator_replication::GroupId;
use stator_table::codec::{attributes_to_bytes, decode_attributes};
use stator_table::keys::{KeyRange, StorageId};
use tokio::time::Instant;

use super::evaluate::{PageBudget, evaluate_page};
use super::source::Fetch;
use super::{PageQuery, PageSource, PageTexts};
use crate::Items;

/// The part of a page that one partition has to fill, on its way to a replica of that partition.
pub(super) struct RoutedPage<'a> {
    pub(super) items: &'a Items,
    pub(super) query: &'a PageQuery,
    pub(super) source: PageSource<'a>,
    pub(super) partition: &'a PartitionRow,
    pub(super) range: KeyRange,
    pub(super) room: PageBudget,
}

/// As what this node reads a page.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Leader,
    /// A follower that has applied the leader's read index.
    CurrentFollower,
    AnyReplica,
}

impl Source {
    /// Returns the replica to which a router sends `query`.
    fn routed(query: &PageQuery) -> Self {
        if query.consistent { Self::Leader } else { Self::AnyReplica }
    }
}

impl Items {
    async fn page_here(
        &self,
        (table, partition, source): (&Table, &PartitionRow, Source),
        range: &KeyRange,
        query: &PageQuery,
        room: PageBudget,
        fetch: Option<Fetch<'_>>,
        deadline: Instant,
    ) -> Result<PageOutcome, Refusal> {
        let local = self.cluster.local_group(partition.group_id)?;
        if source == Source::Leader {
            local.replica.read_index(deadline).await?;
            local.lead()?.check(partition)?;
        } else {
            local.check_readable()?;
        }
        if let Bound::Included(key) | Bound::Excluded(key) = &range.0 {
            self.throughput.traffic.read(partition.partition_id, key);
        }
        // One snapshot, so that the entries of an index fit their items.
        let state = self.cluster.engine.snapshot();
        check_whole(&*state, local.replica.id(), partition.partition_id, partition.epoch)?;
        if source == Source::CurrentFollower
            && is_retired(&*state, local.replica.id(), partition.partition_id)?
        {
            return Err(Refusal::StaleRoute);
        }
        let key = self.cluster.serving_key(table)?;
        let outcome =
            evaluate_page(&*state, (table, &key), range, query, room, fetch, deadline).await;
        if source != Source::Leader {
            local.check_readable()?;
        }
        outcome
    }

    /// A page that another node's router sent here.
    pub async fn page_for_router(&self, message: PageMessage) -> Result<PageOutcome, Refusal> {
        let deadline = deadline_in(message.deadline_millis);
        let (table, partition) =
            self.cluster.resolve_route(&message.table, message.route, deadline).await?;
        let fetch = match message.fetch_for_index {
            None => None,
            Some(index) => Some(Fetch {
                index: table
                    .local_indexes
                    .iter()
                    .find(|local| local.storage_id == index)
                    .ok_or(Refusal::StaleRoute)?,
                table: table.storage_id(),
                to_filter: message.fetch_to_filter,
            }),
        };
        let range = (owned(message.lower.clone()), owned(message.upper.clone()));
        let room = PageBudget {
            limit: message.limit,
            size_bytes: message.size_bytes_max,
            first_always: message.first_always,
        };
        let query = from_message(message).map_err(|error| Refusal::api(&error))?;
        self.page_here(
            (&table, &partition, Source::routed(&query)),
            &range,
            &query,
            room,
            fetch,
            deadline,
        )
        .await
    }
}

impl RoutedPage<'_> {
    /// Reads the page from this node's replica if that can be current, and else from another node.
    pub(super) async fn read(&self, deadline: Instant) -> Result<PageOutcome, RouteError> {
        if self.query.consistent
            && let Some(local) = self.items.readable(self.partition.group_id)
            && local.replica.follower_read_index(deadline).await
            && let Ok(outcome) = Box::pin(self.read_here(Source::CurrentFollower, deadline)).await
        {
            stator_kit::trace::record_group(self.partition.group_id.0);
            return Ok(outcome);
        }
        self.items.cluster.route(self, deadline).await
    }

    async fn read_here(&self, source: Source, deadline: Instant) -> Result<PageOutcome, Refusal> {
        let (place, fetch) = ((self.source.table, self.partition, source), self.source.fetch());
        self.items.page_here(place, &self.range, self.query, self.room, fetch, deadline).await
    }
}

impl Routed for RoutedPage<'_> {
    type Output = PageOutcome;

    fn group(&self) -> GroupId {
        self.partition.group_id
    }

    fn tables(&self) -> Vec<StorageId> {
        vec![self.source.table.storage_id()]
    }

    fn any_replica(&self) -> bool {
        !self.query.consistent
    }

    fn is_read(&self) -> bool {
        true
    }

    async fn local(&self, _: &Cluster, deadline: Instant) -> Result<PageOutcome, Refusal> {
        self.read_here(Source::routed(self.query), deadline).await
    }

    fn request(&self, deadline_millis: u32) -> DataRequest {
        let texts = &self.query.texts;
        let shared = |bound: &Bound<Vec<u8>>| bound.clone().map(Bytes::from);
        DataRequest::Page(PageMessage {
            table: self.source.table.row.name.clone(),
            route: self.source.route(self.partition),
            consistent: self.query.consistent,
            deadline_millis,
            lower: shared(&self.range.0),
            upper: shared(&self.range.1),
            backward: self.query.backward,
            limit: self.room.limit,
            size_bytes_max: self.room.size_bytes,
            first_always: self.room.first_always,
            count_only: self.query.count_only,
            filter: texts.filter.clone(),
            projection: texts.projection.clone(),
            names: texts.names.clone(),
            values: texts.values.as_ref().map(attributes_to_bytes),
            fetch_for_index: self.source.fetch().map(|fetch| fetch.index.storage_id),
            fetch_to_filter: false,
        })
    }

    fn output(&self, answer: DataAnswer) -> Option<PageOutcome> {
        match answer {
            DataAnswer::Page(outcome) => Some(outcome),
            _ => None,
        }
    }
}

fn from_message(message: PageMessage) -> Result<PageQuery, ApiError> {
    let unreadable = |_| ApiError::internal("unreadable values in a message between nodes");
    let values =
        message.values.as_deref().map(decode_attributes).transpose().map_err(unreadable)?;
    let context = ExpressionContext::trusted(message.names.as_ref(), values.as_ref());
    let filter = message
        .filter
        .as_deref()
        .map(|text| ConditionExpression::parse(ExpressionKind::Filter, text, &context))
        .transpose()?;
    let projection = message
        .projection
        .as_deref()
        .map(|text| ProjectionExpression::parse(text, &context))
        .transpose()?;
    Ok(PageQuery {
        filter,
        projection,
        backward: message.backward,
        count_only: message.count_only,
        consistent: message.consistent,
        limit: Some(message.limit),
        texts: PageTexts::default(),
    })
}

fn owned(bound: Bound<Bytes>) -> Bound<Vec<u8>> {
    bound.map(|bytes| bytes.to_vec())
}
