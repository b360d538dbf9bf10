//! Turns the plan of a `StorageCluster` and the outcomes of its steps into the report.
//!
//! A plan has several steps. The controller takes them in order, and hands each outcome to [`conclude`].

use super::{
    ReturningCluster, SOON, StorageObservation, accepted, due_restore, location, unfinished,
};
use crate::{
    EventDraft, Health, Report,
    autoscaling::{Filling, RoomStep},
    crd::{
        Reason, StorageCluster, StorageClusterSpec, backup_store::ClusterRestore,
        security::TlsStage, storage_cluster::StorageClusterStatus,
    },
    guests, lineage,
    names::StorageNames,
    replacement, resize,
    service_error::ServiceError,
    table::LATER,
    tls,
};

/// The report about a `StorageCluster`.
pub type StorageReport = Report<StorageClusterStatus>;

/// How one step of a reconcile has ended.
#[derive(Debug)]
pub enum Outcome<'a> {
    /// The step was not due, or has ended as the plan expects.
    AsPlanned,
    /// The cluster is between two stages of TLS.
    Tls {
        /// The stage that the status is to show: the next one if its gate is open, else the present one.
        stage: Option<TlsStage>,
        /// What the next stage waits for.
        health: Health,
    },
    /// The step of a rolling update has met an obstacle. These words continue the plan's message.
    RolloutObstacle(String),
    /// What the backup store says about the cluster's predecessors.
    Lineage(lineage::Finding),
    /// The restore was not requested, because its time cannot be read.
    InvalidRestoreTime,
    /// The answer to the request to restore a lost cluster.
    Restore(&'a ClusterRestore, Result<ReturningCluster, ServiceError>),
    /// The answer to the request to replace this node: `false` if the release of the storage nodes cannot do that.
    Replacement(&'a str, Result<bool, ServiceError>),
    /// The state of the volumes.
    Volumes {
        /// The size that all have reached.
        size: String,
        /// How their growth stands, if the spec asks for more.
        growth: Option<Health>,
    },
    /// A disk is filling, and the controller has taken this step against it.
    Filling(Filling<'a>, &'a StorageClusterSpec, RoomStep),
    /// The answer to the request that this node leave the cluster.
    Removal(&'a str, Result<(), ServiceError>),
    /// The pod of this node is deleted, because the node is no member.
    Cleared(&'a str),
    /// The names of all tables, from which follows which guests are admitted. An error says why they are unknown.
    Tables(Result<Vec<String>, String>),
    /// The table prefixes that the storage nodes have just accepted, or `None` if theirs were correct.
    /// An error says why sending the prefixes or the session key has failed.
    Enforcement(Result<Option<Vec<String>>, String>),
}

impl StorageReport {
    /// Whether nothing is to do or to wait for until something changes.
    pub fn is_settled(&self) -> bool {
        let lineage = self.status.lineage.as_ref();
        self.health == Health::Synced
            && self.again.is_none()
            && lineage.is_none_or(|lineage| lineage.problem.is_none())
    }

    /// Whether no restore can still bring tables that a guest's prefix covers.
    pub fn has_its_tables(&self, cluster: &StorageCluster) -> bool {
        let next = lineage::with_status(cluster, self.status.lineage.as_ref());
        due_restore(&next).is_none() && !lineage::is_held(&next)
    }

    /// Reports `health`, unless the cluster has something more important to say.
    fn add(&mut self, health: Health) {
        if self.health == Health::Synced {
            (self.health, self.again) = (health, Some(SOON));
        }
    }

    fn add_failed_request(&mut self, error: &ServiceError) {
        if let Health::Progressing { message, .. } = &mut self.health {
            *message = format!("{message}; the last request failed: {error}");
        }
    }
}

/// Returns the report after one more outcome.
pub fn conclude(
    observed: &StorageObservation,
    mut report: StorageReport,
    outcome: Outcome<'_>,
) -> StorageReport {
    let cluster = &observed.object;
    match outcome {
        Outcome::AsPlanned => (),
        Outcome::Tls { stage, health } => {
            report.status.tls = stage.map(|stage| tls::status(stage, &StorageNames::of(cluster)));
            report.add(health);
        }
        Outcome::RolloutObstacle(words) => report.health.append(&words),
        Outcome::Lineage(finding) => lineage::report(cluster, &mut report, finding),
        Outcome::InvalidRestoreTime => {
            let message = "spec.restore.restoreDateTime: is not a valid timestamp".to_owned();
            report.health =
                Health::Terminal { available: true, reason: Reason::InvalidSpec, message };
        }
        Outcome::Restore(restore, answer) => restored(observed, &mut report, restore, answer),
        Outcome::Replacement(node, answer) => replaced(observed, &mut report, node, answer),
        Outcome::Volumes { size, growth } => {
            report.status.volume_size = Some(size);
            if let Some(health) = growth {
                report.add(health);
            }
        }
        Outcome::Filling(filling, spec, step) => {
            report.again = match step {
                RoomStep::Grow { .. } | RoomStep::AddNodes { .. } => Some(SOON),
                RoomStep::Wait | RoomStep::Stuck(_) => report.again.or(Some(LATER)),
            };
            report.health = filling.health(spec, &step, report.health);
        }
        Outcome::Removal(node, Ok(())) => {
            report.status.resize = Some(resize::accepted(observed, node))
        }
        Outcome::Removal(node, Err(ServiceError::Refused { message, .. })) => {
            (report.health, report.again) = (resize::refused(node, &message), Some(LATER));
        }
        Outcome::Removal(_, Err(error)) => report.add_failed_request(&error),
        Outcome::Cleared(node) => {
            report.status.resize.take_if(|known| known.leaving.as_deref() == Some(node));
        }
        Outcome::Tables(tables) => {
            admit_guests(cluster, &mut report, tables.as_deref().map_err(String::as_str));
        }
        Outcome::Enforcement(given) => enforced(observed, &mut report, given),
    }
    report
}

fn restored(
    observed: &StorageObservation,
    report: &mut StorageReport,
    restore: &ClusterRestore,
    answer: Result<ReturningCluster, ServiceError>,
) {
    let (available, reason) = (true, Reason::RestoreRefused);
    report.again = Some(LATER);
    match answer.map(|answer| (unfinished(&answer.tables), answer.tables)) {
        Ok((Some(message), _)) => {
            report.health = Health::Recoverable { available, reason, message }
        }
        Ok((None, tables)) => {
            report.status.restore = Some(accepted(restore, &tables, observed.now));
            // From now on this is the cluster, and not the lost one.
            if let Ok(view) = &observed.cluster {
                report.status.cluster_id = Some(view.cluster_id.clone());
                report.status.backup_location =
                    location(&observed.object, &view.cluster_id, Some(view));
            }
        }
        Err(ServiceError::Refused { message, .. }) => {
            report.health = Health::Terminal { available, reason, message };
        }
        Err(error) => {
            report.health = Health::Recoverable { available, reason, message: error.to_string() };
        }
    }
}

/// Returns the Events about a restore that the storage nodes have begun. There are none if a table cannot be restored yet, because the
/// operator then asks again.
pub fn restore_events(
    observed: &StorageObservation,
    restore: &ClusterRestore,
    ReturningCluster { tables, warnings }: &ReturningCluster,
) -> Vec<EventDraft> {
    if unfinished(tables).is_some() {
        return Vec::new();
    }
    let when =
        accepted(restore, tables, observed.now).restored_to.map_or_else(String::new, |second| {
            format!(", those with point-in-time recovery to {second}")
        });
    let lost = tables.iter().filter(|table| table.problem.is_some()).count();
    let (all, from) = (tables.len(), &restore.location);
    let back = all - lost;
    let note = format!("{back} of {all} tables are being restored from {from}{when}");
    let mut events = vec![match lost {
        0 => EventDraft::normal("TablesReturn", note),
        _ => EventDraft::warning("TablesReturn", format!("{note}; status.restore has the others")),
    }];
    if !warnings.is_empty() {
        events.push(EventDraft::warning("RestoreWarnings", warnings.join("; ")));
    }
    events
}

fn replaced(
    observed: &StorageObservation,
    report: &mut StorageReport,
    node: &str,
    answer: Result<bool, ServiceError>,
) {
    let available = matches!(report.health, Health::Progressing { available: true, .. });
    let refused = |why: Option<&str>| replacement::refused(observed, node, why, available);
    match answer {
        Ok(true) => {
            let view = observed.cluster.as_ref().ok();
            report.status.replacement =
                view.map(|view| replacement::accepted(node, view, observed.now));
            return;
        }
        Ok(false) => report.health = refused(None),
        Err(ServiceError::Refused { message, .. }) => report.health = refused(Some(&message)),
        Err(error) => report.add_failed_request(&error),
    }
    report.again = Some(LATER);
}

fn admit_guests(
    cluster: &StorageCluster,
    report: &mut StorageReport,
    tables: Result<&[String], &str>,
) {
    let all = guests::admission(cluster, tables);
    let admitted = all.iter().filter(|guest| guest.problem.is_none()).count();
    report.status.admitted_guests = i64::try_from(admitted).ok().filter(|_| !all.is_empty());
    if report.health == Health::Synced {
        report.health = match (tables, guests::health(&all)) {
            (Err(why), health) if health != Health::Synced => {
                let message = format!("spec.guests cannot be checked yet: {why}");
                report.again = Some(LATER);
                Health::Progressing { available: true, reason: Reason::Updating, message }
            }
            (_, health) => health,
        };
    }
    report.status.guests = all;
}

fn enforced(
    observed: &StorageObservation,
    report: &mut StorageReport,
    given: Result<Option<Vec<String>>, String>,
) {
    match given {
        Ok(Some(prefixes)) => report.status.enforced_prefixes = prefixes,
        Ok(None) => (),
        Err(why) => {
            let message = format!("the storage nodes cannot be told about spec.guests yet: {why}");
            report.add(Health::Progressing { available: true, reason: Reason::Updating, message });
        }
    }
    let view = observed.cluster.as_ref().ok().filter(|_| report.health == Health::Synced);
    if let Some(health) = view.and_then(|it| guests::enforcement::unenforced(&observed.object, it))
    {
        report.health = health;
    }
}
