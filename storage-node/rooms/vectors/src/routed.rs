//! Sends a search to a replica of each partition, and reads the best entries.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use stator_catalog::bounds::holder_of;
use stator_catalog::message::vectors::{Hit, SearchMessage, Searched};
use stator_catalog::message::{DataAnswer, DataRequest, ReadMessage, Refusal};
use stator_catalog::rows::PartitionRow;
use stator_catalog::table::route_to;
use stator_core::Cluster;
use stator_core::routing::{REQUEST_TIMEOUT, RouteError, Routed, deadline_in};
use stator_group::stage::check_whole;
use stator_kit::task::{blocking, boxed};
use stator_model::error::ApiError;
use stator_model::operations::{Authorized, SearchVectorsRequest};
use stator_replication::GroupId;
use stator_table::keys::{StorageId, position_of_key};
use stator_table::{StoredItem, TableKey};
use tokio::time::Instant;

use crate::scan::{Best, Scan, Slice};
use crate::{Search, Vectors};

/// A search that makes progress may take this long. Most SDKs wait longer.
pub const SEARCH_TIMEOUT: Duration = Duration::from_secs(25);
/// After this time a replica answers with what it has, and lets other searches run.
const TIME_SLICE: Duration = Duration::from_millis(100);
const PARTITIONS_AT_ONCE: usize = 16;
const TOO_SLOW: &str = "The search did not finish in time. Retry while the nodes load the index. \
    If that does not help, raise --vector-cache-bytes, or give the index a HASH attribute.";

/// One time slice of a search in one partition.
struct RoutedSlice<'a> {
    vectors: &'a Vectors,
    search: &'a Arc<Search>,
    partition: &'a PartitionRow,
    after: Option<Bytes>,
}

/// An eventually consistent read of one entry.
struct RoutedEntry<'a> {
    partition: &'a PartitionRow,
    key: &'a Bytes,
}

impl Vectors {
    /// Returns the best entries of all partitions, best first.
    ///
    /// # Errors
    /// A partition has ended, no replica answers, or the search has not finished by `until`.
    #[boxed]
    pub async fn search(
        &self,
        search: &Arc<Search>,
        until: Instant,
    ) -> Result<Vec<Hit>, RouteError> {
        let parts = search
            .partitions()
            .iter()
            .map(|partition| self.search_partition(search, partition, until));
        let mut parts = stream::iter(Vec::from_iter(parts)).buffer_unordered(PARTITIONS_AT_ONCE);
        let mut best = Best::new(search.top_k);
        while let Some(part) = parts.try_next().await? {
            part.hits.iter().for_each(|hit| best.add(hit.cost, &hit.key));
        }
        Ok(best.hits)
    }

    /// Reads the entries of `hits`, each with its present cost. It leaves out those that no longer match.
    ///
    /// # Errors
    /// A partition has ended, or no replica answers.
    #[boxed]
    pub async fn read(
        &self,
        search: &Search,
        hits: &[Hit],
    ) -> Result<Vec<(f64, StoredItem)>, RouteError> {
        let reads = Vec::from_iter(hits.iter().map(|hit| self.read_entry(search, &hit.key)));
        Ok(try_join_all(reads).await?.into_iter().flatten().collect())
    }

    /// Answers the router on another node.
    #[boxed]
    pub async fn search_for_router(&self, message: SearchMessage) -> Result<Searched, Refusal> {
        let SearchMessage { table, route, deadline_millis, body, after } = message;
        let deadline = deadline_in(deadline_millis);
        let (table, partition) = self.cluster.resolve_route(&table, route, deadline).await?;
        let asked = SearchVectorsRequest::parse(&body)
            .and_then(|request| Authorized::new(request, |_| Ok(()))?.validate());
        let asked = asked.map_err(|error| Refusal::api(&error))?;
        // The router has accepted the request, so one of the two catalogs is old.
        let search = Search::new(&table, &asked, &body)
            .ok()
            .filter(|search| search.index == route.storage_id);
        let search = &search.ok_or(Refusal::StaleRoute)?;
        RoutedSlice { vectors: self, search, partition: &partition, after }
            .local(&self.cluster, deadline)
            .await
    }

