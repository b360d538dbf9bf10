//! `SELECT` as reads: queries of partition keys, or a scan.
//!
//! A condition is split into alternatives, of which one must hold. If every alternative fixes the partition key with
//! `=` or `IN`, each becomes a query. Otherwise the statement becomes a scan with the condition as filter. Conditions
//! on the sort key narrow the range of a query, and all others become its filter.

use crate::error::ApiError;
use crate::expression::SortCondition;
use crate::key::{KeyAttribute, KeySchema};
use crate::value::AttributeValue;

use super::ast::{Comparator, Condition, Operand, Select};
use super::texts::{ExpressionTexts, Writer};
use super::write::check_condition;

/// Most queries that one statement may become.
const READS_MAX: usize = 50;
/// Most alternatives into which a condition is split. A condition with more stays a filter.
const ALTERNATIVES_MAX: usize = 1_000;

/// The reads that a `SELECT` becomes.
#[derive(Clone, Debug, PartialEq)]
pub enum SelectPlan {
    /// A scan with a filter.
    Scan(ExpressionTexts),
    /// Queries of some partition keys.
    Queries {
        /// The queries, in no particular order; at least one.
        reads: Vec<KeyRead>,
        /// The queries to execute instead if two of `reads` share items: each partition key once, with the whole
        /// condition as filter. Empty if the service refuses such a statement.
        instead: Vec<KeyRead>,
        /// Whether the statement orders the partition keys `DESC`.
        partition_descending: bool,
        /// Whether the statement orders the sort keys `DESC`.
        sort_descending: bool,
    },
}

/// A query of one partition key.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyRead {
    /// The partition key's value, of the schema's type.
    pub partition_key: AttributeValue,
    /// The conditions on the sort key, which must all hold.
    pub sort: Vec<SortCondition>,
    /// Filter and projection.
    pub texts: ExpressionTexts,
}

impl Select {
    /// Plans the reads of a table or index with this key.
    ///
    /// # Errors
    /// A ValidationException for an `ORDER BY` or key values that do not fit the key, or for a condition
    /// with too many alternatives.
    pub fn plan(&self, schema: &KeySchema) -> Result<SelectPlan, ApiError> {
        let keys = Keys { schema };
        let alternatives = self.condition.as_ref().map(|condition| {
            let found = keys.alternatives(condition);
            (found, keys.pins_partition(condition))
        });
        if let Some((found, _)) = &alternatives {
            keys.check_values(found.as_deref().unwrap_or_default())?;
        }
        let reads = match alternatives {
            Some((found, true)) => match found {
                Some(found) if found.len() <= READS_MAX => self.queries(&found),
                _ => {
                    return Err(ApiError::validation(
                        "Too many decomposed read operations for a given query.",
                    ));
                }
            },
            _ => None,
        };
        self.check_order(&keys)?;
        let descending =
            |name: &str| self.order_by.iter().any(|key| key.attribute == name && key.descending);
        Ok(match reads {
            Some(reads) => SelectPlan::Queries {
                instead: match &self.condition {
                    Some(condition) if keys.excludes_sort_keys(condition) => {
                        self.whole_partitions(&reads)
                    }
                    _ => Vec::new(),
                },
                reads,
                partition_descending: descending(&schema.partition_key.name),
                sort_descending: schema.sort_key.as_ref().is_some_and(|key| descending(&key.name)),
            },
            None => SelectPlan::Scan(self.texts(self.condition.as_ref())),
        })
    }

    /// Plans the read of an index that has several HASH or RANGE attributes, which is always a scan.
    ///
    /// # Errors
    /// A ValidationException for an `ORDER BY`.
    pub fn plan_scan(&self) -> Result<ExpressionTexts, ApiError> {
        match self.order_by.first() {
            Some(key) => Err(not_in_key(&key.attribute)),
            None => Ok(self.texts(self.condition.as_ref())),
        }
    }

    /// Makes the checks that need no table.
    ///
    /// # Errors
    /// A ValidationException.
    pub(super) fn check(&self) -> Result<(), ApiError> {
        check_condition(self.condition.as_ref())
    }

