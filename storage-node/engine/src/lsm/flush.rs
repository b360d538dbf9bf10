//! The thread that writes sealed memtables to tables, and frees them afterwards.

use std::sync::Arc;
use std::time::Duration;

use lsm_tree::{AbstractTree as _, InternalValue, SeqNo, Table, ValueType};

use super::state::{Core, Work};
use super::tables::Heat;
use super::trees::{Flushed, Trees};
use super::view::View;
use crate::each::Each;
use crate::tree::verify::error;
use crate::{EngineError, Keyspace};

/// The pause between two looks for flushed memtables that readers have let go.
const LOOK_EVERY: Duration = Duration::from_secs(2);

pub(super) fn run(core: &Arc<Core>, trees: &Trees) {
    while core.rest(LOOK_EVERY, |view| !view.sealed.is_empty()) {
        if let Err(problem) = flush(core, trees) {
            return core.fail(&problem);
        }
        for memtable in core.take_old_memtables() {
            let mut pacer = trees.pacers(Keyspace::System).begin(Work::Flush);
            memtable.free(|| drop(pacer.row(0)));
        }
    }
}

fn flush(core: &Core, trees: &Trees) -> Result<(), EngineError> {
    let _flushing = trees.flushing.read();
    let view = core.view();
    if view.sealed.is_empty() {
        return Ok(());
    }
    let flushed = write_tables(&view, trees)?;
    drop(view);
    trees.commit(core, Some(flushed))
}

/// Writes the sealed memtables of `view` to durable tables, which belong to no tree yet.
pub(super) fn write_tables(view: &View, trees: &Trees) -> Result<Flushed, EngineError> {
    let number = trees.flushes.next();
    let tables = Each::try_new(|keyspace| write_keyspace(view, trees, keyspace, number))?;
    Ok(Flushed { tables, memtables: view.sealed.len() })
}

fn write_keyspace(
    view: &View,
    trees: &Trees,
    keyspace: Keyspace,
    number: SeqNo,
) -> Result<Vec<Table>, EngineError> {
    let mut pacer = trees.pacers(keyspace).begin(Work::Flush);
    let tables = view.tables.of(keyspace);
    // Reading memtables cannot fail.
    let rows = view.sealed_rows(keyspace).flatten().filter_map(|(key, value)| {
        if let Err(aborted) = pacer.row(key.len() + value.as_ref().map_or(0, |value| value.len())) {
            return Some(Err(aborted));
        }
        Some(Ok(match value {
            Some(value) => InternalValue::from_components(key, value, number, ValueType::Value),
            // Most records of an outbox come and go between two flushes. Their tombstones would hide nothing.
            None if matches!(tables.get(&key, Heat::Warm), Ok(None)) => return None,
            None => InternalValue::new_tombstone(key, number),
        }))
    });
    if view.sealed.iter().all(|memtable| memtable.counts(keyspace).0 == 0) {
        return Ok(Vec::new());
    }
    let written = trees.tree(keyspace).flush_to_tables(rows).map_err(error)?;
    Ok(written.map(|(tables, _)| tables).unwrap_or_default())
}
