//! Taking a reshape from step to step, as the leader of the meta group. Each step follows from the catalog, so the next leader
//! simply goes on.

use std::time::Duration;

use stator_catalog::message::Refusal;
use stator_catalog::message::reshape::{ReshapeAnswer, ReshapeAsk, ReshapeName};
use stator_catalog::rows::{StepRow, TableRow};
use stator_catalog::{CatalogState, Table};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_replication::GroupId;
use tokio::time::{Instant, sleep};

use super::plan::{finished, given_up, handing_over, withdrawing, withdrawn};
use super::{Reshape, Reshaper};
use crate::plan::may_merge;

/// A reshape is given up that gets no further for so long, unless it waits for a backup.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause after a step that could do nothing.
const PAUSE: Duration = Duration::from_millis(200);
/// Pause after a hand-over that has stopped the writes in vain.
const PAUSE_AFTER_FENCE: Duration = Duration::from_secs(2);

/// How a reshape has ended, for this leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Finished,
    /// It may work at the next attempt. Or another leader has ended it, or goes on with it.
    Lost,
    /// It got no further.
    Stuck,
}

/// The result of one step of a reshape.
enum Stepped {
    Further,
    /// Ask again after this time.
    Waits(Duration),
    Ended(End),
}

impl Reshaper {
    /// Drives a reshape through its steps. Returns when it is over, or this node no longer leads.
    pub(super) async fn drive_reshape(&self, name: &ReshapeName) -> End {
        let mut stall_deadline = Instant::now() + STALL_TIMEOUT;
        while let Some(reshape) = self.reshape_named(name).filter(|_| self.cluster.leads_meta()) {
            let is_stuck = Instant::now() >= stall_deadline;
            let stepped = match reshape.row.step {
                StepRow::Preparing if is_stuck => self.give_up(&reshape, End::Stuck).await,
                StepRow::Preparing => self.prepare(&reshape, &mut stall_deadline).await,
                StepRow::HandingOver => self.hand_to_successors(&reshape).await,
                StepRow::Withdrawing => self.withdraw(&reshape).await,
            };
            match stepped {
                Ok(Stepped::Further) => {}
                Ok(Stepped::Waits(pause)) => sleep(pause).await,
                Ok(Stepped::Ended(end)) => return end,
                Err(refusal) => {
                    tracing::debug!(
                        table = name.table,
                        ?refusal,
                        "a reshape step failed; will retry"
                    );
                    sleep(PAUSE).await;
                }
            }
        }
        End::Lost
    }

    /// Lets the sources migrate their items, and permits the hand-over once they and the table are ready.
    async fn prepare(
        &self,
        reshape: &Reshape,
        stall_deadline: &mut Instant,
    ) -> Result<Stepped, Refusal> {
        let (table, id) = (&reshape.table, reshape.row.id());
        // Whoever deletes the table or an index waits for this.
        if table.row.is_losing_partitions() || !self.may_go_on(reshape, &table.row) {
            return self.give_up(reshape, End::Lost).await;
        }
        match self.ask_sources(reshape, ReshapeAsk::Prepare).await? {
            ReshapeAnswer::Ready => {}
            ReshapeAnswer::Copying => {
                *stall_deadline = Instant::now() + STALL_TIMEOUT;
                return Ok(Stepped::Further);
            }
            ReshapeAnswer::Lost => return self.give_up(reshape, End::Lost).await,
            _ => return Ok(Stepped::Waits(PAUSE)),
        }
        let is_free = |state: &CatalogState, table: &Table| {
            let (sources, copied) = (&reshape.row.sources, self.lineage.partitions_being_copied());
            table.row.is_at_rest()
                && !state.is_pinned(table)
                && (sources.len() == 1 || !state.is_being_copied(table))
                && !sources.iter().any(|source| copied.contains(&source.partition_id))
        };
        if !is_free(&self.cluster.catalog.current(), table) {
            *stall_deadline = Instant::now() + STALL_TIMEOUT;
            return Ok(Stepped::Waits(PAUSE));
        }
        // A restore waits for the group of each successor, so that group must be archiving already.
        if !self.lineage.store_knows_groups(&self.cluster.catalog.current(), table) {
            // Any move of the table may be the cause. The youngest is given up first, because it has copied the least.
            if table
                .row
                .extras
                .layout
                .reshapes
                .iter()
                .any(|row| row.id() > id && row.target().is_some())
            {
                *stall_deadline = Instant::now() + STALL_TIMEOUT;
            }
            return Ok(Stepped::Waits(PAUSE));
        }
        self.lineage.note_successors(table, &reshape.row).await?;
        let has_begun = self.cluster.change_table(&table.row, |state, newest, _| {
            let may_begin = is_free(state, newest)
                && self.may_go_on(reshape, &newest.row)
                && newest.row.extras.archive == table.row.extras.archive
                && self.lineage.store_knows_groups(state, newest);
            handing_over(&newest.row, id).filter(|_| may_begin)
        });
        Ok(if has_begun.await? { Stepped::Further } else { Stepped::Waits(PAUSE) })
    }