    /// A query for each alternative that an item can satisfy. `None` if there is none, or if one of them does not fix
    /// the partition key.
    fn queries(&self, alternatives: &[Alternative<'_>]) -> Option<Vec<KeyRead>> {
        let mut reads = Vec::new();
        for alternative in alternatives {
            let (first, others) = alternative.partition.split_first()?;
            // No item has two partition keys.
            if others.iter().all(|other| other.data_equal(first)) {
                reads.push(KeyRead {
                    partition_key: (*first).clone(),
                    sort: alternative.sort.clone(),
                    texts: self.texts(alternative.filters.iter().copied()),
                });
            }
        }
        (!reads.is_empty()).then_some(reads)
    }

    /// A query for each partition key of `reads`, without a range and with the whole condition as filter.
    fn whole_partitions(&self, reads: &[KeyRead]) -> Vec<KeyRead> {
        let mut partitions: Vec<KeyRead> = Vec::new();
        for read in reads {
            let key = &read.partition_key;
            if !partitions.iter().any(|known| known.partition_key.data_equal(key)) {
                partitions.push(KeyRead {
                    partition_key: key.clone(),
                    sort: Vec::new(),
                    texts: self.texts(self.condition.as_ref()),
                });
            }
        }
        partitions
    }

    fn texts<'c>(&self, filters: impl IntoIterator<Item = &'c Condition>) -> ExpressionTexts {
        let mut writer = Writer::default();
        let condition = writer.all(filters);
        let projection = writer.projection(&self.columns);
        writer.finish(ExpressionTexts { condition, projection, ..ExpressionTexts::default() })
    }

    fn check_order(&self, keys: &Keys<'_>) -> Result<(), ApiError> {
        if self.order_by.is_empty() {
            return Ok(());
        }
        let Some(condition) = &self.condition else {
            return Err(ApiError::validation(
                "Must have WHERE clause in the statement when using ORDER BY clause.",
            ));
        };
        let stranger = self.order_by.iter().find(|key| !keys.schema.contains(&key.attribute));
        if let Some(key) = stranger {
            return Err(not_in_key(&key.attribute));
        }
        let partition_name = &keys.schema.partition_key.name;
        match keys.partition_conditions(condition) {
            0 => Err(ApiError::validation(
                "Must have at least one non-optional hash key condition in WHERE clause when using \
                 ORDER BY clause.",
            )),
            1 => Ok(()),
            _ if self.order_by.iter().any(|key| key.attribute == *partition_name) => Ok(()),
            _ => Err(ApiError::validation(
                "Must have hash key in ORDER BY clause when more than one hash key condition \
                 specified in WHERE clause.",
            )),
        }
    }
}

fn not_in_key(attribute: &str) -> ApiError {
    ApiError::validation(format!(
        "Attribute {attribute} in ORDER BY clause must be part of the primary key"
    ))
}

/// One way to satisfy a condition.
#[derive(Clone, Default)]
struct Alternative<'c> {
    /// The values that the partition key must equal. With two different ones, no item satisfies the alternative.
    partition: Vec<&'c AttributeValue>,
    sort: Vec<SortCondition>,
    /// The other conditions, which must all hold.
    filters: Vec<&'c Condition>,
}

/// Finds the conditions on the attributes of this key.
struct Keys<'s> {
    schema: &'s KeySchema,
}

