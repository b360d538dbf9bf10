//! Which partitions a led group holds, so that a leader never writes for a table that is gone.
//!
//! Routers and leaders may both have an old catalog, because neither waits for the meta group. So the group's own applied
//! state decides (`state.rs`). The guard caches that state for one term of leadership. A retired partition never takes a
//! write again, and only then does the catalog free the table's name.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use stator_catalog::rows::{PartitionStateRow, ReadersRow};
use stator_engine::{Engine, EngineError};
use stator_replication::{Epoch, GroupId, PartitionId};
use stator_types::Hlc;

use super::stage::{Stage, stage_of, stages_of};
use super::state::{partition_state_in, partitions_of, retired_of};

/// The leader's cache of which partitions its group holds. It is read from the engine once in each term.
#[derive(Debug, Default)]
pub struct GroupGuard {
    held: Mutex<Held>,
}

/// The partitions of a group as the leader of one term knows them.
#[derive(Debug, Default)]
struct Held {
    /// The term in which the rest was read. No leader's term is 0.
    term: u64,
    partitions: BTreeMap<PartitionId, Known>,
    /// A stage could not be read. Until the next term the leader serves no partition, because it may have ended.
    is_damaged: bool,
}

/// What a led group knows of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Known {
    /// Nothing yet. The first write brings the partition row.
    New,
    /// It holds the partition.
    Open {
        /// Of the partition. It grows when the items migrate to a successor.
        epoch: Epoch,
        /// Who reads the partition's changes.
        readers: Arc<ReadersRow>,
    },
    /// Its successors have had its keys since this timestamp. Its readers may still get its last changes.
    Ended(Hlc),
    /// Closed for ever.
    Retired,
}

impl Known {
    /// Whether its items may be missing or old.
    pub fn is_over(&self) -> bool {
        matches!(self, Self::Ended(_) | Self::Retired)
    }

    fn of(row: PartitionStateRow, stage: Option<Stage>) -> Self {
        match stage {
            Some(Stage::Ended { hlc }) => Self::Ended(Hlc(hlc)),
            _ => Self::Open { epoch: row.epoch, readers: Arc::new(row.readers) },
        }
    }
}

impl GroupGuard {
    /// What the group knows of `partition`. The caller leads in `term` and has applied every entry of earlier terms.
    pub(crate) fn known(
        &self,
        engine: &dyn Engine,
        group: GroupId,
        term: u64,
        partition: PartitionId,
    ) -> Result<Known, EngineError> {
        let mut held = self.held.lock();
        held.load(engine, group, term)?;
        Ok(held.partitions.get(&partition).cloned().unwrap_or(Known::New))
    }

    /// A write of the leader of `term` made the partition known.
    pub(crate) fn opened(
        &self,
        term: u64,
        partition: PartitionId,
        epoch: Epoch,
        readers: &Arc<ReadersRow>,
    ) {
        let mut held = self.held.lock();
        if held.term == term {
            held.partitions
                .entry(partition)
                .or_insert_with(|| Known::Open { epoch, readers: Arc::clone(readers) });
        }
    }

    /// From now on the leader of `term` evaluates writes of the partition for `readers`. Later readers and a retirement
    /// stay as they are.
    pub fn set_readers(
        &self,
        term: u64,
        partition: PartitionId,
        epoch: Epoch,
        readers: &Arc<ReadersRow>,
    ) {
        let mut held = self.held.lock();
        if held.term != term {
            return;
        }
        let known = held
            .partitions
            .entry(partition)
            .or_insert_with(|| Known::Open { epoch, readers: Arc::clone(readers) });
        if let Known::Open { readers: held, .. } = known
            && held.catalog_version < readers.catalog_version
        {
            *held = Arc::clone(readers);
        }
    }

    /// Reads partitions anew whose stages the leader of `term` may have changed. Later readers and a retirement stay as they are.
    pub(crate) fn follow(
        &self,
        engine: &dyn Engine,
        group: GroupId,
        term: u64,
        ids: &[PartitionId],
    ) {
        let mut held = self.held.lock();
        if held.term == term
            && let Err(problem) = held.follow(engine, group, ids)
        {
            tracing::error!(%problem, "the stage of a partition cannot be read");
            held.is_damaged = true;
        }
    }

    /// From now on the leader of `term` refuses writes of these partitions. Call it before the retirement is proposed.
    pub fn retire(
        &self,
        engine: &dyn Engine,
        group: GroupId,
        term: u64,
        partitions: impl Iterator<Item = PartitionId>,
    ) -> Result<(), EngineError> {
        let mut held = self.held.lock();
        held.load(engine, group, term)?;
        for partition in partitions {
            held.partitions.insert(partition, Known::Retired);
        }
        Ok(())
    }
}

impl Held {
    fn follow(
        &mut self,
        engine: &dyn Engine,
        group: GroupId,
        ids: &[PartitionId],
    ) -> Result<(), EngineError> {
        let state = engine.snapshot();
        for id in ids {
            let Some(row) = partition_state_in(&*state, group, *id)? else { continue };
            let known = Known::of(row, stage_of(&*state, group, *id)?);
            let held = self.partitions.entry(*id).or_insert(Known::New);
            let stays = match (&*held, &known) {
                (Known::Open { readers: held, .. }, Known::Open { readers, .. }) => {
                    held.catalog_version > readers.catalog_version
                }
                (held, _) => *held == Known::Retired,
            };
            if !stays {
                *held = known;
            }
        }
        Ok(())
    }

    fn load(&mut self, engine: &dyn Engine, group: GroupId, term: u64) -> Result<(), EngineError> {
        // A request of an older term has lost its leader meanwhile. Its entry is skipped when it is applied.
        if term <= self.term {
            let damaged = || EngineError::Io("the stage of a partition is not known".into());
            return if self.is_damaged { Err(damaged()) } else { Ok(()) };
        }
        let state = engine.snapshot();
        let stages = stages_of(&*state, group)?;
        let known = |(id, row)| (id, Known::of(row, stages.get(&id).map(|row| row.stage)));
        self.partitions = partitions_of(&*state, group)?.into_iter().map(known).collect();
        for id in retired_of(&*state, group)? {
            self.partitions.insert(id, Known::Retired);
        }
        (self.term, self.is_damaged) = (term, false);
        Ok(())
    }
}
