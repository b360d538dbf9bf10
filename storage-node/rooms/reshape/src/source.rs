//! What the leader of the sources does: it migrates their items, and ends them.
//!
//! It does one thing at a time, in its *turn*. It reads the catalog's permission to end the sources within the turn, and the log
//! keeps the turn until that entry is settled. So whoever gets the turn after the permission was withdrawn knows the outcome.

use std::sync::Arc;
use std::time::Duration;

use stator_catalog::message::Refusal;
use stator_catalog::message::reshape::{ItemBatch, ReshapeAnswer, ReshapeAsk, ReshapeName};
use stator_catalog::rows::{PartitionRow, StepRow};
use stator_formats::FormatLevel;
use stator_group::faults;
use stator_group::faults::Fault;
use stator_group::guard::Known;
use stator_group::leader::{Entry, Leader, LogTarget, Unconfirmed};
use stator_group::migration::{BATCH_SIZE_BYTES_MAX, Migration, paced_batch_size_bytes};
use stator_group::stage::Stage;
use stator_group::state::{delivery_mark, delivery_marks_of};
use stator_replication::PartitionId;
use stator_table::change_log::ChangePosition;
use stator_types::Hlc;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep, timeout_at};

use super::recount::inherited_tallies;
use super::resume::resuming;
use super::{Reshape, Reshaper};

/// How long one request migrates items. A router asks again after a second and a half.
const MIGRATE_FOR: Duration = Duration::from_millis(500);
/// How long writes are stopped at most before the hand-over is tried another time.
const FENCED_MAX: Duration = Duration::from_millis(700);
/// With more changes on their way to indexes, a hand-over would take too long.
const WAITING_MAX: u64 = 2_000;
/// Pause before the leader looks again whether transactions and indexes are done with the sources.
const LOOK_AGAIN: Duration = Duration::from_millis(2);

type Turn = OwnedMutexGuard<Option<Migration>>;

impl Reshaper {
    /// Migrates items for a while, if the reshape has a target. Answers whether the sources are ready for the hand-over.
    pub(super) async fn prepare_sources(
        &self,
        leader: &Leader,
        name: &ReshapeName,
        deadline: Instant,
    ) -> Result<ReshapeAnswer, Refusal> {
        let mut turn = turn(leader, deadline).await?;
        let reshape = self.find_reshape(name, deadline).await?;
        // A request that was delayed must not touch a target that is complete.
        if ended(leader, &reshape)?.is_some() {
            return Ok(ReshapeAnswer::NotYet);
        }
        if let Some(target) = reshape.row.target() {
            if !turn.as_ref().is_some_and(|migration| migration.is_for(name.id, leader.term())) {
                *turn = Some(self.begin_migration(leader, &reshape, deadline).await?);
            }
            let migration = turn.as_mut().ok_or(Refusal::NotExecuted)?;
            match self.migrate_for_a_while(&reshape, target, migration, deadline).await? {
                ReshapeAnswer::Ready => {}
                // The target refuses a deposed leader, whose successor goes on with the migration.
                ReshapeAnswer::Lost => {
                    return leader.confirm(Unconfirmed::new(ReshapeAnswer::Lost), deadline).await;
                }
                unfinished => return Ok(unfinished),
            }
        }
        let waiting = |source: &PartitionRow| leader.local.backlog.waiting(source.partition_id);
        let is_ready = reshape.row.sources.iter().all(|source| waiting(source) <= WAITING_MAX);
        Ok(if is_ready { ReshapeAnswer::Ready } else { ReshapeAnswer::NotYet })
    }

    async fn begin_migration(
        &self,
        leader: &Leader,
        reshape: &Reshape,
        deadline: Instant,
    ) -> Result<Migration, Refusal> {
        let mut ranges = Vec::new();
        // The table may become global while its items migrate.
        for storage in [reshape.row.storage_id, reshape.row.storage_id.tombstones()]
            .into_iter()
            .chain(reshape.local_indexes())
        {
            let sources = reshape.row.sources.iter();
            ranges.extend(sources.map(|source| source.stored_range(storage)));
        }
        let unsent = leader.local.watch.begin(ranges);
        leader.local.settle_writes(deadline).await?;
        let (reshape, term, id) =
            (reshape.row.id(), leader.term(), self.cluster.random.below(u64::MAX));
        let migration = Migration { reshape, term, id, batches: 0, unsent, requests_from: 0 };
        Ok(if self.cluster.format_level() >= FormatLevel::PARTITION_ROWS {
            resuming(migration)
        } else {
            migration
        })
    }

