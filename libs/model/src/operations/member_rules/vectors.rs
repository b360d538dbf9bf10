//! Reads the vector indexes of requests.

use super::Kind::{Many, Name, One};
use super::classes::VECTOR_INDEX;
use super::{Class, Given, Rule, optional, required};
use crate::error::ApiError;
use crate::limits::VECTOR_DIMENSIONS_MAX;
use crate::operations::constraints::Constraints;
use crate::operations::control_wire::IndexShape;
use crate::operations::index_rules::projection;
use crate::operations::one_online_index_at_a_time;
use crate::table::{
    DistanceFunction, IndexName, SearchSchemaElement, VectorAttribute, VectorIndex,
    VectorIndexUpdate,
};

const MEMBERS: &[Rule] = &[
    optional("VectorIndexes", Many(0, usize::MAX, &VECTOR_INDEX)),
    optional("VectorIndexUpdates", Many(0, usize::MAX, &UPDATE)),
];
const UPDATE: Class = Class(
    "VectorIndexUpdate",
    &[optional("Create", One(&CREATE)), optional("Delete", One(&DELETE))],
);
const CREATE: Class = Class("CreateVectorIndexAction", VECTOR_INDEX.1);
const DELETE: Class = Class("DeleteVectorIndexAction", &[required("IndexName", Name)]);

/// `VectorIndexes` and `VectorIndexUpdates`, before their rules are checked.
pub(in crate::operations) struct VectorWire(pub(in crate::operations) Given);

impl Default for VectorWire {
    fn default() -> Self {
        Self(Given::nothing(MEMBERS))
    }
}

impl VectorWire {
    pub(in crate::operations) fn constrain(&self, constraints: &mut Constraints) {
        self.0.constrain("", constraints);
    }

    /// Returns the one change that an UpdateTable request may have.
    pub(in crate::operations) fn update(&self) -> Result<Option<VectorIndexUpdate>, ApiError> {
        let update = match self.0.structures("VectorIndexUpdates").unwrap_or_default() {
            [] => return Ok(None),
            [only] => only,
            _ => return Err(one_online_index_at_a_time()),
        };
        match (update.structure("Create"), update.structure("Delete")) {
            (Some(new), None) => Ok(Some(VectorIndexUpdate::Create(new.vector_index()?))),
            (None, Some(old)) => Ok(Some(VectorIndexUpdate::Delete(IndexName {
                index_name: old.required_text("IndexName"),
            }))),
            _ => Err(ApiError::invalid_parameter(
                "Exactly one of VectorIndexUpdate.Create, VectorIndexUpdate.Delete must not be null",
            )),
        }
    }
}

impl Given {
    /// Returns the list of vector indexes in the member `name`.
    pub(in crate::operations) fn vector_indexes(
        &self,
        name: &str,
    ) -> Result<Option<Vec<VectorIndex>>, ApiError> {
        self.structures(name).map(|all| all.iter().map(Self::vector_index).collect()).transpose()
    }

    fn vector_index(&self) -> Result<VectorIndex, ApiError> {
        let dimensions = self.whole("Dimensions").and_then(|count| u16::try_from(count).ok());
        let Some(dimensions @ ..=VECTOR_DIMENSIONS_MAX) = dimensions else {
            return Err(ApiError::invalid_parameter(format!(
                "Number of dimensions must be between 1 and {VECTOR_DIMENSIONS_MAX} inclusive."
            )));
        };
        let element = |given: &Self| {
            Some(SearchSchemaElement {
                attribute_name: given.owned("AttributeName")?,
                search_schema_element_type: given.word("SearchSchemaElementType")?,
            })
        };
        let projected = self.structure("Projection");
        let attribute = self.structure("VectorAttribute").and_then(|it| it.owned("AttributeName"));
        Ok(VectorIndex {
            index_name: self.required_text("IndexName"),
            vector_attribute: VectorAttribute { attribute_name: attribute.unwrap_or_default() },
            dimensions,
            distance_function: self.word("DistanceFunction").unwrap_or(DistanceFunction::Cosine),
            projection: projection(&IndexShape {
                projection_type: projected.and_then(|it| it.word("ProjectionType")),
                non_key_attributes: projected
                    .and_then(|it| it.texts("NonKeyAttributes"))
                    .map(Vec::from),
                ..IndexShape::default()
            })?,
            search_schema: self
                .structures("SearchSchema")
                .into_iter()
                .flatten()
                .filter_map(element)
                .collect(),
        })
    }
}
