//! Keeps point-in-time recovery correct while groups have timestamps in the future, because a clock was ahead (ADR 0050).
//!
//! Such a group gives all writes nearly the same timestamp until the real time has caught up. Two things follow:
//!
//! - A restore ends at a whole second that all groups have closed. So the meta leader periodically advances all archived groups
//!   to the next second, and the latest restorable time keeps covering the archived writes.
//! - Timestamps no longer tell when a write was made. The store records that period as *blurred*, and no restore may name a time in it.

use std::time::Duration;

use futures::future::join_all;
use stator_backup_files::manifest::{Blur, ClockManifest, load, write};
use stator_backup_files::{BackupStore, FileError, StoreError};
use stator_catalog::Table;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_group::faults::{self, Fault};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_model::operations::stream_label;
use stator_replication::GroupId;
use stator_types::Hlc;
use stator_volume::clock_jumps::Jump;
use tokio::time::{Instant, timeout};

use super::Backups;
use super::archives::archived_groups;
use super::lineage::groups_for_store;
use super::retry::JobError;

/// The file in the folder of a history.
const PATH: &str = "clock.json";
/// The largest jump that can go unnoticed when a node starts.
const UNNOTICED_MILLIS_MAX: u64 = 60 * 60 * 1_000;
/// A safety margin that exceeds the interval between two checks of the groups' clocks.
const MARGIN_MILLIS: u64 = 30_000;
/// How long describe requests use the cached file, and the timeout for reading it again.
const READ_EVERY: Duration = Duration::from_secs(60);
const READ_WITHIN: Duration = Duration::from_secs(1);

impl Backups {
    /// Checks the clocks of the archived groups once, and advances the groups if one is in the future. The meta leader runs this.
    pub(super) async fn follow_future_groups(&self) -> Result<(), JobError> {
        let groups = Vec::from_iter(archived_groups(&self.cluster.catalog.current()));
        // A group without a leader takes no writes, and stops the recovery window anyway.
        let Ok(top) = self.archive.timestamp_after_writes(&groups).await else { return Ok(()) };
        let Some(blur) = self.present_blur(top) else { return Ok(()) };
        let next_second = Hlc::of_millis((top.millis() / 1_000 + 1) * 1_000);
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let advance =
            |group: &GroupId| self.archive.archive_progress(*group, next_second, deadline);
        join_all(Vec::from_iter(groups.iter().map(advance))).await;

        let store = self.archive.standing_permit().await?.store;
        let mut known = blurs_in(&store).await?;
        if add(&mut known, blur, top.millis()) {
            tracing::warn!(
                from = stream_label(blur.from_millis),
                until = stream_label(blur.until_millis),
                "timestamps lie in the future; tables cannot be restored to chosen times in this period"
            );
            let file = write(&ClockManifest { blurs: known.clone() });
            self.archive.put_in(&store, PATH, file).await?;
        }
        *self.store_work.blurs.lock() = Some((known, Instant::now()));
        Ok(())
    }

    /// Returns the blurred period that the group timestamp `top` implies; `None` unless `top` lies in the future.
    pub(super) fn present_blur(&self, top: Hlc) -> Option<Blur> {
        self.cluster.lead_of(top).filter(|_| !faults::has(Fault::FutureIgnored))?;
        let jump = self.cluster.clock_record().last_jump;
        Some(blur(self.cluster.now_millis(), top.millis(), jump))
    }

    /// Returns a time at or after that of every acknowledged write of `table`: the present, unless a group's clock is ahead.
    #[boxed]
    pub async fn newest_millis(&self, table: &Table) -> u64 {
        let groups = Vec::from_iter(groups_for_store(table));
        let top = self.archive.timestamp_after_writes(&groups).await.unwrap_or_default();
        let now = self.cluster.now_millis();
        if faults::has(Fault::FutureIgnored) { now } else { now.max(top.millis()) }
    }

    /// Returns the blurred periods. They are cached for a minute, or longer if the store does not answer.
    pub(super) async fn recent_blurs(&self) -> Vec<Blur> {
        let known = self.store_work.blurs.lock().clone();
        if let Some((blurs, _)) = known.clone().filter(|(_, at)| at.elapsed() < READ_EVERY) {
            return blurs;
        }
        let read = timeout(READ_WITHIN, self.read_blurs()).await.ok().and_then(Result::ok);
        let blurs = read.or_else(|| known.map(|(blurs, _)| blurs)).unwrap_or_default();
        *self.store_work.blurs.lock() = Some((blurs.clone(), Instant::now()));
        blurs
    }

    async fn read_blurs(&self) -> Result<Vec<Blur>, FileError> {
        blurs_in(&self.archive.history_store(&self.cluster.catalog.current())?).await
    }

