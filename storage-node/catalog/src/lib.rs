//! The catalog as this node knows it: tables, partitions, groups and nodes. The crate also defines what nodes say to each other
//! about them ([`message`]).
//!
//! The rows of the meta group are the truth, and every node replicates them ([`rows`]). [`Catalog`] keeps a decoded cache, which
//! readers share without waiting. It is rebuilt from the *applied* rows whenever the meta group has changed. The cache may be
//! older than the leader's. So a request that misses a table first brings it up to date (`storage-node/core/src/routing/barrier.rs`),
//! and the leader of a data group checks each route by the group's own state.

pub mod backup_keys;
pub mod bounds;
pub mod class;
pub mod deleted;
#[cfg(any(test, feature = "testing"))]
pub mod frozen;
pub mod groups;
pub mod keyring;
pub mod life;
pub mod message;
mod pace;
pub mod recent;
mod refusal;
pub mod rows;
pub mod sizes;
pub mod store;
pub mod table;
pub mod unavailable;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use stator_engine::{Direction, Engine, EngineError, EngineSnapshot, Keyspace};
pub use stator_replication::PartitionId;
use stator_replication::{GroupId, NodeId};
use stator_scaling::{Target, Targets};
use stator_table::keys::{StorageId, after_prefix};
use tokio::sync::watch;

use self::class::{COMPRESSION_PREFIX, CompressionRow, compression_key};
use self::rows::auto_scaling::{
    FORMER_TARGET_PREFIX, TARGET_PREFIX, former_target_key, target_key,
};
use self::rows::global::{PEERS_KEY, PeersRow};
use self::rows::identities::{IDENTITY_PREFIX, IdentityRow, IdentityRows};
use self::rows::keys::{DATA_KEY_PREFIX, DataKeyRow, data_key_key};
use self::rows::parts::{PART_PREFIX, PartChanges, PartRow, part_id, parts_prefix};
use self::rows::prefixes::{PREFIXES_KEY, PrefixesRow};
use self::rows::{
    ARCHIVE_PREFIX, ArchiveRow, BACKUP_PREFIX, BackupIdRow, BackupRow, CLUSTER_KEY, COUNTERS_KEY,
    ClusterRow, CountersRow, DROPPED_PREFIX, DroppedRow, ENDING_PREFIX, EndingRow, FILES_PREFIX,
    FORMATS_KEY, FORMING_KEY, FilesRow, FormatsRow, FormingRow, GROUP_PREFIX, GlobalIndexRow,
    GroupRow, IndexStatusRow, JOB_PREFIX, JobRow, LastChange, LoadId, NODE_PREFIX, NodeRow,
    REPLACEMENT_PREFIX, ReplacementRow, Row, RowError, STORE_KEY, StoreRow, SubjectRow,
    TABLE_PREFIX, TRANSFER_PREFIX, TableId, TableRow, TableStatusRow, TransferRow, archive_key,
    backup_key, files_key, job_key, table_key, transfer_key,
};
pub use self::table::Table;

/// Why the catalog cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CatalogError {
    /// The engine failed to read.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// A row cannot be decoded.
    #[error(transparent)]
    Row(#[from] RowError),
}

