//! An engine whose disk size, time and compactions a test controls, with a map as its oracle.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use lsm_tree::compaction::Leveled;
use lsm_tree::{
    AbstractTree as _, AnyTree, Config, Guard as _, InternalValue, SeqNo, SequenceNumberCounter,
    ValueType,
};
use rand::rngs::StdRng;
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use tempfile::TempDir;
use tokio::time::Instant;

use crate::each::Each;
use crate::fixtures::key;
use crate::lsm::compactor::Compactor;
use crate::lsm::levels::{Edit, LAST, Target};
use crate::lsm::output::Output;
use crate::lsm::state::{Cause, Core, Work};
use crate::lsm::trees::{Disk, Trees};
use crate::lsm::{LsmEngine, checkpoint, compact, create, empty, flush};
use crate::{Direction, Engine as _, EngineOptions, Keyspace, Space, WriteBatch};

pub(super) const FILE_BYTES: u64 = 128 << 10;

/// A key with the size of its new value, or with `None` for a deletion.
pub(super) type Row = (Keyspace, Vec<u8>, Option<usize>);

/// A volume, which outlives its engines.
pub(super) struct Rig {
    directory: TempDir,
    pub(super) expected: Each<BTreeMap<Vec<u8>, Bytes>>,
    /// The size of the disk, and the most of it that was in use since the last reset.
    capacity: Arc<AtomicU64>,
    peak: Arc<AtomicU64>,
    /// The most of the disk that was in use in any step, until a test resets this.
    pub(super) highest_bytes: u64,
    /// The highest sum of disk use and reserve, also within steps. A node refuses writes while that exceeds its disk.
    demand: Arc<AtomicU64>,
    random: StdRng,
    noise: Bytes,
}

/// A running engine with one thread for compactions. Methods that name no keyspace use that of the items.
pub(super) struct Node<'a> {
    rig: &'a mut Rig,
    pub(super) engine: &'a LsmEngine,
    compactors: Each<Compactor<'a>>,
    now: Instant,
}

fn used_bytes(directory: &Path) -> u64 {
    Keyspace::ALL.into_iter().map(|keyspace| tree_bytes(directory, keyspace)).sum()
}

fn tree_bytes(directory: &Path, keyspace: Keyspace) -> u64 {
    let files =
        fs::read_dir(checkpoint::folder(&checkpoint::root(directory), keyspace).join("tables"))
            .unwrap();
    files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum()
}

/// Opens the tree of items as release 0.4 does.
pub(super) fn open_with_lsm_tree(directory: &Path) -> AnyTree {
    let root = checkpoint::root(directory);
    let version = checkpoint::restore(&root).unwrap().of(Keyspace::Items).0;
    let folder = checkpoint::folder(&root, Keyspace::Items);
    fs::write(folder.join("current"), version.to_le_bytes()).unwrap();
    Config::new(folder, SequenceNumberCounter::new(1 << 62), SequenceNumberCounter::default())
        .open()
        .unwrap()
}

impl Rig {
    pub(super) fn new() -> Self {
        // Thousands of syncs take minutes on some disks.
        let directory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        create(directory.path(), empty).unwrap();
        let mut random = StdRng::seed_from_u64(1);
        let mut noise = vec![0; 1 << 18];
        random.fill_bytes(&mut noise);
        let capacity = Arc::new(AtomicU64::new(u64::MAX));
        Self {
            directory,
            expected: Each::default(),
            capacity,
            peak: Arc::default(),
            highest_bytes: 0,
            demand: Arc::default(),
            random,
            noise: noise.into(),
        }
    }

    /// Returns an empty volume on a disk that has `bytes` for the engine.
    pub(super) fn with_capacity(bytes: u64) -> Self {
        let rig = Self::new();
        rig.capacity.store(bytes, Relaxed);
        rig
    }

