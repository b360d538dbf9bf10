//! Decides what to do for a `Table` that is being deleted. Its data is retained, unless an annotation says `delete` and nothing
//! speaks against that.

use stator_admin_api::LocalReplicaState;

use super::{
    EventDraft, Health,
    guests::Objection,
    table::{
        ClusterState, LATER, SOON, ServiceState, TableObservation, TablePlan, TableStep,
        annotation, deletion_policy, has_finalizer, is_read_only,
    },
    table_changes::{ServiceTable, TableChange},
};
use crate::crd::{Reason, Table};

/// ACK: `delete` or `retain`, on the object.
pub const POLICY_ANNOTATION: &str = "services.k8s.aws/deletion-policy";
/// ACK: the same on the namespace, for objects without the annotation.
pub const NAMESPACE_POLICY_ANNOTATION: &str = "dynamodb.services.k8s.aws/deletion-policy";

/// What happens to the data. The default is to retain it, unlike in ACK.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// The table stays in the database after its object is gone.
    Retain,
    /// The operator deletes the table with its object.
    Delete,
}

impl Policy {
    /// The annotation of the object decides, then that of the namespace. Anything but `delete` retains the data, so a misspelt word
    /// does no harm.
    pub fn of(object: Option<&str>, namespace: Option<&str>) -> Self {
        match object.or(namespace) {
            Some("delete") => Self::Delete,
            _ => Self::Retain,
        }
    }
}

/// Returns the next step for a `Table` that is being deleted.
pub fn plan(observed: &TableObservation) -> TablePlan {
    let object = &observed.table;
    let name = &object.spec.table_name;
    if !has_finalizer(object) {
        return TablePlan::new(TableStep::Report, Health::Synced);
    }
    let known_id = object.status.as_ref().and_then(|status| status.table_id.as_deref());
    // An object that never managed the table (after a conflict, or with a refused spec) must not delete it.
    let Some(known_id) = known_id.filter(|_| observed.older_sibling.is_none()) else {
        return release(EventDraft::normal("NothingToDelete", "this object managed no table"));
    };
    if is_read_only(object) || deletion_policy(observed) == Policy::Retain {
        return release(retained(name));
    }
    if let Some(Objection::Name(why)) = &observed.objection {
        return release(EventDraft::warning(
            "DataRetained",
            format!("table {name} is retained: {why}"),
        ));
    }
    if matches!(observed.cluster, ClusterState::Missing(_)) {
        return release(EventDraft::warning(
            "DataRetained",
            format!(
                "the StorageCluster of table {name} is gone, so the table cannot be deleted; its volumes are retained"
            ),
        ));
    }
    match &observed.service {
        ServiceState::Unknown | ServiceState::Unreachable(_) => recoverable(
            Reason::StorageUnreachable,
            format!("table {name} can be deleted only while its storage cluster is available"),
        ),
        ServiceState::Missing => {
            release(EventDraft::normal("TableDeleted", format!("table {name} is deleted")))
        }
        ServiceState::Present(table) if table.table_id != known_id => release(EventDraft::warning(
            "DataRetained",
            format!(
                "table {name} was deleted and created again by someone else; the new one is retained"
            ),
        )),
        ServiceState::Present(table) => delete(observed, table),
    }
}

/// The Event for an object that is gone already: without a finalizer Kubernetes deletes it at once.
pub fn farewell(object: &Table) -> Option<EventDraft> {
    let name = &object.spec.table_name;
    let managed_a_table = object.status.as_ref()?.table_id.is_some();
    // With a finalizer the operator has published an Event before the object went.
    if !managed_a_table || object.metadata.deletion_timestamp.is_some() {
        return None;
    }
    Some(match Policy::of(annotation(object, POLICY_ANNOTATION), None) {
        Policy::Retain => retained(name),
        Policy::Delete => EventDraft::warning(
            "DataRetained",
            format!(
                "the object was deleted before the operator saw the annotation that asks to delete the data of table {name}, \
                 so the data is retained: apply and delete the Table again, or call DeleteTable"
            ),
        ),
    })
}

