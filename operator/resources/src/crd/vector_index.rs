//! The vector indexes of a `Table`. Field names are those of the DynamoDB API, and their aliases read its answers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::table::Projection;

/// An index for similarity search.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VectorIndex {
    /// Name of the index.
    #[schemars(length(min = 3, max = 255), regex(pattern = r"^[a-zA-Z0-9_.-]+$"))]
    pub index_name: String,
    /// The attribute that holds the vector, as a list of numbers. It is not in `attributeDefinitions`.
    pub vector_attribute: VectorAttribute,
    /// The length of every vector.
    #[schemars(range(min = 1, max = 4_096))]
    pub dimensions: i32,
    /// `COSINE`, `EUCLIDEAN` or `DOT_PRODUCT`.
    #[schemars(extend("enum" = ["COSINE", "EUCLIDEAN", "DOT_PRODUCT"]))]
    pub distance_function: String,
    /// The attributes that a search can return.
    pub projection: Projection,
    /// The attributes that a search condition can name. Each must be in `attributeDefinitions`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 19), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["attributeName"]))]
    pub search_schema: Option<Vec<SearchSchemaElement>>,
}

/// The attribute of a vector index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VectorAttribute {
    /// Name of the attribute.
    #[serde(alias = "AttributeName")]
    #[schemars(length(min = 1, max = 255))]
    pub attribute_name: String,
}

/// One attribute of a search schema.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SearchSchemaElement {
    /// Name of the attribute.
    #[serde(alias = "AttributeName")]
    #[schemars(length(min = 1, max = 255))]
    pub attribute_name: String,
    /// `HASH`, which every search must name, or `INLINE_FILTER`.
    #[serde(alias = "SearchSchemaElementType")]
    #[schemars(extend("enum" = ["HASH", "INLINE_FILTER"]))]
    pub search_schema_element_type: String,
}
