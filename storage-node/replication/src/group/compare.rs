//! What a replica has at a log index, for those who compare it with others (invariant 4).

use std::sync::atomic::Ordering;

use stator_engine::{EngineError, EngineSnapshot};
use stator_kit::task::boxed;
use tokio::time::{Instant, timeout_at};

use super::GroupHandle;
use crate::state::digest::{PieceStart, Sight, piece};
use crate::state::rows::{AppliedState, Installing};

/// A piece is read within some tens of milliseconds, and holds its view of the engine no longer.
const PIECE_SIZE_BYTES: u64 = 4 << 20;

impl GroupHandle {
    /// The piece of this replica that begins at `start`, as it is after the entry at `log_index`. Waits for that entry until
    /// `deadline`.
    ///
    /// Only the rows of the layer above count. Healthy replicas may differ in which old requests they remember.
    ///
    /// # Errors
    /// [`EngineError`] when the engine cannot be read.
    #[boxed]
    pub async fn piece_at(
        &self,
        log_index: u64,
        start: PieceStart,
        deadline: Instant,
    ) -> Result<Sight, EngineError> {
        // Behind a closed gate, the entry never arrives. Waiting would delay the peers' scrubs, and so this node's refill.
        if self.inner.gate.is_closed() {
            return Ok(Sight::Missed);
        }
        let (now, later) = self.inner.meetings.wait_at(log_index, &*self.inner.engine);
        let applied = now.as_deref().map(|view| self.applied_in(view)).transpose()?.flatten();
        let view = match now.filter(|_| applied >= Some(log_index)) {
            Some(view) => view,
            None => match timeout_at(deadline, later).await {
                Ok(Ok(view)) => view,
                Ok(Err(_)) => return Ok(Sight::Passed),
                Err(_) => return Ok(Sight::Missed),
            },
        };
        let group = self.clone();
        let read = move || group.piece_in(&*view, log_index, &start);
        self.inner.owner.spawn_blocking("digest", read).await.unwrap_or(Ok(Sight::Missed))
    }

    /// Keeps readers away from this replica, because it differs from the others: [`GroupHandle::is_readable`] is false then.
    pub fn distrust(&self, is_distrusted: bool) {
        self.inner.distrusted.store(is_distrusted, Ordering::Release);
    }

    fn applied_in(&self, view: &dyn EngineSnapshot) -> Result<Option<u64>, EngineError> {
        let state = AppliedState::read(view, self.inner.group)?;
        Ok(state.and_then(|state| state.applied).map(|applied| applied.log_index))
    }

    fn piece_in(
        &self,
        view: &dyn EngineSnapshot,
        log_index: u64,
        start: &PieceStart,
    ) -> Result<Sight, EngineError> {
        let inner = &self.inner;
        // A replica that may be from another history must not outvote a right one.
        if inner.gate.is_closed() || Installing::read(view, inner.group)?.is_some() {
            return Ok(Sight::Missed);
        }
        if self.applied_in(view)? != Some(log_index) {
            return Ok(Sight::Passed);
        }
        // Its node may have removed the items of a table whose deletion it has yet to apply.
        if self.is_behind() {
            return Ok(Sight::Missed);
        }
        let piece = piece(view, inner.data.ranges(view, inner.group)?, start, PIECE_SIZE_BYTES)?;
        // The files of a replica that ends may go from under the view.
        Ok(if inner.progress.has_ended() { Sight::Missed } else { Sight::Seen(piece) })
    }
}