impl Keys<'_> {
    /// The alternatives of the condition; `None` if there are too many.
    fn alternatives<'c>(&self, condition: &'c Condition) -> Option<Vec<Alternative<'c>>> {
        if let Some(alternatives) = self.key_alternatives(condition) {
            return Some(alternatives);
        }
        match condition {
            Condition::And(inner) => {
                let mut all = vec![Alternative::default()];
                // Two of them would always give ranges that overlap.
                let are_filters =
                    inner.iter().filter(|it| self.is_partly_on_sort_key(it)).count() > 1;
                for condition in inner {
                    let these = if are_filters && self.is_partly_on_sort_key(condition) {
                        vec![Alternative { filters: vec![condition], ..Alternative::default() }]
                    } else {
                        self.alternatives(condition)?
                    };
                    if all.len().saturating_mul(these.len()) > ALTERNATIVES_MAX {
                        return None;
                    }
                    all = all
                        .iter()
                        .flat_map(|left| these.iter().map(move |right| left.and(right)))
                        .collect();
                }
                Some(all)
            }
            Condition::Or(inner) if self.names_key(condition) => {
                let mut any = Vec::new();
                for condition in inner {
                    any.extend(self.alternatives(condition)?);
                    if any.len() > ALTERNATIVES_MAX {
                        return None;
                    }
                }
                Some(any)
            }
            other => Some(vec![Alternative { filters: vec![other], ..Alternative::default() }]),
        }
    }

    /// The alternatives of a condition on a key attribute; `None` for any other condition.
    fn key_alternatives<'c>(&self, condition: &'c Condition) -> Option<Vec<Alternative<'c>>> {
        if let Some(values) = self.partition_values(condition) {
            return Some(
                values
                    .into_iter()
                    .map(|value| Alternative { partition: vec![value], ..Alternative::default() })
                    .collect(),
            );
        }
        let sort_name = &self.schema.sort_key.as_ref()?.name;
        let conditions = sort_conditions(condition, sort_name)?;
        Some(
            conditions
                .into_iter()
                .map(|condition| Alternative { sort: vec![condition], ..Alternative::default() })
                .collect(),
        )
    }

    /// The values of `partition key = value` or `partition key IN [values]`.
    fn partition_values<'c>(&self, condition: &'c Condition) -> Option<Vec<&'c AttributeValue>> {
        let partition_name = self.schema.partition_key.name.as_str();
        match condition.as_equality() {
            Some((name, value)) => (name == partition_name).then(|| vec![value]),
            None => candidates(condition, partition_name),
        }
    }

    /// Whether the condition is an `OR` of conditions on the sort key and conditions on no key.
    fn is_partly_on_sort_key(&self, condition: &Condition) -> bool {
        let Condition::Or(inner) = condition else { return false };
        self.names_key(condition)
            && !inner.iter().all(|it| self.names_key(it))
            && !mentions(condition, &self.schema.partition_key.name)
    }

    fn names_key(&self, condition: &Condition) -> bool {
        match condition {
            Condition::And(inner) | Condition::Or(inner) => {
                inner.iter().any(|condition| self.names_key(condition))
            }
            Condition::Not(_) => false,
            leaf => self.key_alternatives(leaf).is_some(),
        }
    }

    /// Whether the condition negates a condition on the sort key. The remaining keys are not a range, so the service
    /// uses it as a filter, too.
    fn excludes_sort_keys(&self, condition: &Condition) -> bool {
        let is_about = |inner: &Condition| {
            let sort_key = self.schema.sort_key.as_ref();
            sort_key.is_some_and(|key| mentions(inner, &key.name))
        };
        match condition {
            Condition::And(inner) | Condition::Or(inner) => {
                inner.iter().any(|condition| self.excludes_sort_keys(condition))
            }
            Condition::Not(inner) => is_about(inner),
            Condition::Compare(Comparator::NotEqual, ..) => is_about(condition),
            _ => false,
        }
    }

    /// Whether every alternative of the condition fixes the partition key.
    fn pins_partition(&self, condition: &Condition) -> bool {
        match condition {
            Condition::And(inner) => inner.iter().any(|condition| self.pins_partition(condition)),
            Condition::Or(inner) => inner.iter().all(|condition| self.pins_partition(condition)),
            leaf => self.partition_values(leaf).is_some(),
        }
    }

    /// How many values of the partition key the condition has, as the service counts them for `ORDER BY`.
    fn partition_conditions(&self, condition: &Condition) -> usize {
        match condition {
            Condition::And(inner) => {
                inner.iter().map(|condition| self.partition_conditions(condition)).sum()
            }
            Condition::Or(inner) => {
                let counts = inner.iter().map(|condition| self.partition_conditions(condition));
                if counts.clone().any(|count| count == 0) { 0 } else { counts.sum() }
            }
            leaf => self.partition_values(leaf).map_or(0, |values| values.len()),
        }
    }

    /// Refuses values that no key attribute can have.
    fn check_values(&self, alternatives: &[Alternative<'_>]) -> Result<(), ApiError> {
        for alternative in alternatives {
            for value in &alternative.partition {
                check_key_value(&self.schema.partition_key, value)?;
            }
            let Some(sort_key) = &self.schema.sort_key else {
                continue;
            };
            for value in alternative.sort.iter().flat_map(SortCondition::values) {
                check_key_value(sort_key, value)?;
            }
        }
        Ok(())
    }
}

