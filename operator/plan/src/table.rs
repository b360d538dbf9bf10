//! Decides the next step for a `Table`.
//!
//! It plans one step at a time, and the next reconcile reads everything again. So a reconcile is idempotent and may stop at any
//! point, and `operator apply` can use the same planner without Kubernetes.

pub mod cache;
mod conclusion;
pub mod grants;
pub mod loss;
pub mod removed;
mod restore;
mod status;

use std::time::Duration;

use stator_admin_api::GlobalTableStatus;

use super::{
    EventDraft, Health,
    absence::{Absence, Verdict},
    adoption::POLICY_ANNOTATION,
    deletion::{self, Policy},
    guests::{self, Objection},
    refusal::Needs,
    restore::RestoreSource,
    shared_settings,
    table_changes::{
        ServiceTable, TableChange, busy, managed_fields, mismatch, next_change, next_policy,
        renamed_key,
    },
    table_rules::{lacks_throughput, unsupported, violations},
    table_scaling,
};
use crate::crd::{
    Reason, StorageClusterSpec,
    table::{DEFAULT_STORAGE_CLUSTER, Table, TableRestoreStatus, TableSpec, VanishedTable},
};

pub(super) use self::status::resource_metadata;
pub use self::{
    conclusion::{Outcome, TableReport, conclude, with_replicas},
    restore::{RestoreView, is_unfinished},
    status::status,
};

/// Keeps a Table whose data is to be deleted with it until the data is gone. The name has ACK's form, with our group.
///
/// A Table that retains its data has no finalizer, since with one it could not be deleted while no operator runs.
pub const FINALIZER: &str = "finalizers.stator.dev/Table";
/// ACK: with `true` the operator only observes and changes nothing.
pub const READ_ONLY_ANNOTATION: &str = "services.k8s.aws/read-only";

/// After this time the operator checks again something that it has started.
pub const SOON: Duration = Duration::from_secs(1);
/// After this time the operator checks again something that others have to do.
pub const LATER: Duration = Duration::from_secs(5);
/// After this time it repeats a request that was refused and that it notes in the status before.
pub const MUCH_LATER: Duration = Duration::from_secs(60);

/// Everything that the decision depends on.
#[derive(Clone, Debug)]
pub struct TableObservation {
    /// The object that is reconciled.
    pub table: Table,
    /// The deletion policy in the annotation of the namespace.
    pub namespace_deletion_policy: Option<String>,
    /// The name of an older Table of this namespace and storage cluster with the same `tableName`.
    pub older_sibling: Option<String>,
    /// Set when the manifest reaches beyond what its namespace may use of a shared cluster.
    pub objection: Option<Objection>,
    /// Whether its storage cluster exists and serves.
    pub cluster: ClusterState,
    /// Set when the DaxCluster `default` is wanted and missing.
    pub default_dax: Option<Absence>,
    /// The spec for a StorageCluster `default` that the operator creates.
    pub defaults: StorageClusterSpec,
    /// Whether the operator may create that cluster.
    pub creates_default: bool,
    /// What the database says about the table.
    pub service: ServiceState,
    /// Set when the manifest has `spec.stator.restore`.
    pub restore: Option<RestoreView>,
    /// Set when the table has vanished.
    pub loss: Option<loss::LossView>,
    /// Set while the table must not be created, because the restore of a lost cluster has not brought it back.
    pub lacks_data: Option<Health>,
    /// Whether its storage cluster has `reconciliation: strict`.
    pub is_strict: bool,
    /// Set when the table has replicas.
    pub global: Option<GlobalTableStatus>,
}

/// The storage cluster of a table.
#[derive(Clone, Debug, PartialEq)]
pub enum ClusterState {
    /// The `StorageCluster` does not exist.
    Missing(Absence),
    /// It does not serve yet, for this reason.
    NotAvailable(String),
    /// It does not serve, and somebody has to look at it.
    Degraded(String),
    /// It has no pods, on purpose. This is what its tables say meanwhile.
    Hibernating(Health),
    /// The cluster serves requests.
    Available,
}

