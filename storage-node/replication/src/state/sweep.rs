//! Deletes the rows of the requests that a replica has forgotten (invariant 14).
//!
//! The first sweep after a start or a snapshot reads all rows of the group. It also empties the
//! large outcomes that release 0.4 and earlier have stored (ADR 0064). Later sweeps read only what
//! was forgotten since. Each replica sweeps by itself, because no decision and no digest depends on
//! a forgotten row or on an outcome.

use std::ops::{Bound, Range};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use stator_engine::{Direction, Engine, EngineError, Keyspace, WriteBatch};
use tokio::time::{Instant, sleep};

use super::outcomes::is_large;
use super::progress::Progress;
use super::remembered::{Remembered, key_ranges};
use super::request_index::Sweep;
use super::rows::{corrupt, remembered_range};
use crate::ids::GroupId;
use crate::resources::Resources;

/// The pause before each sweep. After an upgrade, it lets routers fetch the outcomes of 0.4.
const SWEEP_EVERY: Duration = Duration::from_secs(15);
/// The bytes that one step reads, while the group applies nothing. A row counts as `ROW_BYTES` more.
const STEP_BYTES: usize = 1 << 20;
const ROW_BYTES: usize = 1 << 10;
/// Caps the budget's pause. On a full disk, urgent compactions exhaust the budget.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Sweeps the rows of `group` until its replica ends.
pub(crate) fn start(resources: &Resources, group: GroupId, progress: Weak<Progress>) {
    let own = resources.clone();
    resources.owner.spawn_background("sweep requests", async move {
        loop {
            own.ticker.tick(SWEEP_EVERY).await;
            let Some(progress) = progress.upgrade().filter(|it| !it.has_ended()) else { return };
            let Some(due) = progress.remembered().begin_sweep() else { continue };
            let _permit = own.sweeping.lock().await;
            if let Err(problem) = sweep(&own, group, &progress, due).await {
                tracing::warn!(%group, %problem, "cannot delete old requests; the next start will retry");
            }
        }
    });
}

async fn sweep(
    resources: &Resources,
    group: GroupId,
    progress: &Progress,
    due: Sweep,
) -> Result<(), EngineError> {
    let (mut ranges, forgotten_before) = match due {
        Sweep::All { forgotten_before } => {
            let (first, end) = remembered_range(group);
            (vec![first..end], forgotten_before)
        }
        Sweep::Entries(entries) => (key_ranges(group, entries.clone()).into(), entries.end),
    };
    while let Some(keys) = ranges.pop() {
        let held = (Arc::clone(&progress.ring).lock_owned().await, progress.writer());
        if progress.has_ended() || progress.is_installing() {
            break;
        }
        let engine = Arc::clone(&resources.engine);
        let work = move || {
            let _held = held;
            step(&*engine, group, keys, forgotten_before)
        };
        let began = Instant::now();
        let stepped = resources.execution.run_blocking(&resources.owner, "sweep requests", work);
        ranges.extend(stepped.await.unwrap_or(Ok(None))?);
        let took = began.elapsed();
        sleep(resources.engine.budget().spend(took, 0).min(PAUSE_MAX).max(took)).await;
    }
    Ok(())
}

/// Deletes or rewrites the first rows among `keys`. Returns the keys that are left.
fn step(
    engine: &dyn Engine,
    group: GroupId,
    keys: Range<Bytes>,
    forgotten_before: u64,
) -> Result<Option<Range<Bytes>>, EngineError> {
    let mut batch = WriteBatch::new();
    let mut read_bytes = 0;
    let mut left = None;
    for row in engine.scan(
        Keyspace::System,
        Bound::Included(&keys.start),
        Bound::Excluded(&keys.end),
        Direction::Forward,
    ) {
        let (key, value) = row?;
        // The key may be a slice of the block that has the outcome.
        let key = Bytes::copy_from_slice(&key);
        if read_bytes >= STEP_BYTES {
            left = Some(key..keys.end.clone());
            break;
        }
        read_bytes += value.len() + ROW_BYTES;
        let mut row = Remembered::decode(&value).ok_or_else(|| corrupt("remembered", group))?;
        if row.log_index < forgotten_before {
            batch.delete(Keyspace::System, key);
        } else if row.requests.iter().any(|(_, outcome)| is_large(group, outcome)) {
            row.requests
                .iter_mut()
                .filter(|(_, outcome)| is_large(group, outcome))
                .for_each(|(_, outcome)| outcome.clear());
            batch.put(Keyspace::System, key, row.encode());
        }
    }
    if !batch.writes().is_empty() {
        engine.write(batch)?;
    }
    Ok(left)
}

#[cfg(test)]
mod tests {
    use stator_engine::MemoryEngine;
    use stator_types::Hlc;

    use super::*;
    use crate::ids::RequestId;
    use crate::state::remembered::RING_ENTRIES;
    use crate::state::rows::overflow_key;

    fn row(log_index: u64, size: usize) -> Bytes {
        let requests = vec![(RequestId(1), vec![1; size].into()), (RequestId(2), "small".into())];
        Remembered { log_index, hlc: Hlc(7), requests }.encode()
    }

    /// Sweeps `keys` of group 1, and returns the number of steps.
    fn steps(engine: &MemoryEngine, keys: Range<Bytes>, forgotten_before: u64) -> usize {
        let next =
            |keys: &Range<Bytes>| step(engine, GroupId(1), keys.clone(), forgotten_before).unwrap();
        std::iter::successors(Some(keys), next).count()
    }

    #[test]
    fn only_the_large_outcomes_of_the_group_go_and_all_ids_stay() {
        let (engine, mut batch) = (MemoryEngine::new(), WriteBatch::new());
        for (group, index) in (0..10).flat_map(|index| [(1, index), (2, index)]) {
            batch.put(
                Keyspace::System,
                Remembered::key(GroupId(group), index),
                row(index, 300_000),
            );
        }
        engine.write(batch).unwrap();
        let (first, end) = remembered_range(GroupId(1));
        assert_eq!(steps(&engine, first..end, 0), 3);
        for index in 0..10 {
            let stored = |group| {
                engine.get(Keyspace::System, &Remembered::key(GroupId(group), index)).unwrap()
            };
            assert!(stored(1) == Some(row(index, 0)) && stored(2) == Some(row(index, 300_000)));
        }
    }

    #[test]
    fn forgotten_rows_go_from_the_ring_and_the_overflow_and_newer_ones_stay() {
        let ring = u64::from(RING_ENTRIES);
        let engine = MemoryEngine::new();
        let mut batch = WriteBatch::new();
        for index in [ring - 1, ring + 1, 2 * ring, 2 * ring + 2] {
            batch.put(Keyspace::System, Remembered::key(GroupId(1), index), row(index, 1));
        }
        for index in [ring, ring + 2] {
            batch.put(Keyspace::System, overflow_key(GroupId(1), index), row(index, 1));
        }
        engine.write(batch).unwrap();
        for keys in key_ranges(GroupId(1), ring - 1..ring + 2) {
            steps(&engine, keys, ring + 2);
        }
        let all = Bound::Unbounded;
        let rows = engine.scan(Keyspace::System, all, all, Direction::Forward);
        let left = rows.map(|row| Remembered::decode(&row.unwrap().1).unwrap().log_index);
        assert_eq!(Vec::from_iter(left), [2 * ring, 2 * ring + 2, ring + 2]);
    }
}
