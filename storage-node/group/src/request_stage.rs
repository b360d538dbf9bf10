//! What a client's request is waiting for. The status names the stage in which troubled requests spend most time.

use std::cell::Cell;

pub use stator_admin_api::Stage;

tokio::task_local! {
    static STAGE: Cell<Stage>;
}

/// Runs `request`, and keeps track of its stage.
pub fn tracked<F: Future>(request: F) -> impl Future<Output = F::Output> {
    STAGE.scope(Cell::new(Stage::Replica), request)
}

/// Notes what the current request is about to wait for. It does nothing outside of [`tracked`].
pub fn note_stage(stage: Stage) {
    STAGE.try_with(|current| current.set(stage)).unwrap_or_default();
}

/// Returns the last stage that the current request has noted.
pub fn current_stage() -> Stage {
    STAGE.try_with(Cell::get).unwrap_or_default()
}
