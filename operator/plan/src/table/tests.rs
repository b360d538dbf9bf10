use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use super::*;
use crate::absence;
use crate::{
    crd::table::{TableStatorStatus, TableStatus},
    testing::{orders, orders_in_service},
};

/// A Table that has been seen before, in a cluster that serves, whose table exists.
pub(crate) fn converged() -> TableObservation {
    let mut table = Table::new("orders", orders());
    table.metadata.namespace = Some("shop".to_owned());
    table.metadata.generation = Some(1);
    table.status = Some(TableStatus {
        table_id: Some("id-1".to_owned()),
        stator: Some(TableStatorStatus {
            storage_cluster: "default".to_owned(),
            managed_fields: vec!["billingMode".to_owned()],
            ..TableStatorStatus::default()
        }),
        ..TableStatus::default()
    });
    TableObservation {
        table,
        namespace_deletion_policy: None,
        older_sibling: None,
        cluster: ClusterState::Available,
        default_dax: None,
        defaults: StorageClusterSpec::default(),
        service: ServiceState::Present(Box::new(orders_in_service())),
        restore: None,
        objection: None,
        creates_default: true,
        loss: None,
        lacks_data: None,
        is_strict: false,
        global: None,
    }
}

pub(crate) fn deleted(observed: &mut TableObservation) {
    observed.table.metadata.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
    observed.table.metadata.finalizers = Some(vec![FINALIZER.to_owned()]);
}

/// Step, reason and Events of a world that differs from the converged one.
fn check(
    change: impl FnOnce(&mut TableObservation),
    step: TableStep,
    reason: &str,
    events: &[&str],
) {
    let mut observed = converged();
    change(&mut observed);
    let plan = plan(&observed);
    assert_eq!(plan.step, step);
    assert_eq!(plan.health.words().0, reason, "{:?}", plan.health);
    let reasons: Vec<&str> = plan.events.iter().map(|event| event.reason.as_str()).collect();
    assert_eq!(reasons, events);
}

#[test]
fn a_converged_table_is_only_reported() {
    check(|_| (), TableStep::Report, "Synced", &[]);
}

/// A cluster that has never existed.
fn none_before() -> Absence {
    Absence { lasts: absence::MOMENT, remains: None }
}

fn with_policy(observed: &mut TableObservation, policy: &str) {
    let annotations = observed.table.metadata.annotations.get_or_insert_default();
    annotations.insert(deletion::POLICY_ANNOTATION.to_owned(), policy.to_owned());
}

#[test]
fn only_a_table_that_takes_its_data_along_has_a_finalizer_and_gets_it_first() {
    check(
        |observed| {
            with_policy(observed, "delete");
            observed.service = ServiceState::Missing;
        },
        TableStep::AddFinalizer,
        "Creating",
        &[],
    );
    check(
        |observed| observed.namespace_deletion_policy = Some("delete".to_owned()),
        TableStep::AddFinalizer,
        "Synced",
        &[],
    );
    // It manages no table.
    check(
        |observed| {
            with_policy(observed, "delete");
            observed.older_sibling = Some("first".to_owned());
        },
        TableStep::Report,
        "TableNameConflict",
        &[],
    );
}

/// The first release has added one to every Table.
#[test]
fn a_finalizer_that_is_not_needed_is_taken_off() {
    let finalizer = || Some(vec![FINALIZER.to_owned()]);
    check(
        |observed| observed.table.metadata.finalizers = finalizer(),
        TableStep::DropFinalizer,
        "Synced",
        &[],
    );
    check(
        |observed| {
            observed.table.metadata.finalizers = finalizer();
            with_policy(observed, "delete");
        },
        TableStep::Report,
        "Synced",
        &[],
    );
}

#[test]
fn the_first_table_makes_the_default_clusters() {
    check(
        |observed| {
            observed.cluster = ClusterState::Missing(none_before());
            observed.service = ServiceState::Unknown;
            observed.default_dax = Some(none_before());
        },
        TableStep::MakeDefaultStorageCluster,
        "WaitingForStorageCluster",
        &[],
    );
    check(
        |observed| observed.default_dax = Some(none_before()),
        TableStep::MakeDefaultDaxCluster,
        "Synced",
        &[],
    );
}

#[test]
fn the_users_own_clusters_may_come_a_moment_later() {
    check(
        |observed| {
            observed.cluster = ClusterState::Missing(Absence::default());
            observed.service = ServiceState::Unknown;
        },
        TableStep::Report,
        "WaitingForStorageCluster",
        &[],
    );
    check(
        |observed| observed.default_dax = Some(Absence::default()),
        TableStep::Report,
        "Synced",
        &[],
    );
}

#[test]
fn nothing_is_made_beside_what_is_left_of_another() {
    let left = || Absence { remains: Some(Box::default()), ..none_before() };
    check(
        |observed| {
            observed.cluster = ClusterState::Missing(left());
            observed.service = ServiceState::Unknown;
        },
        TableStep::Report,
        "StorageClusterNotFound",
        &[],
    );
    check(|observed| observed.default_dax = Some(left()), TableStep::Report, "Synced", &[]);
}

