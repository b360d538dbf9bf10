//! Vector indexes: their settings and their description.
//!
//! Source: public service model, `VectorIndex` and `VectorIndexDescription`.

use serde::{Deserialize, Serialize};

use super::{IndexName, IndexStatus, Projection, TableFacts, index_arn};

/// An index for similarity search. The table's attribute definitions have the types of its search schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VectorIndex {
    /// The name, unique among the table's indexes.
    pub index_name: String,
    /// The attribute that holds the vector, as a list of numbers.
    pub vector_attribute: VectorAttribute,
    /// The length of every vector.
    pub dimensions: u16,
    /// How a search scores vectors.
    pub distance_function: DistanceFunction,
    /// The attributes that a search can return.
    pub projection: Projection,
    /// The attributes that a search condition can name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub search_schema: Vec<SearchSchemaElement>,
}

/// The name of a vector attribute, as a structure of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VectorAttribute {
    /// The name of a top-level attribute.
    pub attribute_name: String,
}

/// The score of a search result. The catalog stores the position of a variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum DistanceFunction {
    /// One minus the cosine, smallest first.
    Cosine,
    /// The dot product, greatest first.
    DotProduct,
    /// The Euclidean distance, smallest first.
    Euclidean,
}

/// One attribute of a search schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SearchSchemaElement {
    /// The name of a top-level attribute.
    pub attribute_name: String,
    /// Whether a search must or may name it.
    pub search_schema_element_type: SearchSchemaElementType,
}

/// The role of an attribute in a search schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum SearchSchemaElementType {
    /// Partitions the index. Every search names one value.
    Hash,
    /// A search may filter by it.
    InlineFilter,
}

/// One change of `VectorIndexUpdates`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VectorIndexUpdate {
    /// Creates an index and backfills it.
    Create(VectorIndex),
    /// Deletes an index.
    Delete(IndexName),
}

/// A vector index as DescribeTable answers it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VectorIndexDescription {
    /// The settings.
    #[serde(flatten)]
    pub index: VectorIndex,
    /// Only an active index can be searched.
    pub index_status: IndexStatus,
    /// Whether the backfill has begun. Present only while UpdateTable creates the index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backfilling: Option<bool>,
    /// The size of all entries.
    #[serde(default)]
    pub index_size_bytes: u64,
    /// The number of entries.
    #[serde(default)]
    pub item_count: u64,
    /// The ARN that policies name.
    pub index_arn: String,
}

impl VectorIndex {
    /// Returns the names in the search schema.
    pub fn search_attributes(&self) -> impl Iterator<Item = &str> {
        self.search_schema.iter().map(|element| element.attribute_name.as_str())
    }

    /// Returns the index with its lists sorted, so that equivalent indexes compare equal.
    #[must_use]
    pub fn normalized(&self) -> Self {
        let mut index = Self { projection: self.projection.described(), ..self.clone() };
        index.search_schema.sort_by(|a, b| a.attribute_name.cmp(&b.attribute_name));
        index
    }

    pub(super) fn describe(&self, facts: &TableFacts) -> VectorIndexDescription {
        let own = facts.indexes.get(&self.index_name).copied().unwrap_or_default();
        VectorIndexDescription {
            index: Self { projection: self.projection.described(), ..self.clone() },
            index_status: own.index_status,
            backfilling: own.backfilling,
            index_size_bytes: own.index_size_bytes,
            item_count: own.item_count,
            index_arn: index_arn(&facts.table_arn, &self.index_name),
        }
    }
}
