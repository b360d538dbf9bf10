//! The `SearchConditionExpression` of SearchVectors: a subset of the condition language, over the attributes of a search schema.

use super::condition::{Condition, Operand};
use super::lexer::Comparator;
use super::{ConditionExpression, DocumentPath, ExpressionContext, ExpressionKind};
use crate::error::ApiError;
use crate::key::{KeyAttribute, ScalarType};
use crate::limits::SEARCH_CONDITIONS_MAX;
use crate::value::AttributeValue;

/// A parsed condition. If the request has none, every entry matches.
#[derive(Debug, Clone)]
pub struct SearchCondition {
    tree: Tree,
    tests: Vec<Test<String, AttributeValue>>,
}

/// A condition that fits an index, without its part on the HASH attribute.
#[derive(Debug, Clone)]
pub struct SearchFilter {
    tree: Tree,
    /// Each names its attribute by its position among the filters. The test of the HASH attribute is `None`.
    tests: Vec<Option<Test<usize, FilterValue>>>,
}

/// The value of an `INLINE_FILTER` attribute, as a search compares it.
#[derive(Debug, Clone, PartialEq)]
pub enum FilterValue {
    /// The item lacks the attribute, or has it with another type.
    Absent,
    /// Numbers compare as 64-bit floats.
    Number(f64),
    /// A string or a binary value.
    Bytes(Box<[u8]>),
}

#[derive(Debug, Clone)]
enum Tree {
    All(Vec<Tree>),
    Any(Vec<Tree>),
    Not(Box<Tree>),
    /// A position in the list of tests.
    Test(usize),
}

#[derive(Debug, Clone)]
struct Test<A, V> {
    attribute: A,
    operator: Operator,
    values: Vec<V>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Operator {
    Compare(Comparator),
    Between,
    In,
    Exists,
    NotExists,
}

impl SearchCondition {
    /// Parses a condition, and checks the rules that need no index.
    ///
    /// # Errors
    /// A ValidationException.
    pub fn parse(text: Option<&str>, context: &ExpressionContext<'_>) -> Result<Self, ApiError> {
        let (kind, mut tests) = (ExpressionKind::SearchCondition, Vec::new());
        let Some(text) = text else { return Ok(Self { tree: Tree::All(Vec::new()), tests }) };
        let root = ConditionExpression::parse(kind, text, context)?.root;
        let tree = tree_of(&root, &mut tests).map_err(|message| context.error(kind, &message))?;
        if tests.len() > SEARCH_CONDITIONS_MAX {
            let message = format!(
                "The expression contains too many conditions; number of conditions: {}, maximum: {SEARCH_CONDITIONS_MAX}",
                tests.len()
            );
            return Err(context.error(kind, &message));
        }
        Ok(Self { tree, tests })
    }

    /// Checks the condition against a search schema. Returns the value of the HASH attribute, and the remaining filter.
    ///
    /// # Errors
    /// A ValidationException.
    pub fn resolve(
        &self,
        hash: Option<&KeyAttribute>,
        filters: &[KeyAttribute],
    ) -> Result<(Option<&AttributeValue>, SearchFilter), ApiError> {
        let attribute_of = |name: &str| {
            let found = hash.into_iter().chain(filters).find(|known| known.name == name);
            found.ok_or_else(|| refusal(&format!("must not contain any attributes that is not in SearchSchema. Invalid attribute: {name}")))
        };
        let attributes: Vec<_> = self
            .tests
            .iter()
            .map(|test| attribute_of(&test.attribute))
            .collect::<Result<_, _>>()?;
        let hash_value = hash.map(|hash| self.hash_value(&hash.name)).transpose()?;
        let mut tests = Vec::new();
        for (test, attribute) in self.tests.iter().zip(attributes) {
            test.check_type(attribute.scalar_type)?;
            tests.push(filters.iter().position(|filter| filter == attribute).map(|position| {
                Test {
                    attribute: position,
                    operator: test.operator,
                    values: test
                        .values
                        .iter()
                        .map(|value| FilterValue::of(attribute, Some(value)))
                        .collect(),
                }
            }));
        }
        Ok((hash_value, SearchFilter { tree: self.tree.clone(), tests }))
    }

