//! The members that the operations on items share, as requests have them.

use std::collections::BTreeMap;

use serde::de::MapAccess;

use crate::error::{ApiError, ValidationScope};
use crate::json::read::{
    Context, Expected, List, MapOf, Member, Members, NewStructure, Noted, Seed, Shape, Text,
    read_document,
};
use crate::json::{AttributeMap, Value};
use crate::operations::expressions::ExpressionUse;
use crate::operations::legacy::{
    ConditionWire, Conditions, ExpectedWire, UpdateWire, check_attributes_to_get, check_filter,
};
use crate::value::AttributeValue;
use crate::value::{Item, check_attribute_name};
use crate::wording;

/// The members that an operation has, in groups: some are shared with other operations.
pub(crate) type AcceptedMembers = &'static [&'static [&'static str]];

/// A request on items before any rule is checked. Members that the operation does not have are
/// ignored, whatever their type.
#[derive(Default)]
pub(crate) struct DataWire {
    accepted: AcceptedMembers,
    /// Whether this is an action of a transaction rather than a request.
    is_action: bool,
    pub(crate) table_name: Option<String>,
    pub(crate) index_name: Option<String>,
    pub(crate) item: Option<Item>,
    pub(crate) key: Option<Item>,
    pub(crate) exclusive_start_key: Option<Item>,
    pub(crate) condition_expression: Option<String>,
    pub(crate) update_expression: Option<String>,
    pub(crate) projection_expression: Option<String>,
    pub(crate) filter_expression: Option<String>,
    pub(crate) key_condition_expression: Option<String>,
    pub(crate) search_condition_expression: Option<String>,
    pub(crate) search_vector: Option<Vec<AttributeValue>>,
    pub(crate) top_k: Option<i64>,
    pub(crate) expression_attribute_names: Option<BTreeMap<String, String>>,
    pub(crate) expression_attribute_values: Option<Item>,
    pub(crate) return_values: Option<String>,
    pub(crate) return_consumed_capacity: Option<String>,
    pub(crate) return_item_collection_metrics: Option<String>,
    pub(crate) return_values_on_condition_check_failure: Option<String>,
    pub(crate) select: Option<String>,
    pub(crate) consistent_read: Option<bool>,
    pub(crate) scan_index_forward: Option<bool>,
    pub(crate) limit: Option<i64>,
    pub(crate) segment: Option<i64>,
    pub(crate) total_segments: Option<i64>,
    pub(crate) attributes_to_get: Option<Vec<String>>,
    pub(crate) attribute_updates: Option<BTreeMap<String, UpdateWire>>,
    pub(crate) expected: Option<BTreeMap<String, ExpectedWire>>,
    pub(crate) key_conditions: Option<BTreeMap<String, ConditionWire>>,
    pub(crate) query_filter: Option<BTreeMap<String, ConditionWire>>,
    pub(crate) scan_filter: Option<BTreeMap<String, ConditionWire>>,
    pub(crate) conditional_operator: Option<String>,
    /// The legacy members of the request, in the order in which errors list them.
    legacy: Vec<&'static str>,
    /// The first rule that a name in a legacy member broke.
    name_error: Option<ApiError>,
    /// The first rule that a value in the item, key or starting key broke.
    value_error: Option<Noted>,
    /// The first rule that a value broke in a member that the service looks at later.
    later_error: Option<Noted>,
    /// Whether `value_error` is of such a member.
    is_late_error: bool,
    /// The first rule that an expression attribute value broke.
    placeholder_error: Option<ApiError>,
}

impl DataWire {
    /// Reads a request that has the members in `accepted`.
    ///
    /// # Errors
    /// A SerializationException.
    pub(crate) fn read(body: &[u8], accepted: AcceptedMembers) -> Result<DataWire, ApiError> {
        let mut wire = DataWire { accepted, ..DataWire::default() };
        let context = Context::default();
        read_document(body, &context, &mut wire)?;
        let first = context.take();
        wire.is_late_error = first.is_none() && wire.later_error.is_some();
        for noted in [first, wire.later_error.take()].into_iter().flatten() {
            context.put_back(noted);
        }
        wire.value_error = context.take();
        wire.legacy = wire.legacy_members();
        let broken = wire.legacy_names().try_for_each(check_attribute_name).err();
        wire.name_error = broken;
        Ok(wire)
    }

    /// Reads an action of a transaction, which has the members in `accepted`, together with the first rule that
    /// its values break. Of several actions with mistakes, the error is that of the first.
    pub(crate) fn read_action<'de, A: MapAccess<'de>>(
        value: Member<'_, 'de, A>,
        class: &'static str,
        accepted: AcceptedMembers,
    ) -> Result<Option<DataWire>, A::Error> {
        let context = value.context();
        let mut wire = DataWire { accepted, is_action: true, ..DataWire::default() };
        let is_given = value.structure_named(class, &mut wire)?;
        wire.value_error = context.take();
        Ok(is_given.then_some(wire))
    }

    /// Query and Scan report mistakes in legacy parameters before a broken rule of the starting key. When the
    /// starting key is right, the same mistakes are found when the legacy parameters become expressions.
    ///
    /// # Errors
    /// A ValidationException.
    pub(crate) fn check_legacy_before_start_key(
        &self,
        filter: Option<&Conditions>,
    ) -> Result<(), ApiError> {
        if self.is_late_error {
            check_filter(filter)?;
            check_attributes_to_get(self.attributes_to_get.as_deref())?;
        }
        Ok(())
    }

    /// Checks attribute values, and then how expressions, placeholders and legacy parameters go together.
    pub(crate) fn check_values_and_expressions(&mut self) -> Result<(), ApiError> {
        if let Some(noted) = self.value_error.take_if(|noted| !noted.untyped) {
            return Err(noted.error);
        }
        if let Some(error) = self.name_error.take() {
            return Err(error);
        }
        if !self.has_expressions() {
            // Most requests: this way saves them a list of what they might have.
            return self.value_error.take().map_or(Ok(()), |noted| Err(noted.error));
        }
        let value_error = self.placeholder_error.take();
        ExpressionUse {
            expressions: &self.expressions(),
            legacy: &self.legacy,
            names: self.expression_attribute_names.as_ref(),
            values: self.expression_attribute_values.as_ref(),
            value_error,
            needs_expression: !self.is_action,
        }
        .check()?;
        self.value_error.take().map_or(Ok(()), |noted| Err(noted.error))
    }

    /// Whether the request has an expression, a placeholder or a legacy parameter, right or wrong.
    fn has_expressions(&self) -> bool {
        self.update_expression.is_some()
            || self.condition_expression.is_some()
            || self.projection_expression.is_some()
            || self.filter_expression.is_some()
            || self.key_condition_expression.is_some()
            || self.expression_attribute_names.is_some()
            || self.expression_attribute_values.is_some()
            || self.placeholder_error.is_some()
            || !self.legacy.is_empty()
    }

    /// The expression members that the operation has, in the order in which errors list them.
    fn expressions(&self) -> Vec<(&'static str, Option<&str>)> {
        [
            ("UpdateExpression", &self.update_expression),
            ("ConditionExpression", &self.condition_expression),
            ("ProjectionExpression", &self.projection_expression),
            ("FilterExpression", &self.filter_expression),
            ("KeyConditionExpression", &self.key_condition_expression),
            ("SearchConditionExpression", &self.search_condition_expression),
        ]
        .into_iter()
        .filter(|(member, _)| self.accepts(member))
        .map(|(member, text)| (member, text.as_deref()))
        .collect()
    }

    fn accepts(&self, member: &str) -> bool {
        self.accepted.iter().any(|group| group.contains(&member))
    }
}

impl DataWire {
    /// Reads a member whose broken rules are reported after those of the other members, wherever it stands in
    /// the request.
    fn read_later<'de, A: MapAccess<'de>, S: Shape>(
        &mut self,
        value: Member<'_, 'de, A>,
        shape: S,
    ) -> Result<S::Output, A::Error> {
        let context = value.context();
        let others = context.take();
        if let Some(noted) = self.later_error.take() {
            context.put_back(noted);
        }
        let output = value.read(shape)?;
        self.later_error = context.take();
        if let Some(noted) = others {
            context.put_back(noted);
        }
        Ok(output)
    }

    /// The legacy parameters that the request has. `KeyConditions` may stand beside any expression but
    /// `KeyConditionExpression`.
    fn legacy_members(&self) -> Vec<&'static str> {
        [
            ("AttributesToGet", self.attributes_to_get.is_some()),
            ("AttributeUpdates", self.attribute_updates.is_some()),
            ("Expected", self.expected.is_some()),
            ("QueryFilter", self.query_filter.is_some()),
            ("ScanFilter", self.scan_filter.is_some()),
            ("ConditionalOperator", self.conditional_operator.is_some()),
            (
                "KeyConditions",
                self.key_conditions.is_some() && self.key_condition_expression.is_some(),
            ),
        ]
        .into_iter()
        .filter_map(|(member, present)| present.then_some(member))
        .collect()
    }
}

