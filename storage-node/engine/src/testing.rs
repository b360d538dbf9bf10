//! Engines for tests.

mod counting;
mod recording;

pub use self::counting::CountingEngine;
pub use self::recording::{RecordingEngine, Written};
