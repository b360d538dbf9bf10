//! Converting the rows of indexes to the API's settings and descriptions.

use stator_catalog::rows::{GlobalIndexRow, IndexStatusRow, KeyRow, LocalIndexRow, ProjectionRow};
use stator_model::key::KeyAttribute;
use stator_model::table::{
    GlobalSecondaryIndex, IndexFacts, IndexKeySchema, IndexStatus, LocalSecondaryIndex, Projection,
};
use stator_model::table::{
    SearchSchemaElement, SearchSchemaElementType, VectorAttribute, VectorIndex,
};

use super::capacity_plan::warm_of;
use super::describe::{provisioned, scalar_type, upper_limits};

pub(super) fn local_index(row: &LocalIndexRow, partition_key: &KeyRow) -> LocalSecondaryIndex {
    LocalSecondaryIndex {
        index_name: row.name.clone(),
        key_schema: IndexKeySchema {
            partition_keys: vec![attribute(partition_key)],
            sort_keys: vec![attribute(&row.sort_key)],
        },
        projection: projection(&row.projection),
    }
}

pub(super) fn global_index(row: &GlobalIndexRow, on_demand: bool) -> GlobalSecondaryIndex {
    let billing = &row.billing;
    GlobalSecondaryIndex {
        index_name: row.name.clone(),
        key_schema: IndexKeySchema {
            partition_keys: row.hash_keys.iter().map(attribute).collect(),
            sort_keys: row.range_keys.iter().map(attribute).collect(),
        },
        projection: projection(&row.projection),
        provisioned_throughput: (!on_demand)
            .then(|| provisioned(billing.read_units, billing.write_units)),
        on_demand_throughput: upper_limits(
            billing.max_read_request_units,
            billing.max_write_request_units,
        ),
        warm_throughput: billing.warm.map(warm_of),
    }
}

/// Returns `None` for a global secondary index.
pub(super) fn vector_index(row: &GlobalIndexRow) -> Option<VectorIndex> {
    let vector = row.vector()?;
    let element = |key: &KeyRow| SearchSchemaElement {
        attribute_name: key.name.clone(),
        search_schema_element_type: if row.hash_keys.contains(key) {
            SearchSchemaElementType::Hash
        } else {
            SearchSchemaElementType::InlineFilter
        },
    };
    Some(VectorIndex {
        index_name: row.name.clone(),
        vector_attribute: VectorAttribute { attribute_name: vector.attribute.clone() },
        dimensions: vector.dimensions,
        distance_function: vector.distance,
        projection: projection(&row.projection),
        search_schema: vector.search_schema.iter().map(element).collect(),
    })
}

/// Status of a global index. `Backfilling` becomes true when all partitions of the table know of the index.
pub(super) fn facts(row: &GlobalIndexRow, readers_settled: bool) -> IndexFacts {
    let (index_status, backfilling) = match row.status {
        IndexStatusRow::Creating if row.vector().is_some() => (IndexStatus::Creating, None),
        IndexStatusRow::Creating => (IndexStatus::Creating, Some(false)),
        IndexStatusRow::Backfilling => (IndexStatus::Creating, Some(readers_settled)),
        IndexStatusRow::Active => (IndexStatus::Active, None),
        IndexStatusRow::Updating => (IndexStatus::Updating, None),
        IndexStatusRow::Deleting => (IndexStatus::Deleting, None),
    };
    IndexFacts { index_status, backfilling, ..IndexFacts::default() }
}

fn attribute(row: &KeyRow) -> KeyAttribute {
    KeyAttribute { name: row.name.clone(), scalar_type: scalar_type(row) }
}

fn projection(row: &ProjectionRow) -> Projection {
    match row.names() {
        None => Projection::All,
        Some([]) => Projection::KeysOnly,
        Some(names) => Projection::Include(names.to_vec()),
    }
}
