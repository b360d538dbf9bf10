//! Replays until the user says that the writers have stopped, and then checks it: the stream must stay silent from before a
//! comparison without differences until after it.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use stator_client::CallError;
use tokio::sync::watch;
use tokio::time::sleep;

use super::compare::{Comparison, Verdict};
use super::entries::{FINISH, Finish};
use super::replay::{Activity, Replayer, reading};
use super::{Job, Phase};
use crate::reader::Status;

const POLL_PERIOD: Duration = Duration::from_millis(500);
/// Up to this lag the writers may stop: their pause is then hardly longer than the comparison.
const SMALL_LAG_MILLIS: u64 = 5_000;
/// A change that is this much younger than the request to finish shows a writer, unless the source's clock is ahead.
const CLOCK_TOLERANCE: SignedDuration = SignedDuration::from_secs(3);
/// A record appears in Amazon's streams up to a second after its write.
const STREAM_DELAY: SignedDuration = SignedDuration::from_secs(1);
/// The reader publishes its status about every two seconds.
const STATUS_AGE_MAX: SignedDuration = SignedDuration::from_secs(15);
/// How much older than its status a measurement of the lag may be.
const LAG_AGE_MAX: SignedDuration = SignedDuration::from_secs(5);

const SOURCE_IS_WRITTEN: &str =
    "the source's writers have not stopped: stop them, then finish the migration again";
const TARGET_IS_WRITTEN: &str = "something else writes to the target table: stop it, then finish \
    the migration again. The comparison will undo what it has written";

/// The source's settings that the target gets only at the switch.
pub(super) struct Settings {
    ttl_attribute: Option<String>,
}

struct Switch<'j> {
    job: &'j Job<'j>,
    status: watch::Receiver<Option<Status>>,
    activity: watch::Receiver<Activity>,
}

/// Returns when the target equals the source, and the replay has stopped.
pub(super) async fn run(job: &Job<'_>) -> Result<Settings> {
    job.migration.report(Phase::Replaying, None);
    let replayer = Arc::new(Replayer::new(job));
    let (sender, status) = watch::channel(None);
    let switch = Switch { job, status, activity: replayer.activity.subscribe() };
    let work = async {
        tokio::select! {
            biased;
            never = switch.show_lag() => match never {},
            settings = Box::pin(switch.verify()) => settings,
        }
    };
    reading(job, replayer, sender, Box::pin(work)).await
}

/// Turns on TTL and point-in-time recovery, if the source has them. Returns notes on what was not possible.
pub(super) async fn apply(job: &Job<'_>, settings: &Settings) -> Result<Vec<String>> {
    let Job { source, target, .. } = job;
    Box::pin(job.check_tables()).await?;
    job.lease.held().await;
    if let Some(attribute) = &settings.ttl_attribute
        && target.ttl_attribute().await?.as_ref() != Some(attribute)
    {
        let ttl = json!({"Enabled": true, "AttributeName": attribute});
        let request = json!({"TableName": target.name, "TimeToLiveSpecification": ttl});
        target.call::<Value>("UpdateTimeToLive", &request).await?;
    }
    let recovery = async {
        let request = json!({"TableName": source.name});
        let answer: Value = source.client.read("DescribeContinuousBackups", &request).await?;
        let Some(recovery) = recovery_like(&answer) else { return Ok(()) };
        let request =
            json!({"TableName": target.name, "PointInTimeRecoverySpecification": recovery});
        target.client.read::<Value>("UpdateContinuousBackups", &request).await.map(drop)
    };
    // The writers are waiting, and the user can turn it on later.
    let outcome: Result<(), CallError> = Box::pin(recovery).await;
    let note = |error| format!("not carried over: point-in-time recovery ({error})");
    Ok(outcome.err().map(note).into_iter().collect())
}

