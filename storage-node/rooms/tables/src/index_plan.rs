//! Planning how secondary indexes are created, changed and deleted. Pure.

use stator_catalog::CatalogState;
use stator_catalog::rows::VectorRow;
use stator_catalog::rows::{
    CountersRow, GlobalIndexRow, IndexBillingRow, IndexStatusRow, KeyRow, LocalIndexRow,
    ProjectionRow, TableRow,
};
use stator_formats::{FormatLevel, needs_level};
use stator_model::error::ApiError;
use stator_model::key::KeyAttribute;
use stator_model::operations::{UpdateTableRequest, one_online_index_at_a_time};
use stator_model::table::{
    BillingMode, GlobalSecondaryIndex, LocalSecondaryIndex, Projection, TableSettings,
};
use stator_model::table::{SearchSchemaElementType, VectorIndex};
use stator_table::keys::StorageId;

use super::capacity_plan::take_index_capacity;
use super::describe::key_row;
use super::plan::Planner;

impl Planner<'_> {
    /// Adds the indexes of a new table. Each partition learns of them with its first write.
    pub(super) fn make_indexes(
        self,
        row: &mut TableRow,
        settings: &TableSettings,
        counters: &mut CountersRow,
    ) {
        for index in &settings.local_secondary_indexes {
            row.local_indexes.push(local_row(index, counters));
        }
        for index in &settings.global_secondary_indexes {
            let made = self.global_row(index, IndexStatusRow::Active, counters);
            row.global_indexes.push(made);
        }
        self.add_vector_indexes(row, settings, IndexStatusRow::Active, counters);
    }

    /// Changes the global indexes of `row` to those in `settings`. Returns whether the table's changes have other readers now, so
    /// that its partitions have to be told.
    pub(super) fn take_indexes(
        self,
        row: &mut TableRow,
        settings: &TableSettings,
        counters: &mut CountersRow,
    ) -> bool {
        let mut readers_changed = false;
        for held in &mut row.global_indexes {
            if held.status == IndexStatusRow::Deleting {
                continue;
            }
            let wanted = settings
                .global_secondary_indexes
                .iter()
                .find(|index| index.index_name == held.name);
            match wanted {
                Some(wanted) => take_index_capacity(&mut held.billing, wanted, self.now_millis),
                None if settings.index_names().any(|name| name == held.name) => {}
                None => {
                    held.status = IndexStatusRow::Deleting;
                    row.settings.contributor_insights.remove(&held.name);
                    readers_changed = true;
                }
            }
        }
        for wanted in &settings.global_secondary_indexes {
            let held = row.global_indexes.iter().any(|index| {
                index.name == wanted.index_name && index.status != IndexStatusRow::Deleting
            });
            if !held {
                let made = self.global_row(wanted, IndexStatusRow::Backfilling, counters);
                row.global_indexes.push(made);
                readers_changed = true;
            }
        }
        self.add_vector_indexes(row, settings, IndexStatusRow::Backfilling, counters)
            || readers_changed
    }

    /// Adds the vector indexes that `row` lacks. Returns whether there was one.
    fn add_vector_indexes(
        self,
        row: &mut TableRow,
        settings: &TableSettings,
        status: IndexStatusRow,
        counters: &mut CountersRow,
    ) -> bool {
        let before = row.global_indexes.len();
        for index in &settings.vector_indexes {
            if row.global_indexes.iter().any(|held| {
                held.name == index.index_name && held.status != IndexStatusRow::Deleting
            }) {
                continue;
            }
            let VectorIndex { index_name, vector_attribute, search_schema, projection, .. } = index;
            let defined =
                |name: &str| row.attribute_definitions.iter().find(|key| key.name == name).cloned();
            let hash = search_schema
                .iter()
                .filter(|it| it.search_schema_element_type == SearchSchemaElementType::Hash);
            row.global_indexes.push(GlobalIndexRow {
                name: index_name.clone(),
                storage_id: take_storage_id(counters),
                hash_keys: hash.filter_map(|it| defined(&it.attribute_name)).collect(),
                range_keys: Vec::new(),
                projection: ProjectionRow::Vector(Box::new(VectorRow {
                    attribute: vector_attribute.attribute_name.clone(),
                    dimensions: index.dimensions,
                    distance: index.distance_function,
                    search_schema: index.search_attributes().filter_map(defined).collect(),
                    projected: projection_row(projection).names().map(Vec::from),
                })),
                status,
                billing: IndexBillingRow::default(),
                partitions: self.partitions(BillingMode::PayPerRequest, counters),
            });
        }
        row.global_indexes.len() > before
    }

    fn global_row(
        self,
        index: &GlobalSecondaryIndex,
        status: IndexStatusRow,
        counters: &mut CountersRow,
    ) -> GlobalIndexRow {
        let storage_id = take_storage_id(counters);
        let mut billing = IndexBillingRow::default();
        take_index_capacity(&mut billing, index, self.now_millis);
        let billing_mode = match index.provisioned_throughput {
            Some(_) => BillingMode::Provisioned,
            None => BillingMode::PayPerRequest,
        };
        GlobalIndexRow {
            name: index.index_name.clone(),
            storage_id,
            hash_keys: index.key_schema.partition_keys.iter().map(key).collect(),
            range_keys: index.key_schema.sort_keys.iter().map(key).collect(),
            projection: projection_row(&index.projection),
            status,
            billing,
            partitions: self.partitions(billing_mode, counters),
        }
    }
}