    async fn search_partition(
        &self,
        search: &Arc<Search>,
        partition: &PartitionRow,
        until: Instant,
    ) -> Result<Best, RouteError> {
        let (mut best, mut slice) = (
            Best::new(search.top_k),
            RoutedSlice { vectors: self, search, partition, after: None },
        );
        while Instant::now() < until {
            let Searched { hits, resume_after } =
                self.cluster.route(&slice, Instant::now() + REQUEST_TIMEOUT).await?;
            hits.iter().for_each(|hit| best.add(hit.cost, &hit.key));
            if resume_after.is_none() {
                return Ok(best);
            }
            slice.after = resume_after;
        }
        Err(ApiError::unavailable(TOO_SLOW).into())
    }

    async fn read_entry(
        &self,
        search: &Search,
        key: &Bytes,
    ) -> Result<Option<(f64, StoredItem)>, RouteError> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let partition =
            holder_of(search.partitions(), position_of_key(key)).ok_or(RouteError::Stale)?;
        let Some(value) = self.cluster.route(&RoutedEntry { partition, key }, deadline).await?
        else {
            return Ok(None);
        };
        let open = |table_key: &TableKey| {
            let entry = table_key.open_item(key, value.clone())?;
            Ok(search.cost(&search.point(&entry)?).map(|cost| (cost, entry)))
        };
        Ok(self.cluster.decrypt(search.table.storage_id(), deadline, open).await?)
    }
}

impl Routed for RoutedSlice<'_> {
    type Output = Searched;

    fn group(&self) -> GroupId {
        self.partition.group_id
    }

    fn tables(&self) -> Vec<StorageId> {
        vec![self.search.table.storage_id()]
    }

    fn any_replica(&self) -> bool {
        true
    }

    async fn local(&self, cluster: &Cluster, deadline: Instant) -> Result<Searched, Refusal> {
        let Self { vectors, search, partition, .. } = *self;
        let Some(range) = search.range_in(partition) else { return Ok(Searched::default()) };
        let local = cluster.local_group(partition.group_id)?;
        // The answer must reach the router before its deadline.
        let latest = deadline - deadline.saturating_duration_since(Instant::now()) / 5;
        let check = || {
            local.check_readable()?;
            check_whole(
                &*cluster.engine.snapshot(),
                partition.group_id,
                partition.partition_id,
                partition.epoch,
            )
        };
        if let Bound::Included(key) | Bound::Excluded(key) = &range.0 {
            vectors.throughput.traffic.read(partition.partition_id, key);
        }
        let mut paused = None;
        loop {
            let key = cluster.serving_key(&search.table)?;
            let turn = vectors.turns.take(&search.table.row.name, latest).await;
            let turn = turn.map_err(|error| Refusal::api(&error))?;
            check()?;
            let scan = Scan {
                search: Arc::clone(search),
                route: route_to(search.index, partition),
                range: range.clone(),
                engine: Arc::clone(&cluster.engine),
                key,
                cache: Arc::clone(&vectors.cache),
                until: Instant::now() + TIME_SLICE,
            };
            let (after, scoring) = (self.after.clone(), paused.take());
            let slice = blocking::spawn(move || {
                let slice = match scoring {
                    Some(scoring) => scan.score_candidates(scoring),
                    None => scan.run(after),
                };
                turn.end();
                slice
            });
            let slice = slice.await.map_err(|_| Refusal::NotExecuted)?;
            // The partition may have left this replica meanwhile.
            match check().and(slice)? {
                Slice::Answer(searched) => return Ok(searched),
                Slice::Paused(scoring) => paused = Some(scoring),
            }
        }
    }

    fn request(&self, deadline_millis: u32) -> DataRequest {
        DataRequest::Search(SearchMessage {
            table: self.search.table.row.name.clone(),
            route: route_to(self.search.index, self.partition),
            deadline_millis,
            body: self.search.body.clone(),
            after: self.after.clone(),
        })
    }

    fn output(&self, answer: DataAnswer) -> Option<Searched> {
        match answer {
            DataAnswer::Searched(searched) => Some(searched),
            _ => None,
        }
    }
}

impl Routed for RoutedEntry<'_> {
    type Output = Option<Bytes>;

    fn group(&self) -> GroupId {
        self.partition.group_id
    }

    fn any_replica(&self) -> bool {
        true
    }

    fn request(&self, deadline_millis: u32) -> DataRequest {
        let keys = vec![(self.partition.partition_id, self.key.clone())];
        DataRequest::Read(ReadMessage {
            group_id: self.group(),
            consistent: false,
            deadline_millis,
            keys,
        })
    }

    fn output(&self, answer: DataAnswer) -> Option<Option<Bytes>> {
        match answer {
            DataAnswer::Items(mut items) => items.pop(),
            _ => None,
        }
    }
}
