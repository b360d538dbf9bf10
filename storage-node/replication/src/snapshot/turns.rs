//! Lets a node receive and install one snapshot at a time, so that it needs disk space for only one (ADR 0065).

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use stator_engine::{Engine, Space};
use tokio::time::{Instant, sleep};

use crate::ids::GroupId;

/// A transfer without a block for this long no longer holds up others. A block takes 8 seconds on the slowest link.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// How often a transfer or an install that waits for disk space checks again.
const SPACE_CHECK_EVERY: Duration = Duration::from_millis(100);

/// Knows which snapshot has the node's turn.
#[derive(Default)]
pub(crate) struct Turns(Mutex<Weak<Mutex<Phase>>>);

/// The right to receive and install one snapshot. Dropping it ends the turn.
pub(crate) struct Turn(Arc<Mutex<Phase>>);

#[derive(Clone, Copy)]
enum Phase {
    Receiving { last_block: Instant },
    Installing,
}

impl Turns {
    /// Returns a turn for a snapshot of `group`, unless another snapshot has it.
    ///
    /// The meta group never waits, because it is small and the node cannot serve without it.
    pub(crate) fn take(&self, group: GroupId) -> Option<Turn> {
        let turn = Turn(Arc::new(Mutex::new(Phase::Receiving { last_block: Instant::now() })));
        if group == GroupId::META {
            return Some(turn);
        }
        let mut holder = self.0.lock();
        let is_taken = holder.upgrade().is_some_and(|phase| match *phase.lock() {
            Phase::Receiving { last_block } => last_block.elapsed() < SILENCE_MAX,
            Phase::Installing => true,
        });
        if is_taken {
            return None;
        }
        *holder = Arc::downgrade(&turn.0);
        Some(turn)
    }
}

impl Turn {
    /// Notes that the sender is still there.
    pub(crate) fn note_block(&self) {
        *self.0.lock() = Phase::Receiving { last_block: Instant::now() };
    }

    /// Keeps the turn until it is dropped, however long that takes.
    pub(crate) fn begin_install(&self) {
        *self.0.lock() = Phase::Installing;
    }
}

/// Whether a snapshot of `group` must not take more disk space now.
pub(crate) fn lacks_space(engine: &dyn Engine, group: GroupId) -> bool {
    group != GroupId::META && engine.space() == Space::Short
}

/// Waits until a snapshot of `group` may take more disk space. Meanwhile the engine frees the rows that earlier steps have deleted.
pub(crate) async fn wait_for_space(engine: &dyn Engine, group: GroupId) {
    while lacks_space(engine, group) {
        sleep(SPACE_CHECK_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_snapshot_has_the_turn_until_it_ends_or_its_sender_falls_silent() {
        let turns = Turns::default();
        let is_free = || turns.take(GroupId(9)).is_some();
        let first = turns.take(GroupId(1)).unwrap();
        advance(SILENCE_MAX / 2).await;
        first.note_block();
        advance(SILENCE_MAX / 2).await;
        assert!(!is_free());
        assert!(turns.take(GroupId::META).is_some() && !is_free(), "the meta group needs no turn");
        advance(SILENCE_MAX / 2).await;
        let second = turns.take(GroupId(2)).unwrap();
        drop(first);
        second.begin_install();
        advance(SILENCE_MAX * 100).await;
        assert!(!is_free(), "an install has no time limit");
        drop(second);
        assert!(is_free());
    }
}