impl DataWire {
    /// The attribute names that are the keys of legacy maps.
    fn legacy_names(&self) -> impl Iterator<Item = &str> {
        fn keys<V>(map: Option<&BTreeMap<String, V>>) -> impl Iterator<Item = &str> {
            map.into_iter().flat_map(|map| map.keys().map(String::as_str))
        }
        keys(self.attribute_updates.as_ref())
            .chain(keys(self.expected.as_ref()))
            .chain(keys(self.key_conditions.as_ref()))
            .chain(keys(self.query_filter.as_ref()))
            .chain(keys(self.scan_filter.as_ref()))
    }
}

impl Members for DataWire {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        if !self.accepts(name) {
            return value.ignore();
        }
        match name {
            "TableName" => self.table_name = value.text()?,
            "IndexName" => self.index_name = value.text()?,
            "Item" => self.item = value.read(AttributeMap::ITEM)?,
            "Key" => self.key = value.read(AttributeMap::ITEM)?,
            "ExclusiveStartKey" => {
                let context = value.context();
                context.set_prefix("The provided starting key is invalid: ");
                let key = self.read_later(value, AttributeMap::ITEM);
                context.set_prefix("");
                self.exclusive_start_key = key?;
            }
            "ConditionExpression" => self.condition_expression = value.text()?,
            "UpdateExpression" => self.update_expression = value.text()?,
            "ProjectionExpression" => self.projection_expression = value.text()?,
            "FilterExpression" => self.filter_expression = value.text()?,
            "KeyConditionExpression" => self.key_condition_expression = value.text()?,
            "SearchConditionExpression" => self.search_condition_expression = value.text()?,
            "SearchVector" => self.search_vector = value.read(List(Value::TOP))?,
            "TopK" => self.top_k = value.integer()?,
            "ExpressionAttributeNames" => {
                self.expression_attribute_names = names(value.read(MapOf(Text))?);
            }
            "ExpressionAttributeValues" => {
                if let Some((values, error)) = value.read(PlaceholderValues)? {
                    self.expression_attribute_values = Some(values);
                    self.placeholder_error = error;
                }
            }
            "ReturnValues" => self.return_values = value.text()?,
            "ReturnConsumedCapacity" => self.return_consumed_capacity = value.text()?,
            "ReturnItemCollectionMetrics" => self.return_item_collection_metrics = value.text()?,
            "ReturnValuesOnConditionCheckFailure" => {
                self.return_values_on_condition_check_failure = value.text()?;
            }
            "Select" => self.select = value.text()?,
            "ConsistentRead" => self.consistent_read = value.boolean()?,
            "ScanIndexForward" => self.scan_index_forward = value.boolean()?,
            "Limit" => self.limit = value.integer()?,
            "Segment" => self.segment = value.integer()?,
            "TotalSegments" => self.total_segments = value.integer()?,
            "AttributesToGet" => self.attributes_to_get = attribute_names(value.read(List(Text))?),
            "AttributeUpdates" => {
                self.attribute_updates = self.read_later(value, MapOf(NewStructure::new()))?;
            }
            "Expected" => self.expected = self.read_later(value, MapOf(NewStructure::new()))?,
            "KeyConditions" => self.key_conditions = value.read(MapOf(NewStructure::new()))?,
            "QueryFilter" => self.query_filter = value.read(MapOf(NewStructure::new()))?,
            "ScanFilter" => self.scan_filter = value.read(MapOf(NewStructure::new()))?,
            "ConditionalOperator" => self.conditional_operator = value.text()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}

/// The names in `AttributesToGet`; a null stands for an absent one.
pub(crate) fn attribute_names(names: Option<Vec<Option<String>>>) -> Option<Vec<String>> {
    names.map(|names| names.into_iter().flatten().collect())
}

/// Placeholder names; a null stands for an absent entry.
pub(crate) fn names(
    map: Option<BTreeMap<String, Option<String>>>,
) -> Option<BTreeMap<String, String>> {
    map.map(|map| map.into_iter().filter_map(|(key, name)| Some((key, name?))).collect())
}

/// The values of placeholders. Their errors name the placeholder and are reported after those of the item, so
/// they are kept apart.
struct PlaceholderValues;

impl Shape for PlaceholderValues {
    type Output = Option<(Item, Option<ApiError>)>;
    const EXPECTED: Expected = Expected::Map;

    fn java_type() -> String {
        AttributeMap::java_type()
    }

    fn on_null(self, _context: &Context) -> Self::Output {
        None
    }

    fn on_object<'de, A: MapAccess<'de>>(
        self,
        context: &Context,
        mut object: A,
    ) -> Result<Self::Output, A::Error> {
        let outer = context.take();
        let mut values = Item::new();
        let mut first_error = None;
        while let Some(key) = object.next_key::<String>()? {
            context.set_nested(true);
            let value = object.next_value_seed(Seed { context, shape: Value::TOP })?;
            if let (Some(mut error), None) = (context.take_noted(), &first_error) {
                let text = error.message.take().unwrap_or_default();
                error.message = Some(match error.scope {
                    ValidationScope::Request => {
                        wording::PLACEHOLDER_VALUE.fill(&[("text", &text), ("key", &key)])
                    }
                    ValidationScope::Bare => format!(
                        "ExpressionAttributeValues contains invalid value: {text} for key {key}"
                    ),
                });
                first_error = Some(error);
            }
            values.insert(key, value);
        }
        if let Some(noted) = outer {
            context.put_back(noted);
        }
        Ok(Some((values, first_error)))
    }
}
