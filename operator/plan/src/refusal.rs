//! Decides what an error of the database means. It is terminal only if the object's manifest must change.
//!
//! Storage nodes answer with a ValidationException for a wrong request, and also while they lack a setting, such as a backup store.
//! Only the words differ, so the state of the `StorageCluster` decides.

use std::time::Duration;

use jiff::Timestamp;

use super::{
    Health, grace,
    table::{LATER, MUCH_LATER},
};
use crate::{
    crd::{
        Reason, StorageCluster,
        condition::{BACKUPS_DEGRADED, DEGRADED, PROGRESSING, READY, find},
    },
    service_error::ServiceError,
};

/// What a request depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// Values of the manifest that only the database can check.
    Manifest,
    /// The backup store. The API server has checked all that the manifest contributes.
    Store,
    /// Both, as a restore does.
    ManifestAndStore,
    /// A key of Vault or KMS. The cluster may lack the service, or the service the key.
    KeyService,
}

/// The health after a request to `cluster` has failed. `planned` is the health after its success.
pub fn health(
    planned: &Health,
    error: &ServiceError,
    needs: Needs,
    cluster: Option<&StorageCluster>,
    now: Timestamp,
) -> Health {
    let available = matches!(planned, Health::Progressing { available: true, .. });
    let recoverable = |reason, message| Health::Recoverable { available, reason, message };
    let (ServiceError::Refused { .. }, Some(cluster)) = (error, cluster) else {
        return recoverable(Reason::StorageUnreachable, error.to_string());
    };
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let status = cluster.status.as_ref();
    let holds = |kind| find(&status?.conditions, kind).filter(|found| found.is_true());
    let is_invalid = error.is("ValidationException");
    let needs_store = matches!(needs, Needs::Store | Needs::ManifestAndStore);
    if is_invalid && needs_store && cluster.spec.backup.is_none() {
        return recoverable(
            Reason::NoBackupStore,
            format!("StorageCluster {name} has no spec.backup: {error}"),
        );
    }
    let is_changing = holds(PROGRESSING).is_some()
        || status.and_then(|status| status.observed_generation) != cluster.metadata.generation;
    // After their last restart the nodes still compare their stores.
    let is_settling =
        is_invalid && needs_store && holds(READY).is_some_and(|ready| grace::is_recent(ready, now));
    if is_changing || is_settling {
        let message = format!(
            "waiting until StorageCluster {name} has been changed; until then it answers {error}"
        );
        return Health::Progressing {
            available,
            reason: Reason::WaitingForStorageCluster,
            message,
        };
    }
    let is_well = holds(DEGRADED).is_none() && !(needs_store && holds(BACKUPS_DEGRADED).is_some());
    if is_invalid && is_well && matches!(needs, Needs::Manifest | Needs::ManifestAndStore) {
        return Health::Terminal {
            available,
            reason: Reason::ValueRefused,
            message: error.to_string(),
        };
    }
    recoverable(Reason::Refused, error.to_string())
}

/// When to repeat a refused request that is noted in the status each time.
pub fn pause(health: &Health) -> Duration {
    if health.is_degraded() { MUCH_LATER } else { LATER }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::crd::condition::{Condition, merge};

    #[test]
    fn a_refusal_is_terminal_only_if_the_cluster_is_not_to_blame() {
        let (reason, message) = (Reason::Refused, String::new);
        let well = Health::Synced.conditions();
        let rolling =
            Health::Progressing { available: true, reason, message: message() }.conditions();
        let unwell =
            Health::Recoverable { available: true, reason, message: message() }.conditions();
        let warned = [well.clone(), vec![Condition::new(BACKUPS_DEGRADED, true, "", "")]].concat();
        let error =
            ServiceError::Refused { code: "ValidationException".into(), message: message() };
        let (terminal, recoverable, waits) = ("ACK.Terminal", "ACK.Recoverable", PROGRESSING);
        for (needs, conditions, observed, seconds, expected) in [
            (Needs::Manifest, &well, 2, 0, terminal),
            (Needs::Manifest, &well, 1, 99, waits),
            (Needs::Manifest, &rolling, 2, 99, waits),
            (Needs::Manifest, &unwell, 2, 99, recoverable),
            (Needs::Manifest, &warned, 2, 99, terminal),
            (Needs::ManifestAndStore, &well, 2, 99, terminal),
            (Needs::ManifestAndStore, &well, 2, 30, waits),
            (Needs::ManifestAndStore, &warned, 2, 99, recoverable),
            (Needs::Store, &well, 2, 99, recoverable),
            (Needs::KeyService, &well, 2, 99, recoverable),
        ] {
            let mut cluster: StorageCluster = from_value(json!({
                "metadata": {"generation": 2}, "spec": {"backup": {"destination": "s3://b"}},
            }))
            .unwrap();
            let status = cluster.status.get_or_insert_default();
            status.observed_generation = Some(observed);
            status.conditions = merge(&[], conditions.clone(), None, Timestamp::UNIX_EPOCH);
            let now = Timestamp::from_second(seconds).unwrap();
            let found = health(&Health::Synced, &error, needs, Some(&cluster), now);
            let holds = find(&found.conditions(), expected).unwrap().is_true();
            assert!(holds, "{needs:?} after {seconds} s is not {expected}: {found:?}");
        }
    }
}
