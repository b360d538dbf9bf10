//! The permissions that requests on items need (docs/reference/iam.md).

use std::iter::once;
use std::slice;

use stator_model::expression::ProjectionExpression;
use stator_model::operations::SearchVectorsRequest;
use stator_model::operations::{
    BatchGetTable, BatchWriteItemRequest, DeleteItemRequest, FilterAndProjection, GetItemRequest,
    ItemProjection, PageOptions, PutItemRequest, QueryRequest, ReturnConsumedCapacity,
    ReturnValues, ReturnValuesOnConditionCheckFailure, ScanRequest, Select,
    TransactGetItemsRequest, TransactWriteItemsRequest, UpdateItemRequest, ValidatedPage,
    ValidatedQuery, WriteOptions,
};
use stator_model::partiql::Statement;
use stator_model::table::Tag;
use stator_model::{Item, Operation, PrimaryKey};

use crate::Items;

/// One action on one table or index.
#[derive(Clone, Copy, Debug)]
pub struct Permission<'a> {
    /// The action as policies name it, such as `dynamodb:GetItem`.
    pub action: &'static str,
    /// A name or an ARN, as the request has it.
    pub table: &'a str,
    /// The name of the index to read. `None` for the table itself.
    pub index: Option<&'a str>,
    /// What the conditions of a policy can ask about the request.
    pub facts: Facts<'a>,
}

/// The parts of a request from which DynamoDB's condition keys get their values.
#[derive(Clone, Copy, Debug, Default)]
pub struct Facts<'a> {
    /// The source of `dynamodb:LeadingKeys` and `dynamodb:Attributes`.
    pub items: Items<'a>,
    /// `dynamodb:Select`, as given or as the projection implies it. `None` for a write.
    pub select: Option<Select>,
    /// `dynamodb:ReturnValues`. `None` if the operation has no such parameter.
    pub return_values: Option<ReturnValues>,
    /// Whether a failed condition returns the old item, which also shows its attributes.
    pub on_failure: ReturnValuesOnConditionCheckFailure,
    /// `dynamodb:ReturnConsumedCapacity`. `None` if the operation has no such parameter.
    pub return_capacity: Option<ReturnConsumedCapacity>,
    /// `dynamodb:EnclosingOperation`. `None` outside a transaction.
    pub transaction: Option<Operation>,
    /// The tags that the request sets, for `aws:RequestTag` and `aws:TagKeys`.
    pub added_tags: &'a [Tag],
    /// The keys of the tags that the request removes, for `aws:TagKeys`.
    pub removed_tags: &'a [String],
    /// `application-autoscaling:scalable-dimension`. `None` unless the call names a scalable target.
    pub scalable_dimension: Option<&'static str>,
}

/// A parsed request on items, or a part of one.
pub trait NeedsPermission {
    /// In the order of the request.
    fn permissions(&self) -> impl Iterator<Item = Permission<'_>>;
}

impl<'a> Facts<'a> {
    /// For streams, exports and other operations that cannot be limited to some items or attributes.
    #[must_use]
    pub fn whole_table() -> Self {
        Self { items: Items::All, select: Some(Select::AllAttributes), ..Self::default() }
    }

    /// Returns the facts that every request for `action` has.
    #[must_use]
    pub fn of_action(action: &str) -> Self {
        use Operation as O;
        let on_whole_tables = [
            O::GetRecords,
            O::ExportTableToPointInTime,
            O::ImportTable,
            O::RestoreTableFromBackup,
            O::RestoreTableToPointInTime,
        ];
        let is_whole = on_whole_tables.iter().any(|operation| operation.action() == action);
        if is_whole { Self::whole_table() } else { Self::default() }
    }

    /// Returns the facts of each check that the request must pass. A failed condition can return the old item too.
    pub(crate) fn checks(self) -> impl Iterator<Item = Self> {
        let shows_old = self.return_values.is_some()
            && self.on_failure == ReturnValuesOnConditionCheckFailure::AllOld;
        let failed = Self { return_values: Some(ReturnValues::AllOld), ..self };
        once(self).chain(shows_old.then_some(failed))
    }

