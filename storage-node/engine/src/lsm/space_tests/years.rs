//! Invariant 14 for all four trees, under the application workloads.

use super::applications::Applications;
use super::rig::{FILE_BYTES, Rig};
use super::seeds;

/// A disk of 2 GiB, scaled like the files.
const DISK_BYTES: u64 = 32 * FILE_BYTES;
/// What the Raft log and the spare file leave of it.
const ENGINE_BYTES: u64 = DISK_BYTES - 9 * FILE_BYTES / 2;
const TURNS_BETWEEN_RESTARTS: usize = 150;

/// Ends the applications. Five minutes later, the engine must have given nearly all its space back.
fn empty(rig: &mut Rig, applications: &mut Applications, keeps_tables: bool) {
    let mut used_bytes = 0;
    rig.run(|node| {
        applications.end(node, keeps_tables);
        node.settle();
        assert!(!node.is_short());
        used_bytes = node.used_bytes();
    });
    let peak_bytes = std::mem::take(&mut rig.highest_bytes);
    assert!(peak_bytes <= ENGINE_BYTES, "a flush would have failed: {peak_bytes} bytes");
    assert!(used_bytes < peak_bytes / 20, "{used_bytes} bytes after a peak of {peak_bytes}");
}

#[test]
#[ignore = "cargo xtask test --long"]
fn disk_use_stays_bounded_through_ten_times_the_disk_with_a_third_of_it_live() {
    for seed in seeds() {
        let (mut rig, mut applications) =
            (Rig::with_capacity(ENGINE_BYTES), Applications::default());
        applications.start(seed, DISK_BYTES / 3);
        while applications.totals().written_bytes < 10 * DISK_BYTES {
            rig.run(|node| {
                (0..TURNS_BETWEEN_RESTARTS).for_each(|_| applications.take_turn(node));
                let demand = node.take_demand_bytes();
                assert!(demand + DISK_BYTES / 16 <= ENGINE_BYTES, "short within a step: {demand}");
            });
            assert_eq!(applications.refusals(), 0, "{:?}", applications.totals());
        }
        assert!(applications.totals().live_bytes > DISK_BYTES / 4, "{:?}", applications.totals());
        empty(&mut rig, &mut applications, true);
    }
}

#[test]
#[ignore = "cargo xtask test --extended"]
fn disk_use_stays_bounded_through_applications_that_fill_and_empty_the_disk() {
    for seed in seeds() {
        let (mut rig, mut applications) =
            (Rig::with_capacity(ENGINE_BYTES), Applications::default());
        for era in 0..2 {
            applications.start(2 * seed + era, DISK_BYTES);
            let refused = applications.refusals();
            for _ in 0..3 {
                rig.run(|node| {
                    // A node looks at its disk before it serves.
                    node.step();
                    for _ in 0..TURNS_BETWEEN_RESTARTS {
                        applications.take_turn(node);
                        if node.is_short() {
                            node.pass_seconds(1);
                        }
                        assert!(node.level_0_runs() <= 10, "{} runs", node.level_0_runs());
                    }
                });
            }
            rig.run(|node| node.settle());
            let totals = applications.totals();
            assert!(applications.refusals() > refused, "the disk does not fill: {totals:?}");
            assert!(totals.live_bytes > DISK_BYTES / 2, "the disk is full too early: {totals:?}");
            empty(&mut rig, &mut applications, era == 0);
        }
    }
}
