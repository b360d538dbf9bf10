//! TransactGetItems: reads up to 100 items of any tables as they were at one moment.

use std::collections::BTreeMap;

use serde::de::MapAccess;

use crate::error::ApiError;
use crate::expression::{ExpressionContext, ProjectionExpression};
use crate::json::read::{Context, List, Member, Members, NewStructure};
use crate::json::write::{Object, write_list};
use crate::limits;
use crate::operations::constraints::Constraints;
use crate::operations::data_wire::DataWire;
use crate::operations::parameters::ReturnConsumedCapacity;
use crate::operations::parts_wire::PartsWire;
use crate::operations::stages::Authorized;
use crate::operations::transact_write_items::in_order;
use crate::value::Item;

/// A parsed TransactGetItems request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TransactGetItemsRequest {
    /// What to read, in the order of the answers.
    pub transact_items: Vec<TransactGet>,
    /// Whether the answer reports the capacity that the reads consumed.
    pub return_consumed_capacity: ReturnConsumedCapacity,
}

/// One read of a transaction.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TransactGet {
    /// Name or ARN of the table.
    pub table_name: String,
    /// The item's key.
    pub key: Item,
    /// Which attributes to answer.
    pub projection_expression: Option<String>,
    /// The attribute names that `#name` placeholders stand for.
    pub expression_attribute_names: Option<BTreeMap<String, String>>,
}

impl TransactGet {
    /// Parses the `ProjectionExpression`. Without one, names may be given and are ignored.
    ///
    /// # Errors
    /// A ValidationException.
    pub fn projection(&self) -> Result<Option<ProjectionExpression>, ApiError> {
        let Some(text) = &self.projection_expression else {
            return Ok(None);
        };
        let names = self.expression_attribute_names.as_ref();
        let context = ExpressionContext::new(names, None).without_lengths();
        let projection = ProjectionExpression::parse(text, &context)?;
        context.finish()?;
        Ok(Some(projection))
    }
}

impl Authorized<TransactGetItemsRequest> {
    /// Parses the projection of each read.
    ///
    /// # Errors
    /// A ValidationException in the service's words.
    pub fn validate(
        self,
    ) -> Result<(TransactGetItemsRequest, Vec<Option<ProjectionExpression>>), ApiError> {
        let projections = self.transact_items.iter().map(TransactGet::projection);
        let projections = projections.collect::<Result<_, _>>()?;
        Ok((self.into_request(), projections))
    }
}

impl TransactGetItemsRequest {
    /// Reads a request and makes the checks that come before authorisation.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<TransactGetItemsRequest, ApiError> {
        let parts = ("TransactItems", List(NewStructure::<GetWire>::new()));
        let accepted = &["ReturnConsumedCapacity"];
        let wire = PartsWire::read(body, &Context::default(), parts, accepted)?;
        let mut constraints = Constraints::default();
        let return_consumed_capacity = wire.capacity(&mut constraints);
        constraints.actions(wire.parts.as_deref());
        let gets = wire.parts.unwrap_or_default();
        for (number, get) in (1..).zip(&gets) {
            let path = format!("transactItems.{number}.member.get");
            let Some(get) = &get.get else {
                constraints.add_null(&path);
                continue;
            };
            constraints.require(&format!("{path}.key"), get.key.as_ref());
            constraints.action_table(&format!("{path}.tableName"), get.table_name.as_deref());
        }
        constraints.finish()?;
        let transact_items = in_order(gets, GetWire::check, TransactGet::projection)?;
        Ok(TransactGetItemsRequest { transact_items, return_consumed_capacity })
    }

    /// Refuses items that are too large together; projections do not count.
    ///
    /// # Errors
    /// A ValidationException.
    pub fn check_returned_sizes(sizes: impl Iterator<Item = usize>) -> Result<(), ApiError> {
        if sizes.sum::<usize>() > limits::TRANSACTION_SIZE_BYTES_MAX {
            return Err(ApiError::validation("Payload in response is too large."));
        }
        Ok(())
    }

    /// Writes the request as a client sends it.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.transact_items.len() * 128 + 64);
        let mut object = Object::begin(&mut out);
        write_list(&self.transact_items, object.member("TransactItems"), |get, out| {
            let mut outer = Object::begin(out);
            let mut object = Object::begin(outer.member("Get"));
            object.request_item("Key", Some(&get.key));
            object.text("TableName", &get.table_name);
            object.optional_text("ProjectionExpression", get.projection_expression.as_deref());
            object.placeholders(&get.expression_attribute_names, &None);
            object.end();
            outer.end();
        });
        object.capacity_mode(self.return_consumed_capacity);
        object.end();
        out
    }
}

#[derive(Default)]
struct GetWire {
    get: Option<DataWire>,
}

const GET: &[&str] = &["Key", "TableName", "ProjectionExpression", "ExpressionAttributeNames"];

impl GetWire {
    fn check(self) -> Result<TransactGet, ApiError> {
        let mut wire = self.get.unwrap_or_default();
        wire.check_values_and_expressions()?;
        Ok(TransactGet {
            table_name: wire.table_name.unwrap_or_default(),
            key: wire.key.unwrap_or_default(),
            projection_expression: wire.projection_expression,
            expression_attribute_names: wire.expression_attribute_names,
        })
    }
}

impl Members for GetWire {
    const CLASS: &'static str = "TransactGetItem";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "Get" => self.get = DataWire::read_action(value, "Get", &[GET])?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}
