//! The changes of a table's row by which a reshape goes from step to step. Pure.
//!
//! Each returns `None` if the row is not at the step before, so a leader with an old catalog changes nothing.

use bytes::Bytes;
use stator_catalog::rows::{
    CountersRow, Cuts, FormerRow, FormerStateRow, HeritageRow, PartitionRow, ReshapeRow, StepRow,
    TableRow,
};
use stator_formats::FormatLevel;
use stator_replication::{Epoch, GroupId, PartitionId};
use stator_table::keys::{EPOCH_MAX, FIRST_EPOCH, StorageId};

/// What is to become of partitions of the table or global index `storage_id`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredReshape {
    /// The table or global index that has the partition.
    pub storage_id: StorageId,
    /// The partition to reshape. In a merge, the first of the two.
    pub partition_id: PartitionId,
    /// Whether the partition splits, moves or merges.
    pub shape: Shape,
    /// For the log.
    pub reason: &'static str,
}

/// The kind of a reshape, with its position or destination.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shape {
    /// In two at this position, in the same group.
    Split(Bytes),
    /// To this group.
    Move(GroupId),
    /// With the next partition, which is in the same group.
    Merge,
}

/// Whether the table's partitions may merge. They may not while a stream can be read, because a shard has one parent.
/// Below format level 4 they may not while changes are archived, because earlier releases cannot restore across a merge.
pub fn may_merge(row: &TableRow, level: FormatLevel, stream_horizon_millis: u64) -> bool {
    let has_stream = row.streams.iter().any(|stream| stream.is_readable(stream_horizon_millis));
    !has_stream && (row.extras.archive.is_none() || level >= FormatLevel::PARTITION_ROWS)
}

/// Returns the row with the reshape that `desired` asks for, at the step `Preparing`. The successors get ids from `counters`.
pub fn begun(
    row: &TableRow,
    desired: &DesiredReshape,
    counters: &mut CountersRow,
) -> Option<TableRow> {
    if !row.is_at_rest() {
        return None;
    }
    let mut row = row.clone();
    let new_epoch = Epoch(row.extras.layout.epoch.0.max(FIRST_EPOCH) + 1);
    let partitions = row.partitions_of_mut(desired.storage_id)?;
    let at = partitions.iter().position(|held| held.partition_id == desired.partition_id)?;
    let source = partitions.get(at)?.clone();
    let (mut successors, next) = match &desired.shape {
        Shape::Split(position) => (source.split_at(position)?.to_vec(), None),
        Shape::Move(group_id) => {
            (vec![PartitionRow { group_id: *group_id, epoch: new_epoch, ..source.clone() }], None)
        }
        Shape::Merge => {
            let next = partitions.get(at + 1).filter(|next| next.group_id == source.group_id)?;
            let epoch = if next.epoch == source.epoch { source.epoch } else { new_epoch };
            (vec![PartitionRow { epoch, ..source.joined(next) }], Some(next.clone()))
        }
    };
    if successors.iter().any(|successor| successor.epoch == new_epoch) {
        // Also if the migration is aborted: nodes remove what it leaves behind, whenever they get to it.
        row.extras.layout.epoch = Some(new_epoch).filter(|epoch| *epoch <= Epoch(EPOCH_MAX))?;
    }
    for successor in &mut successors {
        successor.partition_id = counters.next_partition_id;
        counters.next_partition_id.0 += 1;
    }
    let reshape = ReshapeRow {
        storage_id: desired.storage_id,
        sources: std::iter::once(source).chain(next).collect(),
        successors,
        step: StepRow::Preparing,
        heritage: HeritageRow::default(),
    };
    if row.extras.layout.reshapes.iter().any(|other| conflict(&reshape, other)) {
        return None;
    }
    row.extras.layout.reshapes.push(reshape.checked_plan()?);
    Some(row)
}

