use std::collections::BTreeMap;

use jiff::Timestamp;
use stator_admin_api::NodeState;

use super::*;
use crate::{
    crd::{StorageClusterSpec, backup_store::ClusterRestore, condition::merge},
    founding::FoundingView,
};

/// Three nodes that are well; `a` leads the only group.
pub(crate) struct World {
    pub(crate) sets: Vec<StatefulSetView>,
    pub(crate) pods: Vec<PodView>,
    pub(crate) present: Vec<String>,
    pub(crate) cluster: Result<ClusterView, String>,
}

pub(crate) fn world() -> World {
    let racks = ["a", "b", "c"];
    let name = |rack: &str| format!("default-storage-{rack}-0");
    World {
        sets: racks
            .map(|rack| StatefulSetView {
                rack: rack.to_owned(),
                template_is_observed: true,
                update_revision: Some("old".to_owned()),
            })
            .to_vec(),
        pods: racks
            .map(|rack| PodView {
                name: name(rack),
                uid: format!("uid-{rack}"),
                rack: rack.to_owned(),
                revision: Some("old".to_owned()),
                is_ready: true,
                is_running: true,
                is_terminating: false,
                is_unscheduled: false,
                kube_node: Some(format!("kube-{rack}")),
                is_gated: false,
                trouble: None,
            })
            .to_vec(),
        present: racks.map(name).to_vec(),
        cluster: Ok(ClusterView {
            cluster_id: "id".to_owned(),
            nodes: racks
                .map(|rack| NodeView {
                    name: name(rack),
                    state: NodeState::Ready,
                    replicas: 1,
                    ..NodeView::default()
                })
                .to_vec(),
            groups: vec![GroupView {
                leader: Some(name("a")),
                voters: racks.map(name).to_vec(),
                behind: Vec::new(),
            }],
            under_replicated_groups: 0,
            format_level: 2,
            store_problem: None,
            encryption: None,
            store_location: None,
            store_warnings: Some(Vec::new()),
            keys_in_doubt_until: None,
            unprotected_tables: None,
            archive_age: None,
            table_prefixes: Vec::new(),
        }),
    }
}

pub(crate) fn observation(world: World) -> StorageObservation {
    StorageObservation {
        object: StorageCluster::new("default", StorageClusterSpec::default()),
        image: "image".to_owned(),
        endpoint: "http://dynamodb.shop.svc:8000".to_owned(),
        present: world.present,
        sets: world.sets,
        pods: world.pods,
        class_trouble: None,
        zone_shortage: None,
        spread: None,
        refused: BTreeMap::new(),
        stranded: Vec::new(),
        lost_kube_nodes: Vec::new(),
        store_trouble: None,
        has_served: false,
        founding: FoundingView::default(),
        outsiders: Vec::new(),
        cluster: world.cluster,
        now: Timestamp::UNIX_EPOCH,
    }
}

/// The next pass, so many seconds after the epoch, knows the status of the one before.
pub(crate) fn later(observed: &mut StorageObservation, seconds: i64) -> StoragePlan {
    observed.now = Timestamp::from_second(seconds).unwrap();
    let plan = plan(observed);
    let before = observed.object.status.take().unwrap_or_default().conditions;
    let conditions = merge(&before, plan.health.conditions(), None, observed.now);
    observed.object.status = Some(StorageClusterStatus { conditions, ..plan.status.clone() });
    plan
}

pub(crate) fn annotate(observed: &mut StorageObservation, name: &str, value: &str) {
    let annotations = observed.object.metadata.annotations.get_or_insert_default();
    annotations.insert(name.to_owned(), value.to_owned());
}

fn known(observed: &mut StorageObservation, id: &str) {
    observed.object.status = Some(StorageClusterStatus {
        cluster_id: Some(id.to_owned()),
        ..StorageClusterStatus::default()
    });
}

fn check(change: impl FnOnce(&mut StorageObservation), expected: &str) {
    let mut observed = observation(world());
    change(&mut observed);
    let plan = plan(&observed);
    assert_eq!(plan.health.words().0, expected, "{:?}", plan.health);
}

#[test]
fn three_well_nodes_are_synced() {
    check(|_| (), "Synced");
}