fn retained(name: &str) -> EventDraft {
    EventDraft::normal(
        "DataRetained",
        format!(
            "table {name} and its data are retained; applying a Table with this tableName again adopts it"
        ),
    )
}

fn delete(observed: &TableObservation, table: &ServiceTable) -> TablePlan {
    let spec = &observed.table.spec;
    let table_name = spec.table_name.clone();
    let health = Health::Progressing {
        available: false,
        reason: Reason::Deleting,
        message: format!("table {table_name} is being deleted"),
    };
    // A replica that is copying or outdated may never become active.
    let global = observed.global.as_ref();
    let is_idle_replica = global.is_some_and(|global| global.state != LocalReplicaState::Leaving)
        && table.status != "DELETING";
    if table.status != "ACTIVE" && !is_idle_replica {
        let health =
            global.and_then(|global| super::replication::holdup(global, false)).unwrap_or(health);
        return TablePlan::new(TableStep::Report, health).again(SOON);
    }
    if !table.deletion_protection_enabled {
        return TablePlan::new(TableStep::Delete { table_name }, health).again(SOON);
    }
    // The user may switch it off in the manifest before or after deleting the object.
    if spec.deletion_protection_enabled == Some(false) {
        let change = TableChange::DeletionProtection(false);
        return TablePlan::new(TableStep::Update { table_name, change }, health).again(SOON);
    }
    recoverable(
        Reason::DeletionProtected,
        format!(
            "table {table_name} has deletion protection; set deletionProtectionEnabled to false, \
             or annotate {POLICY_ANNOTATION}=retain"
        ),
    )
}

fn release(event: EventDraft) -> TablePlan {
    TablePlan::new(TableStep::RemoveFinalizer, Health::Synced).event(event)
}