    async fn migrate_for_a_while(
        &self,
        reshape: &Reshape,
        target: &PartitionRow,
        migration: &mut Migration,
        deadline: Instant,
    ) -> Result<ReshapeAnswer, Refusal> {
        let until = Instant::now() + MIGRATE_FOR;
        loop {
            let has_space =
                self.cluster.takes_data(&self.cluster.catalog.current(), target.group_id);
            if migration.unsent.has_overflowed() || !has_space {
                return Ok(ReshapeAnswer::Lost);
            }
            let (started, was_scanning) = (Instant::now(), migration.unsent.left().is_none());
            // An entry without items would say nothing new.
            if migration.unsent.left() != Some(0) {
                match self.send_items(reshape, target, migration, Vec::new(), deadline).await {
                    Err(Refusal::StaleRoute) => return Ok(ReshapeAnswer::Lost),
                    sent => sent?,
                }
            }
            let has_items = migration.unsent.is_nearly_done();
            if has_items && self.send_requests(reshape, target, migration, deadline).await? {
                return Ok(ReshapeAnswer::Ready);
            }
            if Instant::now() >= until {
                return Ok(if was_scanning || has_items {
                    ReshapeAnswer::Copying
                } else {
                    ReshapeAnswer::NotYet
                });
            }
            // The scan takes half of the other group's time at most, and less beside clients. Catching up with clients cannot rest.
            if was_scanning {
                let took = started.elapsed().min(MIGRATE_FOR);
                let pause = self.cluster.engine.budget().spend(took, 0).clamp(took, MIGRATE_FOR);
                sleep(if self.is_paced(migration) { pause } else { took }).await;
            }
        }
    }

    /// Whether `migration` is throttled, with smaller batches and longer pauses.
    fn is_paced(&self, migration: &Migration) -> bool {
        self.cluster.engine.budget().applies() && migration.unsent.has_time()
    }

    async fn send_items(
        &self,
        reshape: &Reshape,
        target: &PartitionRow,
        migration: &mut Migration,
        marks: Vec<(PartitionId, ChangePosition)>,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        if self.compare_items(reshape, target, migration, deadline).await? {
            return Ok(());
        }
        let size_bytes_max = self.cluster.batch_bytes(if self.is_paced(migration) {
            paced_batch_size_bytes(self.cluster.slowest_round_trip())
        } else {
            BATCH_SIZE_BYTES_MAX
        });
        let entries = migration.unsent.next(&*self.cluster.engine, size_bytes_max)?;
        migration.batches += 1;
        let batch =
            ItemBatch { migration: migration.id, number: migration.batches, entries, marks };
        self.ask_group(target.group_id, ReshapeAsk::Fill(reshape.name(), batch), deadline).await?;
        migration.unsent.arrived();
        Ok(())
    }

    /// Hands over: stops the writes of the sources, sends the rest of their items, and logs that they have ended.
    pub(super) async fn end_sources(
        &self,
        leader: &Leader,
        name: &ReshapeName,
        deadline: Instant,
    ) -> Result<ReshapeAnswer, Refusal> {
        let mut turn = turn(leader, deadline).await?;
        let reshape = self.newest_reshape(name, deadline).await?;
        if let Some(ended) = ended(leader, &reshape)? {
            return Ok(ReshapeAnswer::Ended(ended.0));
        }
        let row = &reshape.row;
        let migration = turn.as_mut().filter(|migration| migration.is_for(name.id, leader.term()));
        let may_end = row.step == StepRow::HandingOver && row.covers_sources();
        if !may_end || (row.target().is_some() && migration.is_none()) {
            return Ok(ReshapeAnswer::NotYet);
        }
        let in_place = row.successors.iter().filter(|_| row.target().is_none());
        let fence = leader.fence(row.sources.iter().chain(in_place.clone()));
        let until = deadline.min(self.cluster.deadline_after(FENCED_MAX, 4));
        let marks = match self.empty_sources(leader, &reshape, migration, until).await {
            Ok(marks) => marks,
            // The target belongs to another migration, or is gone. Start anew, so that the first batch reports the loss.
            Err(Refusal::StaleRoute) if row.target().is_some() => {
                *turn = None;
                return Ok(ReshapeAnswer::NotYet);
            }
            // Another attempt at once would stop the writes again.
            Err(refusal) => {
                tracing::debug!(table = name.table, ?refusal, "a hand-over takes too long");
                return Ok(ReshapeAnswer::NotYet);
            }
        };
        let hlc = leader.local.replica.next_hlc();
        let mut changes = inherited_tallies(&*self.cluster.engine.snapshot(), row)?;
        for source in &row.sources {
            leader.check(source)?;
            changes.extend(reshape.staged(source, Stage::Ended { hlc: hlc.0 }, hlc));
        }
        for successor in in_place {
            changes.extend(reshape.staged(successor, Stage::Serving, hlc));
            for (source, position) in &marks {
                changes.add_row(delivery_mark(successor.partition_id, *source, *position));
            }
        }
        let entry = Entry { hlc: Some(hlc), ..Entry::maintenance(LogTarget::GROUP, changes) };
        leader.log(entry, Unconfirmed::new(()), (fence, turn), deadline).await?;
        // The turn is free when this leader refuses reads of the sources. Before that no successor may take a write.
        self::turn(leader, deadline).await?.take_if(|migration| migration.reshape == name.id);
        row.sources.iter().for_each(|source| leader.local.backlog.forget(source.partition_id));
        Ok(ReshapeAnswer::Ended(hlc.0))
    }

