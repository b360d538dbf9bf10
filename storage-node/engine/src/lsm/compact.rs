//! The threads that compact the trees and remove replaced files. Each takes one step of one tree at a time.

use std::collections::BTreeSet;
use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use lsm_tree::Table;
use tokio::time::Instant;

use super::compactor::Compactor;
use super::plan;
use super::state::{Core, Urgency, Work};
use super::trees::Trees;
use crate::{Keyspace, shrink_removed};

/// The pause between two looks while there is nothing to do.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Returns the keyspaces of each thread. A tree has one compaction at a time.
pub(super) fn keyspaces_of_threads(threads: u32) -> &'static [&'static [Keyspace]] {
    use Keyspace::{Catalog, Changes, Items, System};
    match threads {
        ..=1 => &[&Keyspace::ALL],
        2 => &[&[Items], &[System, Catalog, Changes]],
        _ => &[&[Items], &[Changes], &[System, Catalog]],
    }
}

/// Returns the disk space that the next flush and the next compactions need, beside what running compactions have taken already.
pub(super) fn reserve_bytes(core: &Core, file_bytes: u64) -> u64 {
    let view = core.view();
    let of_thread = |keyspaces: &&[Keyspace]| {
        let trees = keyspaces.iter().map(|keyspace| &**view.tables.of(*keyspace));
        let taken =
            keyspaces.iter().map(|keyspace| core.compacting_bytes.of(*keyspace).load(Relaxed));
        plan::reserve_bytes(trees, file_bytes).saturating_sub(taken.sum())
    };
    let threads = keyspaces_of_threads(core.compaction_threads);
    threads.iter().map(of_thread).sum::<u64>() + view.unflushed_size_bytes()
}

pub(super) fn run(core: &Arc<Core>, trees: &Trees, keyspaces: &[Keyspace]) {
    let mut compactors: Vec<_> =
        keyspaces.iter().map(|keyspace| Compactor::new(core, trees, *keyspace)).collect();
    let mut has_worked = true;
    while core.rest(LOOK_EVERY, |_| has_worked) {
        has_worked = false;
        for compactor in &mut compactors {
            has_worked |= compactor.step(Instant::now());
        }
    }
}

/// Removes the replaced table files that no reader has any more.
pub(super) fn free_tables(core: &Core) {
    let old = core.take_old_tables();
    if old.is_empty() {
        return;
    }
    let view = core.view();
    let tables = view.tables.iter().flat_map(|tables| tables.iter());
    let in_use: BTreeSet<_> = tables.map(|table| &table.path).collect();
    let tables = old.iter().flat_map(|tables| tables.iter());
    let replaced: Vec<Table> = tables.filter(|it| !in_use.contains(&it.path)).cloned().collect();
    drop(in_use);
    drop((view, old));
    for table in replaced {
        let file = File::options().write(true).open(&*table.path);
        // The last handle removes the file's name.
        drop(table);
        if let Ok(file) = file {
            shrink_removed(&file, |took| {
                core.pause_work(Work::Compaction, core.budget.spend(took, 0)) == Urgency::Low
            });
        }
    }
}
