//! The rules that the vector indexes of a table must fulfil.

use crate::error::ApiError;
use crate::limits::{INLINE_FILTERS_MAX, VECTOR_INDEXES_MAX};
use crate::table::SearchSchemaElementType::{Hash, InlineFilter};
use crate::table::{BillingMode, SearchSchemaElementType, TableSettings, VectorIndex};

pub(super) fn check(settings: &TableSettings) -> Result<(), ApiError> {
    let indexes = &settings.vector_indexes;
    if indexes.len() > VECTOR_INDEXES_MAX {
        return refuse(&format!(
            "VectorIndex count exceeds the per-table limit of {VECTOR_INDEXES_MAX}"
        ));
    }
    if !indexes.is_empty() && settings.billing_mode != BillingMode::PayPerRequest {
        return refuse("Vector indexes are only supported for PAY_PER_REQUEST tables");
    }
    for index in indexes {
        check_search_schema(index, settings)?;
        let name = &index.vector_attribute.attribute_name;
        let mut sharing =
            indexes.iter().filter(|other| other.vector_attribute == index.vector_attribute);
        if sharing.any(|other| other.dimensions != index.dimensions) {
            return refuse(&format!(
                "Conflicting attribute definition for '{name}'. All VectorIndexes on the same vector attribute must use the same dimensions."
            ));
        }
        if settings.key_attribute_names().any(|key| key == name) {
            return refuse(&format!(
                "Conflicting attribute definition for '{name}'. A vector attribute cannot be in a KeySchema or SearchSchema."
            ));
        }
    }
    Ok(())
}

/// Returns what the index adds to the table's projected attributes. The vector and the filters count too.
pub(super) fn projected_count(index: &VectorIndex) -> usize {
    1 + count(index, InlineFilter) + index.projection.non_key_attributes().len()
}

fn check_search_schema(index: &VectorIndex, settings: &TableSettings) -> Result<(), ApiError> {
    for (role, word, max) in
        [(Hash, "HASH", 1), (InlineFilter, "INLINE_FILTER", INLINE_FILTERS_MAX)]
    {
        let count = count(index, role);
        if count > max {
            return refuse(&format!(
                "Value '{count}' at 'SearchSchema' failed to satisfy constraint: Member must have {word} count less than or equal to {max}"
            ));
        }
    }
    for (at, name) in index.search_attributes().enumerate() {
        if !settings.attribute_definitions.iter().any(|defined| defined.attribute_name == name) {
            return refuse("One element in SearchSchema is not defined in attribute definitions");
        }
        if index.search_attributes().take(at).any(|earlier| earlier == name) {
            return refuse(&format!("Duplicate element in SearchSchema: {name}"));
        }
    }
    Ok(())
}

fn count(index: &VectorIndex, role: SearchSchemaElementType) -> usize {
    index.search_schema.iter().filter(|element| element.search_schema_element_type == role).count()
}

fn refuse(message: &str) -> Result<(), ApiError> {
    Err(ApiError::invalid_parameter(message))
}