/// Only one index can be created or deleted at a time. An index that is being filled can be deleted.
///
/// # Errors
/// LimitExceededException.
pub(super) fn check_one_online(
    row: &TableRow,
    request: &UpdateTableRequest,
) -> Result<(), ApiError> {
    let Some((name, is_deletion)) = request.online_indexes().next() else { return Ok(()) };
    let removed = is_deletion.then_some(name);
    let in_flight = row.global_indexes.iter().any(|index| match index.status {
        IndexStatusRow::Active | IndexStatusRow::Updating => false,
        IndexStatusRow::Backfilling => removed != Some(index.name.as_str()),
        IndexStatusRow::Creating | IndexStatusRow::Deleting => true,
    });
    if in_flight {
        return Err(one_online_index_at_a_time());
    }
    Ok(())
}

/// Refuses vector indexes below their format level, because an earlier release could not read the table's row.
///
/// # Errors
/// A ValidationException that says how to raise the level.
pub fn check_vector_level(settings: &TableSettings, state: &CatalogState) -> Result<(), ApiError> {
    if settings.vector_indexes.is_empty() || state.formats.level >= FormatLevel::VECTORS {
        return Ok(());
    }
    Err(needs_level("vector indexes", FormatLevel::VECTORS, state.formats.level))
}

fn take_storage_id(counters: &mut CountersRow) -> StorageId {
    let id = counters.next_storage_id;
    counters.next_storage_id.0 += 1;
    id
}

fn local_row(index: &LocalSecondaryIndex, counters: &mut CountersRow) -> LocalIndexRow {
    LocalIndexRow {
        name: index.index_name.clone(),
        storage_id: take_storage_id(counters),
        sort_key: index.key_schema.sort_keys.first().map_or_else(
            // Parsing refuses a local index without a sort key.
            || key_row("", stator_model::key::ScalarType::S),
            key,
        ),
        projection: projection_row(&index.projection),
    }
}

fn key(attribute: &KeyAttribute) -> KeyRow {
    key_row(&attribute.name, attribute.scalar_type)
}

fn projection_row(projection: &Projection) -> ProjectionRow {
    match projection {
        Projection::All => ProjectionRow::All,
        Projection::KeysOnly => ProjectionRow::KeysOnly,
        Projection::Include(names) => ProjectionRow::Include(names.clone()),
    }
}