/// One version of the catalog. It never changes, and readers may keep it as long as they like.
#[derive(Debug, Clone, Default)]
pub struct CatalogState {
    /// Raised by one with every change. 0 before the cluster was founded.
    pub version: u64,
    /// The number of the next new partition. Every partition so far has a smaller one.
    pub next_partition: u64,
    /// The storage id of the next new table or index. Every one so far has a smaller id.
    pub next_storage_id: StorageId,
    /// `None` before the cluster was founded.
    pub cluster: Option<Arc<ClusterRow>>,
    /// By name.
    pub tables: Arc<BTreeMap<Arc<str>, Arc<Table>>>,
    /// The format level of the cluster.
    pub formats: FormatsRow,
    /// The IAM identities. Versions of the catalog share this `Arc` for as long as no identity changes.
    pub identities: Arc<IdentityRows>,
    /// The targets that are registered for auto scaling.
    pub scalable_targets: Arc<Targets>,
    /// Deregistered targets, which are kept for their activities.
    pub former_targets: Arc<Targets>,
    /// The wrapped data keys of the cluster and its tables. Empty in an unencrypted cluster.
    pub keys: Arc<BTreeMap<StorageId, Arc<DataKeyRow>>>,
    /// By id.
    pub nodes: Arc<BTreeMap<NodeId, NodeRow>>,
    /// By id.
    pub groups: Arc<BTreeMap<GroupId, GroupRow>>,
    /// The new group that has had no leader yet, if there is one.
    pub forming: Option<FormingRow>,
    /// The groups that are being emptied, and those that have ended.
    pub ending: Arc<BTreeSet<GroupId>>,
    /// The groups that coordinate tokens. `None` while the founding groups do.
    pub coordinators: Option<Arc<rows::CoordinatorsRow>>,
    /// The table prefixes of teams, with their quotas.
    pub prefixes: Arc<PrefixesRow>,
    /// The names whose node was replaced.
    pub replacements: Arc<BTreeMap<String, ReplacementRow>>,
    /// Deleted tables and indexes whose data is still being removed, by storage id.
    pub dropped: Arc<BTreeMap<StorageId, DroppedRow>>,
    /// By id, and so by time. Also those whose files are still being removed.
    pub backups: Arc<BTreeMap<BackupIdRow, Arc<BackupRow>>>,
    /// What the object store has of tables, by table id.
    pub archives: Arc<BTreeMap<TableId, Arc<ArchiveRow>>>,
    /// Restores, by id.
    pub jobs: Arc<BTreeMap<LoadId, Arc<JobRow>>>,
    /// Exports, imports and bulk puts, by id, and so by time.
    pub transfers: Arc<BTreeMap<BackupIdRow, Arc<TransferRow>>>,
    /// The cluster's histories in the backup store. `None` before the first write to that store.
    pub store: Option<Arc<StoreRow>>,
    /// Where the files of backups and spans are, and what checks have found. Not every backup or span has a row.
    pub files: Arc<BTreeMap<SubjectRow, Arc<FilesRow>>>,
    /// The paired Regions. `None` until the cluster has a certificate authority for replication.
    pub peers: Option<Arc<PeersRow>>,
    /// How far the existing items of tables are compressed.
    pub compressions: Arc<BTreeMap<StorageId, Arc<CompressionRow>>>,
}

impl CatalogState {
    /// Returns the tables whose names start with `prefix`, except those that are being deleted.
    pub fn tables_with<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<Table>> {
        let from = self.tables.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        let own = from.take_while(move |(name, _)| name.starts_with(prefix));
        own.map(|(_, table)| table).filter(|table| table.row.status != TableStatusRow::Deleting)
    }

    /// Returns the splits, moves and merges that are under way, each with its table.
    pub fn reshapes(&self) -> impl Iterator<Item = (&Arc<Table>, &rows::ReshapeRow)> {
        self.tables
            .values()
            .flat_map(|table| table.row.extras.layout.reshapes.iter().map(move |row| (table, row)))
    }
}

/// The node's cache of the catalog.
pub struct Catalog {
    engine: Arc<dyn Engine>,
    current: RwLock<Arc<CatalogState>>,
    /// Held while the cache is rebuilt, so that an older version never replaces a newer one.
    rebuilding: Mutex<()>,
    versions: watch::Sender<u64>,
    /// The data keys that this node has unwrapped.
    pub keyring: keyring::Keyring,
    /// The leader of the meta group holds it while it changes the catalog.
    pub latch: Arc<tokio::sync::Mutex<()>>,
    /// Number and bytes of the items of all tables, as last counted.
    pub sizes: Mutex<Arc<sizes::Sizes>>,
}

impl Catalog {
    /// Reads the catalog from the engine.
    ///
    /// # Errors
    /// [`CatalogError`], also for a row of a newer format version.
    pub fn open(engine: Arc<dyn Engine>, keyring: keyring::Keyring) -> Result<Self, CatalogError> {
        let catalog = Self {
            engine,
            current: RwLock::default(),
            rebuilding: Mutex::new(()),
            versions: watch::channel(0).0,
            keyring,
            latch: Arc::default(),
            sizes: Mutex::default(),
        };
        catalog.refresh()?;
        Ok(catalog)
    }

    /// The newest version that this node knows.
    pub fn current(&self) -> Arc<CatalogState> {
        Arc::clone(&self.current.read())
    }

    /// Notifies of each new version.
    pub fn versions(&self) -> watch::Receiver<u64> {
        self.versions.subscribe()
    }

