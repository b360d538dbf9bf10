//! Tells from the catalog which table a row of the engine belongs to, and what kind of data it is. Pure.

use std::collections::BTreeMap;

use stator_admin_api::{SpaceKind, SpaceUse};
use stator_catalog::CatalogState;
use stator_catalog::rows::TableStatusRow;
use stator_engine::{Keyspace, Sample};
use stator_table::change_log::{KeptFor, owner_of};
use stator_table::keys::{StorageId, storage_id_of};

/// The name of a table, and whether it was deleted.
type Owner<'a> = (&'a str, bool);

#[derive(Default)]
struct Owners<'a> {
    of_items: BTreeMap<StorageId, (SpaceKind, Owner<'a>)>,
    of_partitions: BTreeMap<u64, Owner<'a>>,
}

impl<'a> Owners<'a> {
    fn new(state: &'a CatalogState) -> Self {
        let mut owners = Self::default();
        for row in state.tables.values().map(|table| &table.row) {
            let owner = (row.own_name(), row.status == TableStatusRow::Deleting);
            let local = row.local_indexes.iter().map(|index| index.storage_id);
            let indexes = local.chain(row.global_indexes.iter().map(|index| index.storage_id));
            owners.of_items.extend(indexes.map(|id| (id, (SpaceKind::Indexes, owner))));
            owners.of_items.insert(row.storage_id, (SpaceKind::Items, owner));
            let former = row.extras.layout.former.iter().map(|former| &former.partition);
            let partitions = row.partitions.iter().chain(former);
            owners.of_partitions.extend(partitions.map(|it| (it.partition_id.0, owner)));
        }
        for row in state.dropped.values() {
            let partitions = row.partitions.iter().chain(row.former.iter().map(|it| &it.partition));
            owners
                .of_partitions
                .extend(partitions.map(|it| (it.partition_id.0, (&*row.name, true))));
        }
        owners
    }

    /// Rows of a table that the catalog no longer has are garbage: the node is about to remove them.
    fn of(&self, keyspace: Keyspace, sample: &Sample) -> (SpaceKind, Option<Owner<'a>>) {
        let found = match keyspace {
            _ if sample.is_garbage => None,
            Keyspace::System | Keyspace::Catalog => return (SpaceKind::Internal, None),
            Keyspace::Items => {
                storage_id_of(&sample.key).and_then(|id| self.of_items.get(&id.owner()).copied())
            }
            Keyspace::Changes => owner_of(&sample.key).and_then(|(partition, kept_for)| {
                let kind = match kept_for {
                    KeptFor::Stream => SpaceKind::Stream,
                    KeptFor::Index => SpaceKind::IndexBacklog,
                    KeptFor::Readers => SpaceKind::ChangeLog,
                };
                Some((kind, *self.of_partitions.get(&partition)?))
            }),
        };
        found.map_or((SpaceKind::Garbage, None), |(kind, owner)| (kind, Some(owner)))
    }
}

/// Sums up `samples` by table and kind.
pub(super) fn uses(state: &CatalogState, samples: &[(Keyspace, Sample)]) -> Vec<SpaceUse> {
    let (owners, mut sums) = (Owners::new(state), BTreeMap::<_, u64>::new());
    for (keyspace, sample) in samples {
        *sums.entry(owners.of(*keyspace, sample)).or_default() += sample.size_bytes;
    }
    let used = |((kind, owner), size_bytes): ((SpaceKind, Option<Owner<'_>>), u64)| SpaceUse {
        kind,
        table: owner.map(|(name, _)| name.to_owned()),
        is_deleted: owner.is_some_and(|(_, is_deleted)| is_deleted),
        size_bytes,
    };
    sums.into_iter().map(used).collect()
}
