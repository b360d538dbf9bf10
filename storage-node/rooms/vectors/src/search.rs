//! A request that fits its index, and what it makes of one entry. Pure.

use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::bounds::holders_of;
use stator_catalog::rows::{IndexStatusRow, PartitionRow};
use stator_model::error::ApiError;
use stator_model::expression::{FilterValue, ProjectionExpression, SearchFilter};
use stator_model::number::Number;
use stator_model::operations::ValidatedSearch;
use stator_model::value::{AttributeValue, Item};
use stator_table::codec::CodecError;
use stator_table::keys::{KeyRange, StorageId, common, hash_range, query_range, set_epoch};
use stator_table::{StoredItem, VectorDefinition};

use crate::distance;

/// A search in one index.
pub struct Search {
    pub(crate) table: Arc<Table>,
    pub(crate) index: StorageId,
    pub(crate) definition: VectorDefinition,
    pub(crate) vector: Vec<f64>,
    pub(crate) filter: SearchFilter,
    pub(crate) top_k: usize,
    /// The client's request, for replicas on other nodes.
    pub(crate) body: Bytes,
    hashes: (u64, u64),
    range: KeyRange,
}

/// What a search needs of an entry.
pub(crate) struct Point {
    pub(crate) vector: Vec<f64>,
    pub(crate) filters: Box<[FilterValue]>,
}

impl Search {
    /// Checks a request against the table.
    ///
    /// # Errors
    /// A ValidationException.
    pub fn new(
        table: &Arc<Table>,
        asked: &ValidatedSearch,
        body: &Bytes,
    ) -> Result<Arc<Self>, ApiError> {
        let (name, floats) = (&asked.request.index_name, &asked.request.search_vector);
        let missing =
            || ApiError::validation(format!("The table does not have the specified index: {name}"));
        let index = table.index(name).ok_or_else(missing)?;
        let definition = index.vector.clone().ok_or_else(missing)?;
        match table.global_index_row(index.storage_id).map(|row| row.status) {
            Some(IndexStatusRow::Active | IndexStatusRow::Updating) => {}
            Some(IndexStatusRow::Backfilling) if table.row.stream_and_indexes_are_settled() => {
                return Err(ApiError::validation(format!(
                    "Cannot search backfilling vector index: {name}"
                )));
            }
            _ => return Err(missing()),
        }
        if floats.len() != definition.dimensions {
            return Err(ApiError::validation(format!(
                "Input search vector dimension {} does not match vector index dimension {}",
                floats.len(),
                definition.dimensions
            )));
        }
        let (hash_value, filter) =
            asked.condition.resolve(index.hash_keys.first(), &definition.filters)?;
        let (hashes, range) = match hash_value {
            Some(value) => {
                let (hash, prefix) = index.key_prefix(std::slice::from_ref(value), &[]);
                ((hash, hash), query_range(&prefix, None))
            }
            None => ((0, u64::MAX), hash_range(index.storage_id, 0, u64::MAX)),
        };
        Ok(Arc::new(Self {
            table: Arc::clone(table),
            index: index.storage_id,
            vector: distance::prepare(definition.distance, floats.iter().copied()),
            definition,
            filter,
            top_k: asked.request.top_k,
            body: body.clone(),
            hashes,
            range,
        }))
    }

    /// Converts a cost into the `Score` of an answer.
    pub fn score(&self, cost: f64) -> f64 {
        distance::score(self.definition.distance, cost)
    }

    /// Returns the `Item` of a result. It has the vector only if the projection names it.
    ///
    /// # Errors
    /// An internal error if the entry is damaged.
    pub fn result(
        &self,
        entry: &StoredItem,
        projection: Option<&ProjectionExpression>,
    ) -> Result<Item, ApiError> {
        let (mut item, name) = (entry.item().map_err(damaged)?, &self.definition.attribute);
        let packed = item.remove(name);
        let Some(projection) = projection else { return Ok(item) };
        if let Some(AttributeValue::B(packed)) = packed
            && projection.attributes().any(|wanted| wanted == name)
        {
            let numbers = floats(&packed)
                .map(|float| Number::parse(&format!("{float:e}")).map(AttributeValue::N));
            item.insert(
                name.clone(),
                AttributeValue::L(numbers.collect::<Result<_, _>>().map_err(damaged)?),
            );
        }
        Ok(projection.project(&item))
    }

    pub(crate) fn partitions(&self) -> &[PartitionRow] {
        holders_of(self.table.row.partitions_of(self.index), self.hashes)
    }

    /// Returns the searched keys that lie in `partition`, with its epoch.
    pub(crate) fn range_in(&self, partition: &PartitionRow) -> Option<KeyRange> {
        let (lower, upper) = common(&self.range, &partition.range(self.index))?;
        let in_epoch = |mut key: Vec<u8>| {
            set_epoch(&mut key, partition.epoch.0);
            key
        };
        Some((lower.map(in_epoch), upper.map(in_epoch)))
    }

    pub(crate) fn point(&self, entry: &StoredItem) -> Result<Point, CodecError> {
        let VectorDefinition { attribute, distance, filters, .. } = &self.definition;
        let Some(AttributeValue::B(packed)) = entry.attribute(attribute)? else {
            return Err(CodecError::Corrupt("an entry of a vector index has no vector"));
        };
        let filters = filters
            .iter()
            .map(|filter| Ok(FilterValue::of(filter, entry.attribute(&filter.name)?.as_ref())));
        Ok(Point {
            vector: distance::prepare(*distance, floats(&packed)),
            filters: filters.collect::<Result<_, CodecError>>()?,
        })
    }

    /// Returns the exact cost of an entry. `None` if the filter rejects it.
    pub(crate) fn cost(&self, point: &Point) -> Option<f64> {
        self.filter
            .holds(&point.filters)
            .then(|| distance::cost(self.definition.distance, &self.vector, &point.vector))
    }
}

fn floats(packed: &[u8]) -> impl Iterator<Item = f32> {
    packed.as_chunks().0.iter().map(|bytes| f32::from_le_bytes(*bytes))
}

fn damaged<E>(_: E) -> ApiError {
    ApiError::internal("an entry of a vector index cannot be read")
}