    /// Adds what a part of a batch or a statement inherits from its request.
    #[must_use]
    pub fn within(self, request: &Facts<'_>) -> Self {
        let Facts { on_failure, return_capacity, transaction, .. } = *request;
        Self { on_failure, return_capacity, transaction, ..self }
    }

    /// The facts of a GetItem, or of one table of a BatchGetItem, whose keys and projection are parsed already.
    #[must_use]
    pub fn read(
        keys: &'a [PrimaryKey],
        projection: Option<&'a ProjectionExpression>,
        capacity: ReturnConsumedCapacity,
    ) -> Self {
        Self {
            items: Items::Read(keys, projection),
            select: Some(implied_select(projection.is_some(), None)),
            return_capacity: Some(capacity),
            ..Self::default()
        }
    }

    fn get(keys: &'a [Item], projection: &'a ItemProjection) -> Self {
        let is_projected =
            projection.projection_expression.is_some() || projection.attributes_to_get.is_some();
        Self {
            items: Items::Get(keys, projection),
            select: Some(implied_select(is_projected, None)),
            ..Self::default()
        }
    }

    fn write(items: Items<'a>, options: WriteOptions) -> Self {
        Self {
            items,
            return_values: Some(options.return_values),
            on_failure: options.return_values_on_condition_check_failure,
            return_capacity: Some(options.return_consumed_capacity),
            ..Self::default()
        }
    }

    fn page(items: Items<'a>, is_projected: bool, options: &PageOptions) -> Self {
        let implied = implied_select(is_projected, options.index_name.as_deref());
        // SPECIFIC_ATTRIBUTES without a projection limits nothing.
        let select = options.select.filter(|select| *select != Select::SpecificAttributes);
        Self {
            items,
            select: Some(select.unwrap_or(implied)),
            return_capacity: Some(options.return_consumed_capacity),
            ..Self::default()
        }
    }
}

fn is_projected(selection: &FilterAndProjection) -> bool {
    selection.projection_expression.is_some() || selection.attributes_to_get.is_some()
}

fn implied_select(is_projected: bool, index: Option<&str>) -> Select {
    match (is_projected, index) {
        (true, _) => Select::SpecificAttributes,
        (false, Some(_)) => Select::AllProjectedAttributes,
        (false, None) => Select::AllAttributes,
    }
}

fn on_table<'a>(operation: Operation, table: &'a str, facts: Facts<'a>) -> Permission<'a> {
    Permission { action: operation.action(), table, index: None, facts }
}

impl NeedsPermission for GetItemRequest {
    fn permissions(&self) -> impl Iterator<Item = Permission<'_>> {
        let facts = Facts {
            return_capacity: Some(self.return_consumed_capacity),
            ..Facts::get(slice::from_ref(&self.key), &self.projection)
        };
        once(on_table(Operation::GetItem, &self.table_name, facts))
    }
}

impl NeedsPermission for BatchGetTable {
    fn permissions(&self) -> impl Iterator<Item = Permission<'_>> {
        let facts = Facts::get(&self.asked.keys, &self.asked.projection);
        once(on_table(Operation::BatchGetItem, &self.table_name, facts))
    }
}

impl NeedsPermission for PutItemRequest {
    fn permissions(&self) -> impl Iterator<Item = Permission<'_>> {
        let facts = Facts::write(Items::Put(self), self.options);
        once(on_table(Operation::PutItem, &self.table_name, facts))
    }
}

impl NeedsPermission for UpdateItemRequest {
    fn permissions(&self) -> impl Iterator<Item = Permission<'_>> {
        let facts = Facts::write(Items::Update(self), self.options);
        once(on_table(Operation::UpdateItem, &self.table_name, facts))
    }
}

