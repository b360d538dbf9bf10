//! Whether a leader may log a new write, by the bytes that it appends (ADR 0091).
//!
//! Every new write comes here, whoever sends it. The disks that would store it may refuse it, and
//! its table may be too far ahead of its pace. Otherwise the table is charged, and gets a grant.

use std::sync::Arc;

use stator_admin_api::DiskStatus;
use stator_catalog::message::Refusal;
use stator_catalog::rows::PartitionRow;
use stator_catalog::{CatalogState, Table};
use stator_group::faults::{self, Fault};
use stator_group::space::{Footprint, SpaceGrant};
use stator_model::error::{ApiError, ErrorCode, ThrottlingReason, Usage, Wait};
use stator_replication::GroupId;
use stator_volume::disk::shortage_text;
use tokio::time::{Instant, sleep_until};

use super::pace::AHEAD_MAX;
use crate::Cluster;

/// The throttling reason of a write whose table is too far ahead of its pace.
const THROTTLING_REASON: &str = "TableWriteDiskSpaceExceeded";
const THROTTLED: &str = "Writes to this table are throttled while a nearly full disk frees the \
                         space of deleted and overwritten items";

/// Why a new write gets no grant. Nothing was logged or charged.
#[derive(Debug)]
pub enum SpaceRefusal {
    /// A disk has no space for the write. The 503 names it.
    Full(ApiError),
    /// This table is too far ahead of its pace.
    Paced(Arc<Table>),
}

/// Background work retries a 503, but may take the 400 of throttling for a permanent error.
impl From<SpaceRefusal> for Refusal {
    fn from(refusal: SpaceRefusal) -> Self {
        match refusal {
            SpaceRefusal::Full(error) => Self::api(&error),
            SpaceRefusal::Paced(_) => Self::api(&ApiError::unavailable(THROTTLED)),
        }
    }
}

/// A write, and the groups that would store it.
struct Claim<'a> {
    table: &'a Arc<Table>,
    groups: Vec<GroupId>,
    footprint: Footprint,
}

impl Cluster {
    /// Grants the space for a write to a partition, and for its entries in global indexes.
    ///
    /// # Errors
    /// The write must not be logged.
    pub fn grant_space(
        &self,
        table: &Arc<Table>,
        partition: &PartitionRow,
        footprint: Footprint,
    ) -> Result<SpaceGrant, SpaceRefusal> {
        self.grant_space_to_all([(table, partition, footprint)])
    }

    /// As [`Cluster::grant_space`], for all of several writes or for none.
    ///
    /// # Errors
    /// None of the writes may be logged.
    pub fn grant_space_to_all<'a>(
        &self,
        writes: impl IntoIterator<Item = (&'a Arc<Table>, &'a PartitionRow, Footprint)>,
    ) -> Result<SpaceGrant, SpaceRefusal> {
        self.grant(writes.into_iter().map(|(table, partition, footprint)| Claim {
            table,
            groups: groups_of(table, partition),
            footprint,
        }))
    }

    /// As [`Cluster::grant_space`], for rows that only `group` stores.
    ///
    /// # Errors
    /// The write must not be logged.
    pub fn grant_space_in(
        &self,
        table: &Arc<Table>,
        group: GroupId,
        footprint: Footprint,
    ) -> Result<SpaceGrant, SpaceRefusal> {
        self.grant([Claim { table, groups: vec![group], footprint }])
    }

    /// Grants the space for entries that only make `group` remember requests. The group deletes
    /// their rows within minutes, so they may use the reserve.
    ///
    /// # Errors
    /// A disk is below the floor.
    pub fn grant_space_for_requests(&self, group: GroupId) -> Result<SpaceGrant, Refusal> {
        let checked = self.check_limit(&self.catalog.current(), &[group], Limit::Floor);
        checked.map(|()| SpaceGrant::unchecked()).map_err(|error| Refusal::api(&error))
    }

    fn grant<'a>(
        &self,
        claims: impl IntoIterator<Item = Claim<'a>>,
    ) -> Result<SpaceGrant, SpaceRefusal> {
        if !self.disks.is_limiting() {
            return Ok(SpaceGrant::unchecked());
        }
        let mut claims = Vec::from_iter(claims);
        if faults::has(Fault::DeletionsUnlimited) {
            claims.retain(|claim| claim.footprint.adds_data);
        }
        let state = self.catalog.current();
        for Claim { groups, footprint, .. } in &claims {
            let limit = if footprint.adds_data { Limit::Reserve } else { Limit::Floor };
            self.check_limit(&state, groups, limit).map_err(SpaceRefusal::Full)?;
        }
        let now = Instant::now();
        let mut pace = self.disks.pace.lock();
        for Claim { table, groups, .. } in &claims {
            if pace.turn(table.storage_id(), groups).is_some_and(|turn| turn > now + AHEAD_MAX) {
                return Err(SpaceRefusal::Paced(Arc::clone(table)));
            }
        }
        for Claim { table, groups, footprint } in &claims {
            pace.charge(table.storage_id(), groups, *footprint, now);
        }
        Ok(SpaceGrant::unchecked())
    }

    /// Waits until the earlier writes of these tables are paid for, so that throttling is rare.
    ///
    /// It leaves the caller half of the time until `deadline`. Call it before taking any latch.
    pub async fn await_pace<'a>(
        &self,
        writes: impl IntoIterator<Item = (&'a Table, &'a PartitionRow)>,
        deadline: Instant,
    ) {
        let Some(turn) = self.latest_turn(writes) else { return };
        let now = Instant::now();
        if now < turn && turn <= now + AHEAD_MAX {
            let halfway = now + deadline.saturating_duration_since(now) / 2;
            // Boxed, so that the future of every write does not have space for a timer.
            Box::pin(sleep_until(turn.min(halfway))).await;
        }
    }

    fn latest_turn<'a>(
        &self,
        writes: impl IntoIterator<Item = (&'a Table, &'a PartitionRow)>,
    ) -> Option<Instant> {
        if !self.disks.is_pacing() {
            return None;
        }
        let pace = self.disks.pace.lock();
        let turns = writes
            .into_iter()
            .filter_map(|(table, row)| pace.turn(table.storage_id(), &groups_of(table, row)));
        turns.max()
    }

    /// Returns the error for the client of a refused write, and counts throttling.
    pub fn space_error(&self, refusal: SpaceRefusal) -> ApiError {
        match refusal {
            SpaceRefusal::Full(error) => error,
            SpaceRefusal::Paced(table) => {
                let error = throttling(&table);
                self.metrics.throttled(&table, "", Usage::Write, &error);
                error
            }
        }
    }

    /// Whether the disks of `group` take writes that add data. It is for plans, and grants nothing.
    pub fn takes_data(&self, state: &CatalogState, group: GroupId) -> bool {
        self.check_limit(state, &[group], Limit::Reserve).is_ok()
    }

    /// Refuses with a 503 while a voter of `groups` is below `limit` and would store the write.
    fn check_limit(
        &self,
        state: &CatalogState,
        groups: &[GroupId],
        limit: Limit,
    ) -> Result<(), ApiError> {
        let survey = self.disks.survey();
        let own = self.disks.own.status();
        for row in groups.iter().filter_map(|group| state.groups.get(group)) {
            let local = self.groups.get(row.group_id);
            let is_paused = local.is_some_and(|it| it.replica.is_paused() && !it.replica.leads());
            let me = (self.node_id(), &own, is_paused);
            if let Some((voter, disk)) = survey.obstacle(me, (row.group_id, &row.voters), limit) {
                return Err(disk_space_error(&self.name_of(voter), disk));
            }
        }
        Ok(())
    }
}