    /// Refuses a time, in milliseconds, at which the state of `table` is unknown. `newest_millis` is [`Self::newest_millis`].
    ///
    /// # Errors
    /// A `ValidationException` that names the period, or a 503 if the store does not answer.
    #[boxed]
    pub async fn refuse_blurred(&self, millis: u64, newest_millis: u64) -> Result<(), ApiError> {
        let read = timeout(REQUEST_TIMEOUT, self.read_blurs()).await.ok().and_then(Result::ok);
        let mut blurs =
            read.ok_or_else(|| ApiError::unavailable("The backup store does not answer"))?;
        blurs.extend(self.present_blur(Hlc::of_millis(newest_millis)));
        refuse_within(&blurs, millis)
    }
}

/// Returns the blurred periods of a history.
pub(super) async fn blurs_in(store: &BackupStore) -> Result<Vec<Blur>, FileError> {
    match load::<ClockManifest>(store, PATH).await {
        Ok(manifest) => Ok(manifest.blurs),
        Err(FileError::Store(StoreError::Missing { .. })) => Ok(Vec::new()),
        Err(problem) => Err(problem),
    }
}

/// Refuses a time whose second reaches into one of `blurs`.
pub(super) fn refuse_within(blurs: &[Blur], millis: u64) -> Result<(), ApiError> {
    let last = millis / 1_000 * 1_000 + 999;
    let Some(blur) =
        blurs.iter().find(|blur| blur.from_millis <= last && millis < blur.until_millis)
    else {
        return Ok(());
    };
    Err(ApiError::validation(explain(blur)))
}

/// Returns the message that names a blurred period, and the times that can be restored instead.
pub(super) fn explain(blur: &Blur) -> String {
    format!(
        "A clock was ahead, so the times from {} to {} UTC cannot be told apart. Choose an earlier time, or the latest restorable time",
        stream_label(blur.from_millis),
        stream_label(blur.until_millis)
    )
}

/// Returns the period in which writes got timestamps from the future, or will get them.
///
/// The period begins at the clock's last jump, if that explains how far the timestamps are ahead (the lead). Otherwise a small jump
/// went unnoticed at a start, and the period begins one lead ago, at most an hour. Its end adds 10% of the lead, because the
/// groups are advanced meanwhile.
fn blur(now_millis: u64, top_millis: u64, jump: Option<Jump>) -> Blur {
    let lead = top_millis.saturating_sub(now_millis);
    let noticed = jump.filter(|jump| lead >= jump.by_millis / 2 && jump.from_millis <= now_millis);
    let guessed = now_millis.saturating_sub(lead.min(UNNOTICED_MILLIS_MAX) + MARGIN_MILLIS);
    // The node has looked at its clock within the second before the jump.
    let from_millis = noticed.map_or(guessed, |jump| jump.from_millis.saturating_sub(2_000));
    Blur { from_millis, until_millis: top_millis + lead / 10 + 2_000 }
}

/// Makes `known` cover `blur`, unless its last period still reaches beyond `top_millis`. Returns whether it has changed.
fn add(known: &mut Vec<Blur>, blur: Blur, top_millis: u64) -> bool {
    match known.last_mut().filter(|last| last.until_millis >= blur.from_millis) {
        Some(last) if last.until_millis > top_millis => return false,
        Some(last) => last.until_millis = blur.until_millis,
        None => known.push(blur),
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_700_000_000_000;

    #[test]
    fn the_period_begins_at_the_jump_that_explains_it() {
        let from = |lead, jump| NOW - blur(NOW, NOW + lead, jump).from_millis;
        let jump = |by_millis| Some(Jump { from_millis: NOW - 60_000, by_millis });
        assert_eq!(from(240_000, jump(300_000)), 62_000);
        assert_eq!(from(240_000, None), 270_000);
        assert_eq!(from(240_000, jump(86_400_000)), 270_000, "that jump was a long stop");
        assert_eq!(from(86_400_000, None), 3_630_000);
    }

    #[test]
    fn a_period_is_written_once_and_grows_when_the_timestamps_pass_it() {
        let mut known = Vec::new();
        let mut look = |now, top| add(&mut known, blur(NOW + now, NOW + top, None), NOW + top);
        assert_eq!(
            [look(0, 100_000), look(15_000, 101_000), look(30_000, 200_000)],
            [true, false, true]
        );
        assert!(look(9_000_000, 9_100_000));
        assert_eq!(known.len(), 2);
        assert!(refuse_within(&known, NOW + 200_000).is_err());
        assert!(refuse_within(&known, NOW + 300_000).is_ok());
    }
}