/// The table in the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceState {
    /// Unknown, because the storage cluster does not serve.
    Unknown,
    /// The database did not answer, for this reason.
    Unreachable(String),
    /// The database has no table of this name.
    Missing,
    /// The database has this table.
    Present(Box<ServiceTable>),
}

/// What the controller does next for a `Table`.
#[derive(Clone, Debug, PartialEq)]
pub enum TableStep {
    /// Only report.
    Report,
    /// Add our finalizer to the object.
    AddFinalizer,
    /// Remove our finalizer from an object that is being deleted, which ends it.
    RemoveFinalizer,
    /// Remove our finalizer from an object that stays.
    DropFinalizer,
    /// Create the StorageCluster `default`.
    MakeDefaultStorageCluster,
    /// Create the DaxCluster `default`.
    MakeDefaultDaxCluster,
    /// Call CreateTable with this spec.
    Create(Box<TableSpec>),
    /// Write the status, then restore the table.
    Restore(RestoreSource),
    /// Call UpdateTable, or the operation that the change needs.
    Update {
        /// The name of the table in the database.
        table_name: String,
        /// The one change that the call makes.
        change: TableChange,
    },
    /// Call DeleteTable.
    Delete {
        /// The name of the table in the database.
        table_name: String,
    },
}

impl TableStep {
    /// Returns what this step needs, and so what a refusal by the database can mean.
    pub fn needs(&self) -> Needs {
        match self {
            Self::Restore(_) => Needs::ManifestAndStore,
            Self::Update { change: TableChange::Recovery { enabled: true, .. }, .. } => {
                Needs::Store
            }
            Self::Create(spec) if spec.key_name().is_some() => Needs::KeyService,
            Self::Update { change: TableChange::Key(Some(_)), .. } => Needs::KeyService,
            _ => Needs::Manifest,
        }
    }
}

/// The next step, and the report about the object once it is done.
#[derive(Clone, Debug, PartialEq)]
pub struct TablePlan {
    /// What the controller does next.
    pub step: TableStep,
    /// The health if the step succeeds.
    pub health: Health,
    /// The table in the database, if it is known.
    pub service: Option<Box<ServiceTable>>,
    /// The restore that was asked for, if this plan changes what is known of it.
    pub restore: Option<TableRestoreStatus>,
    /// The loss that the status shows.
    pub lost_table: Option<VanishedTable>,
    /// Set when the manifest of a table with replicas counts as applied.
    pub shared_settings: Option<shared_settings::Hashes>,
    /// Events besides the one about a change of the health.
    pub events: Vec<EventDraft>,
    /// When to check the object again. Absent: after the usual time.
    pub again: Option<Duration>,
}

impl TablePlan {
    pub(super) fn new(step: TableStep, health: Health) -> Self {
        Self {
            step,
            health,
            service: None,
            restore: None,
            lost_table: None,
            shared_settings: None,
            events: Vec::new(),
            again: None,
        }
    }

    /// Returns the plan that only reports `health`, in place of this one.
    #[must_use]
    pub fn withheld(self, health: Health) -> Self {
        Self { step: TableStep::Report, health, again: Some(LATER), restore: None, ..self }
    }

    /// Whether the controller writes the status before the step, because the step's answer may get lost.
    ///
    /// Whoever finds a restored table later has to know that it is this object's. And once a new table exists, nothing else shows
    /// that one was lost.
    pub fn is_noted(&self) -> bool {
        match self.step {
            TableStep::Restore(_) => true,
            TableStep::Create(_) => self.lost_table.is_some(),
            _ => false,
        }
    }

    /// Whether the controller leaves the report to the next reconcile, after the step has had this outcome.
    ///
    /// An accepted DeleteTable has usually finished by then. The object then goes, and needs no status.
    pub fn defers_report(&self, outcome: &Outcome) -> bool {
        matches!((&self.step, outcome), (TableStep::Delete { .. }, Outcome::Done(_)))
    }