    /// Returns the table with this name from the cache, whatever its status.
    pub fn table(&self, name: &str) -> Option<Arc<Table>> {
        self.current.read().tables.get(name).cloned()
    }

    /// A global index by its storage id, with the name of its table. `None` if the index or its table is gone or being deleted.
    pub fn global_index(&self, storage_id: StorageId) -> Option<(String, GlobalIndexRow)> {
        let state = self.current();
        let mut living =
            state.tables.values().filter(|table| table.row.status != TableStatusRow::Deleting);
        living.find_map(|table| {
            let row = table.global_index_row(storage_id)?;
            (row.status != IndexStatusRow::Deleting).then(|| (table.row.name.clone(), row.clone()))
        })
    }

    /// Takes over what the meta group has applied since the last call. That reads one row if nothing has changed, and mostly
    /// only the changed rows otherwise.
    ///
    /// # Errors
    /// [`CatalogError`]. The cache then stays as it was.
    pub fn refresh(&self) -> Result<(), CatalogError> {
        let _alone = self.rebuilding.lock();
        let state = self.engine.snapshot();
        let Some(counters) = read::<CountersRow>(&*state, COUNTERS_KEY)? else {
            return Ok(());
        };
        let held = self.current();
        if counters.version <= held.version {
            return Ok(());
        }
        let dropped_rows = Bytes::from_static(DROPPED_PREFIX);
        let keys = match Some(counters.last_change).filter(|_| counters.version == held.version + 1)
        {
            Some(LastChange::Table(name)) => Some(vec![table_key(&name), dropped_rows]),
            Some(LastChange::Dropped) => Some(vec![dropped_rows]),
            Some(LastChange::Rows(keys)) => Some(keys),
            Some(LastChange::All) | None => {
                recent::keys_since(&*state, held.version, counters.version)?
            }
        };
        let next = match keys {
            Some(keys) => with_rows(&held, &*state, &keys, counters.version)?,
            None => whole(&held, &*state, counters.version)?,
        };
        let next = CatalogState {
            next_partition: counters.next_partition_id.0,
            next_storage_id: counters.next_storage_id,
            ..next
        };
        *self.current.write() = Arc::new(next);
        self.versions.send_replace(counters.version);
        Ok(())
    }
}

/// Reads one row.
pub fn read<R: Row>(state: &dyn EngineSnapshot, key: &[u8]) -> Result<Option<R>, CatalogError> {
    Ok(state.get(Keyspace::Catalog, key)?.map(|bytes| R::decode(&bytes)).transpose()?)
}

/// Reads all rows whose keys begin with `prefix`.
fn rows_of<R: Row>(state: &dyn EngineSnapshot, prefix: &[u8]) -> Result<Vec<R>, CatalogError> {
    let end = after_prefix(prefix.to_vec());
    state
        .scan(Keyspace::Catalog, Bound::Included(prefix), Bound::Excluded(&end), Direction::Forward)
        .map(|entry| {
            let (_, value): (Bytes, Bytes) = entry?;
            Ok(R::decode(&value)?)
        })
        .collect()
}

/// Reads the rows of all dropped tables and indexes.
fn dropped(state: &dyn EngineSnapshot) -> Result<BTreeMap<StorageId, DroppedRow>, CatalogError> {
    let rows: Vec<DroppedRow> = rows_of(state, DROPPED_PREFIX)?;
    Ok(rows.into_iter().map(|row| (row.storage_id, row)).collect())
}

fn groups(state: &dyn EngineSnapshot) -> Result<Arc<BTreeMap<GroupId, GroupRow>>, CatalogError> {
    let rows: Vec<GroupRow> = rows_of(state, GROUP_PREFIX)?;
    Ok(Arc::new(rows.into_iter().map(|row| (row.group_id, row)).collect()))
}

fn nodes(state: &dyn EngineSnapshot) -> Result<Arc<BTreeMap<NodeId, NodeRow>>, CatalogError> {
    let rows: Vec<NodeRow> = rows_of(state, NODE_PREFIX)?;
    Ok(Arc::new(rows.into_iter().map(|row| (row.node_id, row)).collect()))
}

