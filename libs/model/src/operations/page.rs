//! What Query and Scan share: the members of their requests, and their answer.

use std::collections::BTreeMap;

use serde::de::MapAccess;

use crate::capacity::ConsumedCapacity;
use crate::error::ApiError;
use crate::expression::{ConditionExpression, ProjectionExpression};
use crate::json::AttributeMap;
use crate::json::read::{List, Member, Members, read_answer};
use crate::json::write::{Object, item_json_bytes, write_item, write_list};
use crate::operations::constraints::Constraints;
use crate::operations::data_wire::DataWire;
use crate::operations::expressions::Expressions;
use crate::operations::legacy::{
    Conditions, Rewriter, check_attributes_to_get, check_conditional_operator,
};
use crate::operations::parameters::{ConditionalOperator, ReturnConsumedCapacity, Select};
use crate::value::Item;
use crate::wording;

/// The members that both operations have.
pub(super) const PAGE_MEMBERS: &[&str] = &[
    "TableName",
    "IndexName",
    "Select",
    "Limit",
    "ConsistentRead",
    "ExclusiveStartKey",
    "ReturnConsumedCapacity",
    "ConditionalOperator",
    "AttributesToGet",
    "FilterExpression",
    "ProjectionExpression",
    "ExpressionAttributeNames",
    "ExpressionAttributeValues",
];

/// Where a page begins and ends, and what the answer reports.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PageOptions {
    /// The index to read instead of the table.
    pub index_name: Option<String>,
    /// Whether to answer whole items, some attributes or only a number. The default depends on whether an index is
    /// read.
    pub select: Option<Select>,
    /// The most items to evaluate, counted before the filter.
    pub limit: Option<u32>,
    /// Whether the answer must reflect all writes that were acknowledged before.
    pub consistent_read: bool,
    /// The key after which the page begins. A Scan needs one of the same segment.
    pub exclusive_start_key: Option<Item>,
    /// Whether the answer reports the capacity that the page consumed.
    pub return_consumed_capacity: ReturnConsumedCapacity,
}

/// Which of the evaluated items to answer, and which of their attributes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FilterAndProjection {
    /// What items must satisfy to be answered.
    pub filter_expression: Option<String>,
    /// The legacy form of `filter_expression`: `QueryFilter` or `ScanFilter`.
    pub legacy_filter: Option<Conditions>,
    /// How the conditions of `legacy_filter` are joined.
    pub conditional_operator: Option<ConditionalOperator>,
    /// Paths to answer.
    pub projection_expression: Option<String>,
    /// The legacy form of `projection_expression`: names of top-level attributes.
    pub attributes_to_get: Option<Vec<String>>,
    /// The attribute names that `#name` placeholders stand for, in all expressions of the request.
    pub expression_attribute_names: Option<BTreeMap<String, String>>,
    /// The values that `:value` placeholders stand for, in all expressions of the request.
    pub expression_attribute_values: Option<Item>,
}

/// A Query or Scan request after its own checks, those of its expressions included. The table and what depends on
/// it are still to be checked.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ValidatedPage {
    /// Name or ARN of the table.
    pub table_name: String,
    /// Where the page begins and ends, and what the answer reports.
    pub options: PageOptions,
    /// What items must satisfy to be answered.
    pub filter: Option<ConditionExpression>,
    /// Which attributes to answer.
    pub projection: Option<ProjectionExpression>,
    /// The texts that `filter` and `projection` were parsed from, for a node that parses them again.
    pub texts: Expressions,
}

/// The answer to a Query or Scan request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PageResponse {
    /// The items; absent for `Select: COUNT`.
    pub items: Option<Vec<Item>>,
    /// How many items satisfied the filter.
    pub count: u64,
    /// How many items were evaluated.
    pub scanned_count: u64,
    /// The key after which the next page begins; absent at the end of the data.
    pub last_evaluated_key: Option<Item>,
    /// The capacity that the page consumed, if the request asked for it.
    pub consumed_capacity: Option<ConsumedCapacity>,
}