/// Whether two reshapes cannot run together. A partition ends once, and the leader of a group runs one migration.
fn conflict(one: &ReshapeRow, other: &ReshapeRow) -> bool {
    let both_migrate = one.target().is_some() && other.target().is_some();
    one.sources.iter().any(|source| other.has_source(source.partition_id))
        || (both_migrate && one.source_group() == other.source_group())
}

/// Returns the row that permits the hand-over.
pub fn handing_over(row: &TableRow, id: PartitionId) -> Option<TableRow> {
    let (row, mut reshape) = taken(row, id, &[StepRow::Preparing])?;
    if reshape.storage_id == row.storage_id {
        reshape.heritage = HeritageRow::of(&row);
    }
    Some(at_step((row, reshape), StepRow::HandingOver)).filter(TableRow::is_at_rest)
}

/// Returns the row that withdraws the permission to hand over.
pub(crate) fn withdrawing(row: &TableRow, id: PartitionId) -> Option<TableRow> {
    Some(at_step(taken(row, id, &[StepRow::HandingOver])?, StepRow::Withdrawing))
}

/// Returns the row back at `Preparing`, after a withdrawal has found that the sources still serve.
pub(crate) fn withdrawn(row: &TableRow, id: PartitionId) -> Option<TableRow> {
    Some(at_step(taken(row, id, &[StepRow::Withdrawing])?, StepRow::Preparing))
}

/// Returns the row without its reshape. A migration target becomes a former partition, so that its data is removed.
pub(crate) fn given_up(row: &TableRow, id: PartitionId) -> Option<TableRow> {
    let (mut row, reshape) = taken(row, id, &[StepRow::Preparing])?;
    row.extras.layout.former.extend(reshape.target().map(|target| FormerRow {
        partition: without_cuts(target),
        successors: Vec::new(),
        ended: 0,
        span_millis: None,
        last_stream_millis: None,
        state: FormerStateRow::Archived,
    }));
    Some(row)
}

/// Returns the row with the successors, which serve, in place of the sources, which have ended at the timestamp `ended`.
pub fn finished(row: &TableRow, id: PartitionId, ended: u64) -> Option<TableRow> {
    let (mut row, reshape) = taken(row, id, &[StepRow::HandingOver, StepRow::Withdrawing])?;
    let partitions = row.partitions_of_mut(reshape.storage_id)?;
    let at = partitions.iter().position(|held| reshape.sources.first() == Some(held))?;
    partitions.splice(at..at + reshape.sources.len(), reshape.successors.iter().cloned());
    let layout = &mut row.extras.layout;
    if reshape.successors.len() > 1 {
        layout.split_millis = stator_types::Hlc(ended).millis();
    }
    let span_millis = reshape.heritage.readers().archive.map(|archive| archive.span_millis);
    layout.former.extend(reshape.sources.iter().map(|source| FormerRow {
        partition: without_cuts(source),
        successors: reshape.successors.iter().map(|successor| successor.partition_id).collect(),
        ended,
        span_millis,
        last_stream_millis: reshape.heritage.last_stream_millis,
        state: span_millis.map_or(FormerStateRow::Archived, |_| FormerStateRow::Recording),
    }));
    Some(row)
}

/// The row without its reshape, and that reshape, if it is at one of `steps`.
fn taken(row: &TableRow, id: PartitionId, steps: &[StepRow]) -> Option<(TableRow, ReshapeRow)> {
    let at = row
        .extras
        .layout
        .reshapes
        .iter()
        .position(|held| held.id() == id && steps.contains(&held.step))?;
    let mut row = row.clone();
    let reshape = row.extras.layout.reshapes.remove(at);
    Some((row, reshape))
}

/// Reverses [`taken`], with the reshape at `step`.
fn at_step((mut row, reshape): (TableRow, ReshapeRow), step: StepRow) -> TableRow {
    let reshapes = &mut row.extras.layout.reshapes;
    reshapes.insert(
        reshapes.partition_point(|held| held.id() < reshape.id()),
        ReshapeRow { step, ..reshape },
    );
    row
}