#[test]
fn damaged_data_is_reported_although_its_node_is_ready() {
    let damage = Some("a file lacks its checksum".to_owned());
    check(|observed| observed.cluster.as_mut().unwrap().nodes[1].damage = damage, "DataDamaged");
}

#[test]
fn a_volume_that_was_rolled_back_is_named_before_other_trouble() {
    let roll_back = |observed: &mut StorageObservation| {
        let cluster = observed.cluster.as_mut().unwrap();
        cluster.nodes[1].state = NodeState::Bootstrapping;
        cluster.nodes[1].rollback = Some(RollbackView::NeedsChoice);
        cluster.groups[0].leader = None;
    };
    check(roll_back, "VolumeRolledBack");
}

#[test]
fn a_new_cluster_starts() {
    check(
        |observed| {
            observed.pods.clear();
            observed.cluster = Err("no such host".to_owned());
        },
        "Starting",
    );
}

#[test]
fn a_known_cluster_that_is_silent_is_in_trouble() {
    check(
        |observed| {
            known(observed, "id");
            observed.cluster = Err("refused".to_owned());
        },
        "Unreachable",
    );
}

#[test]
fn a_lost_node_degrades() {
    let mut observed = ready();
    observed.pods.pop();
    check_degraded(&mut observed, 1_000, ("Recovering", false));
    check_degraded(&mut observed, 1_120, ("NodeNotReady", true));
}

#[test]
fn the_end_of_a_container_explains_a_silent_node() {
    let mut observed = ready();
    let pod = &mut observed.pods[1];
    (pod.is_ready, pod.is_running, pod.trouble) = (false, false, Some("OOMKilled".to_owned()));
    let node = &mut observed.cluster.as_mut().unwrap().nodes[1];
    (node.state, node.reason) = (NodeState::Unreachable, Some("no answer".to_owned()));
    assert_eq!(plan(&observed).health.words().1, "default-storage-b-0 is Unreachable: OOMKilled");
}

#[test]
fn the_last_node_of_a_rolling_update_is_no_trouble() {
    let mut observed = observation(world());
    known(&mut observed, "id");
    observed.pods[2].is_ready = false;
    assert_eq!(plan(&observed).health.words().0, "Recovering");
    let rolling = Health::Progressing {
        available: true,
        reason: Reason::RollingUpdate,
        message: String::new(),
    };
    observed.object.status.as_mut().unwrap().conditions = rolling.conditions();
    assert_eq!(plan(&observed).health.words().0, "RollingUpdate");
}

#[test]
fn a_start_that_does_not_get_on_is_a_trouble() {
    let mut observed = observation(world());
    let pods = std::mem::take(&mut observed.pods);
    observed.cluster = Err("no such host".to_owned());
    assert_eq!(later(&mut observed, 0).health.words().0, "Starting");
    assert_eq!(later(&mut observed, 599).health.words().0, "Starting");
    for seconds in [600, 601] {
        let plan = later(&mut observed, seconds);
        assert!(matches!(
            plan.health,
            Health::Recoverable { reason: Reason::ProgressDeadlineExceeded, .. }
        ));
    }
    observed.pods = pods[..1].to_vec();
    assert_eq!(later(&mut observed, 700).health.words().0, "Starting");
    observed.pods = pods;
    observed.cluster = world().cluster;
    let plan = later(&mut observed, 710);
    assert_eq!((plan.health, plan.status.progress), (Health::Synced, None));
}

#[test]
fn a_rolling_update_that_does_not_get_on_is_a_trouble() {
    let mut observed = observation(world());
    known(&mut observed, "id");
    for set in &mut observed.sets {
        set.update_revision = Some("new".to_owned());
    }
    observed.cluster.as_mut().unwrap().under_replicated_groups = 1;
    assert_eq!(later(&mut observed, 0).health.words().0, "RollingUpdate");
    let health = later(&mut observed, 600).health;
    assert!(health.words().1.contains("lagging replica"), "{health:?}");
    assert_eq!(health.words().0, "ProgressDeadlineExceeded");
}

