//! The partition keys and attributes that a request touches. They are computed only if a policy asks for them.

mod statement;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use stator_model::expression::{ConditionExpression, ProjectionExpression, UpdateExpression};
use stator_model::operations::{
    Authorized, DeleteItemRequest, ItemAction, ItemProjection, PutItemRequest, QueryRequest,
    ScanRequest, TransactGet, TransactWriteItem, UpdateItemRequest, ValidatedPage, ValidatedQuery,
    ValidatedWrite, WriteRequest,
};
use stator_model::partiql::Statement;
use stator_model::{ApiError, AttributeValue, Item, KeyAttribute, PrimaryKey};

use crate::KeyAttributes;

/// Stands for keys or attributes that are unknown, so that `ForAllValues` does not hold for want of values.
pub(crate) const UNLISTED: &str = "\0";

/// The part of a request that says which items and attributes it touches.
#[derive(Clone, Copy, Debug, Default)]
pub enum Items<'a> {
    /// The request touches no item.
    #[default]
    None,
    /// The request may touch every item and attribute, as a stream or an export does.
    All,
    /// A request of which only the action is known. It touches at least the key attributes.
    Keys,
    /// A read of items whose keys and projection are parsed already.
    Read(&'a [PrimaryKey], Option<&'a ProjectionExpression>),
    /// The keys and the projection of a GetItem, or of one table of a BatchGetItem.
    Get(&'a [Item], &'a ItemProjection),
    /// A PutItem, which touches every attribute of its item.
    Put(&'a PutItemRequest),
    /// An UpdateItem, which touches the attributes in its update and its condition.
    Update(&'a UpdateItemRequest),
    /// A DeleteItem, which touches the attributes in its condition.
    Delete(&'a DeleteItemRequest),
    /// A Query whose expressions are not parsed yet.
    Query(&'a QueryRequest),
    /// A Query whose expressions are parsed already.
    ValidatedQuery(&'a ValidatedQuery),
    /// A Scan, which names no partition key.
    Scan(&'a ScanRequest),
    /// The puts and deletes for one table of a BatchWriteItem.
    BatchWrite(&'a [WriteRequest]),
    /// One read of a TransactGetItems.
    TransactGet(&'a TransactGet),
    /// One action of a TransactWriteItems.
    TransactWrite(&'a TransactWriteItem),
    /// One PartiQL statement.
    Statement(&'a Statement),
}

impl Items<'_> {
    /// The values of one attribute of the partition key. A scan has none.
    pub(crate) fn partition_keys(
        self,
        key: &KeyAttributes,
        position: usize,
    ) -> Result<Vec<String>, ApiError> {
        let Some(KeyAttribute { name, .. }) = key.partition.get(position) else {
            return Ok(Vec::new());
        };
        let of = |item: &Item| key_text(item.get(name));
        Ok(match self {
            Self::None | Self::All | Self::Keys | Self::Scan(_) => Vec::new(),
            Self::Read(keys, _) => {
                keys.iter().map(|key| key_text(Some(key.partition_key()))).collect()
            }
            Self::Get(keys, _) => keys.iter().map(of).collect(),
            Self::Put(request) => vec![of(&request.item)],
            Self::Update(request) => vec![of(&request.key)],
            Self::Delete(request) => vec![of(&request.key)],
            Self::Query(request) => {
                vec![key_text(copy_of(request)?.validate()?.key_condition.equal_to(name))]
            }
            Self::ValidatedQuery(query) => vec![key_text(query.key_condition.equal_to(name))],
            Self::BatchWrite(writes) => writes.iter().map(key_or_item).map(of).collect(),
            Self::TransactGet(get) => vec![of(&get.key)],
            Self::TransactWrite(write) => vec![of(write.action.key_or_item())],
            Self::Statement(statement) => statement::partition_keys(statement, key),
        })
    }

    /// Top-level names. The key attributes of the table and index always count, because `LastEvaluatedKey` shows them.
    pub(crate) fn attributes(self, keys: [&KeyAttributes; 2]) -> Result<Vec<String>, ApiError> {
        let keys = keys.into_iter().flat_map(|key| key.partition.iter().chain(&key.sort));
        let mut names = Names(keys.map(|key| key.name.clone()).collect());
        match self {
            Self::None | Self::All | Self::Keys => {}
            Self::Read(_, projection) => names.projection(projection),
            Self::Get(_, projection) => names.projection(projection.parse()?.as_ref()),
            Self::Put(request) => names.write(&copy_of(request)?.validate()?),
            Self::Update(request) => names.write(&copy_of(request)?.validate()?),
            Self::Delete(request) => names.write(&copy_of(request)?.validate()?),
            Self::Query(request) => names.page(&copy_of(request)?.validate()?.page),
            Self::ValidatedQuery(query) => names.page(&query.page),
            Self::Scan(request) => names.page(&copy_of(request)?.validate()?.page),
            Self::BatchWrite(writes) => {
                writes.iter().for_each(|write| names.item(key_or_item(write)))
            }
            Self::TransactGet(get) => names.projection(get.projection()?.as_ref()),
            Self::TransactWrite(write) => {
                let expressions = write.expressions()?;
                names.item(write.action.key_or_item());
                names.update(expressions.update.as_ref());
                names.condition(expressions.condition.as_ref());
            }
            Self::Statement(statement) => names.statement(statement),
        }
        names.0.sort_unstable();
        names.0.dedup();
        Ok(names.0)
    }
}

/// Validation consumes a request. The copy only yields its parsed expressions, and is never executed.
fn copy_of<R: Clone>(request: &R) -> Result<Authorized<R>, ApiError> {
    Authorized::new(request.clone(), |_| Ok(()))
}

fn key_or_item(write: &WriteRequest) -> &Item {
    let (WriteRequest::Put(item) | WriteRequest::Delete(item)) = write;
    item
}

fn key_text(value: Option<&AttributeValue>) -> String {
    match value {
        Some(AttributeValue::S(text)) => text.clone(),
        Some(AttributeValue::N(number)) => number.to_string(),
        Some(AttributeValue::B(bytes)) => STANDARD.encode(bytes),
        _ => UNLISTED.to_owned(),
    }
}

struct Names(Vec<String>);

impl Names {
    fn item(&mut self, item: &Item) {
        self.0.extend(item.keys().cloned());
    }

    fn projection(&mut self, projection: Option<&ProjectionExpression>) {
        self.0.extend(
            projection.into_iter().flat_map(ProjectionExpression::attributes).map(str::to_owned),
        );
    }

    fn condition(&mut self, condition: Option<&ConditionExpression>) {
        self.0.extend(
            condition.into_iter().flat_map(ConditionExpression::attributes).map(str::to_owned),
        );
    }

    fn update(&mut self, update: Option<&UpdateExpression>) {
        self.0.extend(update.into_iter().flat_map(UpdateExpression::attributes).map(str::to_owned));
    }

    fn page(&mut self, page: &ValidatedPage) {
        self.projection(page.projection.as_ref());
        self.condition(page.filter.as_ref());
    }

    fn write(&mut self, write: &ValidatedWrite) {
        self.condition(write.condition.as_ref());
        match &write.action {
            ItemAction::Put { item } => self.item(item),
            ItemAction::Update { expression, .. } => self.update(expression.as_ref()),
            ItemAction::Delete { .. } => {}
        }
    }
}