/// Returns the partition as a former one is stored: without its cuts, because nobody looks for its keys.
fn without_cuts(partition: &PartitionRow) -> PartitionRow {
    PartitionRow { cuts: Cuts::default(), ..*partition }
}

#[cfg(test)]
mod tests {
    use stator_catalog::rows::Row as _;
    use stator_catalog::table::example::orders;

    use super::*;

    fn begin(row: &TableRow, at: usize, shape: Shape) -> Option<(TableRow, PartitionId)> {
        let (storage_id, partition_id) = (row.storage_id, row.partitions[at].partition_id);
        let next_partition_id = 100 + 10 * row.extras.layout.former.len() as u64;
        let mut counters = CountersRow {
            next_partition_id: PartitionId(next_partition_id),
            ..CountersRow::default()
        };
        let row = begun(
            row,
            &DesiredReshape { storage_id, partition_id, shape, reason: "" },
            &mut counters,
        )?;
        Some((row, PartitionId(next_partition_id)))
    }

    fn reshaped(row: &TableRow, at: usize, shape: Shape) -> TableRow {
        let (row, id) = begin(row, at, shape).unwrap();
        let row = handing_over(&row, id).unwrap();
        assert_eq!(TableRow::decode(&row.encode()).unwrap(), row);
        let row = finished(&row, id, 5 << 16).unwrap();
        assert_eq!(TableRow::decode(&row.encode()).unwrap(), row);
        row
    }

    fn places(row: &TableRow) -> Vec<(u32, u64)> {
        row.partitions.iter().map(|partition| (partition.group_id.0, partition.epoch.0)).collect()
    }

    #[test]
    fn only_what_is_copied_gets_a_new_epoch() {
        let within_key = Bytes::from_static(b"hash....sort");
        let split = reshaped(&orders(1).row, 0, Shape::Split(within_key));
        assert_eq!(places(&split), [(1, 1), (1, 1)]);
        assert_eq!(places(&reshaped(&split, 0, Shape::Merge)), [(1, 1)]);
        let moved = reshaped(&split, 1, Shape::Move(GroupId(2)));
        assert_eq!(places(&moved), [(1, 1), (2, 2)]);
        assert_eq!(begin(&moved, 0, Shape::Merge), None);
        let merged = reshaped(&reshaped(&moved, 0, Shape::Move(GroupId(2))), 0, Shape::Merge);
        assert_eq!(places(&merged), [(2, 4)]);
        assert_eq!(merged.partitions[0].cuts, Cuts::default());
    }

    #[test]
    fn a_reshape_is_given_up_only_when_its_sources_are_known_to_serve() {
        let (row, id) = begin(&orders(1).row, 0, Shape::Move(GroupId(2))).unwrap();
        assert_eq!(finished(&row, id, 1), None);
        let row = handing_over(&row, id).unwrap();
        assert_eq!((given_up(&row, id), withdrawn(&row, id)), (None, None));
        let row = withdrawing(&row, id).unwrap();
        assert_eq!(given_up(&row, id), None);
        assert!(row.is_handing_over() && finished(&row, id, 1).is_some());
        let row = given_up(&withdrawn(&row, id).unwrap(), id).unwrap();
        assert_eq!(row.partitions, orders(1).row.partitions);
        // The next migration must not meet the items of this one.
        assert_eq!(places(&reshaped(&row, 0, Shape::Move(GroupId(2)))), [(2, 3)]);
    }

    #[test]
    fn nothing_is_handed_over_while_partitions_learn_of_a_reader() {
        let (mut row, id) = begin(&orders(1).row, 0, Shape::Move(GroupId(2))).unwrap();
        row.readers_settled = false;
        assert_eq!(handing_over(&row, id), None);
    }
}