    pub(super) fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Starts the engine for `work`, and compares it with the oracle before and after.
    pub(super) fn run(&mut self, work: impl FnOnce(&mut Node<'_>)) {
        let (path, capacity, peak) =
            (self.path().to_owned(), self.capacity.clone(), self.peak.clone());
        let options = EngineOptions::default();
        let core = Arc::new(Core::new(&options));
        let (watched, demand) = (Arc::clone(&core), self.demand.clone());
        let free_bytes = Arc::new(move || {
            let used = used_bytes(&path);
            demand.fetch_max(used + compact::reserve_bytes(&watched, FILE_BYTES), Relaxed);
            peak.fetch_max(used, Relaxed);
            capacity.load(Relaxed).saturating_sub(used)
        });
        let trees =
            Trees::open(self.path(), &options, Disk { file_bytes: FILE_BYTES, free_bytes }, &core);
        let mut engine = LsmEngine { core, trees: Arc::new(trees.unwrap()), threads: Vec::new() };
        engine.spawn("flush", flush::run).unwrap();
        let compactors =
            Each::new(|keyspace| Compactor::new(&engine.core, &engine.trees, keyspace));
        let mut node = Node { rig: self, engine: &engine, compactors, now: Instant::now() };
        node.compare();
        work(&mut node);
        engine.persist().unwrap();
        node.compare();
    }

    /// Compacts and reads the items with the code of release 0.4.
    pub(super) fn roll_back(&self) {
        let tree = open_with_lsm_tree(self.path());
        for _ in 0..3 {
            let strategy = Leveled::default().with_table_target_size(FILE_BYTES);
            tree.compact(Arc::new(strategy), 1 << 61).unwrap();
        }
        let rows = tree.iter(SeqNo::MAX, None).map(|row| row.into_inner().unwrap());
        let rows = rows.map(|(key, value)| (key.to_vec(), Bytes::from(value)));
        assert!(rows.eq(self.expected.of(Keyspace::Items).clone()));
        let mut versions = Each::default();
        *versions.of_mut(Keyspace::Items) = tree.current_version().id();
        checkpoint::record(&checkpoint::root(self.path()), &versions).unwrap();
    }
}

impl Node<'_> {
    pub(super) fn put(&mut self, table: u8, number: u64, size_bytes: usize) {
        self.write([(Keyspace::Items, key(table, number), Some(size_bytes))]);
    }

    pub(super) fn delete(&mut self, table: u8, number: u64) {
        self.write([(Keyspace::Items, key(table, number), None)]);
    }

    pub(super) fn begin_reclaim(&mut self) {
        self.compactors.of_mut(Keyspace::Items).begin_reclaim();
    }

    /// Adds one table to a level, as earlier compactions may have left it. A row of size zero is a tombstone.
    /// Later calls must name the same level or earlier ones.
    pub(super) fn lay(&mut self, level: usize, rows: impl IntoIterator<Item = (u8, u64, usize)>) {
        let LsmEngine { core, trees, .. } = self.engine;
        let mut output = Output::new(core, trees, Keyspace::Items, Work::Flush);
        let sequence = trees.flushes.next();
        for (table, number, size_bytes) in rows {
            let (key, value) = (key(table, number), self.rig.noise.slice(..size_bytes));
            let kind = if size_bytes == 0 {
                self.rig.expected.of_mut(Keyspace::Items).remove(&key);
                ValueType::Tombstone
            } else {
                self.rig.expected.of_mut(Keyspace::Items).insert(key.clone(), value.clone());
                ValueType::Value
            };
            output.write(InternalValue::from_components(key, value, sequence, kind)).unwrap();
        }
        let target = if level == 0 { Target::Newest } else { Target::Level(level) };
        let edit = Edit { target, ..Edit::adding(output.finish().unwrap()) };
        trees
            .commit(core, vec![(Keyspace::Items, edit)], Cause::Rows((Unbounded, Unbounded)))
            .unwrap();
    }

    pub(super) fn drop_table(&mut self, table: u8) {
        let (lower, upper) = (Included(&[table][..]), Excluded(&[table + 1][..]));
        self.engine.drop_files(Keyspace::Items, lower, upper).unwrap();
        let rows = self.engine.scan(Keyspace::Items, lower, upper, Direction::Forward);
        let rows: Vec<_> =
            rows.map(|row| (Keyspace::Items, row.unwrap().0.to_vec(), None)).collect();
        self.rig.expected.of_mut(Keyspace::Items).retain(|key, _| key[0] != table);
        self.write(rows);
    }

    /// Writes a batch. Flushes a full memtable, and then compacts for a few steps only. So flushes and restarts fall within compactions.
    pub(super) fn write(&mut self, rows: impl IntoIterator<Item = Row>) {
        let mut batch = WriteBatch::new();
        for (keyspace, key, size_bytes) in rows {
            let Rig { expected, random, noise, .. } = &mut *self.rig;
            if let Some(size_bytes) = size_bytes {
                let start = random.random_range(0..noise.len() - size_bytes);
                let value = noise.slice(start..start + size_bytes);
                batch.put(keyspace, key.clone(), value.clone());
                expected.of_mut(keyspace).insert(key, value);
            } else {
                expected.of_mut(keyspace).remove(&key);
                batch.delete(keyspace, key);
            }
        }
        self.engine.write(batch).unwrap();
        if self.engine.core.view().unflushed_size_bytes() > FILE_BYTES / 2 {
            self.engine.persist().unwrap();
            self.now += Duration::from_secs(60);
            for _ in 0..self.rig.random.random_range(0..4) + self.level_0_runs() {
                self.step();
            }
        }
    }

