use std::sync::Arc;

use lsm_tree::mvcc_stream::MvccStream;
use lsm_tree::table::Writer;
use lsm_tree::table::filter::standard_bloom::Builder as Bloom;
use lsm_tree::{Cache, CompressionType, ValueType};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::is_empty_range;
use crate::lsm::blocks::Caches;

const KEYS: u32 = 600;

fn key(number: u32) -> Slice {
    // Keys of different lengths, some of them prefixes of others.
    format!("{:04}{}", number / 3, "x".repeat(number as usize % 3 * 20)).into()
}

/// Writes a table in one of the layouts that any release has used, with some keys whose rows span several blocks.
fn table(folder: &std::path::Path, random: &mut StdRng) -> Table {
    let path = folder.join("1");
    let mut writer = Writer::new(path.clone(), 1, 0).unwrap().use_data_block_size(256);
    writer = writer.use_data_block_restart_interval(random.random_range(1..17));
    writer = writer.use_meta_partition_size(200);
    if random.random() {
        writer = writer.use_partitioned_index();
    }
    if random.random() {
        writer = writer.use_partitioned_filter();
    }
    if random.random() {
        writer =
            writer.use_data_block_compression(CompressionType::Lz4).use_data_block_hash_ratio(2.0);
    }
    for number in 10..KEYS - 10 {
        let versions = [0, 1, 1, 1, 1, 2, 3, 40][random.random_range(0..8)];
        for version in (0..versions).rev() {
            let size = if random.random_ratio(1, 20) { 700 } else { random.random_range(0..20) };
            let (kind, size) = match random.random_ratio(1, 5) {
                true => (ValueType::Tombstone, 0),
                false => (ValueType::Value, size),
            };
            let row = InternalValue::from_components(key(number), vec![7; size], version, kind);
            writer.write(row).unwrap();
        }
    }
    let (_, checksum) = writer.finish().unwrap().unwrap();
    let (cache, is_pinned) = (Arc::new(Cache::with_capacity_bytes(1 << 20)), random.random());
    let offset = random.random_range(0..2) * 1_000;
    Table::recover(path, checksum, offset, 0, cache, None, is_pinned, is_pinned).unwrap()
}

fn parts(row: InternalValue) -> (Slice, SeqNo, bool, Slice) {
    (row.key.user_key.clone(), row.key.seqno, row.is_tombstone(), row.value)
}

#[test]
fn reads_and_scans_equal_those_of_lsm_tree_in_every_layout() {
    for seed in 0..24 {
        let (folder, mut random) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(seed));
        let table = table(folder.path(), &mut random);
        let blocks = Blocks { tree: 0, caches: Caches::new(1 << 20, 1 << 20, 8) };
        let reader = Reader { blocks: &blocks, table: &table, heat: Heat::Cold };
        for key in (0..KEYS).map(key) {
            let hash = Bloom::get_hash(&key);
            let expected = table.get(&key, SeqNo::MAX, hash).unwrap();
            assert_eq!(reader.get(&key, hash).unwrap().map(parts), expected.map(parts), "{seed}");
        }
        for _ in 0..100 {
            let first = random.random_range(0..KEYS);
            let [lower, upper] = [first, first + random.random_range(0..40)].map(|number| {
                match random.random_range(0..21) {
                    0 => Unbounded,
                    1..=10 => Included(key(number)),
                    _ => Excluded(key(number)),
                }
            });
            if is_empty_range(borrowed(&lower), borrowed(&upper)) {
                continue;
            }
            let expected = MvccStream::new(table.range((lower.clone(), upper.clone())));
            let mut expected = Vec::from_iter(expected.map(|row| parts(row.unwrap())));
            for direction in [Direction::Forward, Direction::Backward] {
                let mut cursor = Cursor::new((lower.clone(), upper.clone()), direction);
                let found = std::iter::from_fn(|| cursor.next(reader).unwrap()).map(parts);
                assert!(found.eq(expected.clone()), "{seed}: {direction:?} {lower:?} {upper:?}");
                expected.reverse();
            }
        }
    }
}
