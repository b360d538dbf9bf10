//! The thread that writes sealed memtables to tables, and frees them afterwards.

use std::sync::Arc;
use std::time::Duration;

use lsm_tree::{InternalValue, SeqNo, Table, ValueType};

use super::blocks::Heat;
use super::levels::Edit;
use super::output::Output;
use super::state::{Cause, Core, Work};
use super::trees::Trees;
use super::view::View;
use crate::{EngineError, Keyspace};

/// The pause between two looks for flushed memtables that readers have let go.
const LOOK_EVERY: Duration = Duration::from_secs(2);

pub(super) fn run(core: &Arc<Core>, trees: &Trees) {
    while core.rest(LOOK_EVERY, |view| !view.sealed.is_empty()) {
        if let Err(problem) = flush(core, trees) {
            return core.fail(&problem);
        }
        for memtable in core.take_old_memtables() {
            let mut pacer = Output::new(core, trees, Keyspace::System, Work::Flush);
            memtable.free(|| drop(pacer.count(0)));
        }
    }
}

pub(super) fn flush(core: &Core, trees: &Trees) -> Result<(), EngineError> {
    let view = core.view();
    let memtables = view.sealed.len();
    if memtables == 0 {
        return Ok(());
    }
    let edits = write_tables(core, trees, &view)?;
    drop(view);
    trees.commit(core, edits, Cause::Flush(memtables))
}

/// Writes the sealed memtables of `view` to durable tables. Returns the edits that add them to their trees.
pub(super) fn write_tables(
    core: &Core,
    trees: &Trees,
    view: &View,
) -> Result<Vec<(Keyspace, Edit)>, EngineError> {
    let number = trees.flushes.next();
    let mut edits = Vec::new();
    for keyspace in Keyspace::ALL {
        let output = Output::new(core, trees, keyspace, Work::Flush);
        let tables = write_keyspace(view, keyspace, number, output)?;
        if !tables.is_empty() {
            edits.push((keyspace, Edit::adding(tables)));
        }
    }
    Ok(edits)
}

fn write_keyspace(
    view: &View,
    keyspace: Keyspace,
    number: SeqNo,
    mut output: Output<'_>,
) -> Result<Vec<Table>, EngineError> {
    let tables = view.tables.of(keyspace);
    for row in view.sealed_rows(keyspace) {
        match row? {
            (key, Some(value)) => {
                output.write(InternalValue::from_components(key, value, number, ValueType::Value))
            }
            // Most records of an outbox come and go between two flushes. Their tombstones would hide nothing.
            (key, None) if matches!(tables.get(&key, Heat::Warm), Ok(None)) => {
                output.count(key.len())
            }
            (key, None) => output.write(InternalValue::new_tombstone(key, number)),
        }?;
    }
    output.finish()
}