    /// Takes a step of each tree, and checks that they stay within the reserve that the engine has asked for.
    pub(super) fn step(&mut self) -> bool {
        let allowed = self.used_bytes() + self.engine.compaction_size_bytes() + FILE_BYTES / 2;
        self.rig.peak.store(0, Relaxed);
        let free_bytes = (self.engine.trees.disk.free_bytes)();
        let is_short = free_bytes < self.engine.compaction_size_bytes() + 2 * FILE_BYTES;
        self.engine.set_space(if is_short { Space::Short } else { Space::Ample });
        let mut has_worked = false;
        for keyspace in Keyspace::ALL {
            // A step lists all files, which is slow, and most tests have only items.
            let is_unused = self.engine.trees.table_ids.of(keyspace).get() == 0;
            if !is_unused && self.compactors.of_mut(keyspace).step(self.now) {
                has_worked = true;
                self.rig.peak.fetch_max(self.used_bytes(), Relaxed);
            }
        }
        let peak = self.rig.peak.load(Relaxed);
        assert!(peak <= allowed, "beyond the reserve");
        self.rig.highest_bytes = self.rig.highest_bytes.max(peak);
        has_worked
    }

    pub(super) fn pass_seconds(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
        assert!((0..2_000).any(|_| !self.step()), "compactions do not end");
    }

    /// Lets five minutes pass. Then each tree must be within its bound, and the engine must stay idle for a day.
    pub(super) fn settle(&mut self) {
        (0..5).for_each(|_| self.pass_seconds(60));
        for keyspace in Keyspace::ALL {
            let rows = self.rig.expected.of(keyspace);
            let live: usize = rows.iter().map(|(key, value)| key.len() + value.len()).sum();
            let used = tree_bytes(self.rig.path(), keyspace);
            assert!(
                used <= 2 * live as u64 + FILE_BYTES / 4,
                "{keyspace:?}: {used} bytes for {live}"
            );
            let files = self.engine.core.view().tables.of(keyspace).iter().count() as u64;
            assert!(
                files <= 40 + 8 * used / FILE_BYTES,
                "{keyspace:?}: {files} files for {used} bytes"
            );
        }
        let before = self.work();
        self.now += Duration::from_secs(86_400);
        assert!(!self.step(), "an idle engine compacts");
        assert_eq!(self.work(), before, "an idle engine writes or reads its tables");
    }

    /// Returns what changes when a tree gets a file, also in a compaction that fails, or when its garbage is estimated.
    fn work(&self) -> [(u64, Option<Instant>); 4] {
        Keyspace::ALL.map(|keyspace| {
            let next_id = self.engine.trees.table_ids.of(keyspace).get();
            (next_id, self.compactors.of(keyspace).surveyed_at())
        })
    }

    /// Resizes the disk, as other files on it would.
    pub(super) fn leave_free(&mut self, bytes: u64) {
        self.engine.persist().unwrap();
        self.rig.capacity.store(self.used_bytes() + bytes, Relaxed);
    }

    /// Returns the highest sum of disk use and reserve since the last call.
    pub(super) fn take_demand_bytes(&self) -> u64 {
        self.rig.demand.swap(0, Relaxed)
    }

    pub(super) fn is_short(&self) -> bool {
        self.engine.core.space() == Space::Short
    }

    pub(super) fn used_bytes(&self) -> u64 {
        used_bytes(self.rig.path())
    }

    pub(super) fn level_0_runs(&self) -> usize {
        self.engine.core.view().tables.of(Keyspace::Items).level_0_runs()
    }

    pub(super) fn levels_in_use(&self) -> usize {
        let view = self.engine.core.view();
        (1..=LAST).filter(|level| view.tables.of(Keyspace::Items).level_bytes(*level) > 0).count()
    }

    fn compare(&self) {
        for keyspace in Keyspace::ALL {
            let expected = self.rig.expected.of(keyspace);
            let rows = self.engine.scan(keyspace, Unbounded, Unbounded, Direction::Forward);
            let rows = rows.map(Result::unwrap).map(|(key, value)| (key.to_vec(), value));
            assert!(rows.eq(expected.clone()), "{keyspace:?} differs from the oracle");
            for (key, value) in expected {
                assert!(self.engine.get(keyspace, key).unwrap().as_ref() == Some(value), "{key:?}");
            }
        }
    }
}
