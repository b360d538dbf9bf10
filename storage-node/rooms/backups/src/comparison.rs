//! Verifies a restored table against its source files.
//!
//! While a restore reads the files, it counts their items and computes a checksum ([`ContentsRow`]). On request, the leader of the meta
//! group has each partition leader do the same for the finished table, in small steps. The job's row keeps the result.
//!
//! The comparison reads each item once, not from a snapshot. So a client's write after the restore counts as a difference.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use stator_admin_api::{RestoreState, RestoredResponse, TableContents};
use stator_catalog::message::Refusal;
use stator_catalog::message::count::{CompareMessage, CountAnswer, CountMessage};
use stator_catalog::rows::{
    ComparisonRow, ContentsRow, CountersRow, JobRow, JobStateRow, LoadId, PartitionRow, Row as _,
    TableId, job_key,
};
use stator_catalog::{CatalogState, Table};
use stator_core::change::Change;
use stator_core::routing::{REQUEST_TIMEOUT, RouteError};
use stator_engine::{Direction, Engine, Keyspace};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_table::TableKey;
use stator_table::keys::KeyRange;
use tokio::time::Instant;

use super::Backups;
use super::driver::Done;
use super::retry::{Failure, JobError, RetryBudget, RetryLater};
use crate::archives::table_by_id;

/// How many partitions of a table are counted concurrently.
const PARTITIONS_AT_ONCE: usize = 4;
/// How long a leader counts for one request. A router retries after little more than a second.
const STEP_TIME: Duration = Duration::from_millis(300);

impl Backups {
    /// Returns the state of a table's restore, or `None` if no such table was restored in recent days. With `compare`, the first call on
    /// the finished table starts a comparison with its files, and later calls return the result.
    ///
    /// # Errors
    /// The leader of the meta group does not answer.
    #[boxed]
    pub async fn restored(
        &self,
        table_name: &str,
        compare: bool,
        deadline: Instant,
    ) -> Result<Option<RestoredResponse>, ApiError> {
        self.cluster.barrier(deadline).await?;
        let state = self.cluster.catalog.current();
        let Some(job) = restore_of(&state, table_name) else { return Ok(None) };
        if compare && comparison(job) == Some(ComparisonRow::Unasked) {
            self.cluster
                .route(&CompareMessage { job: job.id, deadline_millis: 0 }, deadline)
                .await?;
        }
        Ok(Some(restored_response(table_name, job, compare)))
    }

    /// Records the request for a comparison, as the leader of the meta group.
    #[boxed]
    pub async fn compare_as_leader(
        &self,
        message: CompareMessage,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let plan = |state: &CatalogState, _: &mut CountersRow| -> Result<Change, ApiError> {
            Ok(compared(state, message.job, ComparisonRow::Unasked, ComparisonRow::Running))
        };
        self.cluster.change_catalog(self.cluster.request_id(), deadline, plan).await?;
        Ok(())
    }

    /// Counts and checksums the items of a restored table, and records the result in the job's row.
    pub(super) async fn compare_restored(&self, id: LoadId) -> Result<Done, RetryLater> {
        let state = self.cluster.catalog.current();
        let found = table_by_id(&state, TableId(id.0)).zip(state.jobs.get(&id));
        let found = found.filter(|(table, _)| !table.row.is_handing_over());
        let Some((table, job)) = found else { return Ok(Done::default()) };
        let partitions = table.row.partitions.iter();
        let counts: Vec<_> = partitions.map(|part| self.count_partition(table, part)).collect();
        let counts = futures::stream::iter(counts).buffer_unordered(PARTITIONS_AT_ONCE);
        let counts: Vec<ContentsRow> = counts.try_collect().await?;
        let mut contents = ContentsRow::default();
        for count in counts {
            contents += count;
        }
        let (name, items) = (&table.row.name, contents.items);
        if contents == job.contents {
            tracing::info!(table = name, items, "a restored table matches its backup files");
        } else {
            let expected = job.contents.items;
            tracing::warn!(
                table = name,
                items,
                expected,
                "a restored table differs from its backup files"
            );
        }
        let done = ComparisonRow::Done(contents);
        self.change_for_backups(|state, _| compared(state, id, ComparisonRow::Running, done))
            .await?;
        Ok(Done::default())
    }

    /// Returns the item count, size and checksum of a partition. It counts page by page, and each page renews the retry budget.
    async fn count_partition(
        &self,
        table: &Table,
        partition: &PartitionRow,
    ) -> Result<ContentsRow, Failure> {
        let mut message = CountMessage {
            table: table.row.name.clone(),
            route: table.route(partition),
            after: None,
            deadline_millis: 0,
        };
        let (mut contents, mut retry_budget) = (ContentsRow::default(), RetryBudget::new());
        loop {
            let obstacle =
                match self.cluster.route(&message, Instant::now() + REQUEST_TIMEOUT).await {
                    Ok(CountAnswer { contents: more, next }) => {
                        contents += more;
                        if next.is_none() {
                            return Ok(contents);
                        }
                        message.after = next;
                        retry_budget.renew();
                        continue;
                    }
                    Err(RouteError::Stale) => JobError::Permanent("the table is gone".to_owned()),
                    Err(RouteError::Api(error)) => JobError::Transient(error.to_string()),
                };
            retry_budget.wait(obstacle).await?;
        }
    }