    fn hash_value(&self, name: &str) -> Result<&AttributeValue, ApiError> {
        if self.tests.is_empty() {
            return Err(refusal("must be provided when SearchSchema has a HASH key"));
        }
        let mut values = Vec::new();
        for (at, test) in self.tests.iter().enumerate().filter(|(_, test)| test.attribute == name) {
            let is_exact =
                test.operator == Operator::Compare(Comparator::Equal) && self.tree.requires(at);
            values.push(test.values.first().filter(|_| is_exact));
        }
        match values.into_iter().collect::<Option<Vec<_>>>().as_deref() {
            Some([only]) => Ok(only),
            None | Some([]) => Err(refusal(&format!(
                "must use = on the HASH attribute, not inside OR or NOT; HASH attribute: {name}"
            ))),
            Some(_) => Err(refusal(
                "must contain only one condition on the HASH attribute; to search more than one HASH value, make one SearchVectors call for each value",
            )),
        }
    }
}

impl SearchFilter {
    /// Whether an entry passes. `values` has its filter attributes in the order of the search schema.
    pub fn holds(&self, values: &[FilterValue]) -> bool {
        self.evaluate(&self.tree, values)
    }

    fn evaluate(&self, tree: &Tree, values: &[FilterValue]) -> bool {
        match tree {
            Tree::All(parts) => parts.iter().all(|part| self.evaluate(part, values)),
            Tree::Any(parts) => parts.iter().any(|part| self.evaluate(part, values)),
            Tree::Not(part) => !self.evaluate(part, values),
            Tree::Test(at) => match self.tests.get(*at) {
                Some(Some(test)) => {
                    values.get(test.attribute).is_some_and(|value| test.holds(value))
                }
                _ => true,
            },
        }
    }
}

impl FilterValue {
    /// Converts what an item has in `attribute`.
    pub fn of(attribute: &KeyAttribute, value: Option<&AttributeValue>) -> Self {
        match value.filter(|value| attribute.scalar_type.matches(value)) {
            Some(AttributeValue::N(number)) => Self::Number(number.to_f64()),
            Some(AttributeValue::S(text)) => Self::Bytes(text.as_bytes().into()),
            Some(AttributeValue::B(bytes)) => Self::Bytes(bytes.as_ref().into()),
            _ => Self::Absent,
        }
    }
}

impl Tree {
    /// Whether only `AND` stands above this test.
    fn requires(&self, test: usize) -> bool {
        match self {
            Self::All(parts) => parts.iter().any(|part| part.requires(test)),
            Self::Test(at) => *at == test,
            Self::Any(_) | Self::Not(_) => false,
        }
    }
}

impl Test<String, AttributeValue> {
    fn check_type(&self, declared: ScalarType) -> Result<(), ApiError> {
        let (name, wanted) = (&self.attribute, declared.as_str());
        if let Some(other) = self.values.iter().find(|value| !declared.matches(value)) {
            return Err(ApiError::validation(format!(
                "Type of '{name}' attribute in SearchConditionExpression ({}) does not match type in search schema ({wanted})",
                other.type_name()
            )));
        }
        let operator = match self.operator {
            _ if declared == ScalarType::N => return Ok(()),
            Operator::Compare(Comparator::Equal | Comparator::NotEqual)
            | Operator::In
            | Operator::Exists
            | Operator::NotExists => return Ok(()),
            Operator::Compare(comparator) => comparator.as_str(),
            Operator::Between => "BETWEEN",
        };
        Err(refusal(&format!(
            "allows this operator only on Number (N) attributes; operator: {operator}, attribute: {name}, attribute type: {wanted}"
        )))
    }
}

impl Test<usize, FilterValue> {
    fn holds(&self, value: &FilterValue) -> bool {
        use FilterValue::{Absent, Number};
        use Operator::Compare;
        match (self.operator, value, self.values.as_slice()) {
            (Compare(Comparator::Equal) | Operator::In, _, values) => values.contains(value),
            (Compare(Comparator::NotEqual), _, values) => !values.contains(value),
            (Compare(Comparator::Less), Number(own), [Number(bound)]) => own < bound,
            (Compare(Comparator::LessOrEqual), Number(own), [Number(bound)]) => own <= bound,
            (Compare(Comparator::Greater), Number(own), [Number(bound)]) => own > bound,
            (Compare(Comparator::GreaterOrEqual), Number(own), [Number(bound)]) => own >= bound,
            (Operator::Between, Number(own), [Number(low), Number(high)]) => {
                low <= own && own <= high
            }
            (Compare(_) | Operator::Between, ..) => false,
            (Operator::Exists, ..) => *value != Absent,
            (Operator::NotExists, ..) => *value == Absent,
        }
    }
}

fn tree_of(
    condition: &Condition,
    tests: &mut Vec<Test<String, AttributeValue>>,
) -> Result<Tree, String> {
    let mut trees = |parts: &[Condition]| -> Result<_, String> {
        parts.iter().map(|part| tree_of(part, tests)).collect()
    };
    let (path, operator, values) = match condition {
        Condition::And(parts) => return trees(parts).map(Tree::All),
        Condition::Or(parts) => return trees(parts).map(Tree::Any),
        Condition::Not(part) => return Ok(Tree::Not(Box::new(tree_of(part, tests)?))),
        Condition::Compare(comparator, left @ Operand::Value(_), right) => {
            (path_of(right)?, Operator::Compare(mirrored(*comparator)), vec![left])
        }
        Condition::Compare(comparator, left, right) => {
            (path_of(left)?, Operator::Compare(*comparator), vec![right])
        }
        Condition::Between(left, low, high) => (path_of(left)?, Operator::Between, vec![low, high]),
        Condition::In(left, values) => (path_of(left)?, Operator::In, values.iter().collect()),
        Condition::Exists(path) => (path, Operator::Exists, Vec::new()),
        Condition::NotExists(path) => (path, Operator::NotExists, Vec::new()),
        Condition::HasType(..) => return Err(forbidden("attribute_type")),
        Condition::BeginsWith(..) => return Err(forbidden("begins_with")),
        Condition::Contains(..) => return Err(forbidden("contains")),
    };
    if path.is_nested() {
        return Err(
            "SearchConditionExpression cannot have conditions on nested attributes".to_owned()
        );
    }
    let values = values.into_iter().map(|operand| match operand {
        Operand::Value(value) => Ok(value.clone()),
        other => Err(misplaced(other)),
    });
    tests.push(Test {
        attribute: path.attribute().to_owned(),
        operator,
        values: values.collect::<Result<_, _>>()?,
    });
    Ok(Tree::Test(tests.len() - 1))
}

fn path_of(operand: &Operand) -> Result<&DocumentPath, String> {
    match operand {
        Operand::Path(path) => Ok(path),
        other => Err(misplaced(other)),
    }
}

fn mirrored(comparator: Comparator) -> Comparator {
    match comparator {
        Comparator::Less => Comparator::Greater,
        Comparator::LessOrEqual => Comparator::GreaterOrEqual,
        Comparator::Greater => Comparator::Less,
        Comparator::GreaterOrEqual => Comparator::LessOrEqual,
        Comparator::Equal | Comparator::NotEqual => comparator,
    }
}

fn misplaced(operand: &Operand) -> String {
    match operand {
        Operand::Size(_) => forbidden("size"),
        Operand::Path(_) | Operand::Value(_) => {
            "Each condition must compare one attribute with values".to_owned()
        }
    }
}

fn forbidden(function: &str) -> String {
    format!("The function is not allowed in a search condition; function: {function}")
}

fn refusal(rule: &str) -> ApiError {
    ApiError::validation(format!("SearchConditionExpression {rule}"))
}
