//! The change feed: tells a cache which keys have changed (ADR 0104).
//!
//! The feed is a reading of the Raft logs. So it has every source of change, keeps no state, and no writer waits for it.
//!
//! # The walk of one poll
//!
//! 1. The node confirms its catalog. That names every partition which has taken a write so far, or its successors.
//! 2. It asks every group for the keys that its log has written since the subscriber's position (`log.rs`). It asks them all,
//!    because a partition may have passed through any group since the last poll.
//! 3. `position.rs` decides which tables get a progress mark.
//! 4. `changes.rs` turns the engine keys into the keys of the cache.

mod changes;
mod log;
mod position;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_catalog::message::feed::{Coverage, FeedMessage, FeedPage};
use stator_catalog::rows::TableStatusRow;
use stator_catalog::{CatalogState, Table};
use stator_change_feed::{Batch, Poll, Progress, TableChanges, TableId, decode, encode};
use stator_core::Cluster;
use stator_group::faults::{self, Fault};
use stator_model::error::ApiError;
use stator_replication::GroupId;
use stator_table::keys::StorageId;

use self::changes::Changes;
use self::position::{Layout, Position, Round};

/// How long a poll waits for the catalog, and then for each group. A progress mark lasts a second, so a group without a
/// leader must not delay the marks of other groups' tables for longer.
const STEP_TIMEOUT: Duration = Duration::from_millis(250);
/// The bytes of keys after which a batch takes no page of a further group.
const BATCH_BYTES_MAX: usize = 4 << 20;

/// The room that answers the polls of caches.
pub struct Feed {
    cluster: Arc<Cluster>,
}

impl Feed {
    /// Creates the room, which has no background work.
    pub fn new(cluster: &Arc<Cluster>) -> Arc<Self> {
        Arc::new(Self { cluster: Arc::clone(cluster) })
    }

    /// Answers a poll. `authorize` decides whether the subscriber may read all keys of a table.
    ///
    /// # Errors
    /// A 503 if this node cannot confirm its catalog.
    pub async fn poll(
        &self,
        poll: &Poll,
        authorize: impl Fn(&Table) -> Result<(), ApiError>,
    ) -> Result<Batch, ApiError> {
        let state = self.confirmed_catalog().await?;
        let (mut tables, mut refused) = (Vec::new(), Vec::new());
        for (id, name) in &BTreeMap::from_iter(poll.tables.iter().cloned()) {
            match find(&state, id, name).map(|table| (table, authorize(table))) {
                Some((table, Ok(()))) => tables.push(table),
                Some((_, Err(error))) => {
                    refused.push(TableChanges::none(*id, Progress::Denied(error.to_string())));
                }
                None => refused.push(TableChanges::none(*id, Progress::Gone)),
            }
        }
        if tables.is_empty() {
            return Ok(Batch { position: Vec::new(), tables: refused });
        }
        let history = self.history(&state);
        let before = decode(&poll.position).filter(|before: &Position| before.history == history);
        let mut changes = Changes::new(&tables);
        let pages = self.read_groups(&state, before.as_ref(), &tables, changes.owners()).await;
        // A partition may have moved into a group since step 1, and taken writes that the group's new position skips.
        let has_restart = pages.values().any(|page| page.coverage == Coverage::Restarted);
        let newest = if has_restart { self.confirmed_catalog().await? } else { Arc::clone(&state) };

        let mut round = Round::new(before, history, &newest, &pages);
        pages.values().flat_map(|page| &page.writes).for_each(|(key, at)| changes.add(key, *at));
        let judged = changes.into_tables().map(|(table, mut changes)| {
            let layout = find(&newest, &changes.table, &table.row.name).map(Layout::of);
            (changes.progress, changes.has_other_indexes) = match layout {
                Some(layout) => round.judge(changes.table, &layout),
                None => (Progress::Gone, false),
            };
            changes
        });
        let tables = judged.chain(refused).collect();
        Ok(Batch { position: encode(&round.into_position()), tables })
    }

    async fn confirmed_catalog(&self) -> Result<Arc<CatalogState>, ApiError> {
        let confirmed = self.cluster.barrier(self.cluster.deadline_after(STEP_TIMEOUT, 3)).await;
        confirmed.map_err(|_| ApiError::unavailable("The catalog has no leader."))?;
        Ok(self.cluster.catalog.current())
    }

    /// Returns the cluster id, and the number of the history that the cluster writes into its backup store.
    fn history(&self, state: &CatalogState) -> (u128, u32) {
        let number = state.store.as_ref().map_or(0, |store| store.history.number);
        (self.cluster.identity().founding.cluster_id, number)
    }

    /// Returns the pages of the groups that have answered in time.
    async fn read_groups(
        &self,
        state: &CatalogState,
        before: Option<&Position>,
        tables: &[&Table],
        owners: Vec<StorageId>,
    ) -> BTreeMap<GroupId, FeedPage> {
        let deadline = self.cluster.deadline_after(STEP_TIMEOUT, 3);
        let is_read = |group: &GroupId| {
            !faults::has(Fault::FeedSkipsFormerGroups)
                || tables.iter().any(|table| Layout::of(table).groups.contains(group))
        };
        let reads = position::data_groups(state).map(async |group_id| {
            let after = before.map(|before| before.of(group_id));
            let owners = if is_read(&group_id) { owners.clone() } else { Vec::new() };
            let message = FeedMessage { group_id, after, owners, deadline_millis: 0 };
            Some((group_id, self.read_group(message, deadline).await?))
        });
        let (mut pages, mut bytes) = (BTreeMap::new(), 0);
        for (group, mut page) in join_all(reads).await.into_iter().flatten() {
            if bytes >= BATCH_BYTES_MAX
                && let Some(before) = before.filter(|_| !page.writes.is_empty())
            {
                let (position, coverage) = (before.of(group), Coverage::Partial);
                page = FeedPage { position, coverage, writes: Vec::new() };
            }
            bytes += page.writes.iter().map(|(key, _)| key.len()).sum::<usize>();
            pages.insert(group, page);
        }
        pages
    }
}

/// Returns the table `name`, if it has that id and is not being deleted.
fn find<'s>(state: &'s CatalogState, id: &TableId, name: &str) -> Option<&'s Table> {
    let table = state.tables.get(name)?;
    let lives = !table.row.is_hidden() && table.row.status != TableStatusRow::Deleting;
    (lives && table.row.table_id.0.to_be_bytes() == *id).then_some(table)
}
