//! `FilterSpecification`: which items an export has, and which of their attributes.

use std::collections::BTreeMap;

use serde::de::MapAccess;
use serde::{Deserialize, Serialize};

use crate::error::ApiError;
use crate::expression::{
    ConditionExpression, KeyCondition, KeyConditionExpression, ProjectionExpression, SortCondition,
};
use crate::json::read::{Member, Members, read_request};
use crate::key::{KeyAttribute, KeySchema};
use crate::operations::data_wire::DataWire;
use crate::operations::expressions::Expressions;
use crate::operations::job_errors::invalid_request;
use crate::value::Item;

/// The expressions that choose the items of an export, as the request has them.
///
/// In an incremental export they look at the item after its last change, and at a deleted item as it was.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FilterSpecification {
    /// What items must satisfy. Without a key condition it may look at keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter_expression: Option<String>,
    /// The attributes to export.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub projection_expression: Option<String>,
    /// A partition key, and a condition on the sort key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_condition_expression: Option<String>,
    /// The attribute names that `#name` placeholders stand for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expression_attribute_names: Option<BTreeMap<String, String>>,
    /// The values that `:value` placeholders stand for.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "values")]
    pub expression_attribute_values: Option<Item>,
}

/// The filter of an export, ready for the items of one table.
#[derive(Clone, Debug)]
pub struct ExportFilter {
    key_schema: KeySchema,
    key: Option<KeyCondition>,
    filter: Option<ConditionExpression>,
    projection: Option<ProjectionExpression>,
}

const MEMBERS: &[&str] = &[
    "FilterExpression",
    "ProjectionExpression",
    "KeyConditionExpression",
    "ExpressionAttributeNames",
    "ExpressionAttributeValues",
];

impl FilterSpecification {
    /// Reads the filter of a request whose members have been checked by their rules.
    ///
    /// # Errors
    /// A ValidationException. Of its words, only those for an empty filter are the service's for certain.
    pub(super) fn read(body: &[u8]) -> Result<Option<FilterSpecification>, ApiError> {
        let Wire(Some(mut wire)) = read_request(body)? else {
            return Ok(None);
        };
        wire.check_values_and_expressions().map_err(invalid)?;
        let filter = FilterSpecification {
            filter_expression: wire.filter_expression,
            projection_expression: wire.projection_expression,
            key_condition_expression: wire.key_condition_expression,
            expression_attribute_names: wire.expression_attribute_names,
            expression_attribute_values: wire.expression_attribute_values,
        };
        if filter == FilterSpecification::default() {
            return Err(invalid(ApiError::validation("The specification can not be empty")));
        }
        filter.parse()?;
        Ok(Some(filter))
    }

    /// Makes the filter ready for the items of a table with this key.
    ///
    /// # Errors
    /// A ValidationException: an expression is wrong, in itself or for this key.
    pub fn resolve(&self, key_schema: &KeySchema) -> Result<ExportFilter, ApiError> {
        let (key, filter, projection) = self.parse()?;
        let key = key.map(|key| key.resolve(key_schema)).transpose().map_err(invalid)?;
        if let Some(filter) = &filter {
            match key {
                Some(_) => filter.check_no_key_attributes(key_schema),
                None => filter.check_key_attributes_scalar(key_schema),
            }
            .map_err(invalid)?;
        }
        if let Some(projection) = &projection {
            projection.check_key_attributes_scalar(key_schema).map_err(invalid)?;
        }
        Ok(ExportFilter { key_schema: key_schema.clone(), key, filter, projection })
    }

    fn parse(&self) -> Result<Parsed, ApiError> {
        let texts = Expressions {
            key_condition: self.key_condition_expression.clone(),
            filter: self.filter_expression.clone(),
            projection: self.projection_expression.clone(),
            names: self.expression_attribute_names.clone(),
            values: self.expression_attribute_values.clone(),
            ..Expressions::default()
        };
        let parse = || -> Result<Parsed, ApiError> {
            let context = texts.context().without_lengths();
            let filter = texts.parse_filter(&context)?;
            let key = texts.key_condition.as_ref().map(|_| texts.parse_key_condition(&context));
            let key = key.transpose()?;
            let projection = texts.parse_projection(&context)?;
            context.finish()?;
            Ok((key, filter, projection))
        };
        parse().map_err(invalid)
    }
}

type Parsed =
    (Option<KeyConditionExpression>, Option<ConditionExpression>, Option<ProjectionExpression>);

impl ExportFilter {
    /// Whether the export has this item.
    pub fn selects(&self, item: &Item) -> bool {
        let fulfils = |attribute: &KeyAttribute, condition: &SortCondition| {
            item.get(&attribute.name).is_some_and(|value| condition.matches(value))
        };
        let has_key = self.key.as_ref().is_none_or(|key| {
            let partition = SortCondition::Eq(key.partition_key.clone());
            let sort = self.key_schema.sort_key.as_ref().zip(key.sort.as_ref());
            fulfils(&self.key_schema.partition_key, &partition)
                && sort.is_none_or(|(attribute, condition)| fulfils(attribute, condition))
        });
        has_key && self.filter.as_ref().is_none_or(|filter| filter.evaluate(Some(item)))
    }

    /// The attributes of an item that the export has; `None` for all.
    pub fn project(&self, item: &Item) -> Option<Item> {
        self.projection.as_ref().map(|projection| projection.project(item))
    }
}

fn invalid(error: ApiError) -> ApiError {
    let text = error.message.unwrap_or_default();
    invalid_request(format_args!("Invalid FilterSpecification: {text}"))
}

/// The `FilterSpecification` of a request; its other members are not read.
#[derive(Default)]
struct Wire(Option<DataWire>);

impl Members for Wire {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "FilterSpecification" => {
                self.0 = DataWire::read_action(value, "FilterSpecification", &[MEMBERS])?;
            }
            _ => value.ignore()?,
        }
        Ok(())
    }
}

/// Attribute values for serde, as DynamoDB writes them.
mod values {
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};
    use serde_json::Value;

    use crate::json::{item_to_json, parse_item};
    use crate::value::Item;

    pub(super) fn serialize<S: Serializer>(
        values: &Option<Item>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let text = values.as_ref().map(item_to_json).unwrap_or_default();
        serde_json::from_slice::<Value>(&text).unwrap_or_default().serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Item>, D::Error> {
        let value = Option::<Value>::deserialize(deserializer)?;
        let item = value.map(|value| parse_item(value.to_string().as_bytes()));
        item.transpose().map_err(D::Error::custom)
    }
}