#[test]
fn a_node_that_does_not_vote_says_why() {
    let mut observed = observation(world());
    known(&mut observed, "id");
    let node = &mut observed.cluster.as_mut().unwrap().nodes[2];
    node.state = NodeState::NotVoting;
    node.reason = Some("its volume is empty".to_owned());
    let plan = plan(&observed);
    assert_eq!(plan.status.unwell_nodes[0].state, "NotVoting");
    assert!(plan.health.words().1.contains("its volume is empty"));
}

#[test]
fn a_pod_that_its_volume_keeps_away_says_so() {
    let mut observed = observation(world());
    let pod = &mut observed.pods[1];
    (pod.is_ready, pod.is_unscheduled) = (false, true);
    pod.trouble = Some("0/3 nodes are available".to_owned());
    observed.class_trouble = Some("StorageClass now does not wait".to_owned());
    let unwell = plan(&observed).status.unwell_nodes;
    assert_eq!(
        unwell[0].reason.as_deref(),
        Some("0/3 nodes are available; StorageClass now does not wait")
    );
}

#[test]
fn the_identity_is_mirrored_and_never_overwritten() {
    let mut observed = observation(world());
    assert_eq!(plan(&observed).status.cluster_id.as_deref(), Some("id"));
    known(&mut observed, "another");
    let plan = plan(&observed);
    assert_eq!(plan.status.cluster_id.as_deref(), Some("another"));
    assert_eq!(plan.health.words().0, "ClusterIdentityChanged");
}

#[test]
fn a_lost_cluster_comes_back_into_the_new_one() {
    let mut observed = observation(world());
    known(&mut observed, "lost");
    let location = "s3://bucket/lost".to_owned();
    observed.object.spec.restore = Some(ClusterRestore { location, ..ClusterRestore::default() });
    assert_eq!(plan(&observed).health.words().0, "Restoring");
    // It waits for the nodes.
    observed.pods[0].is_ready = false;
    assert_eq!(plan(&observed).health.words().0, "Recovering");
}

#[test]
fn warnings_about_backups_are_a_condition_and_the_location_follows_the_history() {
    let mut observed = observation(world());
    observed.object.spec.backup = Some(crate::crd::backup_store::BackupStore {
        destination: "s3://b/p/".to_owned(),
        ..Default::default()
    });
    let cluster = observed.cluster.as_mut().unwrap();
    let folder = format!("s3://b/p/{}.01700000000000-0000002a", cluster.cluster_id);
    cluster.store_location = Some(folder.clone());
    cluster.store_warnings = Some(vec!["one".to_owned(), "two".to_owned()]);
    let planned = plan(&observed);
    assert_eq!(planned.health, Health::Synced);
    assert_eq!(planned.status.conditions[0].message.as_deref(), Some("one; two"));
    assert_eq!(planned.status.backup_location, Some(folder));

    let conditions = planned.status.conditions;
    observed.object.status.get_or_insert_default().conditions.clone_from(&conditions);
    observed.cluster.as_mut().unwrap().store_warnings = None;
    assert_eq!(plan(&observed).status.conditions, conditions, "unknown is not healthy");
    observed.cluster.as_mut().unwrap().store_warnings = Some(Vec::new());
    assert_eq!(plan(&observed).status.conditions, []);
}

#[test]
fn a_store_that_cannot_be_used_is_told_and_stops_nothing() {
    check(
        |observed| observed.store_trouble = Some("there is no Secret store".to_owned()),
        "BackupStoreNotUsable",
    );
    check(
        |observed| {
            let cluster = observed.cluster.as_mut().unwrap();
            cluster.store_problem = Some("access denied".to_owned());
        },
        "BackupStoreNotUsable",
    );
}

#[test]
fn a_group_without_leader_is_not_available() {
    let mut observed = observation(world());
    known(&mut observed, "id");
    observed.cluster.as_mut().unwrap().groups[0].leader = None;
    assert!(!later(&mut observed, 0).health.is_available());
    let health = later(&mut observed, 15).health;
    assert!(
        matches!(health, Health::Recoverable { available: false, reason: Reason::NoLeader, .. }),
        "{health:?}"
    );
}

#[test]
fn a_rolling_update_is_available_progress() {
    let mut observed = observation(world());
    known(&mut observed, "id");
    observed.sets[0].update_revision = Some("new".to_owned());
    let plan = plan(&observed);
    assert_eq!(plan.status.updated_nodes, 2);
    assert!(matches!(
        plan.health,
        Health::Progressing { available: true, reason: Reason::RollingUpdate, .. }
    ));
}

