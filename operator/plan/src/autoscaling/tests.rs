use super::*;
use crate::{crd::storage_cluster::Autoscaling, storage_cluster::tests::world};

const CLAIM: &str = "data-default-storage-b-0";

/// Three nodes with 10Gi, which may get 20Gi and two nodes in each rack. 85% of the disk of `b` is used.
struct Case {
    spec: StorageClusterSpec,
    cluster: ClusterView,
    volume: VolumeView,
    lets_grow: bool,
    is_settled: bool,
}

impl Case {
    fn new() -> Self {
        let limits = Autoscaling {
            max_volume_size: Some("20Gi".to_owned()),
            max_nodes_per_rack: Some(2),
            disk_used_percent: None,
        };
        let spec =
            StorageClusterSpec { autoscaling: Some(limits), ..StorageClusterSpec::default() };
        let mut cluster = world().cluster.unwrap();
        cluster.groups = vec![cluster.groups[0].clone(); 7];
        let created = Some(Timestamp::UNIX_EPOCH);
        let volume = VolumeView { name: CLAIM.to_owned(), created, ..VolumeView::default() };
        let mut case = Self { spec, cluster, volume, lets_grow: true, is_settled: true };
        case.volume("10Gi", "10Gi");
        case.disk(10, 85);
        case
    }

    fn volume(&mut self, size: &str, capacity: &str) {
        (self.volume.size, self.volume.capacity) =
            (Some(size.to_owned()), Some(capacity.to_owned()));
    }

    fn disk(&mut self, gib: u64, percent: u64) {
        let size_bytes = gib << 30;
        let usable_bytes = size_bytes / 100 * (100 - percent);
        let disk = DiskView { size_bytes, usable_bytes, is_short: percent == 100 };
        self.cluster.nodes[1].disk = Some(disk);
    }

    fn at_largest_volume(&mut self) {
        self.volume("20Gi", "20Gi");
        self.disk(20, 85);
    }
}

/// `expected` is a part of the step as `Debug` writes it.
#[track_caller]
fn check(change: impl FnOnce(&mut Case), expected: &str) {
    let mut case = Case::new();
    change(&mut case);
    let class = StorageClassView {
        name: "fast".to_owned(),
        is_default: true,
        waits_for_pod: true,
        lets_volumes_grow: case.lets_grow,
    };
    let volumes = [case.volume];
    let observed = RoomObservation {
        spec: &grown(&case.spec, &Size::of(&case.spec), &volumes),
        cluster: &case.cluster,
        is_settled: case.is_settled,
        volumes: &volumes,
        classes: &[class],
        now: Timestamp::from_second(3_600).unwrap(),
    };
    let step = filling(&case.spec, &case.cluster).map(|filling| filling.step(&observed));
    assert!(format!("{step:?}").contains(expected), "{step:?}");
}

#[test]
fn a_volume_grows_by_half_up_to_the_limit() {
    check(|case| case.disk(10, 79), "None");
    check(|case| case.disk(10, 80), "15Gi");
    check(|case| case.is_settled = false, "15Gi");
    let second = |case: &mut Case| {
        case.volume("15Gi", "15Gi");
        case.disk(15, 85);
    };
    check(second, "20Gi");
}

#[test]
fn one_full_disk_makes_one_step() {
    check(|case| case.volume("15Gi", "10Gi"), "Wait");
    // The node still reports the disk as it was.
    check(|case| case.volume("15Gi", "15Gi"), "Wait");
}

#[test]
fn nodes_are_added_when_volumes_cannot_help() {
    let two = "AddNodes { per_rack: 2 }";
    check(Case::at_largest_volume, two);
    check(|case| case.lets_grow = false, two);
    check(|case| case.disk(500, 85), two);
}

#[test]
fn nodes_are_added_only_to_a_cluster_at_rest_and_only_if_that_helps() {
    let check = |change: fn(&mut Case), expected: &str| {
        let both = |case: &mut Case| {
            case.at_largest_volume();
            change(case);
        };
        check(both, expected);
    };
    check(|case| case.is_settled = false, "Wait");
    check(|case| case.cluster.under_replicated_groups = 1, "Wait");
    check(|case| case.volume.created = Timestamp::from_second(3_000).ok(), "Wait");
    check(|case| case.spec.nodes_per_rack = 2, "maxVolumeSize; the racks have reached");
    check(|case| case.cluster.nodes = vec![case.cluster.nodes[1].clone()], "a single node");
    check(|case| case.cluster.groups.truncate(2), "only one replica group left");
    check(|case| case.cluster.format_level = 1, "raise-formats");
}

#[test]
fn without_limits_only_a_full_disk_is_reported() {
    check(|case| case.spec.autoscaling = None, "None");
    let full = |case: &mut Case| {
        case.spec.autoscaling = None;
        case.disk(10, 100);
    };
    check(full, "raise spec.volume.size");
}

#[test]
fn what_the_cluster_has_counts_between_the_spec_and_the_limits() {
    let check = |nodes: &[(&str, i32)], claim: &str, expected: (i32, &str)| {
        let mut case = Case::new();
        case.volume(claim, claim);
        let spec = grown(&case.spec, &nodes.iter().copied().collect(), &[case.volume]);
        assert_eq!((spec.nodes_per_rack, &*spec.volume.size), expected);
    };
    check(&[], "1Gi", (1, "10Gi"));
    check(&[("a", 2), ("b", 1)], "15Gi", (2, "15Gi"));
    check(&[("a", 5)], "1Ti", (2, "20Gi"));
    check(&[("a", 1), ("gone", 2)], "10Gi", (1, "10Gi"));
    check(&[("gone", 2)], "10Gi", (2, "10Gi"));
}