    pub(super) fn again(mut self, again: Duration) -> Self {
        self.again = Some(again);
        self
    }

    pub(super) fn event(mut self, event: EventDraft) -> Self {
        self.events.push(event);
        self
    }

    fn service(mut self, table: &ServiceTable) -> Self {
        self.service = Some(Box::new(table.clone()));
        self
    }
}

/// Returns the next step for a `Table`, including one that is being deleted.
pub fn plan(observed: &TableObservation) -> TablePlan {
    if observed.table.metadata.deletion_timestamp.is_some() {
        return deletion::plan(observed);
    }
    let mut plan =
        refuse(observed).unwrap_or_else(|| prepare(observed).unwrap_or_else(|| converge(observed)));
    plan.lost_table = loss::record(observed);
    let has_finalizer = has_finalizer(&observed.table);
    let needs_finalizer = deletes_data(observed) && !matches!(plan.health, Health::Terminal { .. });
    if needs_finalizer && !has_finalizer {
        // The finalizer comes before the data that it stands for.
        plan.step = TableStep::AddFinalizer;
        return plan.again(Duration::ZERO);
    }
    // These two wait until there is nothing to do for the table itself.
    if plan.step == TableStep::Report {
        if has_finalizer && !deletes_data(observed) {
            plan.step = TableStep::DropFinalizer;
        } else if default_dax_is_due(observed) {
            plan.step = TableStep::MakeDefaultDaxCluster;
        }
    }
    plan
}

/// Whether the operator deletes the table when its object is deleted.
fn deletes_data(observed: &TableObservation) -> bool {
    deletion_policy(observed) == Policy::Delete && !is_read_only(&observed.table)
}

pub(super) fn has_finalizer(table: &Table) -> bool {
    let mut finalizers = table.metadata.finalizers.iter().flatten();
    finalizers.any(|finalizer| finalizer == FINALIZER)
}

/// The operator creates it only where there was none before, and gives the user time to create one.
fn default_dax_is_due(observed: &TableObservation) -> bool {
    observed.table.spec.storage_cluster() == DEFAULT_STORAGE_CLUSTER
        && !matches!(observed.cluster, ClusterState::Missing(_))
        && observed.default_dax.as_ref().is_some_and(Absence::is_new)
}

/// Finds reasons that no retry can solve. The operator then does nothing, not even a part of the spec.
fn refuse(observed: &TableObservation) -> Option<TablePlan> {
    let spec = &observed.table.spec;
    let terminal = |reason: Reason, message: String| {
        let available = matches!(&observed.service, ServiceState::Present(table) if is_serving(table))
            && observed.older_sibling.is_none();
        let plan =
            TablePlan::new(TableStep::Report, Health::Terminal { available, reason, message });
        Some(match &observed.service {
            ServiceState::Present(table) if observed.older_sibling.is_none() => plan.service(table),
            _ => plan,
        })
    };
    if let Some(Objection::Name(message) | Objection::Field(message)) = &observed.objection {
        return terminal(Reason::NotAllowed, message.clone());
    }
    let violations = violations(spec);
    if !violations.is_empty() {
        return terminal(Reason::InvalidSpec, violations.join("; "));
    }
    if let Some(older) = &observed.older_sibling {
        return terminal(
            Reason::TableNameConflict,
            format!(
                "spec.tableName: the older Table {older} of this namespace already manages {}",
                spec.table_name
            ),
        )
        // No watch reports the end of the other object to this one.
        .map(|plan| plan.again(LATER));
    }
    let unsupported = unsupported(spec);
    if !unsupported.is_empty() {
        return terminal(
            Reason::UnsupportedField,
            format!("{}: not supported by this version", unsupported.join(", ")),
        );
    }
    match &observed.service {
        ServiceState::Present(table) => restore::refuse(observed, table)
            .or_else(|| mismatch(spec, table).and_then(|message| terminal(Reason::TableDiffers, message))),
        // A restored table brings its throughput along.
        ServiceState::Missing
            if lacks_throughput(spec) && observed.restore.is_none() && creation_ban(&observed.table).is_none() =>
        {
            terminal(
                Reason::InvalidSpec,
                "spec.provisionedThroughput: required unless billingMode is PAY_PER_REQUEST (the default is PROVISIONED)"
                    .to_owned(),
            )
        }
        _ => None,
    }
}