impl<'c> Alternative<'c> {
    fn and(&self, other: &Self) -> Self {
        Self {
            partition: [&self.partition[..], &other.partition[..]].concat(),
            sort: [&self.sort[..], &other.sort[..]].concat(),
            filters: [&self.filters[..], &other.filters[..]].concat(),
        }
    }
}

/// Whether the condition is about this attribute.
fn mentions(condition: &Condition, attribute: &str) -> bool {
    let is_it = |operand: &Operand| match operand {
        Operand::Path(path) | Operand::Size(path) => path.attribute() == attribute,
        Operand::Value(_) => false,
    };
    match condition {
        Condition::And(inner) | Condition::Or(inner) => {
            inner.iter().any(|condition| mentions(condition, attribute))
        }
        Condition::Not(inner) => mentions(inner, attribute),
        Condition::Compare(_, left, right)
        | Condition::BeginsWith(left, right)
        | Condition::Contains(left, right) => is_it(left) || is_it(right),
        Condition::Between(value, low, high) => is_it(value) || is_it(low) || is_it(high),
        Condition::In(value, candidates) => is_it(value) || candidates.iter().any(is_it),
        Condition::HasType(operand, _) => is_it(operand),
        Condition::Exists(path) | Condition::Missing(path) => path.attribute() == attribute,
    }
}

/// The values of `attribute IN [values]`, if all are values of the statement.
fn candidates<'c>(condition: &'c Condition, attribute: &str) -> Option<Vec<&'c AttributeValue>> {
    let Condition::In(Operand::Path(path), candidates) = condition else {
        return None;
    };
    if path.is_nested() || path.attribute() != attribute {
        return None;
    }
    candidates
        .iter()
        .map(|candidate| match candidate {
            Operand::Value(value) => Some(value),
            _ => None,
        })
        .collect()
}

/// The condition on the sort key as ranges, of which one must match; `None` for any other condition.
fn sort_conditions(condition: &Condition, attribute: &str) -> Option<Vec<SortCondition>> {
    if let Some(values) = candidates(condition, attribute) {
        return Some(values.into_iter().cloned().map(SortCondition::Eq).collect());
    }
    let is_key = |operand: &Operand| matches!(operand, Operand::Path(path) if !path.is_nested() && path.attribute() == attribute);
    let condition = match condition {
        Condition::Compare(comparator, key, Operand::Value(value)) if is_key(key) => {
            compared(*comparator, value)?
        }
        Condition::Compare(comparator, Operand::Value(value), key) if is_key(key) => {
            compared(comparator.flipped(), value)?
        }
        Condition::Between(key, Operand::Value(low), Operand::Value(high)) if is_key(key) => {
            SortCondition::Between(low.clone(), high.clone())
        }
        Condition::BeginsWith(key, Operand::Value(prefix)) if is_key(key) => {
            SortCondition::BeginsWith(prefix.clone())
        }
        _ => return None,
    };
    Some(vec![condition])
}

fn compared(comparator: Comparator, value: &AttributeValue) -> Option<SortCondition> {
    let value = value.clone();
    Some(match comparator {
        Comparator::Equal => SortCondition::Eq(value),
        Comparator::NotEqual => return None,
        Comparator::Less => SortCondition::Lt(value),
        Comparator::LessOrEqual => SortCondition::Le(value),
        Comparator::Greater => SortCondition::Gt(value),
        Comparator::GreaterOrEqual => SortCondition::Ge(value),
    })
}

/// Refuses a value that this key attribute cannot have.
pub(super) fn check_key_value(key: &KeyAttribute, value: &AttributeValue) -> Result<(), ApiError> {
    let kind = match value {
        AttributeValue::S(text) => text.is_empty().then_some("string"),
        AttributeValue::B(bytes) => bytes.is_empty().then_some("binary"),
        AttributeValue::N(_) => None,
        other => {
            return Err(ApiError::validation(format!(
                "Key value must be of type S, N, or B. Key name: {}, Key type: {}",
                key.name,
                other.type_name()
            )));
        }
    };
    if !key.scalar_type.matches(value) {
        return Err(ApiError::validation(format!(
            "Key attribute's data type should match its data type in table's schema: Key {}",
            key.name
        )));
    }
    match kind {
        Some(kind) => Err(ApiError::validation(format!(
            "One or more parameter values are not valid. The AttributeValue for a key attribute \
             cannot contain an empty {kind} value. Key: {}",
            key.name
        ))),
        None => Ok(()),
    }
}