    /// Whether the reshape is still allowed. A stream or an archive may have begun since a merge did.
    fn may_go_on(&self, reshape: &Reshape, table: &TableRow) -> bool {
        reshape.row.sources.len() == 1
            || may_merge(table, self.cluster.format_level(), self.streams.stream_horizon_millis())
    }

    /// Asks the sources to end. Finishes the reshape if they have, and withdraws the permission otherwise.
    async fn hand_to_successors(&self, reshape: &Reshape) -> Result<Stepped, Refusal> {
        if let Ok(ReshapeAnswer::Ended(ended)) =
            self.ask_sources(reshape, ReshapeAsk::HandOver).await
        {
            return self.finish_reshape(reshape, ended).await;
        }
        let id = reshape.row.id();
        self.cluster
            .change_table(&reshape.table.row, |_, newest, _| withdrawing(&newest.row, id))
            .await?;
        Ok(Stepped::Further)
    }

    /// Asks whether the sources ended before the withdrawal. Finishes the reshape if so, and prepares again otherwise.
    async fn withdraw(&self, reshape: &Reshape) -> Result<Stepped, Refusal> {
        // Another leader of the meta group may withdraw a later hand-over, of which the answer knows nothing. So the answer counts only
        // within one term, and only if that term has found the permission withdrawn before the question.
        let meta = self.cluster.local_group(GroupId::META)?.lead()?;
        self.cluster.catalog.refresh()?;
        if self
            .reshape_named(&reshape.name())
            .is_none_or(|newest| newest.row.step != StepRow::Withdrawing)
        {
            return Ok(Stepped::Further);
        }
        match self.ask_sources(reshape, ReshapeAsk::Withdraw).await? {
            ReshapeAnswer::Ended(ended) => self.finish_reshape(reshape, ended).await,
            _ => {
                let is_withdrawn = self.cluster.change_table(&reshape.table.row, |_, newest, _| {
                    withdrawn(&newest.row, reshape.row.id()).filter(|_| meta.still_leads())
                });
                let is_withdrawn = is_withdrawn.await?;
                Ok(if is_withdrawn { Stepped::Waits(PAUSE_AFTER_FENCE) } else { Stepped::Further })
            }
        }
    }

    /// Opens the migration target, if any, and names the successors in the catalog. The sources ended at the timestamp `ended`.
    async fn finish_reshape(&self, reshape: &Reshape, ended: u64) -> Result<Stepped, Refusal> {
        if let Some(target) = reshape.row.target() {
            let open = ReshapeAsk::Open(reshape.name(), ended);
            self.ask_group(target.group_id, open, Instant::now() + REQUEST_TIMEOUT).await?;
        }
        let (table, id) = (&reshape.table.row, reshape.row.id());
        if !self
            .cluster
            .change_table(table, |_, newest, _| finished(&newest.row, id, ended))
            .await?
        {
            return Ok(Stepped::Waits(PAUSE));
        }
        let (table, kind) = (&table.name, reshape.row.kind());
        self.metrics.reshaped(kind, "ok");
        tracing::info!(table, kind, successor = id.0, "completed a reshape");
        Ok(Stepped::Ended(End::Finished))
    }

    async fn give_up(&self, reshape: &Reshape, end: End) -> Result<Stepped, Refusal> {
        let (table, id) = (&reshape.table.row, reshape.row.id());
        if !self.cluster.change_table(table, |_, newest, _| given_up(&newest.row, id)).await? {
            return Ok(Stepped::Waits(PAUSE));
        }
        let (table, kind) = (&table.name, reshape.row.kind());
        self.metrics.reshaped(kind, "given_up");
        tracing::info!(table, kind, successor = id.0, why = ?end, "aborting a reshape");
        Ok(Stepped::Ended(end))
    }

    async fn ask_sources(
        &self,
        reshape: &Reshape,
        ask: fn(ReshapeName) -> ReshapeAsk,
    ) -> Result<ReshapeAnswer, Refusal> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        self.ask_group(reshape.row.source_group(), ask(reshape.name()), deadline).await
    }
}