fn recoverable(reason: Reason, message: String) -> TablePlan {
    TablePlan::new(TableStep::Report, Health::Recoverable { available: false, reason, message })
        .again(LATER)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::absence::Absence;
    use crate::{
        table::{
            READ_ONLY_ANNOTATION, plan,
            tests::{converged, deleted},
        },
        testing::orders_in_service,
    };

    fn annotate(observed: &mut TableObservation, name: &str, value: &str) {
        observed
            .table
            .metadata
            .annotations
            .get_or_insert_default()
            .insert(name.to_owned(), value.to_owned());
    }

    /// A deleted Table whose annotation says `delete`, and what happens in a world that differs a little.
    fn check(change: impl FnOnce(&mut TableObservation), step: TableStep, reason: &str) {
        let mut observed = converged();
        deleted(&mut observed);
        annotate(&mut observed, POLICY_ANNOTATION, "delete");
        change(&mut observed);
        let plan = plan(&observed);
        assert_eq!(plan.step, step);
        let said = plan
            .events
            .first()
            .map_or_else(|| plan.health.words().0, |event| event.reason.as_str());
        assert_eq!(said, reason);
    }

    #[test]
    fn data_is_retained_by_default() {
        check(
            |observed| observed.table.metadata.annotations = None,
            TableStep::RemoveFinalizer,
            "DataRetained",
        );
    }

    #[test]
    fn an_object_without_finalizer_is_told_of_when_it_is_gone() {
        let said = |table: &Table| farewell(table).map(|event| (event.reason, event.warning));
        let mut observed = converged();
        let retained = Some(("DataRetained".to_owned(), false));
        assert_eq!(said(&observed.table), retained);
        annotate(&mut observed, POLICY_ANNOTATION, "delete");
        let too_fast = Some(("DataRetained".to_owned(), true));
        assert_eq!(said(&observed.table), too_fast);
        deleted(&mut observed);
        assert_eq!(said(&observed.table), None);
        observed = converged();
        observed.table.status = None;
        assert_eq!(said(&observed.table), None);
    }

    #[test]
    fn the_object_overrules_the_namespace() {
        check(
            |observed| {
                annotate(observed, POLICY_ANNOTATION, "retain");
                observed.namespace_deletion_policy = Some("delete".to_owned());
            },
            TableStep::RemoveFinalizer,
            "DataRetained",
        );
        check(
            |observed| {
                observed.table.metadata.annotations = None;
                observed.namespace_deletion_policy = Some("delete".to_owned());
            },
            TableStep::Delete { table_name: "orders".to_owned() },
            "Deleting",
        );
    }

    #[test]
    fn a_misspelt_policy_retains() {
        check(
            |observed| annotate(observed, POLICY_ANNOTATION, "Delete"),
            TableStep::RemoveFinalizer,
            "DataRetained",
        );
    }

    #[test]
    fn a_read_only_object_deletes_nothing() {
        check(
            |observed| annotate(observed, READ_ONLY_ANNOTATION, "true"),
            TableStep::RemoveFinalizer,
            "DataRetained",
        );
    }

    #[test]
    fn deletion_protection_holds_the_object() {
        check(
            |observed| {
                let table =
                    ServiceTable { deletion_protection_enabled: true, ..orders_in_service() };
                observed.service = ServiceState::Present(Box::new(table));
            },
            TableStep::Report,
            "DeletionProtected",
        );
    }

    #[test]
    fn deletion_protection_that_the_manifest_takes_away_is_taken_away() {
        check(
            |observed| {
                observed.table.spec.deletion_protection_enabled = Some(false);
                let table =
                    ServiceTable { deletion_protection_enabled: true, ..orders_in_service() };
                observed.service = ServiceState::Present(Box::new(table));
            },
            TableStep::Update {
                table_name: "orders".to_owned(),
                change: TableChange::DeletionProtection(false),
            },
            "Deleting",
        );
    }

    #[test]
    fn the_finalizer_goes_when_the_table_is_gone() {
        check(
            |observed| observed.service = ServiceState::Missing,
            TableStep::RemoveFinalizer,
            "TableDeleted",
        );
    }

    #[test]
    fn the_younger_of_two_deletes_nothing() {
        check(
            |observed| observed.older_sibling = Some("first".to_owned()),
            TableStep::RemoveFinalizer,
            "NothingToDelete",
        );
    }

    #[test]
    fn a_table_made_again_by_others_is_not_deleted() {
        check(
            |observed| {
                let table = ServiceTable { table_id: "id-2".to_owned(), ..orders_in_service() };
                observed.service = ServiceState::Present(Box::new(table));
            },
            TableStep::RemoveFinalizer,
            "DataRetained",
        );
    }

    #[test]
    fn a_namespace_without_its_cluster_can_go() {
        check(
            |observed| {
                observed.cluster = ClusterState::Missing(Absence::default());
                observed.service = ServiceState::Unknown;
            },
            TableStep::RemoveFinalizer,
            "DataRetained",
        );
    }

    #[test]
    fn a_replica_that_never_becomes_active_is_deleted_and_one_that_cannot_drain_says_so() {
        let replica = |status: &'static str, state, problem: Option<&'static str>| {
            move |observed: &mut TableObservation| {
                observed.service = ServiceState::Present(
                    ServiceTable { status: status.to_owned(), ..orders_in_service() }.into(),
                );
                let problem = problem.map(str::to_owned);
                observed.global = Some(stator_admin_api::GlobalTableStatus {
                    state,
                    problem,
                    ..Default::default()
                });
            }
        };
        let delete = TableStep::Delete { table_name: "orders".to_owned() };
        check(replica("CREATING", LocalReplicaState::Copying, None), delete, "Deleting");
        check(
            replica("DELETING", LocalReplicaState::Leaving, Some("cut")),
            TableStep::Report,
            "WritesNotReplicated",
        );
    }
}
