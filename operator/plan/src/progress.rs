//! The deadline of starts and updates. One that makes no progress for too long is reported as `Degraded`, for alerts.

use std::time::Duration;

use jiff::Timestamp;

use super::Health;
use crate::crd::{Reason, condition::Progress};

/// Longer than it takes to pull a large image, or than a node with much data needs to catch up.
const DEADLINE: Duration = Duration::from_secs(600);

/// The progress after this pass. `nodes` is the number of finished nodes, `before` the progress towards the same spec.
///
/// Only a new highest number counts as progress, so a node that comes and goes does not extend the deadline.
pub fn follow(before: Option<&Progress>, step: Reason, nodes: i64, now: Timestamp) -> Progress {
    match before {
        Some(before) if before.step == step.as_str() && before.nodes >= nodes => before.clone(),
        _ => Progress { step: step.to_string(), nodes, since: format!("{now:.0}") },
    }
}

/// Turns `Progressing` into a problem after the deadline. Any other health stays.
pub fn judge(health: Health, progress: &Progress, now: Timestamp) -> Health {
    let since: Timestamp = progress.since.parse().unwrap_or(now);
    let lasts = Duration::try_from(now.duration_since(since)).unwrap_or_default();
    match health {
        Health::Progressing { available, message, .. } if lasts >= DEADLINE => {
            Health::Recoverable {
                available,
                reason: Reason::ProgressDeadlineExceeded,
                message: format!(
                    "{} has made no progress for {} minutes: {message}",
                    progress.step,
                    DEADLINE.as_secs() / 60
                ),
            }
        }
        health => health,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_second(1_000_000 + seconds).unwrap()
    }

    fn progressing() -> Health {
        Health::Progressing { available: true, reason: Reason::Starting, message: "x".to_owned() }
    }

    fn check(progress: &Progress, seconds: i64, reason: &str) {
        let health = judge(progressing(), progress, at(seconds));
        assert_eq!(health.words().0, reason);
    }

    #[test]
    fn only_more_nodes_than_ever_are_progress() {
        let first = follow(None, Reason::Starting, 0, at(0));
        check(&first, 599, "Starting");
        check(&first, 600, "ProgressDeadlineExceeded");
        let second = follow(Some(&first), Reason::Starting, 1, at(500));
        check(&second, 700, "Starting");
        // The node goes and comes again.
        let third = follow(Some(&second), Reason::Starting, 0, at(600));
        let fourth = follow(Some(&third), Reason::Starting, 1, at(900));
        assert_eq!(fourth, second);
        check(&fourth, 1_100, "ProgressDeadlineExceeded");
        let other = follow(Some(&fourth), Reason::RollingUpdate, 0, at(1_100));
        check(&other, 1_100, "Starting");
    }

    #[test]
    fn what_is_no_progress_has_no_deadline() {
        let progress = follow(None, Reason::Starting, 0, at(0));
        assert_eq!(judge(Health::Synced, &progress, at(9_000)), Health::Synced);
    }
}