impl Switch<'_> {
    async fn show_lag(&self) -> Infallible {
        let migration = self.job.migration;
        loop {
            let lag_millis = measured_lag(self.status.borrow().as_ref(), migration.now());
            migration.progress.send_modify(|progress| {
                progress.lag_millis = lag_millis;
                if matches!(progress.phase, Phase::Replaying | Phase::ReadyToSwitch) {
                    let is_ready = lag_millis.is_some_and(|lag| lag <= SMALL_LAG_MILLIS);
                    progress.phase = if is_ready { Phase::ReadyToSwitch } else { Phase::Replaying };
                }
            });
            sleep(POLL_PERIOD).await;
        }
    }

    async fn verify(&self) -> Result<Settings> {
        let migration = self.job.migration;
        loop {
            let entry = migration.state.get::<Finish>(FINISH).await?;
            let message = match entry.as_ref().map(|entry| (&entry.value, &entry.version)) {
                None => None,
                Some((Finish::Withdrawn { reason }, _)) => Some(reason.clone()),
                Some((Finish::Requested { at }, version)) => {
                    let settings =
                        Settings { ttl_attribute: self.job.source.ttl_attribute().await? };
                    let Some(reason) = Box::pin(self.objection(&settings, *at)).await? else {
                        return Ok(settings);
                    };
                    let withdrawn = Finish::Withdrawn { reason: reason.to_owned() };
                    // If the user has asked again meanwhile, that request stands.
                    migration.state.swap(FINISH, Some(version), &withdrawn).await?;
                    migration.report(Phase::Replaying, Some(reason.to_owned()));
                    continue;
                }
            };
            let message = self.recent_error().or(message);
            migration.progress.send_modify(|progress| progress.message = message);
            sleep(POLL_PERIOD).await;
        }
    }

    /// Why the application may not move yet.
    async fn objection(
        &self,
        settings: &Settings,
        requested_at: Timestamp,
    ) -> Result<Option<&'static str>> {
        let mut activity = self.activity.clone();
        // While writers go on, the stream may never be drained.
        let late = Some(requested_at.checked_add(CLOCK_TOLERANCE)?);
        let written_late = async { activity.wait_for(|now| now.written_at > late).await.map(drop) };
        tokio::select! {
            biased;
            _ = written_late => return Ok(Some(SOURCE_IS_WRITTEN)),
            drained = self.drain() => drained?,
        }
        let writes = activity.borrow().writes;
        let written = async { activity.wait_for(|now| now.writes != writes).await.map(drop) };
        let compared = async {
            self.job.migration.report(Phase::Comparing, None);
            let ttl_attribute = settings.ttl_attribute.clone();
            let verdict = Comparison::new(self.job, ttl_attribute, &self.activity).run().await?;
            self.drain().await?;
            anyhow::Ok(verdict)
        };
        let verdict = tokio::select! {
            biased;
            _ = written => return Ok(Some(SOURCE_IS_WRITTEN)),
            verdict = Box::pin(compared) => verdict?,
        };
        Ok(match verdict {
            _ if self.activity.borrow().writes != writes => Some(SOURCE_IS_WRITTEN),
            Verdict::Equal => None,
            Verdict::TargetIsWritten => Some(TARGET_IS_WRITTEN),
        })
    }

    /// Waits until every write that the source has acknowledged by now is in the target.
    async fn drain(&self) -> Result<()> {
        let migration = self.job.migration;
        let goal = migration.now().checked_add(STREAM_DELAY)?;
        let steps = self.activity.borrow().steps;
        loop {
            let has_records = self.activity.borrow().steps != steps;
            if self.status.borrow().as_ref().is_some_and(|it| has_passed(it, goal, has_records)) {
                return Ok(());
            }
            migration.report(Phase::Comparing, self.recent_error());
            sleep(POLL_PERIOD / 10).await;
        }
    }

    fn recent_error(&self) -> Option<String> {
        let error = self.status.borrow().as_ref()?.last_error.clone()?;
        let age = self.job.migration.now().duration_since(error.at);
        (age < SignedDuration::from_mins(1))
            .then(|| format!("the replay failed: {}", error.message))
    }
}

/// Whether the replay has applied the records from before `goal`. While TTL deletes, the reader may never find the stream empty,
/// and the lag has to show it. An error here costs a repair, because the comparison reads the tables themselves.
fn has_passed(status: &Status, goal: Timestamp, has_records: bool) -> bool {
    let passed_millis = status.updated_at.duration_since(goal).as_millis();
    let is_ahead = |lag: u64| passed_millis >= i128::from(lag) + LAG_AGE_MAX.as_millis();
    status.caught_up_at.is_some_and(|at| at >= goal)
        || (has_records && status.lag_millis.is_some_and(is_ahead))
}

fn measured_lag(status: Option<&Status>, now: Timestamp) -> Option<u64> {
    status.filter(|status| now.duration_since(status.updated_at) <= STATUS_AGE_MAX)?.lag_millis
}

/// The specification for the target, from the source's answer to DescribeContinuousBackups.
fn recovery_like(answer: &Value) -> Option<Value> {
    let recovery =
        answer.pointer("/ContinuousBackupsDescription/PointInTimeRecoveryDescription")?;
    let is_on = recovery.get("PointInTimeRecoveryStatus")? == "ENABLED";
    is_on.then(|| match recovery.get("RecoveryPeriodInDays") {
        Some(days) => json!({"PointInTimeRecoveryEnabled": true, "RecoveryPeriodInDays": days}),
        None => json!({"PointInTimeRecoveryEnabled": true}),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With a lag of 7 ms at second 0.
    fn status() -> Status {
        serde_json::from_value(json!({
            "table": "t", "streamArn": "s", "updatedAt": "1970-01-01T00:00:00Z", "paused": false,
            "workers": 1, "shards": 1, "lagMillis": 7, "counts": {}, "blocked": [],
        }))
        .unwrap()
    }

    #[test]
    fn a_stream_that_is_never_empty_is_drained_by_its_lag() {
        let at = |second| Timestamp::from_second(second).unwrap();
        assert!(has_passed(&status(), at(-6), true));
        assert!(!has_passed(&status(), at(-5), true));
        assert!(!has_passed(&status(), at(-6), false));
        assert!(!has_passed(&Status { lag_millis: None, ..status() }, at(-6), true));
        let caught_up = Status { caught_up_at: Some(at(-1)), ..status() };
        assert_eq!([-1, 0].map(|goal| has_passed(&caught_up, at(goal), false)), [true, false]);
    }

    #[test]
    fn an_old_status_measures_no_lag() {
        let at = |second| measured_lag(Some(&status()), Timestamp::from_second(second).unwrap());
        assert_eq!([at(15), at(16)], [Some(7), None]);
    }

    #[test]
    fn recovery_is_carried_over_with_its_period() {
        let like = |status| {
            let recovery = json!({"PointInTimeRecoveryStatus": status, "RecoveryPeriodInDays": 7});
            recovery_like(
                &json!({"ContinuousBackupsDescription": {"PointInTimeRecoveryDescription": recovery}}),
            )
        };
        let expected = json!({"PointInTimeRecoveryEnabled": true, "RecoveryPeriodInDays": 7});
        assert_eq!([like("ENABLED"), like("DISABLED")], [Some(expected), None]);
    }
}
