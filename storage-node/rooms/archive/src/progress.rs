//! Finds the timestamp through which a group or table is archived.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::try_join_all;
use stator_catalog::Table;
use stator_catalog::message::Refusal;
use stator_catalog::message::archive::{GroupProgress, ProgressMessage};
use stator_catalog::rows::FormerStateRow;
use stator_core::routing::calls::Advance;
use stator_group::archive::Reached;
use stator_group::faults::{self, Fault};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::{GroupId, PartitionId};
use stator_types::Hlc;
use stator_volume::checked_clock::APART_MAX;
use tokio::time::{Instant, timeout_at};

use super::Archive;

/// Time reserved for the response to reach the requester.
const ANSWER_BEFORE: Duration = Duration::from_millis(100);

/// The minimum time for catching up with the catalog, even if the groups used up the deadline.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(1);

/// The archive progress of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableArchived {
    /// A restore may end at this timestamp or at any earlier one of the present span.
    pub through: Hlc,
    /// The span has lost later changes and will not go on. The table needs a new one.
    pub has_gap: bool,
}

impl Archive {
    /// Returns the timestamp through which a group is archived. Waits until it reaches `through` or
    /// the deadline passes. If a table in the group has a gap, returns the start of the gap; see
    /// [`Archive::table_archived_through`].
    ///
    /// # Errors
    /// No leader has answered.
    #[boxed]
    pub async fn archived_through(
        &self,
        group: GroupId,
        through: Hlc,
        deadline: Instant,
    ) -> Result<Hlc, Refusal> {
        let progress = self.archive_progress(group, through, deadline).await?;
        let gaps = progress.gaps.iter().map(|gap| gap.after);
        Ok(Hlc(gaps.fold(progress.through, u64::min)))
    }

    /// Returns the timestamp through which a table is archived. Waits until it reaches `through` or
    /// the deadline passes.
    ///
    /// # Errors
    /// A group has no leader that answers.
    #[boxed]
    pub async fn table_archived_through(
        &self,
        table: &Table,
        through: Hlc,
        deadline: Instant,
    ) -> Result<TableArchived, Refusal> {
        let mut newer = None;
        loop {
            let asked = newer.as_deref().unwrap_or(table);
            let archived = self.partitions_archived_through(asked, through, deadline).await?;
            // A partition may have moved to a group that was not asked. What moves after this has later timestamps than all answers.
            self.cluster
                .catch_up(deadline.max(self.cluster.deadline_after(CATCH_UP_WITHIN, 3)))
                .await?;
            let newest = self.cluster.catalog.table(&table.row.name);
            let newest = newest.filter(|newest| newest.row.storage_id == table.row.storage_id);
            let ids = |table: &Table| -> BTreeSet<PartitionId> {
                let partitions = table.row.archived_partitions(FormerStateRow::Closed);
                partitions.map(|partition| partition.partition_id).collect()
            };
            match newest.filter(|newest| !ids(newest).is_subset(&ids(asked))) {
                Some(newest) => newer = Some(newest),
                None => return Ok(archived),
            }
        }
    }

    /// Asks the groups of the table's partitions to archive through `through`, and returns the timestamp that all have reached.
    /// A gap in the table's current span limits the result to the timestamp before the gap.
    async fn partitions_archived_through(
        &self,
        table: &Table,
        through: Hlc,
        deadline: Instant,
    ) -> Result<TableArchived, Refusal> {
        let partitions: Vec<_> = table.row.archived_partitions(FormerStateRow::Closed).collect();
        let groups: BTreeSet<GroupId> =
            partitions.iter().map(|partition| partition.group_id).collect();
        let asked = groups.into_iter();
        let asked = asked.map(|group| self.archive_progress(group, through, deadline));
        let span = table.row.extras.archive.map(|archive| archive.span_millis);
        let mut archived = TableArchived { through: Hlc(u64::MAX), has_gap: false };
        for progress in try_join_all(asked).await? {
            archived.through = archived.through.min(Hlc(progress.through));
            for gap in progress.gaps {
                let mut ids = partitions.iter().map(|partition| partition.partition_id);
                if Some(gap.span_millis) == span && ids.any(|id| id == gap.partition_id) {
                    archived.has_gap = true;
                    archived.through = archived.through.min(Hlc(gap.after));
                }
            }
        }
        Ok(archived)
    }

