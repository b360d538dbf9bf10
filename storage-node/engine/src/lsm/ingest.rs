//! Writes sorted rows as a table of level 0, without a memtable.
//!
//! In a memtable, the rows of a snapshot would mix with those of other groups. All flushed tables would then overlap, and
//! compactions would rewrite them again and again.

use std::ops::Bound::Included;
use std::sync::Arc;

use bytes::Bytes;
use lsm_tree::{InternalValue, ValueType};

use super::levels::Edit;
use super::memtable::NEWEST;
use super::output::Output;
use super::state::{Cause, Core, Work};
use super::trees::Trees;
use super::view::View;
use crate::tree::pace::FREE_RUNS;
use crate::{Direction, EngineError, Keyspace, check_key};

/// Fewer bytes are not worth a file and its syncs.
const SIZE_BYTES_MIN: usize = 1 << 20;
/// Beyond this size of level 0, the rows go through the memtable, which slows their writer down.
const LEVEL_0_BYTES_MAX: u64 = 1 << 30;
/// Level 0 also stays below `1 / FREE_SPACE_PARTS` of the free disk space, because the rows that it replaces still take space.
const FREE_SPACE_PARTS: u64 = 16;

/// See [`crate::Engine::try_ingest`].
pub(super) fn try_ingest(
    core: &Core,
    trees: &Trees,
    keyspace: Keyspace,
    rows: &[(Bytes, Bytes)],
) -> Result<bool, EngineError> {
    core.check()?;
    rows.iter().try_for_each(|(key, _)| check_key(key))?;
    let free_bytes = (trees.disk.free_bytes)();
    if !can_take(&core.view(), keyspace, rows, free_bytes) {
        return Ok(false);
    }
    let number = trees.flushes.next();
    let mut output = Output::new(core, trees, keyspace, Work::Ingestion);
    for (key, value) in rows.iter().cloned() {
        output.write(InternalValue::from_components(key, value, number, ValueType::Value))?;
    }
    let edit = Edit::adding(output.finish()?);
    core.note_ingestion();
    let [first, last] =
        [rows.first(), rows.last()].map(|row| Included(&*row.expect("an ingestion has rows").0));
    trees.commit(core, vec![(keyspace, edit)], Cause::Rows((first, last)))?;
    Ok(true)
}

fn can_take(view: &View, keyspace: Keyspace, rows: &[(Bytes, Bytes)], free_bytes: u64) -> bool {
    let [(first, _), .., (last, _)] = rows else { return false };
    let (tables, range) =
        (view.tables.of(keyspace), (Included(first.clone()), Included(last.clone())));
    // An older row or tombstone in a memtable would hide the new row.
    let overlaps = view.sealed.iter().chain([&view.active]).any(|memtable| {
        Arc::clone(memtable)
            .rows(keyspace, range.clone(), Direction::Forward, NEWEST)
            .next()
            .is_some()
    });
    !overlaps
        && rows.is_sorted_by(|one, next| one.0 < next.0)
        && rows.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>() >= SIZE_BYTES_MIN
        && tables.level_0_runs() < FREE_RUNS
        && tables.level_bytes(0) < LEVEL_0_BYTES_MAX.min(free_bytes / FREE_SPACE_PARTS)
}