    /// Counts the next items of a partition, as the leader of its group.
    #[boxed]
    pub async fn count_as_leader(
        &self,
        message: &CountMessage,
        deadline: Instant,
    ) -> Result<CountAnswer, Refusal> {
        let (table, partition) =
            self.cluster.resolve_route(&message.table, message.route, deadline).await?;
        let local = self.cluster.local_group(partition.group_id)?;
        local.replica.read_index(deadline).await?;
        let leader = local.lead()?;
        leader.check(&partition)?;
        let term = leader.term();
        let range = partition.stored_range(table.storage_id());
        let (engine, after) = (Arc::clone(&self.cluster.engine), message.after.clone());
        let key = self.cluster.catalog.table_key(table.storage_id())?;
        let counted = self.cluster.tasks.spawn_blocking("count items", move || {
            count(&*engine, &key, &range, after.as_deref(), STEP_TIME)
        });
        let counted = counted.await.map_err(|_| Refusal::NotExecuted)??;
        // Once another node leads, a snapshot may replace the items.
        local.check_readable()?;
        local.lead_in(term)?;
        Ok(counted)
    }
}

/// Returns the restore job of a table. If the table does not exist, returns the latest failed restore to that name.
fn restore_of<'a>(state: &'a CatalogState, table_name: &str) -> Option<&'a JobRow> {
    if let Some(table) = state.tables.get(table_name) {
        return state.jobs.get(&LoadId::of_restore(table.row.table_id)).map(|job| &**job);
    }
    let has_failed = |job: &&JobRow| {
        let is_it = job.restore().is_some_and(|restore| restore.table_name == table_name);
        is_it && matches!(job.state, JobStateRow::Failed { .. })
    };
    let jobs = state.jobs.values().map(|job| &**job);
    jobs.filter(has_failed).max_by_key(|job| job.began_millis)
}

/// Plans the change that moves a comparison from the state `from` to `to`. In any other state, the change is empty.
fn compared(state: &CatalogState, job: LoadId, from: ComparisonRow, to: ComparisonRow) -> Change {
    let Some(held) = state.jobs.get(&job) else { return Change::default() };
    let since_millis = match held.state {
        JobStateRow::Done { since_millis, comparison } if comparison == from => since_millis,
        _ => return Change::default(),
    };
    let done = JobStateRow::Done { since_millis, comparison: to };
    let held = JobRow { state: done, ..(**held).clone() };
    Change::of_rows(vec![(job_key(job), Some(held.encode()))], Vec::new())
}

/// Returns `None` unless the restore has succeeded.
fn comparison(job: &JobRow) -> Option<ComparisonRow> {
    match job.state {
        JobStateRow::Done { comparison, .. } => Some(comparison),
        _ => None,
    }
}

/// Describes a restore job. With `compare`, a finished job counts as running until its comparison is done.
fn restored_response(table_name: &str, job: &JobRow, compare: bool) -> RestoredResponse {
    let contents = |contents: ContentsRow| TableContents {
        items: contents.items,
        size_bytes: contents.size_bytes,
        checksum: format!("{:032x}", contents.checksum),
    };
    let (state, failure, table) = match &job.state {
        JobStateRow::Running => (RestoreState::Running, None, None),
        JobStateRow::Failed { reason, .. } => (RestoreState::Failed, Some(reason.clone()), None),
        JobStateRow::Done { comparison: ComparisonRow::Done(table), .. } => {
            (RestoreState::Done, None, Some(contents(*table)))
        }
        JobStateRow::Done { .. } if compare => (RestoreState::Running, None, None),
        JobStateRow::Done { .. } => (RestoreState::Done, None, None),
    };
    let files = contents(job.contents);
    RestoredResponse { table_name: table_name.to_owned(), state, failure, files, table }
}

/// Counts the items of a range that follow the key `after`, until `time` has elapsed.
fn count(
    engine: &dyn Engine,
    table_key: &TableKey,
    range: &KeyRange,
    after: Option<&[u8]>,
    time: Duration,
) -> Result<CountAnswer, Refusal> {
    let [lower, upper] = [&range.0, &range.1].map(|bound| bound.as_ref().map(Vec::as_slice));
    let lower = after.map_or(lower, Bound::Excluded);
    let started = Instant::now();
    let mut answer = CountAnswer::default();
    for entry in engine.scan(Keyspace::Items, lower, upper, Direction::Forward) {
        let (key, value) = entry?;
        let stored = table_key.open_item(&key, value)?;
        answer.contents.add(&stored.attributes(), stored.size_bytes);
        if started.elapsed() >= time {
            answer.next = Some(key);
            break;
        }
    }
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use stator_engine::{MemoryEngine, WriteBatch};
    use stator_model::value::{AttributeValue, Item};
    use stator_table::StoredItem;
    use stator_types::Hlc;

    use super::*;

    #[test]
    fn a_table_is_counted_in_steps_and_each_item_once() {
        let engine = MemoryEngine::default();
        let (mut batch, mut whole) = (WriteBatch::new(), ContentsRow::default());
        for number in 0..5_u8 {
            let item = Item::from([("pk".to_owned(), AttributeValue::S(number.to_string()))]);
            let stored = StoredItem::encode(&item, Hlc(1));
            let opened = StoredItem::open(stored.clone()).unwrap();
            whole.add(&opened.attributes(), opened.size_bytes);
            batch.put(Keyspace::Items, vec![7, number], stored);
        }
        engine.write(batch).unwrap();
        let range = (Bound::Included(vec![7]), Bound::Excluded(vec![8]));
        let at_once =
            count(&engine, &TableKey::default(), &range, None, Duration::from_secs(60)).unwrap();
        assert_eq!(at_once, CountAnswer { contents: whole, next: None });
        let (mut steps, mut sum, mut after) = (0, ContentsRow::default(), None);
        loop {
            let step =
                count(&engine, &TableKey::default(), &range, after.as_deref(), Duration::ZERO)
                    .unwrap();
            sum += step.contents;
            steps += 1;
            after = step.next;
            if after.is_none() {
                break;
            }
        }
        assert_eq!((steps, sum), (6, whole));
    }
}
