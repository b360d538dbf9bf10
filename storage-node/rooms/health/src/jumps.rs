//! Reports jumps of this node's clock, and saves its steady time for the next start (ADR 0050).

use std::time::Duration;

use stator_admin_api::TrustClockResponse;
use stator_core::options::AfterClockJump;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_volume::clock_jumps::ClockRecord;
use tokio::time::Instant;

use super::Health;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How often the steady time is saved. It is far below one hour, the gap that counts as a jump at a restart.
const SAVE_EVERY: Duration = Duration::from_secs(600);

impl Health {
    /// Follows the clock until the node stops.
    pub(super) async fn watch_for_jumps(&self) {
        let watch = async {
            let mut saved: Option<(ClockRecord, Instant)> = None;
            let mut was_ahead = false;
            loop {
                let (jump, record) = (self.cluster.clock_jump(), self.cluster.clock_record());
                let has_jumped = self.cluster.awaited_clock_jump().is_some();
                self.metrics.clock_watched(has_jumped, self.timestamps_ahead_seconds());
                match (jump, was_ahead, self.cluster.clocks.watch.reaction) {
                    (Some(jump), false, AfterClockJump::Wait) => tracing::warn!(
                        seconds = jump.seconds,
                        "the clock has jumped forward, or the node was stopped for long; expiry and retention wait, see `stator status`"
                    ),
                    (Some(jump), false, AfterClockJump::Warn) => tracing::warn!(
                        seconds = jump.seconds,
                        "the clock has jumped forward, or the node was stopped for long; items expire by the new time"
                    ),
                    (None, true, _) => tracing::info!("the time of this node is trusted again"),
                    _ => {}
                }
                was_ahead = jump.is_some();
                let is_current = saved.is_some_and(|(last, at)| {
                    (last.wait, last.last_jump) == (record.wait, record.last_jump)
                        && at.elapsed() < SAVE_EVERY
                });
                if !is_current && self.save_clock(record).await {
                    saved = Some((record, Instant::now()));
                }
                self.cluster.tick(LOOK_EVERY).await;
            }
        };
        self.cluster.tasks.token().run_until_cancelled(watch).await;
    }

    /// Returns how far the timestamps of the groups that this node leads lie in the future.
    pub fn timestamps_ahead_seconds(&self) -> u64 {
        let groups = self.cluster.replication.groups();
        let led = groups.iter().filter(|group| group.leadership().is_some());
        let top = led.map(stator_replication::GroupHandle::last_hlc).max();
        top.and_then(|top| self.cluster.lead_of(top)).map_or(0, |lead| lead.as_secs())
    }

    async fn save_clock(&self, record: ClockRecord) -> bool {
        let file = self.cluster.clocks.watch.file.clone();
        let saved = self.cluster.tasks.spawn_blocking("save clock", move || file.write(&record));
        let Ok(saved) = saved.await else { return false };
        saved
            .inspect_err(|problem| tracing::debug!(%problem, "cannot save the file `clock`"))
            .is_ok()
    }

    /// Ends the wait after a jump. The other nodes follow at their next comparison, because this one confirms their time.
    ///
    /// # Errors
    /// The clocks of the nodes disagree, so the request is ambiguous.
    #[boxed]
    pub async fn trust_clock(&self) -> Result<TrustClockResponse, ApiError> {
        if let Some(obstacle) = self.cluster.clocks.obstacle() {
            return Err(ApiError::validation(format!("No time is trusted: {}", obstacle.reason)));
        }
        let now_millis = self.cluster.now_millis();
        self.cluster.trust_time(now_millis);
        tracing::warn!(now_millis, "an administrator has confirmed the time");
        Ok(TrustClockResponse { now_millis })
    }
}