/// The free space below which a disk refuses a write.
#[derive(Clone, Copy, Debug)]
pub(super) enum Limit {
    /// For a write that adds data.
    Reserve,
    /// For a write that frees space later.
    Floor,
}

impl Limit {
    /// Whether `disk` has less free space than this limit.
    pub(super) fn is_reached(self, disk: &DiskStatus) -> bool {
        match self {
            Self::Reserve => disk.is_short,
            Self::Floor => disk.is_below_floor(),
        }
    }
}

/// Returns the group of `partition`, and those of its table's global indexes.
fn groups_of(table: &Table, partition: &PartitionRow) -> Vec<GroupId> {
    let of_indexes = table.row.global_indexes.iter().flat_map(|index| &index.partitions);
    std::iter::once(partition).chain(of_indexes).map(|row| row.group_id).collect()
}

fn throttling(table: &Table) -> ApiError {
    let mut error = ApiError::new(ErrorCode::ThrottlingException, THROTTLED);
    let reason = THROTTLING_REASON.to_owned();
    error.throttling_reasons.push(ThrottlingReason { reason, resource: table.arn.clone() });
    error.after(Wait::Compaction)
}

fn disk_space_error(node: &str, disk: &DiskStatus) -> ApiError {
    let shortage = shortage_text(node, disk);
    ApiError::unavailable(match disk.is_below_floor() {
        false => format!(
            "Writes that add data are refused: {shortage}. Reads, deletions and DeleteTable still \
             work"
        ),
        true => format!(
            "All writes of items are refused, also deletions: {shortage}. Reads, DeleteTable and \
             trim-stream still work"
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_names_the_disk_and_says_what_goes_on() {
        let message = |free_mib: u64| {
            let disk = DiskStatus {
                size_bytes: 2 << 30,
                free_bytes: free_mib << 20,
                reserved_bytes: 228 << 20,
                is_short: true,
            };
            let error = disk_space_error("node-1", &disk);
            assert_eq!(error.code.http_status(), 503);
            error.message.unwrap()
        };
        assert_eq!(
            message(114),
            "Writes that add data are refused: the disk of storage node node-1 is low on space: \
             114 MiB of 2048 MiB are free, and its reserve is 228 MiB. Reads, deletions and \
             DeleteTable still work"
        );
        assert_eq!(
            message(113),
            "All writes of items are refused, also deletions: the disk of storage node node-1 is \
             low on space: 113 MiB of 2048 MiB are free, and its reserve is 228 MiB. Reads, \
             DeleteTable and trim-stream still work"
        );
    }
}