impl PageOptions {
    /// Whether the answer has only the number of items.
    pub fn counts_only(&self) -> bool {
        self.select == Some(Select::Count)
    }

    /// Writes the members as a client sends them.
    pub(super) fn write(&self, object: &mut Object<'_>) {
        object.optional_text("IndexName", self.index_name.as_deref());
        object.optional_text("Select", self.select.map(Select::as_str));
        if let Some(limit) = self.limit {
            object.whole("Limit", u64::from(limit));
        }
        object.optional_boolean("ConsistentRead", self.consistent_read.then_some(true));
        object.request_item("ExclusiveStartKey", self.exclusive_start_key.as_ref());
        object.capacity_mode(self.return_consumed_capacity);
    }
}

/// The two operations, where their checks differ.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PageKind {
    Query,
    Scan,
}

/// The shared members that the model constrains, before the others join them.
pub(super) struct ConstrainedPage {
    pub(super) select: Option<Select>,
    pub(super) return_consumed_capacity: ReturnConsumedCapacity,
    pub(super) conditional_operator: Option<ConditionalOperator>,
    pub(super) legacy_filter: Option<Conditions>,
}

impl ConstrainedPage {
    /// Gathers the constraints of `ReturnConsumedCapacity` and `ConditionalOperator`, which both operations check
    /// one after the other.
    pub(super) fn new(
        select: Option<Select>,
        wire: &DataWire,
        constraints: &mut Constraints,
    ) -> ConstrainedPage {
        ConstrainedPage {
            select,
            return_consumed_capacity: constraints.capacity(wire),
            conditional_operator: constraints
                .parameter("conditionalOperator", wire.conditional_operator.as_deref()),
            legacy_filter: None,
        }
    }

    /// Checks values, and how expressions go together; then takes the shared members out of the request.
    ///
    /// # Errors
    /// A ValidationException.
    pub(super) fn finish(
        self,
        wire: &mut DataWire,
    ) -> Result<(PageOptions, FilterAndProjection), ApiError> {
        wire.check_legacy_before_start_key(self.legacy_filter.as_ref())?;
        wire.check_values_and_expressions()?;
        let options = PageOptions {
            index_name: wire.index_name.take(),
            select: self.select,
            limit: wire.limit.and_then(|limit| u32::try_from(limit).ok()),
            consistent_read: wire.consistent_read.unwrap_or_default(),
            exclusive_start_key: wire.exclusive_start_key.take(),
            return_consumed_capacity: self.return_consumed_capacity,
        };
        let selection = FilterAndProjection {
            filter_expression: wire.filter_expression.take(),
            legacy_filter: self.legacy_filter,
            conditional_operator: self.conditional_operator,
            projection_expression: wire.projection_expression.take(),
            attributes_to_get: wire.attributes_to_get.take(),
            expression_attribute_names: wire.expression_attribute_names.take(),
            expression_attribute_values: wire.expression_attribute_values.take(),
        };
        Ok((options, selection))
    }
}

impl FilterAndProjection {
    /// Takes filter, projection and placeholders out; legacy parameters become expressions.
    ///
    /// # Errors
    /// A ValidationException about legacy parameters.
    pub(super) fn take_expressions(&mut self, kind: PageKind) -> Result<Expressions, ApiError> {
        check_conditional_operator(
            self.conditional_operator,
            self.legacy_filter.as_ref().map(Conditions::len),
        )?;
        let attributes = self.attributes_to_get.take();
        // Query checks its legacy filter before `AttributesToGet`.
        if kind == PageKind::Scan {
            check_attributes_to_get(attributes.as_deref())?;
        }
        if self.legacy_filter.is_none() && attributes.is_none() {
            return Ok(Expressions {
                filter: self.filter_expression.take(),
                projection: self.projection_expression.take(),
                names: self.expression_attribute_names.take(),
                values: self.expression_attribute_values.take(),
                ..Expressions::default()
            });
        }
        let mut rewriter = Rewriter::default();
        if let Some(filter) = self.legacy_filter.take() {
            rewriter.filter(filter, self.conditional_operator)?;
        }
        if let Some(attributes) = attributes {
            check_attributes_to_get(Some(&attributes))?;
            rewriter.attributes_to_get(&attributes);
        }
        Ok(rewriter.finish())
    }