/// Sees to the storage cluster, which the table needs first.
fn prepare(observed: &TableObservation) -> Option<TablePlan> {
    let cluster = observed.table.spec.storage_cluster();
    match &observed.cluster {
        ClusterState::Missing(absence) => Some(without_cluster(observed, absence)),
        ClusterState::NotAvailable(why) => {
            let health = waiting(format!("StorageCluster {cluster}: {why}"));
            Some(TablePlan::new(TableStep::Report, health).again(LATER))
        }
        ClusterState::Degraded(why) => {
            let health = Health::Recoverable {
                available: false,
                reason: Reason::WaitingForStorageCluster,
                message: format!("StorageCluster {cluster}: {why}"),
            };
            Some(TablePlan::new(TableStep::Report, health).again(LATER))
        }
        ClusterState::Hibernating(health) => {
            Some(TablePlan::new(TableStep::Report, health.clone()))
        }
        ClusterState::Available => None,
    }
}

fn without_cluster(observed: &TableObservation, absence: &Absence) -> TablePlan {
    let cluster = observed.table.spec.storage_cluster();
    let namespace = observed.table.metadata.namespace.as_deref();
    let not_found = |message: String| {
        let health = Health::Recoverable {
            available: false,
            reason: Reason::StorageClusterNotFound,
            message,
        };
        TablePlan::new(TableStep::Report, health).again(LATER)
    };
    match absence.verdict(cluster, namespace.unwrap_or_default(), &observed.defaults) {
        Verdict::Wait(rest) => {
            let health = waiting(format!("there is no StorageCluster {cluster} yet"));
            TablePlan::new(TableStep::Report, health).again(rest)
        }
        Verdict::Ask(message) => not_found(message),
        Verdict::Make if cluster == DEFAULT_STORAGE_CLUSTER && observed.creates_default => {
            let health = waiting(format!("StorageCluster {cluster} is being created"));
            TablePlan::new(TableStep::MakeDefaultStorageCluster, health).again(SOON)
        }
        Verdict::Make => {
            not_found(format!("spec.stator.storageCluster: {}", guests::not_found(cluster)))
        }
    }
}

fn waiting(message: String) -> Health {
    Health::Progressing { available: false, reason: Reason::WaitingForStorageCluster, message }
}

/// The spec that the table is to match.
pub fn effective_spec(observed: &TableObservation) -> TableSpec {
    if observed.is_strict {
        removed::with_defaults(&observed.table)
    } else {
        observed.table.spec.clone()
    }
}