#[test]
fn a_named_cluster_is_not_made() {
    check(
        |observed| {
            let stator = observed.table.spec.stator.get_or_insert_default();
            stator.storage_cluster = Some("blue".to_owned());
            observed.cluster = ClusterState::Missing(none_before());
            observed.service = ServiceState::Unknown;
        },
        TableStep::Report,
        "StorageClusterNotFound",
        &[],
    );
}

#[test]
fn a_missing_table_is_created() {
    check(
        |observed| observed.service = ServiceState::Missing,
        TableStep::Create(Box::new(orders())),
        "Creating",
        &[],
    );
}

#[test]
fn nothing_is_created_while_the_database_does_not_answer() {
    check(
        |observed| observed.service = ServiceState::Unreachable("no route".to_owned()),
        TableStep::Report,
        "StorageUnreachable",
        &[],
    );
}

#[test]
fn an_existing_table_is_adopted() {
    check(|observed| observed.table.status = None, TableStep::Report, "Synced", &["Adopted"]);
}

#[test]
fn a_table_with_another_key_is_not_adopted() {
    check(
        |observed| {
            observed.table.status = None;
            let mut table = orders_in_service();
            table.key_schema.pop();
            observed.service = ServiceState::Present(Box::new(table));
        },
        TableStep::Report,
        "TableDiffers",
        &[],
    );
}

#[test]
fn the_younger_of_two_is_terminal() {
    check(
        |observed| observed.older_sibling = Some("first".to_owned()),
        TableStep::Report,
        "TableNameConflict",
        &[],
    );
}

#[test]
fn what_is_not_built_is_refused_whole() {
    check(
        |observed| {
            observed.table.spec.sse_specification =
                serde_json::from_str(r#"{"kmsMasterKeyRef": {}}"#).unwrap();
            observed.service = ServiceState::Missing;
        },
        TableStep::Report,
        "UnsupportedField",
        &[],
    );
}

#[test]
fn an_index_on_its_way_is_waited_for() {
    check(
        |observed| {
            observed.table.spec.deletion_protection_enabled = Some(true);
            let mut table = orders_in_service();
            table.global_secondary_indexes = vec![crate::table_changes::ServiceIndex {
                index_name: "byOrder".to_owned(),
                status: "CREATING".to_owned(),
                ..Default::default()
            }];
            observed.service = ServiceState::Present(Box::new(table));
        },
        TableStep::Report,
        "Updating",
        &[],
    );
}

#[test]
fn provisioned_without_throughput_is_refused_only_for_a_new_table() {
    check(
        |observed| {
            observed.table.spec.billing_mode = None;
            observed.service = ServiceState::Missing;
        },
        TableStep::Report,
        "InvalidSpec",
        &[],
    );
    check(
        |observed| observed.table.spec.billing_mode = None,
        TableStep::Report,
        "Synced",
        &["FieldUnmanaged"],
    );
}

#[test]
fn a_changed_setting_is_updated() {
    let change = TableChange::DeletionProtection(true);
    check(
        |observed| observed.table.spec.deletion_protection_enabled = Some(true),
        TableStep::Update { table_name: "orders".to_owned(), change },
        "Updating",
        &[],
    );
}

#[test]
fn a_table_that_is_updating_is_left_alone() {
    check(
        |observed| {
            observed.table.spec.deletion_protection_enabled = Some(true);
            let table = ServiceTable { status: "UPDATING".to_owned(), ..orders_in_service() };
            observed.service = ServiceState::Present(Box::new(table));
        },
        TableStep::Report,
        "TableNotActive",
        &[],
    );
}

#[test]
fn read_only_changes_nothing() {
    let read_only = |observed: &mut TableObservation| {
        observed.table.metadata.annotations =
            Some([(READ_ONLY_ANNOTATION.to_owned(), "true".to_owned())].into_iter().collect());
    };
    check(
        |observed| {
            read_only(observed);
            observed.table.spec.deletion_protection_enabled = Some(true);
        },
        TableStep::Report,
        "ReadOnly",
        &[],
    );
    check(
        |observed| {
            read_only(observed);
            observed.service = ServiceState::Missing;
        },
        TableStep::Report,
        "TableNotFound",
        &[],
    );
}

#[test]
fn the_figures_of_a_table_are_rounded_and_current_or_absent() {
    let status_of = |service| {
        let mut observed = converged();
        observed.table.status.as_mut().unwrap().item_count = Some(1);
        observed.service = service;
        status(&observed.table, &plan(&observed), Timestamp::UNIX_EPOCH)
    };
    let with = |item_count: i64| {
        let table =
            ServiceTable { item_count, size_bytes: item_count * 1_000, ..orders_in_service() };
        status_of(ServiceState::Present(Box::new(table)))
    };
    assert_eq!(with(1_234).item_count, Some(1_200));
    assert_eq!(with(1_234).stator.unwrap().size.unwrap(), "1.2 MB");
    assert_eq!(with(1_234), with(1_299));
    let unknown = status_of(ServiceState::Unreachable(String::new()));
    assert_eq!((unknown.item_count, unknown.table_status), (None, None));
}

#[test]
fn account_and_region_come_from_the_arn() {
    let metadata = super::status::resource_metadata(&orders_in_service().arn).unwrap();
    assert_eq!(
        (metadata.region.as_str(), metadata.owner_account_id.as_str()),
        ("us-east-1", "000000000000")
    );
}
