use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::*;
use crate::{
    crd::{StorageClusterSpec, table::TableReplica},
    testing::orders,
};

/// The example, in a namespace with these clusters and their Regions.
fn example(clusters: &[(&str, &str)]) -> GlobalObservation {
    let cluster = |&(name, region): &(&str, &str)| {
        StorageCluster::new(
            name,
            StorageClusterSpec { region: region.to_owned(), ..StorageClusterSpec::default() },
        )
    };
    GlobalObservation {
        object: stator_yaml::from_str(include_str!("../../../../examples/global-table.yaml"))
            .unwrap(),
        global_tables: Vec::new(),
        tables: Vec::new(),
        clusters: clusters.iter().map(cluster).collect(),
        default_region: "berlin-1".to_owned(),
        now: Timestamp::UNIX_EPOCH,
    }
}

/// `expected` lists `cluster/table` of the local replicas, or is the reason why there is none.
#[track_caller]
fn check(observed: &GlobalObservation, expected: &str) {
    let found = match observed.wanted().and_then(|wanted| observed.local_replicas(&wanted.regions))
    {
        Ok(replicas) => replicas
            .iter()
            .map(|replica| format!("{}/{}", replica.cluster, replica.table))
            .collect::<Vec<_>>()
            .join(" "),
        Err(health) => health.words().0.to_owned(),
    };
    assert_eq!(found, expected);
}

#[test]
fn the_region_selects_the_cluster() {
    check(&example(&[]), "default/orders-berlin-1");
    check(&example(&[("blue", "paris-1"), ("red", "rome-1")]), "blue/orders-paris-1");
    check(&example(&[("default", "rome-1")]), "NoLocalReplica");
    check(&example(&[("blue", "paris-1"), ("red", "paris-1")]), "SameRegion");
}

#[test]
fn a_new_object_waits_for_the_users_cluster() {
    let mut observed = example(&[]);
    observed.object.metadata.creation_timestamp = Some(Time(observed.now));
    check(&observed, "WaitingForTable");
}

#[test]
fn without_a_spec_it_needs_a_table_that_lists_no_replicas() {
    let mut observed = example(&[("default", "paris-1"), ("red", "paris-1")]);
    observed.object.spec.stator = None;
    check(&observed, "NoLocalReplica");
    observed.tables.push(Table::new("mine", orders()));
    check(&observed, "default/mine");
    assert_eq!(observed.conflict("default", "paris-1"), None);
    observed.tables[0].spec.table_replicas = Some(vec![TableReplica::default()]);
    assert!(observed.conflict("default", "paris-1").is_some());
}

#[test]
fn contradictory_manifests_are_refused() {
    for region in [None, Some("berlin-1".to_owned())] {
        let mut observed = example(&[]);
        observed.object.spec.replication_group[1].region_name = region;
        check(&observed, "InvalidSpec");
    }
    let mut observed = example(&[]);
    observed.global_tables.push(observed.object.clone());
    observed.object.metadata.uid = Some("younger".to_owned());
    check(&observed, "TableNameConflict");
    observed.object.spec.global_table_name = "other".to_owned();
    check(&observed, "InvalidSpec");
}

#[test]
fn a_local_region_gets_a_copy_only_of_a_table_that_can_join() {
    let mut observed = example(&[("default", "berlin-1")]);
    let stator = observed.object.spec.stator.as_mut().unwrap();
    (stator.table, stator.local_regions) = (None, vec!["paris-1".to_owned()]);
    check(&observed, "NoLocalReplica");
    observed.tables.push(Table::new("mine", orders()));
    check(&observed, "default/mine paris-1/orders-paris-1");
    observed.tables[0].spec.table_replicas = Some(vec![TableReplica::default()]);
    check(&observed, "default/mine");
}

#[test]
fn a_table_of_the_user_is_never_written_whatever_its_name() {
    let mut observed = example(&[("default", "berlin-1")]);
    let replica = observed.generated("berlin-1", "default");
    assert!(observed.table_spec(&replica).is_some());
    observed.tables.push(Table::new(&replica.table, orders()));
    assert_eq!(observed.table_spec(&replica), None);
}
