//! Reports the tables that get no hits because they have no progress mark: in the log, in `/readyz` and as a gauge.

use std::time::Duration;

use stator_dax_cluster::Trouble;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::{Coherence, Followed, Standing};

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// An election ends sooner, so a shorter pause is not reported.
const REPORTED_AFTER: Duration = Duration::from_secs(5);
/// The values of the gauge's label `cause`.
const CAUSES: [&str; 3] = ["denied", "unreachable", "behind"];

impl Coherence {
    /// Returns why a table has had no hits for some time, if there is such a table.
    pub(crate) fn warning(&self) -> Option<String> {
        let (state, now) = (self.state.lock(), Instant::now());
        let paused = state.followed.values().find(|table| table.is_reported(now))?;
        Some(format!("it serves no hits of the table {}: {}", paused.name, paused.cause().1))
    }

    /// Keeps the gauge up to date, and logs the beginning and the end of each long pause. It never returns.
    pub(super) async fn report_pauses(&self) {
        let mut looked = Instant::now();
        loop {
            sleep(LOOK_EVERY).await;
            let (mut state, now) = (self.state.lock(), Instant::now());
            for table in state.followed.values_mut() {
                let was_reported = table.is_reported(looked);
                table.paused = (!table.handle.is_marked(now)).then(|| table.paused.unwrap_or(now));
                match (was_reported, table.is_reported(now)) {
                    (false, true) => {
                        let (cause, reason) = table.cause();
                        warn!(table = table.name, cause, "no hits: {reason}");
                    }
                    (true, false) => info!(table = table.name, "hits have resumed"),
                    _ => {}
                }
            }
            for cause in CAUSES {
                let paused = state.followed.values().filter(|table| table.is_reported(now));
                let count = paused.filter(|table| table.cause().0 == cause).count();
                self.parts.metrics.set_paused_tables(cause, count);
            }
            looked = now;
        }
    }
}

impl Followed {
    fn is_reported(&self, now: Instant) -> bool {
        self.paused.is_some_and(|since| now >= since + REPORTED_AFTER)
    }

    /// Returns the label and the text for a pause.
    fn cause(&self) -> (&'static str, &str) {
        let [denied, unreachable, behind] = CAUSES;
        match &self.standing {
            Standing::Troubled(Trouble::Denied(text)) => (denied, text),
            Standing::Troubled(Trouble::Unreachable(text)) => (unreachable, text),
            Standing::Troubled(Trouble::Behind) => {
                (behind, "a partition has no leader, or changes faster than the cache follows")
            }
            Standing::New(_) | Standing::Marked => {
                (unreachable, "no changes are reported, or they take more than a second to arrive")
            }
        }
    }
}
