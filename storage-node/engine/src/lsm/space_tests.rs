//! Counts the bytes of the real engine on a scaled-down disk, through years of compactions in simulated time.
//!
//! A file has 128 KiB instead of 64 MiB.

mod applications;
mod rig;
mod years;

use std::ops::Range;

use lsm_tree::{AbstractTree as _, InternalValue, ValueType};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use self::rig::{FILE_BYTES, Rig, open_with_lsm_tree};
use super::checkpoint;
use crate::each::Each;
use crate::fixtures::key;
use crate::{Engine as _, Keyspace};

fn seeds() -> impl Iterator<Item = u64> {
    stator_kit::testing::seeds(0..1, 30).inspect(|seed| println!("seed {seed}"))
}

/// Returns the numbers in the order of their hashes, so that every flush overlaps all tables, as with partition keys.
fn shuffled(numbers: Range<u64>) -> Vec<u64> {
    let mut numbers: Vec<_> = numbers.collect();
    numbers.sort_by_key(|number| xxhash_rust::xxh3::xxh3_64(&number.to_le_bytes()));
    numbers
}

#[test]
fn an_emptied_table_gives_its_space_back_beside_a_row_of_another_table() {
    Rig::new().run(|node| {
        shuffled(0..1_800).into_iter().for_each(|number| node.put(1, number, 4_000));
        node.put(2, 0, 10);
        node.settle();
        assert!(node.levels_in_use() >= 2 && node.used_bytes() > 50 * FILE_BYTES);
        (0..1_800).for_each(|number| node.delete(1, number));
        node.settle();
        assert!(node.used_bytes() < FILE_BYTES / 4, "{}", node.used_bytes());
    });
}

#[test]
fn a_few_large_rows_among_small_ones_give_their_space_back_when_they_shrink() {
    Rig::new().run(|node| {
        for number in 0..2_000 {
            node.put(1, number, if number % 100 == 0 { 50_000 } else { 20 });
        }
        node.settle();
        (0..20).for_each(|number| node.put(1, number * 100, 20));
        node.settle();
        assert!(node.used_bytes() < FILE_BYTES, "{}", node.used_bytes());
    });
}

#[test]
fn deletions_free_a_disk_that_has_no_space_for_a_whole_file() {
    Rig::new().run(|node| {
        shuffled(0..1_000).into_iter().for_each(|number| node.put(1, number, 2_000));
        node.settle();
        node.leave_free(FILE_BYTES * 3 / 4);
        // More flushes than a version file of lsm-tree can count.
        for number in shuffled(0..1_000).into_iter().take(900) {
            node.delete(1, number);
            if number % 3 == 0 {
                node.engine.persist().unwrap();
                node.pass_seconds(2);
                assert!(node.level_0_runs() <= 10, "{} runs", node.level_0_runs());
            }
        }
        node.settle();
        assert!(node.used_bytes() < 3 * FILE_BYTES, "{}", node.used_bytes());
    });
}

#[test]
fn compactions_resume_as_soon_as_disk_space_returns() {
    Rig::new().run(|node| {
        shuffled(0..500).into_iter().for_each(|number| node.put(1, number, 2_000));
        node.settle();
        node.leave_free(FILE_BYTES / 16);
        let before = node.used_bytes();
        (0..250).for_each(|number| node.delete(1, number * 2));
        (0..20).for_each(|_| node.pass_seconds(3_600));
        assert!(node.used_bytes() > before * 3 / 4);
        node.leave_free(100 * FILE_BYTES);
        node.pass_seconds(0);
        assert!(node.used_bytes() < before * 2 / 3);
    });
}

#[test]
fn a_tree_that_release_0_4_left_with_too_many_runs_opens_and_is_repaired() {
    let mut rig = Rig::new();
    let tree = open_with_lsm_tree(rig.path());
    for number in 1..=259 {
        let rows = [key(1, 0), key(1, number)].map(|key| {
            rig.expected
                .of_mut(Keyspace::Items)
                .insert(key.clone(), number.to_be_bytes().to_vec().into());
            Ok(InternalValue::from_components(key, number.to_be_bytes(), number, ValueType::Value))
        });
        let (tables, _) = tree.flush_to_tables(rows.into_iter()).unwrap().unwrap();
        tree.register_tables(&tables, None, None, &[], 0).unwrap();
    }
    let mut versions = Each::default();
    *versions.of_mut(Keyspace::Items) = tree.current_version().id();
    checkpoint::record(&checkpoint::root(rig.path()), &versions).unwrap();
    drop(tree);
    rig.run(|node| {
        assert_eq!(node.level_0_runs(), 259);
        node.settle();
    });
    rig.roll_back();
}