    /// Checks `Select` against the rest of the request.
    ///
    /// # Errors
    /// A ValidationException.
    pub(super) fn check_select(
        &self,
        options: &PageOptions,
        kind: PageKind,
    ) -> Result<(), ApiError> {
        let projection = match (&self.projection_expression, &self.attributes_to_get) {
            (Some(_), _) => Some("ProjectionExpression"),
            (None, Some(_)) => Some("AttributesToGet"),
            (None, None) => None,
        };
        let detected = || wording::DETECTED.fill(&[]);
        let prefix = if kind == PageKind::Query { detected() } else { String::new() };
        let text = match (options.select, projection) {
            (Some(Select::AllProjectedAttributes), _) if options.index_name.is_none() => {
                format!(
                    "{prefix}ALL_PROJECTED_ATTRIBUTES can be used only when Querying using an IndexName"
                )
            }
            (Some(Select::SpecificAttributes), None) => {
                format!(
                    "{prefix}Must specify the AttributesToGet or ProjectionExpression when choosing to get \
                     SPECIFIC_ATTRIBUTES"
                )
            }
            (Some(Select::Count), Some(member)) => {
                format!(
                    "{}Cannot specify the {member} when choosing to get only the Count",
                    detected()
                )
            }
            (
                Some(select @ (Select::AllAttributes | Select::AllProjectedAttributes)),
                Some(member),
            ) => format!(
                "{}Cannot specify the {member} when choosing to get {}",
                detected(),
                select.as_str()
            ),
            _ => return Ok(()),
        };
        Err(ApiError::validation(text))
    }

    /// Writes the members as a client sends them; `legacy_filter` is the operation's name for that member.
    pub(super) fn write(&self, legacy_filter: &str, object: &mut Object<'_>) {
        object.optional_text("FilterExpression", self.filter_expression.as_deref());
        object.conditions(legacy_filter, self.legacy_filter.as_ref());
        object.conditional_operator(self.conditional_operator);
        object.attributes_to_get(self.attributes_to_get.as_deref());
        object.optional_text("ProjectionExpression", self.projection_expression.as_deref());
        object.placeholders(&self.expression_attribute_names, &self.expression_attribute_values);
    }
}

impl PageResponse {
    /// Writes the body of the answer.
    pub fn to_json(&self) -> Vec<u8> {
        let items = self.items.as_deref().unwrap_or(&[]);
        let bytes: usize = items.iter().map(item_json_bytes).sum();
        let mut out = Vec::with_capacity(bytes + 256);
        let mut object = Object::begin(&mut out);
        if let Some(items) = &self.items {
            write_list(items, object.member("Items"), write_item);
        }
        object.whole("Count", self.count);
        object.whole("ScannedCount", self.scanned_count);
        object.optional_item("LastEvaluatedKey", self.last_evaluated_key.as_ref());
        object.optional_capacity(self.consumed_capacity.as_ref());
        object.end();
        out
    }

    /// Reads an answer, for clients.
    ///
    /// # Errors
    /// The body is not an answer of this kind.
    pub fn parse(body: &[u8]) -> Result<PageResponse, ApiError> {
        read_answer(body)
    }
}

impl Members for PageResponse {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        let count = |value: Option<i64>| value.and_then(|value| u64::try_from(value).ok());
        match name {
            "Items" => {
                let items = value.read(List(AttributeMap::ITEM))?;
                self.items =
                    items.map(|items| items.into_iter().map(Option::unwrap_or_default).collect());
            }
            "Count" => self.count = count(value.integer()?).unwrap_or_default(),
            "ScannedCount" => self.scanned_count = count(value.integer()?).unwrap_or_default(),
            "LastEvaluatedKey" => self.last_evaluated_key = value.read(AttributeMap::ITEM)?,
            "ConsumedCapacity" => self.consumed_capacity = value.new_structure()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}