    /// Waits until nothing changes in the fenced sources any more, and completes the migration. Returns their delivery marks.
    async fn empty_sources(
        &self,
        leader: &Leader,
        reshape: &Reshape,
        migration: Option<&mut Migration>,
        until: Instant,
    ) -> Result<Vec<(PartitionId, ChangePosition)>, Refusal> {
        let (local, sources) = (&leader.local, &reshape.row.sources);
        let is_source = |id| sources.iter().any(|source| source.partition_id == id);
        local.settle_writes(until).await?;
        let is_locked = || Ok(!leader.locks(|holder| is_source(holder.partition_id))?.is_empty());
        if !faults::has(Fault::HandedOverLocked) {
            wait_while(is_locked, until).await?;
        }
        // Whoever has removed the last lock has yet to report its keys.
        local.settle_writes(until).await?;
        let mut marks = Vec::new();
        for id in sources.iter().map(|source| source.partition_id) {
            // A later change of an item must not reach an index before this one.
            wait_while(|| Ok(local.backlog.oldest(&*self.cluster.engine, id)?.is_some()), until)
                .await?;
            marks.extend(delivery_marks_of(&*self.cluster.engine, id)?);
        }
        let Some((target, migration)) = reshape.row.target().zip(migration) else {
            return Ok(marks);
        };
        if faults::has(Fault::LastWritesNotMigrated) {
            return Ok(marks);
        }
        loop {
            self.send_items(reshape, target, migration, marks.clone(), until).await?;
            if migration.unsent.has_overflowed() {
                return Err(Refusal::NotExecuted);
            }
            if migration.unsent.left() == Some(0) {
                break;
            }
        }
        while !self.send_requests(reshape, target, migration, until).await? {}
        Ok(marks)
    }

    /// Answers whether the sources have ended, as their confirmed leader.
    pub(super) async fn report_sources(
        &self,
        leader: &Leader,
        name: &ReshapeName,
        deadline: Instant,
    ) -> Result<ReshapeAnswer, Refusal> {
        let _turn = turn(leader, deadline).await?;
        let ended = ended(leader, &self.find_reshape(name, deadline).await?)?;
        let answer = ended.map_or(ReshapeAnswer::NotYet, |ended| ReshapeAnswer::Ended(ended.0));
        leader.confirm(Unconfirmed::new(answer), deadline).await
    }
}

async fn turn(leader: &Leader, deadline: Instant) -> Result<Turn, Refusal> {
    let turn = Arc::clone(&leader.local.reshaping).lock_owned();
    timeout_at(deadline, turn).await.map_err(|_| Refusal::NotExecuted)
}

/// Returns the timestamp at which the sources have ended. `None` while they serve.
fn ended(leader: &Leader, reshape: &Reshape) -> Result<Option<Hlc>, Refusal> {
    let source = reshape.row.sources.first().ok_or(Refusal::StaleRoute)?;
    match leader.known(source.partition_id)? {
        Known::Ended(hlc) => Ok(Some(hlc)),
        Known::New | Known::Open { .. } => Ok(None),
        Known::Retired => Err(Refusal::StaleRoute),
    }
}

async fn wait_while(
    holds: impl Fn() -> Result<bool, Refusal>,
    until: Instant,
) -> Result<(), Refusal> {
    while holds()? {
        if Instant::now() >= until {
            return Err(Refusal::NotExecuted);
        }
        sleep(LOOK_AGAIN).await;
    }
    Ok(())
}