#[test]
fn the_schedulers_refusal_is_quoted_although_another_pod_comes_first() {
    let mut observed = observation(world());
    observed.cluster = Err("no answer".to_owned());
    for pod in &mut observed.pods {
        pod.is_ready = false;
    }
    let pending = &mut observed.pods[2];
    (pending.is_running, pending.is_unscheduled) = (false, true);
    pending.trouble = Some("0/3 nodes are available".to_owned());
    let health = plan(&observed).health;
    assert!(health.words().1.ends_with("default-storage-c-0: 0/3 nodes are available"));
}

/// A cluster that was ready at second 0.
fn ready() -> StorageObservation {
    let mut observed = observation(world());
    assert_eq!(later(&mut observed, 0).health, Health::Synced);
    observed
}

#[track_caller]
fn check_degraded(observed: &mut StorageObservation, seconds: i64, expected: (&str, bool)) {
    let health = later(observed, seconds).health;
    let is_degraded = matches!(health, Health::Recoverable { .. } | Health::Terminal { .. });
    assert_eq!((health.words().0, is_degraded), expected, "{health:?}");
}

#[test]
fn one_pod_may_restart_and_catch_up_for_two_minutes() {
    let mut observed = ready();
    observed.pods[1].is_ready = false;
    check_degraded(&mut observed, 1_000, ("Recovering", false));
    observed.pods[1].is_ready = true;
    observed.cluster.as_mut().unwrap().groups[0].behind = vec![observed.pods[1].name.clone()];
    check_degraded(&mut observed, 1_119, ("Recovering", false));
    check_degraded(&mut observed, 1_120, ("UnderReplicated", true));
    check_degraded(&mut observed, 1_121, ("UnderReplicated", true));
}

#[test]
fn an_election_may_take_fifteen_seconds() {
    let mut observed = ready();
    observed.pods[0].is_ready = false;
    observed.cluster.as_mut().unwrap().groups[0].leader = None;
    check_degraded(&mut observed, 1_000, ("Recovering", false));
    check_degraded(&mut observed, 1_014, ("Recovering", false));
    check_degraded(&mut observed, 1_015, ("NodeNotReady", true));
}

#[test]
fn two_missing_nodes_degrade_at_once() {
    let mut observed = ready();
    observed.pods.truncate(1);
    check_degraded(&mut observed, 1_000, ("NodeNotReady", true));
}

#[test]
fn a_rolling_update_hides_no_outage() {
    let mut observed = ready();
    observed.sets[0].update_revision = Some("new".to_owned());
    check_degraded(&mut observed, 900, ("RollingUpdate", false));
    observed.cluster.as_mut().unwrap().groups[0].leader = None;
    check_degraded(&mut observed, 1_000, ("RollingUpdate", false));
    check_degraded(&mut observed, 1_015, ("Unavailable", true));
    observed.cluster = world().cluster;
    check_degraded(&mut observed, 1_020, ("RollingUpdate", false));
}

#[test]
fn a_start_with_an_outdated_pod_is_no_outage() {
    let mut observed = observation(world());
    observed.cluster.as_mut().unwrap().groups[0].leader = None;
    check_degraded(&mut observed, 0, ("Starting", false));
    observed.sets[0].update_revision = Some("new".to_owned());
    check_degraded(&mut observed, 100, ("Starting", false));
}

#[test]
fn the_update_of_a_single_node_degrades_only_if_it_lasts() {
    let mut observed = ready();
    observed.object.spec.racks.truncate(1);
    observed.present.truncate(1);
    observed.pods.truncate(1);
    observed.cluster.as_mut().unwrap().nodes.truncate(1);
    observed.sets[0].update_revision = Some("new".to_owned());
    check_degraded(&mut observed, 900, ("RollingUpdate", false));
    observed.pods.clear();
    observed.cluster = Err("no storage node runs".to_owned());
    check_degraded(&mut observed, 901, ("RollingUpdate", false));
    check_degraded(&mut observed, 916, ("Unavailable", true));
}
