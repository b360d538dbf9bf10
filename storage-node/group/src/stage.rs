//! How far in its life a partition is, by the replicated state of its group (ADR 0032).
//!
//! The first partitions of a table have no such row until they end. The row stays for ever: 25 bytes or so.

use serde::{Deserialize, Serialize};
use stator_catalog::message::Refusal;
use stator_catalog::rows::{Cuts, PartitionRow, Row};
use stator_engine::{EngineError, EngineSnapshot, Keyspace};
use stator_replication::{EngineWrite, Epoch, GroupId, PartitionId};
use stator_table::keys::FIRST_EPOCH;

use super::state::{STAGE, partition_key, partition_key_bytes, rows_of};

/// The stored stage of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageRow {
    /// How far in its life the partition is.
    pub stage: Stage,
    /// The cuts of the partition's key range. The group's row of the partition has no field for them.
    pub(crate) cuts: Cuts,
}

/// How far in its life a partition is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// The items of its sources are migrating to it.
    Filling {
        /// Names the one leader of the sources that may send items.
        migration: u64,
        /// The last batch that was taken.
        number: u64,
    },
    /// It has all its items, and takes requests.
    Serving,
    /// Its successors have its keys. Its group keeps its changes for their readers.
    Ended {
        /// Later than the timestamps of all its changes.
        hlc: u64,
    },
}

impl Row for StageRow {
    const KIND: &'static str = "stage";
}

/// Returns the write that sets the stage of `partition`.
pub fn stage_write(partition: &PartitionRow, stage: Stage) -> EngineWrite {
    let key = partition_key(STAGE, partition.group_id, partition.partition_id);
    let row = StageRow { stage, cuts: partition.cuts.clone() };
    EngineWrite { keyspace: Keyspace::System, key, value: Some(row.encode()) }
}

/// Returns the stage of a partition. `None` if the group has no such row, as for a table's first partitions until they end.
pub fn stage_of(
    state: &dyn EngineSnapshot,
    group: GroupId,
    partition_id: PartitionId,
) -> Result<Option<Stage>, EngineError> {
    let value = state.get(Keyspace::System, &partition_key_bytes(STAGE, group, partition_id))?;
    Ok(value.map(|value| decode(&value)).transpose()?.map(|row| row.stage))
}

/// The rows of a group, by partition.
pub fn stages_of(
    state: &dyn EngineSnapshot,
    group: GroupId,
) -> Result<std::collections::BTreeMap<PartitionId, StageRow>, EngineError> {
    let rows = rows_of(state, STAGE, group)?;
    rows.into_iter().map(|(id, value)| Ok((id, decode(&value)?))).collect()
}

/// Checks that `state` has all items of a partition. Only then does the absence of an item mean something.
///
/// # Errors
/// [`Refusal::StaleRoute`] if the items may be gone, [`Refusal::NotExecuted`] if this replica has not got them yet.
pub fn check_whole(
    state: &dyn EngineSnapshot,
    group: GroupId,
    partition_id: PartitionId,
    epoch: Epoch,
) -> Result<(), Refusal> {
    match stage_of(state, group, partition_id)? {
        Some(Stage::Serving) => Ok(()),
        // Keys of the first epoch have always been in this group.
        None if epoch == Epoch(FIRST_EPOCH) => Ok(()),
        Some(Stage::Ended { .. }) => Err(Refusal::StaleRoute),
        Some(Stage::Filling { .. }) | None => Err(Refusal::NotExecuted),
    }
}

fn decode(value: &[u8]) -> Result<StageRow, EngineError> {
    StageRow::decode(value).map_err(|problem| EngineError::Io(Box::new(problem)))
}

#[cfg(test)]
mod tests {
    use stator_engine::{Engine as _, MemoryEngine, WriteBatch};

    use super::*;

    #[test]
    fn the_row_is_that_of_level_2() {
        stator_catalog::frozen::hold_row::<StageRow>(2);
    }

    #[test]
    fn a_replica_says_that_an_item_is_absent_only_while_it_has_all_items() {
        let check = |stage: Option<Stage>, epoch| {
            let (engine, cuts) = (MemoryEngine::new(), Cuts::default());
            let partition = PartitionRow {
                partition_id: PartitionId(7),
                first_hash: 0,
                last_hash: 9,
                group_id: GroupId(2),
                epoch,
                cuts,
            };
            let mut batch = WriteBatch::new();
            if let Some(write) = stage.map(|stage| stage_write(&partition, stage)) {
                batch.put(write.keyspace, write.key, write.value.unwrap());
            }
            engine.write(batch).unwrap();
            check_whole(&*engine.snapshot(), GroupId(2), PartitionId(7), epoch)
        };
        assert_eq!(check(None, Epoch(1)), Ok(()));
        assert_eq!(check(Some(Stage::Serving), Epoch(2)), Ok(()));
        assert_eq!(check(None, Epoch(2)), Err(Refusal::NotExecuted));
        let filling = Stage::Filling { migration: 1, number: 1 };
        assert_eq!(check(Some(filling), Epoch(2)), Err(Refusal::NotExecuted));
        assert_eq!(check(Some(Stage::Ended { hlc: 5 }), Epoch(1)), Err(Refusal::StaleRoute));
    }
}
