//! Waits for work that the service does in the background.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use stator_client::Pause;
use tokio::time::Instant;

use crate::progress;

/// Enough to restore or index a large table.
const HOURS_MAX: u64 = 12;

/// `goal` completes "waiting until".
pub(crate) async fn until(goal: &str, is_reached: impl AsyncFn() -> Result<bool>) -> Result<()> {
    let _spinner = progress::spinner(&format!("waiting until {goal}"));
    let deadline = Instant::now() + Duration::from_secs(HOURS_MAX * 3600);
    let mut pause = Pause::default();
    while !is_reached().await.with_context(|| format!("while waiting until {goal}"))? {
        if Instant::now() >= deadline {
            bail!(
                "stopped waiting until {goal} after {HOURS_MAX} hours; the work is not cancelled"
            );
        }
        pause.wait().await;
    }
    Ok(())
}
