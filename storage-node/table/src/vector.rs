//! What sets a vector index apart from a global index. Pure.
//!
//! An entry holds its vector as a binary attribute of little-endian 32-bit floats. So the entry's size is what DynamoDB meters.

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::key::KeyAttribute;
use stator_model::table::DistanceFunction;
use stator_model::value::{AttributeValue, Item, item_size_bytes};

use crate::{ItemRules, StoredItem};

/// The settings that only a vector index has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VectorDefinition {
    /// The attribute that holds the vector.
    pub attribute: String,
    /// The length of every vector.
    pub dimensions: usize,
    /// How a search scores vectors.
    pub distance: DistanceFunction,
    /// The `INLINE_FILTER` attributes.
    pub filters: Vec<KeyAttribute>,
}

impl VectorDefinition {
    /// Returns the vector as an entry holds it. `None` if the value is not a vector of this index.
    pub fn pack(&self, value: &AttributeValue) -> Option<Bytes> {
        let mut packed = Vec::with_capacity(self.dimensions * size_of::<f32>());
        for element in self.elements(value)? {
            packed.extend_from_slice(&element.to_f32()?.to_le_bytes());
        }
        Some(packed.into())
    }

    fn elements<'a>(&self, value: &'a AttributeValue) -> Option<&'a [AttributeValue]> {
        match value {
            AttributeValue::L(elements) if elements.len() == self.dimensions => Some(elements),
            _ => None,
        }
    }

    /// Refuses a value that is not a vector of this index.
    pub(crate) fn check(&self, value: &AttributeValue, index: &str) -> Result<(), ApiError> {
        const FLOAT: &str = "Expected: 32-bit floating point number";
        let Self { attribute, dimensions, .. } = self;
        let problem = match value {
            AttributeValue::L(elements) if elements.len() != *dimensions => {
                format!(
                    "size for parameter {attribute}, Expected: {dimensions}, Actual: {}",
                    elements.len()
                )
            }
            AttributeValue::L(elements) => {
                match elements.iter().enumerate().find(|(_, element)| element.to_f32().is_none()) {
                    None => return Ok(()),
                    Some((at, AttributeValue::N(number))) => {
                        format!("value for parameter {attribute}[{at}], {FLOAT}, Actual: {number}.")
                    }
                    Some((at, other)) => format!(
                        "type for parameter {attribute}[{at}], {FLOAT}, Actual: {}.",
                        other.type_name()
                    ),
                }
            }
            _ => format!("type for parameter {attribute}, {FLOAT} list"),
        };
        Err(ApiError::validation(format!(
            "One or more parameter values were invalid. Invalid {problem} IndexName: {index}"
        )))
    }

    /// Returns the size of an item with `value` counted as floats, if it is a vector.
    fn metered(&self, item_bytes: usize, value: Option<&AttributeValue>) -> usize {
        let is_number = |element: &AttributeValue| matches!(element, AttributeValue::N(_));
        match value
            .filter(|value| self.elements(value).is_some_and(|all| all.iter().all(is_number)))
        {
            Some(vector) => {
                item_bytes.saturating_sub(vector.size_bytes()) + self.dimensions * size_of::<f32>()
            }
            None => item_bytes,
        }
    }
}

impl ItemRules<'_> {
    /// Whether the table has a vector index.
    pub fn has_vectors(&self) -> bool {
        self.vectors().next().is_some()
    }

    /// Returns the size of an item for the table's capacity units, in which an indexed vector has four bytes a dimension.
    pub fn metered_bytes(&self, item: Option<&Item>) -> usize {
        let Some(item) = item else { return 0 };
        self.vectors().fold(item_size_bytes(item), |size, vector| {
            vector.metered(size, item.get(&vector.attribute))
        })
    }

    /// As [`Self::metered_bytes`], for a stored item.
    pub fn metered_stored_bytes(&self, stored: Option<&StoredItem>) -> usize {
        let Some(stored) = stored else { return 0 };
        // Whoever reads the item reports its damage.
        self.vectors().fold(stored.size_bytes, |size, vector| {
            vector.metered(size, stored.attribute(&vector.attribute).ok().flatten().as_ref())
        })
    }

    /// Returns one definition for each vector attribute. Several indexes may share one.
    fn vectors(&self) -> impl Iterator<Item = &VectorDefinition> {
        let all = || self.global.iter().filter_map(|index| index.vector.as_ref());
        all().enumerate().filter_map(move |(at, vector)| {
            all().take(at).all(|earlier| earlier.attribute != vector.attribute).then_some(vector)
        })
    }
}