    /// Returns a group's archive progress once it reaches `through` or the deadline passes. With
    /// [`Hlc::ZERO`], the progress includes idle rounds, which write nothing to the store.
    ///
    /// # Errors
    /// No leader has answered.
    #[boxed]
    pub async fn archive_progress(
        &self,
        group: GroupId,
        through: Hlc,
        deadline: Instant,
    ) -> Result<GroupProgress, Refusal> {
        let message = ProgressMessage { group, through: through.0, deadline_millis: 0 };
        let mut known = None;
        loop {
            // Only another group's clock gives such a timestamp. Release 0.3 refuses the request, and waits for the real time.
            let is_future = self.is_far_ahead(through) && !faults::has(Fault::FutureIgnored);
            let answer = match is_future {
                true => self.cluster.route(&Advance(message), deadline).await,
                false => self.cluster.route(&message, deadline).await,
            };
            match (answer, known.take()) {
                (Ok(progress), _) if progress.through >= through.0 => return Ok(progress),
                (Ok(progress), _) => known = Some(progress),
                // The deadline has passed.
                (Err(_), Some(known)) => return Ok(known),
                (Err(error), None) => return Err(error.into()),
            }
            if Instant::now() + ANSWER_BEFORE * 2 >= deadline {
                return known.ok_or(Refusal::NotExecuted);
            }
        }
    }

    /// Whether `timestamp` is more than `APART_MAX` ahead of this node's clock.
    fn is_far_ahead(&self, timestamp: Hlc) -> bool {
        Duration::from_millis(timestamp.millis().saturating_sub(self.cluster.now_millis()))
            > APART_MAX
    }

    /// Answers as the leader of the group. `follows_group` says that the timestamp comes from another group's clock.
    #[boxed]
    pub async fn progress_as_leader(
        &self,
        message: ProgressMessage,
        follows_group: bool,
        deadline: Instant,
    ) -> Result<GroupProgress, Refusal> {
        let local = self.cluster.local_group(message.group)?;
        let term = local.lead()?.term();
        if !self.has_store() {
            let name = &self.cluster.identity.name;
            let error = format!("storage node {name} has no backup store");
            return Err(Refusal::api(&ApiError::unavailable(error)));
        }
        let archive = &local.archive;
        let through = Hlc(message.through);
        // Advance the group's clock, or a requester whose clock is ahead would wait out the skew. A
        // wrong wall clock of the requester must not propagate.
        if follows_group || !self.is_far_ahead(through) {
            local.replica.observe_hlc(through);
            // A nonzero timestamp triggers a round even in a group that archives nothing.
            let wanted = through.max(Hlc(1));
            archive.wanted.send_if_modified(|held| {
                let is_later = wanted > *held;
                *held = wanted.max(*held);
                is_later
            });
        }
        let is_known = |reached: &Reached| {
            let knows_idle = reached.idle_unknown_until.is_none_or(|until| until <= Instant::now());
            reached.term == term && (through != Hlc::ZERO || knows_idle)
        };
        let mut reached = archive.reached.subscribe();
        let is_there = reached
            .wait_for(|reached| is_known(reached) && reached.progress.through >= message.through);
        let answer_at = deadline.checked_sub(ANSWER_BEFORE).unwrap_or(deadline);
        let _in_time = timeout_at(answer_at, is_there).await.is_ok();
        let reached = archive.reached.borrow().clone();
        if !is_known(&reached) {
            return Err(Refusal::NotExecuted);
        }
        let idle_through = if through == Hlc::ZERO { reached.idle_through.0 } else { 0 };
        Ok(GroupProgress {
            through: reached.progress.through.max(idle_through),
            ..reached.progress
        })
    }
}
