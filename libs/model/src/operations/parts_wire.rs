//! Requests that consist of parts, as they come in: batches, transactions and lists of statements.

use serde::de::MapAccess;

use crate::error::ApiError;
use crate::json::read::{Context, Member, Members, Shape, read_document};
use crate::operations::constraints::Constraints;
use crate::operations::parameters::{ReturnConsumedCapacity, ReturnItemCollectionMetrics};

/// A request with parts before any rule is checked.
pub(crate) struct PartsWire<S: Shape> {
    /// The name of the member that holds the parts.
    member: &'static str,
    shape: S,
    /// The other members that the operation has. Members that it does not have are ignored, whatever their type.
    accepted: &'static [&'static str],
    pub(crate) parts: S::Output,
    pub(crate) client_request_token: Option<String>,
    return_consumed_capacity: Option<String>,
    return_item_collection_metrics: Option<String>,
}

impl<S: Shape + Clone> PartsWire<S>
where
    S::Output: Default,
{
    /// Reads a request whose parts are in `member`.
    ///
    /// # Errors
    /// A SerializationException; broken rules of attribute values stay in the context.
    pub(crate) fn read(
        body: &[u8],
        context: &Context,
        (member, shape): (&'static str, S),
        accepted: &'static [&'static str],
    ) -> Result<PartsWire<S>, ApiError> {
        let mut wire = PartsWire {
            member,
            shape,
            accepted,
            parts: S::Output::default(),
            client_request_token: None,
            return_consumed_capacity: None,
            return_item_collection_metrics: None,
        };
        read_document(body, context, &mut wire)?;
        Ok(wire)
    }

    /// `ReturnConsumedCapacity`, with a constraint on its words.
    pub(crate) fn capacity(&self, constraints: &mut Constraints) -> ReturnConsumedCapacity {
        let word = self.return_consumed_capacity.as_deref();
        constraints.word_or_default("returnConsumedCapacity", word)
    }

    /// `ReturnItemCollectionMetrics`, with a constraint on its words.
    pub(crate) fn collection_metrics(
        &self,
        constraints: &mut Constraints,
    ) -> ReturnItemCollectionMetrics {
        let word = self.return_item_collection_metrics.as_deref();
        constraints.word_or_default("returnItemCollectionMetrics", word)
    }
}

impl<S: Shape + Clone> Members for PartsWire<S> {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        if name == self.member {
            self.parts = value.read(self.shape.clone())?;
            return Ok(());
        }
        if !self.accepted.contains(&name) {
            return value.ignore();
        }
        match name {
            "ClientRequestToken" => self.client_request_token = value.text()?,
            "ReturnConsumedCapacity" => self.return_consumed_capacity = value.text()?,
            "ReturnItemCollectionMetrics" => self.return_item_collection_metrics = value.text()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}