impl NeedsPermission for DeleteItemRequest {
    fn permissions(&self) -> impl Iterator<Item = Permission<'_>> {
        let facts = Facts::write(Items::Delete(self), self.options);
        once(on_table(Operation::DeleteItem, &self.table_name, facts))
    }
}

impl NeedsPermission for QueryRequest {
    fn permissions(&self) -> impl Iterator<Item = Permission<'_>> {
        let facts = Facts::page(Items::Query(self), is_projected(&self.selection), &self.options);
        let index = self.options.index_name.as_deref();
        once(Permission { index, ..on_table(Operation::Query, &self.table_name, facts) })
    }
}

impl NeedsPermission for ValidatedQuery {
    fn permissions(&self) -> impl Iterator<Item = Permission<'_>> {
        let ValidatedPage { table_name, options, projection, .. } = &self.page;
        let facts = Facts::page(Items::ValidatedQuery(self), projection.is_some(), options);
        let index = options.index_name.as_deref();
        once(Permission { index, ..on_table(Operation::Query, table_name, facts) })
    }
}

impl NeedsPermission for ScanRequest {
    fn permissions(&self) -> impl Iterator<Item = Permission<'_>> {
        let facts = Facts::page(Items::Scan(self), is_projected(&self.selection), &self.options);
        let index = self.options.index_name.as_deref();
        once(Permission { index, ..on_table(Operation::Scan, &self.table_name, facts) })
    }
}

/// As in DynamoDB, a search has no fine-grained condition keys.
impl NeedsPermission for SearchVectorsRequest {
    fn permissions(&self) -> impl Iterator<Item = Permission<'_>> {
        let index = Some(self.index_name.as_str());
        once(Permission {
            index,
            ..on_table(Operation::SearchVectors, &self.table_name, Facts::default())
        })
    }
}

impl NeedsPermission for BatchWriteItemRequest {
    fn permissions(&self) -> impl Iterator<Item = Permission<'_>> {
        self.request_items.iter().map(|(table, writes)| {
            let facts = Facts {
                items: Items::BatchWrite(writes),
                return_capacity: Some(self.return_consumed_capacity),
                ..Facts::default()
            };
            on_table(Operation::BatchWriteItem, table, facts)
        })
    }
}

impl NeedsPermission for TransactGetItemsRequest {
    fn permissions(&self) -> impl Iterator<Item = Permission<'_>> {
        self.transact_items.iter().map(|get| {
            let facts = Facts {
                items: Items::TransactGet(get),
                select: Some(implied_select(get.projection_expression.is_some(), None)),
                return_capacity: Some(self.return_consumed_capacity),
                transaction: Some(Operation::TransactGetItems),
                ..Facts::default()
            };
            on_table(Operation::GetItem, &get.table_name, facts)
        })
    }
}

impl NeedsPermission for TransactWriteItemsRequest {
    fn permissions(&self) -> impl Iterator<Item = Permission<'_>> {
        self.transact_items.iter().map(|item| Permission {
            action: item.action.permission(),
            table: &item.table_name,
            index: None,
            facts: Facts {
                items: Items::TransactWrite(item),
                return_values: Some(ReturnValues::None),
                on_failure: item.return_values_on_condition_check_failure,
                return_capacity: Some(self.return_consumed_capacity),
                transaction: Some(Operation::TransactWriteItems),
                ..Facts::default()
            },
        })
    }
}

impl NeedsPermission for &Statement {
    fn permissions(&self) -> impl Iterator<Item = Permission<'_>> {
        let mut facts = Facts { items: Items::Statement(self), ..Facts::default() };
        let mut index = None;
        if let Statement::Select(select) = self {
            // Only a SELECT reads an index. Any other statement acts on the table, whatever it names.
            index = select.index.as_deref();
            facts.select = Some(implied_select(!select.columns.is_empty(), index));
        } else {
            facts.return_values = Some(self.returning());
        }
        once(Permission { action: self.action(), table: self.table(), index, facts })
    }
}
