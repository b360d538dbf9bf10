//! Turns the plan of a `Backup` and the outcome of its step into the report.

use jiff::Timestamp;

use super::{BackupObservation, BackupPlan, BackupStep, ServiceBackup, accepted, described};
use crate::{
    Report,
    crd::{StorageCluster, backup::BackupStatus},
    refusal::{self, Needs},
    service_error::ServiceError,
    table::{LATER, SOON},
};

/// How the step of a [`BackupPlan`] has ended.
#[derive(Debug)]
pub enum Outcome {
    /// It has succeeded.
    Done,
    /// The database has begun this backup.
    Created(Box<ServiceBackup>),
    /// The database has refused the step, or has not answered.
    Failed(ServiceError),
}

/// Returns the report after the step of `plan`. `cluster` is the backup's storage cluster, if that serves.
pub fn conclude(
    observed: &BackupObservation,
    plan: &BackupPlan,
    outcome: Outcome,
    cluster: Option<&StorageCluster>,
    now: Timestamp,
) -> Report<BackupStatus> {
    match outcome {
        Outcome::Done if matches!(plan.step, BackupStep::Restore { .. }) => {
            Report { status: accepted(plan.status.clone()), ..expected(plan) }
        }
        Outcome::Done => expected(plan),
        // The next reconcile takes the next step, because its note has to be written first.
        Outcome::Created(created) => {
            Report { again: Some(SOON), ..expected(&described(observed, &created)) }
        }
        Outcome::Failed(error) => failed(plan, &error, cluster, now),
    }
}

fn expected(plan: &BackupPlan) -> Report<BackupStatus> {
    let BackupPlan { status, health, events, again, .. } = plan.clone();
    Report { status, health, events, again }
}

fn failed(
    plan: &BackupPlan,
    error: &ServiceError,
    cluster: Option<&StorageCluster>,
    now: Timestamp,
) -> Report<BackupStatus> {
    let health = refusal::health(&plan.health, error, Needs::Store, cluster, now);
    let is_refused = matches!(error, ServiceError::Refused { .. });
    let mut status = plan.status.clone();
    if let Some(stator) = status.stator.as_mut()
        && is_refused
        && plan.step == BackupStep::Create
    {
        // Nothing was made, so nobody has to look for it.
        stator.requested_at = None;
    }
    let again = Some(if is_refused { refusal::pause(&health) } else { LATER });
    Report { status, health, events: Vec::new(), again }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Health;

    #[test]
    fn a_refused_request_is_not_looked_for() {
        let mut status = BackupStatus::default();
        let stator = status.stator.get_or_insert_default();
        stator.requested_at = Some("2026-01-01T00:00:00Z".to_owned());
        let plan = BackupPlan {
            step: BackupStep::Create,
            health: Health::Synced,
            status,
            events: Vec::new(),
            again: None,
        };
        let after = |error: &ServiceError| failed(&plan, error, None, Timestamp::UNIX_EPOCH).status;
        let code = "TableNotFoundException".to_owned();
        let no = ServiceError::Refused { code, message: "no such table".to_owned() };
        assert_eq!(after(&no).stator.unwrap().requested_at, None);
        assert_eq!(after(&ServiceError::Unreachable("timeout".to_owned())), plan.status);
    }
}
