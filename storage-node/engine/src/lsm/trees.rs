//! The four trees of `lsm-tree`. They have tables only, and only background work calls them.

use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use lsm_tree::config::{
    BloomConstructionPolicy, CompressionPolicy, FilterPolicy, FilterPolicyEntry, PinningPolicy,
    RestartIntervalPolicy,
};
use lsm_tree::{
    AbstractTree as _, AnyTree, Cache, CompressionType, Config, DescriptorTable, SeqNo,
    SequenceNumberCounter, Table,
};
use parking_lot::{Mutex, RwLock};

use super::cut;
use super::pacer::Pacers;
use super::state::Core;
use super::tables::{ColdCache, Tables};
use crate::each::Each;
use crate::tree::files::{io_error, table_path};
use crate::tree::verify::error;
use crate::{EngineError, EngineOptions, Keyspace};

/// lsm-tree has one watermark for two things: it drops replaced rows below it, and it removes versions of the tree below it.
/// Rows have sequence numbers below this watermark, and versions above. So every replaced row goes, because readers hold their own
/// files. And no version goes before [`Trees::commit`] has recorded a later one.
pub(super) const WATERMARK: SeqNo = 1 << 61;

/// The most table files that are open at once.
const OPEN_FILES_MAX: usize = 900;
/// The size of the whole cache, divided by the part for cold reads.
const COLD_CACHE_PART: u64 = 16;

pub(super) struct Trees {
    root: PathBuf,
    cold: ColdCache,
    trees: Each<(AnyTree, Arc<Pacers>)>,
    /// Numbers the versions of all trees.
    versions: SequenceNumberCounter,
    /// Numbers the flushes. All rows of a flush have the same sequence number.
    pub(super) flushes: SequenceNumberCounter,
    /// Shared during each flush and ingestion, whose files belong to no version until it ends.
    pub(super) flushing: RwLock<()>,
    /// Held while the trees may disagree, and until the cut is recorded.
    pub(super) committing: Mutex<()>,
}

/// The output of a flush.
pub(super) struct Flushed {
    pub(super) tables: Each<Vec<Table>>,
    /// How many sealed memtables it replaces.
    pub(super) memtables: usize,
}

/// Makes the folder of an empty tree, and returns the id of its version.
pub(crate) fn empty(_: Keyspace, folder: &Path) -> Result<u64, EngineError> {
    let config =
        Config::new(folder, SequenceNumberCounter::default(), SequenceNumberCounter::default());
    Ok(config.open().map_err(error)?.current_version().id())
}

/// The layout of new tables. Young tables are short-lived and searched most, so they have larger filters and no compression.
fn with_layout(mut config: Config, keyspace: Keyspace) -> Config {
    // These keyspaces grow without limit. Their filters and indexes are cut into blocks of 4 KiB, which live in the cache. That includes
    // level 0, because a table can move from there to the last level without being rewritten.
    if matches!(keyspace, Keyspace::Items | Keyspace::Changes) {
        config = config
            .filter_block_partitioning_policy(PinningPolicy::all(true))
            .index_block_partitioning_policy(PinningPolicy::all(true));
    }
    let filters = [
        BloomConstructionPolicy::FalsePositiveRate(0.0001),
        BloomConstructionPolicy::BitsPerKey(10.0),
    ];
    let compression = [CompressionType::None, CompressionType::None, CompressionType::Lz4];
    config
        .data_block_restart_interval_policy(RestartIntervalPolicy::new([10, 16]))
        .filter_policy(FilterPolicy::new(filters.map(FilterPolicyEntry::Bloom)))
        .data_block_compression_policy(CompressionPolicy::new(compression))
}

/// lsm-tree removes the file of a replaced table when its last handle is dropped, and nothing takes that mark back.
/// So this leaks the handles. It happens only when an engine ends.
fn keep_files(tables: Each<Arc<Tables>>) {
    std::mem::forget(tables);
}

impl Trees {
    /// Opens the trees as of their cut, and publishes their tables.
    pub(super) fn open(
        directory: &Path,
        options: &EngineOptions,
        core: &Arc<Core>,
    ) -> Result<Self, EngineError> {
        let root = cut::root(directory);
        let flushes = SequenceNumberCounter::new(cut::restore(&root)? + 1);
        let versions = SequenceNumberCounter::new(2 * WATERMARK);
        let cold_bytes = options.cache_size_bytes / COLD_CACHE_PART;
        let cache = Arc::new(Cache::with_capacity_bytes(options.cache_size_bytes - cold_bytes));
        let open_files = Arc::new(DescriptorTable::new(OPEN_FILES_MAX));
        let trees = Each::try_new(|keyspace| {
            let folder = cut::folder(&root, keyspace);
            let pacers = Arc::new(Pacers::new(core, folder.clone()));
            let config = Config::new(folder, versions.clone(), SequenceNumberCounter::default())
                .use_cache(Arc::clone(&cache))
                .use_descriptor_table(Some(Arc::clone(&open_files)))
                .with_compaction_filter_factory(Some(Arc::<Pacers>::clone(&pacers)));
            let tree = with_layout(config, keyspace).open().map_err(error)?;
            if let AnyTree::Standard(tree) = &tree {
                pacers.table_ids.get_or_init(|| tree.table_id_counter.clone());
            }
            Ok::<_, EngineError>((tree, pacers))
        })?;
        let cold =
            ColdCache { blocks: Arc::new(Cache::with_capacity_bytes(cold_bytes)), open_files };
        core.publish(
            Each::new(|keyspace| {
                Arc::new(Tables::current(&trees.of(keyspace).0, &cold, &Tables::default()))
            }),
            0,
        );
        let (flushing, committing) = Default::default();
        Ok(Self { root, cold, trees, versions, flushes, flushing, committing })
    }

