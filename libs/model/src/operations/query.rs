//! Query: reads the items of one partition key in order.

use crate::error::ApiError;
use crate::expression::KeyConditionExpression;
use crate::json::write::Object;
use crate::operations::constraints::{Constraints, attributes_to_get};
use crate::operations::data_wire::DataWire;
use crate::operations::expressions::Expressions;
use crate::operations::legacy::{Conditions, Rewriter, checked};
use crate::operations::messages;
use crate::operations::page::{
    ConstrainedPage, FilterAndProjection, PAGE_MEMBERS, PageKind, PageOptions, PageResponse,
    ValidatedPage,
};
use crate::operations::stages::Authorized;

/// A parsed Query request.
#[derive(Clone, Debug, PartialEq)]
pub struct QueryRequest {
    /// Name or ARN of the table.
    pub table_name: String,
    /// The partition key, and a range of sort keys.
    pub key_condition_expression: Option<String>,
    /// The legacy form of `key_condition_expression`.
    pub key_conditions: Option<Conditions>,
    /// Which of the evaluated items to answer, and which of their attributes.
    pub selection: FilterAndProjection,
    /// Where the page begins and ends, and what the answer reports.
    pub options: PageOptions,
    /// Whether items come in ascending order of their sort keys.
    pub scan_index_forward: bool,
}

/// A Query request that only lacks its table: see [`ValidatedPage`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ValidatedQuery {
    /// The partition key, and a range of sort keys.
    pub key_condition: KeyConditionExpression,
    /// Whether items come in ascending order of their sort keys.
    pub scan_index_forward: bool,
    /// What a Scan has, too.
    pub page: ValidatedPage,
}

/// The answer to a Query request.
pub type QueryResponse = PageResponse;

const MEMBERS: &[&str] =
    &["KeyConditions", "KeyConditionExpression", "QueryFilter", "ScanIndexForward"];

impl QueryRequest {
    /// A query of a table with the defaults of the API.
    pub fn new(table_name: impl Into<String>, key_condition: impl Into<String>) -> QueryRequest {
        QueryRequest {
            table_name: table_name.into(),
            key_condition_expression: Some(key_condition.into()),
            key_conditions: None,
            selection: FilterAndProjection::default(),
            options: PageOptions::default(),
            scan_index_forward: true,
        }
    }

    /// Reads a request and makes the checks that come before authorisation.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<QueryRequest, ApiError> {
        let mut wire = DataWire::read(body, &[MEMBERS, PAGE_MEMBERS])?;
        let mut constraints = Constraints::default();
        let table_name = constraints.item_table(&mut wire);
        let select = constraints.parameter("select", wire.select.as_deref());
        let mut page = ConstrainedPage::new(select, &wire, &mut constraints);
        match wire.attributes_to_get.as_deref() {
            Some([]) => {
                let rule = "have length greater than or equal to 1";
                constraints.add_unshown("attributesToGet", "[]", rule, "AttributesToGet");
            }
            attributes => attributes_to_get("attributesToGet", attributes, &mut constraints),
        }
        page.legacy_filter = checked("queryFilter", wire.query_filter.take(), &mut constraints);
        let key_conditions = checked("keyConditions", wire.key_conditions.take(), &mut constraints);
        constraints.name("indexName", wire.index_name.as_deref());
        if let Some(limit) = wire.limit.filter(|limit| *limit < 1) {
            let rule = "have value greater than or equal to 1";
            constraints.add_unshown("limit", &limit.to_string(), rule, "Limit");
        }
        constraints.finish()?;
        let (options, selection) = page.finish(&mut wire)?;
        Ok(QueryRequest {
            table_name,
            key_condition_expression: wire.key_condition_expression,
            key_conditions,
            selection,
            options,
            scan_index_forward: wire.scan_index_forward.unwrap_or(true),
        })
    }

    /// Takes the expressions out; legacy parameters become expressions, but for `KeyConditions`: see
    /// [`QueryRequest::take_key_conditions`].
    ///
    /// # Errors
    /// A ValidationException about legacy parameters, or because there is no key condition.
    pub(crate) fn take_expressions(&mut self) -> Result<Expressions, ApiError> {
        let expressions = self.selection.take_expressions(PageKind::Query)?;
        if self.key_condition_expression.is_none() && self.key_conditions.is_none() {
            return Err(ApiError::validation(messages::KEY_CONDITION_MISSING));
        }
        Ok(Expressions { key_condition: self.key_condition_expression.take(), ..expressions })
    }

    /// Takes `KeyConditions` out, written as a key condition expression. It has placeholders of its own, because
    /// the request may have expressions of the client beside it.
    ///
    /// # Errors
    /// A ValidationException: the conditions describe no range of keys.
    pub(crate) fn take_key_conditions(&mut self) -> Result<Option<Expressions>, ApiError> {
        let Some(keys) = self.key_conditions.take() else {
            return Ok(None);
        };
        let mut rewriter = Rewriter::default();
        rewriter.key_conditions(keys)?;
        Ok(Some(rewriter.finish()))
    }

    /// Checks `Select` against the rest of the request, whose expressions must still be in it.
    ///
    /// # Errors
    /// A ValidationException.
    pub(crate) fn check_select(&self) -> Result<(), ApiError> {
        self.selection.check_select(&self.options, PageKind::Query)
    }

    /// Writes the request as a client sends it.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(512);
        let mut object = Object::begin(&mut out);
        object.text("TableName", &self.table_name);
        object.optional_text("KeyConditionExpression", self.key_condition_expression.as_deref());
        object.conditions("KeyConditions", self.key_conditions.as_ref());
        self.selection.write("QueryFilter", &mut object);
        object.optional_boolean("ScanIndexForward", (!self.scan_index_forward).then_some(false));
        self.options.write(&mut object);
        object.end();
        out
    }
}

impl Authorized<QueryRequest> {
    /// Parses the expressions and makes the checks that come before the table is looked up.
    ///
    /// # Errors
    /// A ValidationException in the service's words.
    pub fn validate(self) -> Result<ValidatedQuery, ApiError> {
        let mut request = self.into_request();
        // Reported only after the expressions, which it needs in their places.
        let selected = request.check_select();
        let texts = request.take_expressions()?;
        let legacy_keys = request.take_key_conditions()?;
        let context = texts.context().without_lengths();
        let filter = texts.parse_filter(&context)?;
        let key_condition = match &legacy_keys {
            Some(keys) => keys.parse_key_condition(&keys.context())?,
            None => texts.parse_key_condition(&context)?,
        };
        let projection = texts.parse_projection(&context)?;
        selected?;
        context.finish()?;
        drop(context);
        let QueryRequest { table_name, options, scan_index_forward, .. } = request;
        let page = ValidatedPage { table_name, options, filter, projection, texts };
        Ok(ValidatedQuery { key_condition, scan_index_forward, page })
    }
}