#[test]
fn a_table_that_is_dropped_within_a_merge_keeps_its_deleted_rows_hidden() {
    Rig::new().run(|node| {
        node.lay(6, [(1, 1, 100), (2, 0, 100)]);
        (0..8).for_each(|number| node.lay(6, [(3, number, 100_000)]));
        node.lay(5, [(2, 1, 20_000)]);
        node.lay(0, [(1, 1, 0), (2, 1, 100)]);
        node.begin_reclaim();
        // This copies the tombstone into a file of its own, which the drop removes.
        assert!(node.step());
        node.drop_table(1);
        node.settle();
    });
}

#[test]
fn the_copy_of_a_dropped_row_does_not_outlive_an_older_tombstone() {
    Rig::new().run(|node| {
        node.lay(6, [(0, 0, 20_000), (2, 0, 100)]);
        node.lay(6, [(3, 0, 20_000)]);
        node.lay(0, [(1, 1, 0), (3, 1, 100)]);
        node.lay(0, [(1, 1, 100)]);
        node.begin_reclaim();
        assert!(node.step());
        node.drop_table(1);
        node.settle();
    });
}

#[test]
fn level_0_does_not_wait_for_a_merge_with_the_whole_last_level() {
    Rig::new().run(|node| {
        (0..60).for_each(|file| node.lay(6, [(1, 2 * file, 100), (1, 2 * file + 1, 100_000)]));
        node.lay(5, (0..60).map(|file| (1, 2 * file, 0)));
        node.begin_reclaim();
        for _ in 0..50 {
            assert!(node.step());
            node.lay(0, [(2, 0, 100)]);
            assert!(node.level_0_runs() <= 10);
        }
        node.settle();
    });
}

#[test]
fn a_merge_that_uses_its_reserve_does_not_make_the_disk_short() {
    Rig::new().run(|node| {
        // Each row fills a block, so no compression shrinks the output.
        (0..5).for_each(|file| node.lay(6, (0..24).map(|row| (1, 48 * file + 2 * row, 5_000))));
        (0..4).for_each(|run| node.lay(0, (0..24).map(|row| (1, 10 * row + 2 * run + 1, 5_000))));
        let before = node.used_bytes() + node.engine.compaction_size_bytes();
        node.take_demand_bytes();
        node.pass_seconds(0);
        assert_eq!(node.level_0_runs(), 0);
        let during = node.take_demand_bytes();
        assert!(during <= before + FILE_BYTES / 2, "from {before} to {during} bytes");
    });
}

#[test]
fn deleted_rows_make_way_for_new_ones_before_the_disk_is_short() {
    // The items take 20 files. A quarter is deleted, which a tree on a larger disk would keep, and as much is added.
    Rig::with_capacity(29 * FILE_BYTES).run(|node| {
        (0..20).for_each(|file| node.lay(6, (0..26).map(|row| (1, 26 * file + row, 5_000))));
        (0..130).for_each(|number| node.delete(1, 4 * number));
        node.settle();
        for number in 0..130 {
            node.put(2, number, 5_000);
            assert!(!node.is_short(), "{} bytes in use", node.used_bytes());
        }
    });
}

/// Each round writes the keys of several kinds of application, and ends with a restart, usually within a compaction.
fn history(seed: u64) {
    const SESSIONS: u8 = 1;
    const QUEUE: u8 = 2;
    const DOCUMENTS: u8 = 3;
    const FIRST_SERIES: u8 = 10;
    let mut random = StdRng::seed_from_u64(seed);
    let mut rig = Rig::new();
    let mut jobs = 0..0;
    for round in 0..12 {
        rig.run(|node| {
            node.leave_free(random.random_range(6..40) * FILE_BYTES);
            let deleted_share = random.random_range(0.0..0.8);
            let drop_at = random.random_range(0..1_500);
            for turn in 0..1_500 {
                // A node refuses to add data while it has less than its reserve.
                let deletes = node.is_short() || random.random_bool(deleted_share);
                match (random.random_range(0..20), deletes) {
                    (..10, true) => node.delete(SESSIONS, random.random_range(0..2_000)),
                    (..10, false) => node.put(SESSIONS, random.random_range(0..2_000), 3_000),
                    (10, true) => node.put(DOCUMENTS, random.random_range(0..30), 10),
                    (10, false) => node.put(DOCUMENTS, random.random_range(0..30), 20_000),
                    (_, true) => jobs.next().into_iter().for_each(|job| node.delete(QUEUE, job)),
                    (..15, false) => {
                        node.put(QUEUE, jobs.end, 500);
                        jobs.end += 1;
                    }
                    (_, false) => node.put(FIRST_SERIES + round, turn, 2_000),
                }
                if turn == drop_at {
                    node.drop_table(FIRST_SERIES + round - 2);
                }
            }
            if round % 3 == 2 {
                node.settle();
            }
        });
        if round % 4 == 0 {
            rig.roll_back();
        }
    }
}

#[test]
fn disk_use_stays_bounded_through_full_disks_restarts_and_rollbacks() {
    seeds().for_each(history);
}
