//! The status of a `Trigger`.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::Deserialize;

use super::{Observation, Report, UNKNOWN, lag_seconds, problem};
use crate::{
    EventDraft, Health,
    crd::{
        Reason, Table, Trigger,
        condition::{Condition, RECORDS_EXPIRED},
        trigger::{BlockedRecord, ExpiredRecords, LastError, StreamGap, TriggerStatus},
    },
    names::WorkerNames,
};

/// The name of the workers' status entry.
pub const ENTRY: &str = "status";

const BLOCKED_MAX: usize = 10;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    paused: bool,
    lag_millis: Option<i64>,
    #[serde(default)]
    counts: BTreeMap<String, i64>,
    expired: Option<ExpiredRecords>,
    gap: Option<StreamGap>,
    discarded: Option<i64>,
    last_error: Option<LastError>,
    outage: Option<LastError>,
    #[serde(default)]
    blocked: Vec<BlockedRecord>,
}

/// The report about a `Trigger`.
#[derive(Debug)]
pub struct TriggerPlan {
    /// The status without conditions.
    pub status: TriggerStatus,
    /// The state from which the conditions follow.
    pub health: Health,
    /// An Event besides the one about a change of the health.
    pub event: Option<EventDraft>,
}

/// Returns the table if workers can read its stream.
///
/// # Errors
///
/// The health that says what is missing.
pub fn readable_table<'a>(
    trigger: &Trigger,
    table: Option<&'a Table>,
) -> Result<&'a Table, Health> {
    let name = &trigger.spec.table;
    let table = table.ok_or_else(|| {
        problem(
            Reason::TableNotFound,
            format!("spec.table: there is no Table {name} in this namespace"),
        )
    })?;
    let status = table.status.as_ref();
    if status.is_some_and(|status| status.latest_stream_arn.is_some()) {
        return Ok(table);
    }
    let stream = table.spec.stream_specification.as_ref();
    if stream.is_some_and(|stream| stream.stream_enabled == Some(true)) {
        let message = format!("Table {name} has no stream yet");
        return Err(Health::Progressing {
            available: false,
            reason: Reason::WaitingForTable,
            message,
        });
    }
    let message =
        format!("spec.table: Table {name} has no stream; set its spec.streamSpecification");
    Err(problem(Reason::StreamNotEnabled, message))
}

/// Counts and losses stay as last known. State, lag and blocked records need a recent entry.
pub fn plan(trigger: &Trigger, observed: &Observation, now: Timestamp) -> TriggerPlan {
    let before = trigger.status.clone().unwrap_or_default();
    let Report { entry, mut health, is_recent } = Report::<Entry>::new(observed, now);
    let mut status = TriggerStatus {
        conditions: Vec::new(),
        state: Some(UNKNOWN.to_owned()),
        lag_seconds: None,
        blocked: Vec::new(),
        ..before.clone()
    };
    if let Some(entry) = entry {
        if is_recent {
            health = health.worse(delivery(trigger, &entry));
            status.state = Some(if entry.paused { "Paused" } else { "Running" }.to_owned());
            status.lag_seconds = entry.lag_millis.filter(|_| !entry.paused).map(lag_seconds);
            status.blocked = entry.blocked.into_iter().take(BLOCKED_MAX).collect();
        }
        status.counts = entry.counts;
        status.last_error = entry.last_error;
        status.expired = entry.expired;
        status.gap = entry.gap;
        status.discarded = entry.discarded.filter(|records| *records > 0);
    }
    let mut event = None;
    for Loss { reason, message, is_new } in losses(trigger, &status, &before) {
        if is_new && event.is_none() {
            event = Some(EventDraft::warning(reason.as_str(), &message));
        }
        if reason == Reason::RecordsExpired {
            status.conditions.push(Condition::new(
                RECORDS_EXPIRED,
                true,
                reason.as_str(),
                &message,
            ));
        }
        if health == Health::Synced {
            health = Health::Recoverable { available: true, reason, message };
        }
    }
    TriggerPlan { status, health, event }
}

/// Changes that the target has not got.
struct Loss {
    reason: Reason,
    message: String,
    /// Whether the status before did not show it, or showed less.
    is_new: bool,
}

fn losses(trigger: &Trigger, now: &TriggerStatus, before: &TriggerStatus) -> Vec<Loss> {
    let times = |status: &TriggerStatus| status.expired.as_ref().map(|expired| expired.times);
    let expired = now.expired.as_ref().map(|expired| Loss {
        reason: Reason::RecordsExpired,
        message: format!(
            "records left the stream unread, last at {}; repair the target from the table, then a new spec.replayFrom clears this",
            expired.last_at
        ),
        is_new: times(now) > times(before),
    });
    let gap = now.gap.as_ref().map(|gap| Loss {
        reason: Reason::StreamGap,
        message: format!(
            "the table's stream was disabled, and no stream has the changes from then until {}; {}",
            gap.until,
            remedy(trigger)
        ),
        is_new: now.gap != before.gap,
    });
    // Without the number, which would make each further record an Event.
    let discarded = now.discarded.map(|_| Loss {
        reason: Reason::RecordsDiscarded,
        message: format!(
            "records were given up without a failure destination; {}",
            remedy(trigger)
        ),
        is_new: before.discarded.is_none(),
    });
    [expired, gap, discarded].into_iter().flatten().collect()
}

fn remedy(trigger: &Trigger) -> String {
    let namespace = trigger.metadata.namespace.as_deref().unwrap_or_default();
    let cluster = trigger.status.as_ref().and_then(|status| status.storage_cluster.as_ref());
    let cluster = cluster.map(|name| format!(" --cluster {name}")).unwrap_or_default();
    let name = WorkerNames::of_trigger(trigger).qualified();
    format!(
        "repair the target from the table, and run `kubectl stator -n {namespace}{cluster} trigger acknowledge {name}`"
    )
}

fn delivery(trigger: &Trigger, entry: &Entry) -> Health {
    let progressing = |reason, message: &str| Health::Progressing {
        available: true,
        reason,
        message: message.to_owned(),
    };
    match (trigger.spec.paused, entry.paused, entry.blocked.first()) {
        (true, true, _) => Health::Synced,
        (true, false, _) => progressing(Reason::Pausing, "the workers have not paused yet"),
        (false, true, _) => progressing(Reason::Resuming, "the workers are still paused"),
        (false, false, Some(blocked)) => {
            let BlockedRecord { shard_id, sequence_number, message, batch, .. } = blocked;
            let what = match batch.as_ref().filter(|batch| batch.records > 1) {
                Some(batch) => format!("a batch of {} records from", batch.records),
                None => "record".to_owned(),
            };
            let message = format!("{what} {sequence_number} holds up shard {shard_id}: {message}");
            Health::Recoverable { available: true, reason: Reason::RecordBlocked, message }
        }
        (false, false, None) => match (&entry.outage, entry.lag_millis) {
            (Some(outage), _) => problem(Reason::WorkerOutage, outage.message.clone()),
            (None, None) => progressing(Reason::Starting, "not every shard is being read yet"),
            (None, Some(_)) => Health::Synced,
        },
    }
}
