//! Removes the large outcomes that release 0.4 and earlier have stored in a group's rows (ADR 0064).
//!
//! The ids of the requests stay. Each replica does this by itself, because no decision and no digest depends on an outcome.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_engine::{Direction, Engine, EngineError, Keyspace, WriteBatch};
use tokio::time::{Instant, sleep};

use super::outcomes::{KEPT_FOR, is_large};
use super::progress::Progress;
use super::remembered::Remembered;
use super::rows::{corrupt, remembered_range};
use crate::ids::GroupId;
use crate::resources::Resources;

/// The bytes that one step reads, while the group applies nothing. A row counts as `ROW_BYTES` more.
const STEP_BYTES: usize = 1 << 20;
const ROW_BYTES: usize = 1 << 10;
/// Caps the budget's pause. On a full disk, urgent compactions exhaust the budget.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Starts one pass over the rows of `group`. Call it for rows that another release may have written: at a start, and after a snapshot.
pub(crate) fn start(resources: &Resources, group: GroupId, progress: Arc<Progress>) {
    let own = resources.clone();
    resources.owner.spawn_background("shed outcomes", async move {
        sleep(KEPT_FOR).await;
        let _turn = own.shedding.lock().await;
        if let Err(problem) = pass(&own, group, &progress).await {
            tracing::warn!(%group, %problem, "cannot remove old outcomes of requests; the next start will retry");
        }
    });
}

async fn pass(
    resources: &Resources,
    group: GroupId,
    progress: &Progress,
) -> Result<(), EngineError> {
    let mut next = Some(remembered_range(group).0);
    while let Some(first) = next {
        let held = (Arc::clone(&progress.ring).lock_owned().await, progress.writer());
        if progress.has_ended() || progress.is_installing() {
            break;
        }
        let engine = Arc::clone(&resources.engine);
        let work = move || {
            let _held = held;
            step(&*engine, group, &first)
        };
        let began = Instant::now();
        next = resources
            .execution
            .run_blocking(&resources.owner, "shed outcomes", work)
            .await
            .unwrap_or(Ok(None))?;
        let took = began.elapsed();
        sleep(resources.engine.budget().spend(took, 0).min(PAUSE_MAX).max(took)).await;
    }
    Ok(())
}

/// Rewrites some rows from the key `first` on. Returns the first key of the next step.
fn step(engine: &dyn Engine, group: GroupId, first: &[u8]) -> Result<Option<Bytes>, EngineError> {
    let (_, end) = remembered_range(group);
    let mut batch = WriteBatch::new();
    let mut read_bytes = 0;
    let mut next = None;
    for row in engine.scan(
        Keyspace::System,
        Bound::Included(first),
        Bound::Excluded(&end),
        Direction::Forward,
    ) {
        let (key, value) = row?;
        if read_bytes >= STEP_BYTES {
            next = Some(key);
            break;
        }
        read_bytes += value.len() + ROW_BYTES;
        if !is_large(group, &value) {
            continue;
        }
        let mut row = Remembered::decode(&value).ok_or_else(|| corrupt("remembered", group))?;
        row.requests
            .iter_mut()
            .filter(|(_, outcome)| is_large(group, outcome))
            .for_each(|(_, outcome)| outcome.clear());
        let shed = row.encode();
        if shed.len() < value.len() {
            // The key may be a slice of the block that has the outcome.
            batch.put(Keyspace::System, key.to_vec(), shed);
        }
    }
    if !batch.writes().is_empty() {
        engine.write(batch)?;
    }
    Ok(next)
}

#[cfg(test)]
mod tests {
    use stator_engine::MemoryEngine;
    use stator_types::Hlc;

    use super::*;
    use crate::ids::RequestId;

    #[test]
    fn only_the_large_outcomes_of_the_group_go_and_all_ids_stay() {
        let row = |log_index, size| {
            let requests =
                vec![(RequestId(1), vec![1; size].into()), (RequestId(2), "small".into())];
            Remembered { log_index, hlc: Hlc(7), requests }.encode()
        };
        let (engine, mut batch) = (MemoryEngine::new(), WriteBatch::new());
        for (group, index) in (0..10).flat_map(|index| [(1, index), (2, index)]) {
            batch.put(
                Keyspace::System,
                Remembered::key(GroupId(group), index),
                row(index, 300_000),
            );
        }
        engine.write(batch).unwrap();
        let first = remembered_range(GroupId(1)).0;
        let steps =
            std::iter::successors(Some(first), |key| step(&engine, GroupId(1), key).unwrap());
        assert_eq!(steps.count(), 3);
        for index in 0..10 {
            let stored = |group| {
                engine.get(Keyspace::System, &Remembered::key(GroupId(group), index)).unwrap()
            };
            assert!(stored(1) == Some(row(index, 0)) && stored(2) == Some(row(index, 300_000)));
        }
    }
}