    pub(super) fn tree(&self, keyspace: Keyspace) -> &AnyTree {
        &self.trees.of(keyspace).0
    }

    pub(super) fn pacers(&self, keyspace: Keyspace) -> &Pacers {
        &self.trees.of(keyspace).1
    }

    /// Adds the tables of a flush to their trees. Then it records the newest version of each tree as the cut, and publishes it.
    ///
    /// # Errors
    /// Any error poisons the engine, because the trees may disagree.
    pub(super) fn commit(&self, core: &Core, flushed: Option<Flushed>) -> Result<(), EngineError> {
        let _committing = self.committing.lock();
        core.check()?;
        let memtables = flushed.as_ref().map_or(0, |flushed| flushed.memtables);
        let registered = flushed.map_or(Ok(()), |flushed| self.register(&flushed.tables));
        registered
            .and_then(|()| self.record(core, memtables))
            .inspect_err(|problem| core.fail(problem))
    }

    pub(super) fn register(&self, tables: &Each<Vec<Table>>) -> Result<(), EngineError> {
        for keyspace in
            Keyspace::ALL.into_iter().filter(|keyspace| !tables.of(*keyspace).is_empty())
        {
            self.tree(keyspace)
                .register_tables(tables.of(keyspace), None, None, &[], WATERMARK)
                .map_err(error)?;
        }
        Ok(())
    }

    fn record(&self, core: &Core, memtables: usize) -> Result<(), EngineError> {
        // Read first. A compaction may add a version meanwhile, and the recorded one must then stay, too.
        let later_versions = self.versions.get();
        let published = core.view().tables.clone();
        let tables = Each::new(|keyspace| {
            let published = published.of(keyspace);
            let current = Tables::current(self.tree(keyspace), &self.cold, published);
            if current.version == published.version {
                Arc::clone(published)
            } else {
                Arc::new(current)
            }
        });
        drop(published);
        let record = || {
            let versions = Each::new(|keyspace| tables.of(keyspace).version);
            cut::record(&self.root, &versions).map_err(io_error)?;
            Keyspace::ALL.into_iter().try_for_each(|keyspace| {
                let mut history = self.tree(keyspace).get_version_history_lock();
                history
                    .maintenance(&cut::folder(&self.root, keyspace), later_versions)
                    .map_err(error)
            })
        };
        // After a failure, a start may find either cut.
        record().inspect_err(|_| keep_files(tables.clone()))?;
        core.publish(tables, memtables);
        Ok(())
    }

    /// Call it before the trees are dropped. A compaction that has ended without a cut would remove its input then.
    pub(super) fn keep_files_of_the_cut(&self, core: &Core) {
        let published = core.view().tables.clone();
        let is_ahead =
            |keyspace| self.tree(keyspace).current_version().id() != published.of(keyspace).version;
        if Keyspace::ALL.into_iter().any(is_ahead) {
            keep_files(published);
        }
    }

    /// Removes the tables whose rows all lie between two bounds from their tree. Waits for the running compaction.
    pub(super) fn drop_range(
        &self,
        keyspace: Keyspace,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
    ) -> Result<(), EngineError> {
        self.tree(keyspace).drop_range::<&[u8], _>((lower, upper)).map_err(error)
    }

    /// Removes the output of a failed compaction, whose first file had at least the id `first`.
    pub(super) fn remove_orphans(&self, core: &Core, keyspace: Keyspace, first: u64) {
        let _flushing = self.flushing.write();
        // Afterwards the published version is the only one that a start needs.
        if self.commit(core, None).is_err() {
            return;
        }
        let (view, folder) = (core.view(), cut::folder(&self.root, keyspace));
        for id in first..self.tree(keyspace).next_table_id() {
            // A flush may have made one of these files, and `drop_range` may have dropped it. Nobody reads such rows.
            if view.tables.of(keyspace).iter().all(|table| table.id() != id) {
                drop(std::fs::remove_file(table_path(&folder, id)));
            }
        }
    }
}
