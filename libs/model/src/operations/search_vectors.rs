//! SearchVectors: returns the items whose vectors are most similar to a given one.

use super::constraints::Constraints;
use super::data_wire::DataWire;
use super::{Authorized, Expressions, ReturnConsumedCapacity};
use crate::error::ApiError;
use crate::expression::{ProjectionExpression, SearchCondition};
use crate::limits::{TOP_K_MAX, VECTOR_DIMENSIONS_MAX};
use crate::value::AttributeValue;

const MEMBERS: &[&str] = &[
    "TableName",
    "IndexName",
    "SearchVector",
    "TopK",
    "SearchConditionExpression",
    "ProjectionExpression",
    "ExpressionAttributeNames",
    "ExpressionAttributeValues",
    "ReturnConsumedCapacity",
];

/// A request whose members are valid in themselves.
#[derive(Clone, Debug, PartialEq)]
pub struct SearchVectorsRequest {
    /// The name or ARN of the table.
    pub table_name: String,
    /// The name of a vector index.
    pub index_name: String,
    /// The vector to compare with.
    pub search_vector: Vec<f32>,
    /// The number of results.
    pub top_k: usize,
    /// The search condition, the projection and their placeholders.
    pub texts: Expressions,
    /// Whether the answer reports its bytes.
    pub return_consumed_capacity: ReturnConsumedCapacity,
}

/// A request with parsed expressions.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ValidatedSearch {
    /// The request.
    pub request: SearchVectorsRequest,
    /// `SearchConditionExpression`.
    pub condition: SearchCondition,
    /// `ProjectionExpression`.
    pub projection: Option<ProjectionExpression>,
}

impl SearchVectorsRequest {
    /// Parses the body of a request.
    ///
    /// # Errors
    /// A SerializationException or ValidationException.
    pub fn parse(body: &[u8]) -> Result<Self, ApiError> {
        let mut wire = DataWire::read(body, &[MEMBERS])?;
        let mut constraints = Constraints::default();
        let table_name = constraints.table_name(wire.table_name.take(), 1);
        constraints.require("searchVector", wire.search_vector.as_ref());
        if let Some(vector) = &wire.search_vector {
            constraints.count("searchVector", vector.len(), 1, VECTOR_DIMENSIONS_MAX.into());
        }
        constraints.require("indexName", wire.index_name.as_ref());
        constraints.name("indexName", wire.index_name.as_deref());
        constraints.require("topK", wire.top_k.as_ref());
        constraints.range("topK", wire.top_k, 1, i64::MAX);
        constraints.finish()?;
        let return_consumed_capacity = capacity(&wire)?;
        let asked = wire.top_k.unwrap_or_default();
        let Ok(top_k @ ..=TOP_K_MAX) = usize::try_from(asked) else {
            return Err(ApiError::validation(format!(
                "Provided TopK value '{asked}' is out of valid range. The value must be between 1 and {TOP_K_MAX} inclusive"
            )));
        };
        let floats = wire.search_vector.iter().flatten().map(AttributeValue::to_f32);
        let Some(search_vector) = floats.collect() else {
            return Err(ApiError::validation(
                "Search vector contains invalid values. All values in the search vector must be a 32-bit floating-point number attribute",
            ));
        };
        wire.check_values_and_expressions()?;
        let texts = Expressions {
            condition: wire.search_condition_expression,
            projection: wire.projection_expression,
            names: wire.expression_attribute_names,
            values: wire.expression_attribute_values,
            ..Expressions::default()
        };
        let index_name = wire.index_name.unwrap_or_default();
        Ok(Self { table_name, index_name, search_vector, top_k, texts, return_consumed_capacity })
    }
}

impl Authorized<SearchVectorsRequest> {
    /// Parses the expressions.
    ///
    /// # Errors
    /// A ValidationException.
    pub fn validate(self) -> Result<ValidatedSearch, ApiError> {
        let request = self.into_request();
        let context = request.texts.context();
        let condition = SearchCondition::parse(request.texts.condition.as_deref(), &context)?;
        let projection = request.texts.parse_projection(&context)?;
        context.finish()?;
        drop(context);
        Ok(ValidatedSearch { request, condition, projection })
    }
}

/// For this operation, the service reports a wrong word without the count of errors.
fn capacity(wire: &DataWire) -> Result<ReturnConsumedCapacity, ApiError> {
    let mut constraints = Constraints::default();
    let mode = constraints.capacity(wire);
    constraints.finish().map(|()| mode).map_err(|error| {
        ApiError::validation(
            error.message.unwrap_or_default().trim_start_matches("1 validation error detected: "),
        )
    })
}
