//! Lets one cluster at a time restart its pods for a change that its own spec has not asked for, such as an upgrade of the operator.
//!
//! A cluster keeps its turn only while it is `Progressing`. So one that is stuck holds up the others until its progress deadline.

use jiff::{SignedDuration, Timestamp};
use kube::api::ObjectMeta;
use parking_lot::Mutex;

use crate::{crd::Reason, plan::Health};

/// A cluster that rolls is reconciled every few seconds. One that has been silent for so long is deleted, paused or failing.
const TURN_EXPIRES_AFTER: SignedDuration = SignedDuration::from_secs(60);

/// The cluster whose turn it is, and when it last said so.
#[derive(Default)]
pub(super) struct Upgrades(Mutex<Option<(String, Timestamp)>>);

impl Upgrades {
    /// Takes the turn for a cluster that serves. Returns its health if it has to wait.
    pub(super) fn wait(&self, kind: &str, cluster: &ObjectMeta, now: Timestamp) -> Option<Health> {
        let (own, mut turn) = (name(kind, cluster), self.0.lock());
        let is_taken = turn.as_ref().is_some_and(|(holder, time)| {
            *holder != own && now.duration_since(*time).abs() < TURN_EXPIRES_AFTER
        });
        if !is_taken {
            *turn = Some((own, now));
        }
        // The other cluster may belong to another team, so the message does not name it.
        is_taken.then(|| Health::Progressing {
            available: true,
            reason: Reason::WaitingForUpgrade,
            message: "the pods restart when another cluster has finished its rolling update"
                .to_owned(),
        })
    }

    /// Renews the turn of a cluster that still rolls, and ends that of any other.
    pub(super) fn note(&self, kind: &str, cluster: &ObjectMeta, health: &Health, now: Timestamp) {
        let (own, mut turn) = (name(kind, cluster), self.0.lock());
        if turn.as_ref().is_some_and(|(holder, _)| *holder == own) {
            let rolls = matches!(health, Health::Progressing { reason: Reason::RollingUpdate, .. });
            *turn = rolls.then_some((own, now));
        }
    }
}

fn name(kind: &str, cluster: &ObjectMeta) -> String {
    let [namespace, name] =
        [&cluster.namespace, &cluster.name].map(|it| it.as_deref().unwrap_or_default());
    format!("{kind}/{namespace}/{name}")
}
