//! What GetItem and BatchGetItem share: which attributes they answer.

use std::collections::BTreeMap;

use crate::error::ApiError;
use crate::expression::ProjectionExpression;
use crate::json::write::Object;
use crate::operations::expressions::Expressions;
use crate::operations::legacy::Rewriter;

/// Which attributes to answer of items that are read by their keys; all of them unless one of the first two
/// members is there.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ItemProjection {
    /// Paths to answer.
    pub projection_expression: Option<String>,
    /// The legacy form of `projection_expression`: names of top-level attributes.
    pub attributes_to_get: Option<Vec<String>>,
    /// The attribute names that `#name` placeholders stand for.
    pub expression_attribute_names: Option<BTreeMap<String, String>>,
}

impl ItemProjection {
    /// The projection as an expression, whichever form it has.
    pub(crate) fn expressions(&self) -> Expressions {
        if let Some(attributes) = &self.attributes_to_get {
            let mut rewriter = Rewriter::default();
            rewriter.attributes_to_get(attributes);
            return rewriter.finish();
        }
        Expressions {
            projection: self.projection_expression.clone(),
            names: self.expression_attribute_names.clone(),
            ..Expressions::default()
        }
    }

    /// Parses the projection, and refuses unused placeholders.
    ///
    /// # Errors
    /// A ValidationException.
    pub fn parse(&self) -> Result<Option<ProjectionExpression>, ApiError> {
        let expressions = self.expressions();
        let context = expressions.context();
        let projection = expressions.parse_projection(&context)?;
        context.finish()?;
        Ok(projection)
    }

    /// Writes the members as a client sends them.
    pub(super) fn write(&self, object: &mut Object<'_>) {
        object.optional_text("ProjectionExpression", self.projection_expression.as_deref());
        object.attributes_to_get(self.attributes_to_get.as_deref());
        object.placeholders(&self.expression_attribute_names, &None);
    }
}