/// Creates or changes the table until it matches its manifest.
fn converge(observed: &TableObservation) -> TablePlan {
    let spec = &observed.table.spec;
    let name = &spec.table_name;
    let read_only = is_read_only(&observed.table);
    match &observed.service {
        ServiceState::Unknown => TablePlan::new(
            TableStep::Report,
            waiting("the operator has not queried the database yet".to_owned()),
        )
        .again(SOON),
        ServiceState::Unreachable(why) => {
            let health = Health::Recoverable {
                available: false,
                reason: Reason::StorageUnreachable,
                message: why.clone(),
            };
            TablePlan::new(TableStep::Report, health).again(LATER)
        }
        ServiceState::Missing => {
            if let Some(ban) = creation_ban(&observed.table) {
                let message = format!("there is no table {name}, and {ban} forbids creating it");
                let health = Health::Recoverable {
                    available: false,
                    reason: Reason::TableNotFound,
                    message,
                };
                return TablePlan::new(TableStep::Report, health);
            }
            if let Some(plan) = loss::hold(observed) {
                return plan;
            }
            if let Some(view) = &observed.restore {
                return restore::begin(observed, view);
            }
            if let Some(health) = &observed.lacks_data {
                return TablePlan::new(TableStep::Report, health.clone()).again(LATER);
            }
            let health = Health::Progressing {
                available: false,
                reason: Reason::Creating,
                message: format!("table {name} is being created"),
            };
            TablePlan::new(TableStep::Create(Box::new(spec.clone())), health).again(SOON)
        }
        ServiceState::Present(table) if table.status == "INACCESSIBLE_ENCRYPTION_CREDENTIALS" => {
            let message = format!("table {name} is closed until its key is accessible again");
            let health =
                Health::Recoverable { available: false, reason: Reason::KeyInaccessible, message };
            TablePlan::new(TableStep::Report, health).service(table).again(LATER)
        }
        ServiceState::Present(table)
            if table.status == "UPDATING"
                && next_policy(&effective_spec(observed), table).is_some() =>
        {
            change(observed, table, read_only)
        }
        ServiceState::Present(table) if table.status != "ACTIVE" => {
            if let Some(plan) = restore::progress(observed, table) {
                return plan;
            }
            let health = Health::Progressing {
                available: is_serving(table),
                reason: Reason::TableNotActive,
                message: format!("table {name} is {}", table.status),
            };
            let global = observed.global.as_ref();
            let holdup =
                global.and_then(|global| super::replication::holdup(global, is_serving(table)));
            let health = holdup.unwrap_or(health);
            TablePlan::new(TableStep::Report, health).service(table).again(SOON)
        }
        ServiceState::Present(table) => change(observed, table, read_only),
    }
}

fn change(observed: &TableObservation, table: &ServiceTable, read_only: bool) -> TablePlan {
    let spec = &effective_spec(observed);
    let name = &spec.table_name;
    let status = observed.table.status.as_ref().and_then(|status| status.stator.as_ref());
    let applied = status.and_then(|status| status.shared_settings.as_ref());
    let (mut wanted, current) = (spec.clone(), shared_settings::hashes(spec));
    table_scaling::preserve(&mut wanted, table);
    let differences = observed
        .global
        .as_ref()
        .map(|global| shared_settings::preserve(&mut wanted, &current, applied, table, global))
        .unwrap_or_default();
    let waits_for = busy(table);
    let next = next_policy(spec, table).or_else(|| match waits_for {
        Some(_) => None,
        None => table_scaling::next_removal(spec, table)
            .map(TableChange::Scaling)
            .or_else(|| next_change(&wanted, table))
            .or_else(|| {
                let applied = status?.key_name.as_deref();
                renamed_key(spec, table, applied).filter(|_| applied.is_some() || !read_only)
            })
            .or_else(|| table_scaling::next_registration(spec, table).map(TableChange::Scaling))
            .or_else(|| restore::mark(&observed.table, table).filter(|_| !read_only)),
    });
    let records_settings = match applied {
        Some(_) => next.is_none() && waits_for.is_none(),
        None => observed.global.is_some(),
    };
    let plan = match next {
        None if waits_for.is_some() => {
            let health = Health::Progressing {
                available: true,
                reason: Reason::Updating,
                message: waits_for.unwrap_or_default(),
            };
            TablePlan::new(TableStep::Report, health).again(SOON)
        }
        None => TablePlan::new(TableStep::Report, settled(spec, table, &differences)),
        Some(change) if read_only => {
            let health = Health::Recoverable {
                available: true,
                reason: Reason::ReadOnly,
                message: format!(
                    "spec.{} differs, and {READ_ONLY_ANNOTATION} forbids changing it",
                    change.field()
                ),
            };
            TablePlan::new(TableStep::Report, health)
        }
        Some(change) => {
            let health = Health::Progressing {
                available: true,
                reason: Reason::Updating,
                message: format!("{} of table {name} is being changed", change.field()),
            };
            TablePlan::new(TableStep::Update { table_name: name.clone(), change }, health)
                .again(SOON)
        }
    };
    let mut plan = plan.service(table);
    plan.shared_settings = records_settings.then_some(current);
    plan.events.extend(adoption(&observed.table, table));
    plan.events.extend(unmanaged(observed));
    restore::conclude(observed, &mut plan);
    plan
}