/// Reads all identities. Returns the `Arc` of `held` if none has changed.
fn identities(
    held: &CatalogState,
    state: &dyn EngineSnapshot,
) -> Result<Arc<IdentityRows>, CatalogError> {
    let rows: Vec<IdentityRow> = rows_of(state, IDENTITY_PREFIX)?;
    if rows.iter().eq(held.identities.values()) {
        return Ok(Arc::clone(&held.identities));
    }
    Ok(Arc::new(rows.into_iter().map(|row| (row.name.clone(), row)).collect()))
}

/// Completes the stored row of a table. With `base`, an earlier version, it reads only the parts among the changed `keys`.
fn with_parts(
    row: TableRow,
    state: &dyn EngineSnapshot,
    base: Option<&TableRow>,
    keys: &[Bytes],
) -> Result<TableRow, CatalogError> {
    if !row.lacks_parts() {
        return Ok(row);
    }
    let (base, mut changes) =
        (base.filter(|base| base.storage_id == row.storage_id), PartChanges::new());
    if base.is_some() {
        for (id, key) in keys.iter().filter_map(|key| Some((part_id(row.storage_id, key)?, key))) {
            changes.insert(id, read(state, key)?);
        }
    } else {
        let parts: Vec<PartRow> = rows_of(state, &parts_prefix(row.storage_id))?;
        changes.extend(parts.into_iter().map(|part| (part.id(), Some(part))));
    }
    Ok(row.with_parts(base, changes))
}

/// Returns `held` as `version`, with the rows at `keys` read anew. For a kind that it does not know, it reads the whole catalog.
fn with_rows(
    held: &CatalogState,
    state: &dyn EngineSnapshot,
    keys: &[Bytes],
    version: u64,
) -> Result<CatalogState, CatalogError> {
    let mut next = CatalogState { version, ..held.clone() };
    for key in keys {
        let Some((kind, id)) = key.split_first() else { continue };
        match std::slice::from_ref(kind) {
            TABLE_PREFIX => {
                let (tables, name) = (Arc::make_mut(&mut next.tables), String::from_utf8_lossy(id));
                let base = tables.remove(&*name);
                if let Some((row, cluster)) = read(state, key)?.zip(held.cluster.as_deref()) {
                    let row = with_parts(row, state, base.as_ref().map(|base| &base.row), keys)?;
                    tables.insert(Arc::from(name), Arc::new(Table::new(row, cluster)));
                }
            }
            // A change of a part also writes the row of its table.
            PART_PREFIX => {}
            DROPPED_PREFIX => next.dropped = Arc::new(dropped(state)?),
            GROUP_PREFIX => next.groups = groups(state)?,
            NODE_PREFIX => next.nodes = nodes(state)?,
            FORMING_KEY => next.forming = read(state, key)?,
            rows::COORDINATORS_KEY => next.coordinators = read(state, key)?.map(Arc::new),
            PREFIXES_KEY => next.prefixes = Arc::new(read(state, key)?.unwrap_or_default()),
            COMPRESSION_PREFIX => {
                take_row(
                    &mut next.compressions,
                    state,
                    key,
                    |row| row.storage_id,
                    compression_key,
                )?;
            }
            IDENTITY_PREFIX => {
                let (rows, name) =
                    (Arc::make_mut(&mut next.identities), String::from_utf8_lossy(id));
                match read(state, key)? {
                    Some(row) => rows.insert(name.into_owned(), row),
                    None => rows.remove(&*name),
                };
            }
            BACKUP_PREFIX => take_row(&mut next.backups, state, key, |row| row.id, backup_key)?,
            ARCHIVE_PREFIX => {
                take_row(&mut next.archives, state, key, |row| row.table_id, archive_key)?;
            }
            DATA_KEY_PREFIX => {
                take_row(&mut next.keys, state, key, |row| row.storage_id, data_key_key)?;
            }
            TARGET_PREFIX => {
                take_row(&mut next.scalable_targets, state, key, Target::id, target_key)?;
            }
            FORMER_TARGET_PREFIX => {
                take_row(&mut next.former_targets, state, key, Target::id, former_target_key)?;
            }
            JOB_PREFIX => take_row(&mut next.jobs, state, key, |row| row.id, job_key)?,
            TRANSFER_PREFIX => {
                take_row(&mut next.transfers, state, key, |row| row.id, transfer_key)?;
            }
            STORE_KEY => next.store = read(state, key)?.map(Arc::new),
            FILES_PREFIX => take_row(&mut next.files, state, key, |row| row.subject, files_key)?,
            _ => return whole(held, state, version),
        }
    }
    Ok(next)
}

