//! Views of the engine at an exact log index, so that replicas can be compared without an entry in the log.
//!
//! The state machine writes entries in batches, and each replica cuts them elsewhere. Somebody who waits at an index makes it end a
//! batch there, and gets the view before the next batch is written.

use parking_lot::Mutex;
use stator_engine::{Engine, EngineSnapshot};
use tokio::sync::oneshot;

type View = Box<dyn EngineSnapshot>;

/// Each member of a group waits at one index at a time. Others are turned away.
const WAITING_MAX: usize = 64;

/// Where others wait for the state machine of one group.
#[derive(Default)]
pub(crate) struct Meetings(Mutex<State>);

#[derive(Default)]
struct State {
    /// Whether entries are staged, or on their way into the engine.
    is_writing: bool,
    waiting: Vec<(u64, oneshot::Sender<View>)>,
}

impl Meetings {
    /// Returns the present view, unless a batch is being written, and the way to the view at `log_index`. That way is closed when
    /// the state machine has passed the index.
    pub(crate) fn wait_at(
        &self,
        log_index: u64,
        engine: &dyn Engine,
    ) -> (Option<View>, oneshot::Receiver<View>) {
        let (sender, later) = oneshot::channel();
        let mut state = self.0.lock();
        state.waiting.retain(|(_, sender)| !sender.is_closed());
        if state.waiting.len() < WAITING_MAX {
            state.waiting.push((log_index, sender));
        }
        ((!state.is_writing).then(|| engine.snapshot()), later)
    }

    /// Call this when the entry at `log_index` is staged. Returns whether the batch has to end with it.
    pub(crate) fn staged(&self, log_index: u64) -> bool {
        let mut state = self.0.lock();
        state.is_writing = true;
        state.waiting.iter().any(|(at, _)| *at == log_index)
    }

    /// Call this when the engine has a batch that ends at `log_index`.
    pub(crate) fn written(&self, log_index: u64, engine: &dyn Engine) {
        let mut state = self.0.lock();
        state.is_writing = false;
        for (at, sender) in state.waiting.extract_if(.., |(at, _)| *at <= log_index) {
            if at == log_index {
                drop(sender.send(engine.snapshot()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use stator_engine::MemoryEngine;
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    #[test]
    fn a_batch_ends_where_somebody_waits_and_who_comes_too_late_is_told() {
        let (meetings, engine) = (Meetings::default(), MemoryEngine::new());
        let (now, mut at_7) = meetings.wait_at(7, &engine);
        assert!(now.is_some());
        assert!(!meetings.staged(5) && !meetings.staged(6));
        let (now, mut at_5) = meetings.wait_at(5, &engine);
        assert!(now.is_none(), "the view might have a part of the batch");
        let (_, mut at_9) = meetings.wait_at(9, &engine);
        assert!(meetings.staged(7));
        meetings.written(7, &engine);
        assert!(at_7.try_recv().is_ok());
        assert_eq!(at_5.try_recv().err(), Some(TryRecvError::Closed));
        assert_eq!(at_9.try_recv().err(), Some(TryRecvError::Empty));
    }
}
