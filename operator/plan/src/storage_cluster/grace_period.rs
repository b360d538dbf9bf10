//! Tells an ordinary event from one that somebody must look at, by how long it lasts.
//!
//! The conditions `Ready` and `Available` keep the times, so a new operator goes on counting.

use jiff::SignedDuration;
use stator_admin_api::NodeState;

use super::{Health, StorageObservation};
use crate::crd::{
    Reason,
    condition::{AVAILABLE, READY, find},
    storage_cluster::UnwellNode,
};

/// How long one node may be absent: enough for its pod to be created again and to catch up.
const RESTART: SignedDuration = SignedDuration::from_mins(2);

/// How long requests may fail: enough for several elections.
const ELECTION: SignedDuration = SignedDuration::from_secs(15);

/// Whether the trouble may be the brief restart of one node. A node without a vote does not come back by waiting.
pub(super) fn is_brief(
    observed: &StorageObservation,
    unwell: &[UnwellNode],
    available: bool,
) -> bool {
    let may_return = match unwell {
        [] => true,
        [node] => observed.present.len() > 1 && node.state != NodeState::NotVoting.to_string(),
        _ => false,
    };
    may_return
        && false_for(observed, READY) < RESTART
        && (available || false_for(observed, AVAILABLE) < ELECTION)
}

/// Turns a planned change into a problem once clients have not got through for longer than an election.
pub(super) fn judge_outage(observed: &StorageObservation, health: Health) -> Health {
    match health {
        Health::Progressing { available: false, reason, message }
            if ![Reason::Starting, Reason::Waking].contains(&reason)
                && false_for(observed, AVAILABLE) >= ELECTION =>
        {
            let message = format!("requests fail during {reason}: {message}");
            Health::Recoverable { available: false, reason: Reason::Unavailable, message }
        }
        health => health,
    }
}

/// For how long a condition has been false. Zero if it was true in the last pass.
fn false_for(observed: &StorageObservation, kind: &str) -> SignedDuration {
    let condition =
        observed.object.status.as_ref().and_then(|status| find(&status.conditions, kind));
    let condition = condition.filter(|condition| !condition.is_true());
    let since =
        condition.and_then(|condition| condition.last_transition_time.as_ref()?.parse().ok());
    since.map_or(SignedDuration::ZERO, |since| observed.now.duration_since(since))
}