/// Reads one row anew. `id` is its place in the map.
fn take_row<K: Ord + Copy, R: Row>(
    rows: &mut Arc<BTreeMap<K, Arc<R>>>,
    state: &dyn EngineSnapshot,
    key: &[u8],
    id: impl Fn(&R) -> K,
    key_of: impl Fn(K) -> Bytes,
) -> Result<(), CatalogError> {
    let rows = Arc::make_mut(rows);
    match read::<R>(state, key)? {
        Some(row) => {
            rows.insert(id(&row), Arc::new(row));
        }
        None => rows.retain(|id, _| key_of(*id) != key),
    }
    Ok(())
}

/// Reads all rows under `prefix` into a map by `id`.
fn by_id<K: Ord, R: Row>(
    state: &dyn EngineSnapshot,
    prefix: &[u8],
    id: impl Fn(&R) -> K,
) -> Result<Arc<BTreeMap<K, Arc<R>>>, CatalogError> {
    let rows: Vec<R> = rows_of(state, prefix)?;
    Ok(Arc::new(rows.into_iter().map(|row| (id(&row), Arc::new(row))).collect()))
}

/// Reads the whole catalog. Unchanged tables keep their `Arc` from `held`.
fn whole(
    held: &CatalogState,
    state: &dyn EngineSnapshot,
    version: u64,
) -> Result<CatalogState, CatalogError> {
    let cluster = read::<ClusterRow>(state, CLUSTER_KEY)?.map(Arc::new);
    let tables =
        rows_of(state, TABLE_PREFIX)?.into_iter().map(|row| with_parts(row, state, None, &[]));
    let tables: Vec<TableRow> = tables.collect::<Result<_, _>>()?;
    let ending: Vec<EndingRow> = rows_of(state, ENDING_PREFIX)?;
    let replacements: Vec<ReplacementRow> = rows_of(state, REPLACEMENT_PREFIX)?;
    let table = |row: TableRow, cluster_row| match held.tables.get_key_value(row.name.as_str()) {
        Some((name, known)) if known.row == row && held.cluster == cluster => {
            (Arc::clone(name), Arc::clone(known))
        }
        _ => (Arc::from(row.name.as_str()), Arc::new(Table::new(row, cluster_row))),
    };
    let tables = match &cluster {
        Some(cluster) => tables.into_iter().map(|row| table(row, cluster)).collect(),
        None => BTreeMap::new(),
    };
    Ok(CatalogState {
        version,
        next_partition: held.next_partition,
        next_storage_id: held.next_storage_id,
        cluster,
        formats: read(state, FORMATS_KEY)?.unwrap_or_default(),
        identities: identities(held, state)?,
        scalable_targets: by_id(state, TARGET_PREFIX, Target::id)?,
        former_targets: by_id(state, FORMER_TARGET_PREFIX, Target::id)?,
        keys: by_id(state, DATA_KEY_PREFIX, |row: &DataKeyRow| row.storage_id)?,
        forming: read(state, FORMING_KEY)?,
        coordinators: read(state, rows::COORDINATORS_KEY)?.map(Arc::new),
        prefixes: Arc::new(read(state, PREFIXES_KEY)?.unwrap_or_default()),
        ending: Arc::new(ending.into_iter().map(|row| row.group_id).collect()),
        tables: Arc::new(tables),
        nodes: nodes(state)?,
        groups: groups(state)?,
        compressions: by_id(state, COMPRESSION_PREFIX, |row: &CompressionRow| row.storage_id)?,
        replacements: Arc::new(
            replacements.into_iter().map(|row| (row.name.clone(), row)).collect(),
        ),
        dropped: Arc::new(dropped(state)?),
        backups: by_id(state, BACKUP_PREFIX, |row: &BackupRow| row.id)?,
        archives: by_id(state, ARCHIVE_PREFIX, |row: &ArchiveRow| row.table_id)?,
        jobs: by_id(state, JOB_PREFIX, |row: &JobRow| row.id)?,
        transfers: by_id(state, TRANSFER_PREFIX, |row: &TransferRow| row.id)?,
        store: read(state, STORE_KEY)?.map(Arc::new),
        peers: read(state, PEERS_KEY)?.map(Arc::new),
        files: by_id(state, FILES_PREFIX, |row: &FilesRow| row.subject)?,
    })
}