/// The health once the operator has nothing left to change. `differences` are those to other Regions.
fn settled(spec: &TableSpec, table: &ServiceTable, differences: &[String]) -> Health {
    let (reason, message) = match table_scaling::conflict(spec, table) {
        _ if !differences.is_empty() => (Reason::ManifestsDiffer, differences.join("; ")),
        Some(conflict) => (Reason::ScalingConflict, conflict),
        None => return Health::Synced,
    };
    Health::Recoverable { available: true, reason, message }
}

/// The Event for a table that this object has not created.
fn adoption(object: &Table, table: &ServiceTable) -> Option<EventDraft> {
    if is_unfinished(object) {
        return None;
    }
    let known = object.status.as_ref().and_then(|status| status.table_id.as_deref());
    match known {
        Some(id) if id == table.table_id => None,
        Some(_) => Some(EventDraft::warning(
            "TableReplaced",
            format!(
                "table {} was restored, or deleted and created again; its id is {} now",
                object.spec.table_name, table.table_id
            ),
        )),
        None => Some(EventDraft::normal(
            "Adopted",
            format!("table {} exists already and is adopted with its data", object.spec.table_name),
        )),
    }
}

/// The Event for a field that was removed from the manifest, and whose setting stays as it is.
fn unmanaged(observed: &TableObservation) -> Option<EventDraft> {
    let object = &observed.table;
    let now = managed_fields(&object.spec);
    let before = object.status.as_ref()?.stator.as_ref()?;
    let gone: Vec<&str> = before
        .managed_fields
        .iter()
        .filter(|field| !now.contains(field))
        .filter(|field| !(observed.is_strict && removed::is_resettable(field)))
        .map(String::as_str)
        .collect();
    (!gone.is_empty()).then(|| {
        EventDraft::normal(
            "FieldUnmanaged",
            format!(
                "{} was removed from the manifest; the setting stays as it is",
                gone.join(", ")
            ),
        )
    })
}

/// The annotation that keeps the operator from creating the table. Once a table is adopted, its loss is handled like any other.
fn creation_ban(table: &Table) -> Option<String> {
    if is_read_only(table) {
        return Some(READ_ONLY_ANNOTATION.to_owned());
    }
    let only_adopts = annotation(table, POLICY_ANNOTATION) == Some("adopt");
    (only_adopts && !restore::knows_a_table(table)).then(|| format!("{POLICY_ANNOTATION}: adopt"))
}

/// Whether the table serves data operations.
fn is_serving(table: &ServiceTable) -> bool {
    matches!(table.status.as_str(), "ACTIVE" | "UPDATING")
}

/// Whether the object's annotation forbids the operator to change what the object describes.
pub fn is_read_only<K: kube::Resource>(object: &K) -> bool {
    annotation(object, READ_ONLY_ANNOTATION) == Some("true")
}

pub(super) fn annotation<'a, K: kube::Resource>(object: &'a K, name: &str) -> Option<&'a str> {
    object.meta().annotations.as_ref()?.get(name).map(String::as_str)
}

pub(super) fn deletion_policy(observed: &TableObservation) -> Policy {
    Policy::of(
        annotation(&observed.table, deletion::POLICY_ANNOTATION),
        observed.namespace_deletion_policy.as_deref(),
    )
}

#[cfg(test)]
pub(crate) mod tests;
