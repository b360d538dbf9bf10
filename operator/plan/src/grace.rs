//! Gives transient problems a grace period before they set `Degraded`, the condition to alert on.
//!
//! Meanwhile the object is `Progressing` with the same reason and message. `Ready` and `Available` never wait.

use std::time::Duration;

use jiff::Timestamp;

use super::Health;
use crate::crd::{
    Reason,
    condition::{AVAILABLE, Condition, DEGRADED, find},
};

/// Longer than a pod takes to be replaced, and than a DNS cache keeps a name (30 seconds).
pub const GRACE: Duration = Duration::from_secs(60);

/// The reasons while a pod is replaced, a Service does not lead to its pods yet, or two Regions are being paired.
const OUTAGES: [Reason; 7] = [
    Reason::StorageUnreachable,
    Reason::NodeNotReady,
    Reason::Unreachable,
    Reason::WorkerNotReady,
    Reason::StatusUnknown,
    Reason::PeerUnreachable,
    Reason::WritesNotReplicated,
];
/// The reasons while objects that were applied together appear one by one. An object that was available gets no grace for them.
const ABSENCES: [Reason; 4] = [
    Reason::StorageClusterNotFound,
    Reason::TableNotFound,
    Reason::NoTables,
    Reason::WaitingForBackup,
];

/// Whether `health` is a trouble that may still end by itself. `before` are the object's last conditions.
///
/// An object that is degraded stays so, also for an operator that has just started.
pub fn may_pass(health: &Health, before: &[Condition]) -> bool {
    let Health::Recoverable { reason, .. } = health else { return false };
    let was = |kind| find(before, kind).is_some_and(Condition::is_true);
    !was(DEGRADED) && (OUTAGES.contains(reason) || (ABSENCES.contains(reason) && !was(AVAILABLE)))
}

/// The health to report for a trouble that [`may_pass`], and has lasted so long.
pub fn judge(health: Health, lasts: Duration) -> Health {
    match health {
        Health::Recoverable { available, reason, message } if lasts < GRACE => {
            Health::Progressing { available, reason, message }
        }
        health => health,
    }
}

/// The least time until an object with this `health` is checked again: a quarter of the time for which it has been degraded.
///
/// So retries become exponentially rarer, also across a restart of the operator. A change of the object causes a check at once.
pub fn backoff(health: &Health, before: &[Condition], now: Timestamp) -> Duration {
    let degraded = find(before, DEGRADED).filter(|it| it.is_true() && health.is_degraded());
    let since = degraded.and_then(|it| it.last_transition_time.as_deref()?.parse().ok());
    since.map_or(Duration::ZERO, |since| now.duration_since(since).unsigned_abs() / 4)
}

/// Whether the condition has had its status for less than [`GRACE`].
pub fn is_recent(condition: &Condition, now: Timestamp) -> bool {
    let since = condition.last_transition_time.as_deref().and_then(|time| time.parse().ok());
    since.is_some_and(|since| now.duration_since(since).unsigned_abs() < GRACE)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trouble(reason: Reason) -> Health {
        Health::Recoverable { available: false, reason, message: String::new() }
    }

    #[test]
    fn only_what_ordinary_events_cause_may_pass() {
        let (served, degraded) =
            (Health::Synced.conditions(), trouble(Reason::Refused).conditions());
        for (reason, before, expected) in [
            (Reason::StorageUnreachable, served.as_slice(), true),
            (Reason::StorageUnreachable, &degraded, false),
            (Reason::StorageClusterNotFound, &[], true),
            (Reason::StorageClusterNotFound, &served, false),
            (Reason::NameTaken, &[], false),
        ] {
            assert_eq!(may_pass(&trouble(reason), before), expected, "{reason}, {before:?}");
        }
    }
}
