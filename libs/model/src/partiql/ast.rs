//! Statements as trees. The parameters are already in their places, so the trees do not refer to the request.

use std::collections::BTreeMap;

use crate::expression::{DocumentPath, PathElement};
use crate::operations::ReturnValues;
use crate::value::{AttributeValue, Item};

/// A statement.
#[derive(Clone, Debug, PartialEq)]
pub enum Statement {
    /// Reads items.
    Select(Select),
    /// Makes an item that must not exist.
    Insert(Insert),
    /// Changes an item that must exist.
    Update(Update),
    /// Removes an item.
    Delete(Delete),
    /// `EXISTS(SELECT …)`: a condition of a transaction.
    Exists(Select),
}

/// `SELECT columns FROM table [. index] [WHERE condition] [ORDER BY key [ASC | DESC], …]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Select {
    /// Which attributes to answer; empty for `*`.
    pub columns: Vec<DocumentPath>,
    /// Name of the table.
    pub table: String,
    /// The index to read instead of the table.
    pub index: Option<String>,
    /// What items must satisfy.
    pub condition: Option<Condition>,
    /// The order of the items in the answer; any order if empty.
    pub order_by: Vec<OrderBy>,
}

/// A key attribute in `ORDER BY`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderBy {
    /// Name of the attribute.
    pub attribute: String,
    /// Whether the order is `DESC`.
    pub descending: bool,
}

/// `INSERT INTO table VALUE {…}`.
#[derive(Clone, Debug, PartialEq)]
pub struct Insert {
    /// Name of the table.
    pub table: String,
    /// The whole new item.
    pub item: Item,
}

/// `UPDATE table SET … REMOVE … WHERE condition [RETURNING …]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Update {
    /// Name of the table.
    pub table: String,
    /// An index after the table's name, which is always refused.
    pub index: Option<String>,
    /// What to change, in the order of the text; never empty.
    pub actions: Vec<UpdateAction>,
    /// Which item, and what it must satisfy.
    pub condition: Option<Condition>,
    /// The `RETURNING` clause: which attributes to return.
    pub returning: ReturnValues,
}

/// `DELETE FROM table WHERE condition [RETURNING ALL OLD *]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Delete {
    /// Name of the table.
    pub table: String,
    /// An index after the table's name, which is always refused.
    pub index: Option<String>,
    /// Which item, and what it must satisfy.
    pub condition: Option<Condition>,
    /// The `RETURNING` clause: nothing or the old item.
    pub returning: ReturnValues,
}

/// One change of an `UPDATE`.
#[derive(Clone, Debug, PartialEq)]
pub enum UpdateAction {
    /// `SET path = value`.
    Set(DocumentPath, SetValue),
    /// `REMOVE path`.
    Remove(DocumentPath),
    /// `SET path = set_add(path, set)`.
    SetAdd(DocumentPath, AttributeValue),
    /// `SET path = set_delete(path, set)`.
    SetDelete(DocumentPath, AttributeValue),
}

/// The right-hand side of `SET`.
#[derive(Clone, Debug, PartialEq)]
pub enum SetValue {
    /// One operand.
    Operand(SetOperand),
    /// The sum of two numbers.
    Plus(SetOperand, SetOperand),
    /// The difference of two numbers.
    Minus(SetOperand, SetOperand),
}

/// An operand on the right-hand side of `SET`; its depth is bounded by the parser.
#[derive(Clone, Debug, PartialEq)]
pub enum SetOperand {
    /// A value of the item as it was before the update.
    Path(DocumentPath),
    /// A value written in the statement, or a parameter.
    Value(AttributeValue),
    /// `list_append(first, second)`.
    ListAppend(Box<SetOperand>, Box<SetOperand>),
    /// `if_not_exists(path, fallback)`.
    IfNotExists(DocumentPath, Box<SetOperand>),
}

/// A condition of a `WHERE`; its depth is bounded by the parser.
#[derive(Clone, Debug, PartialEq)]
pub enum Condition {
    /// Holds when all conditions hold: at least two, none of them an `And`.
    And(Vec<Condition>),
    /// Holds when one condition holds. There are at least two, none of them an `Or`.
    Or(Vec<Condition>),
    /// Holds when the inner condition does not.
    Not(Box<Condition>),
    /// Compares two operands.
    Compare(Comparator, Operand, Operand),
    /// Holds when the first operand is at least the second and at most the third.
    Between(Operand, Operand, Operand),
    /// Holds when the first operand equals one of the others.
    In(Operand, Vec<Operand>),
    /// `path IS NOT MISSING`.
    Exists(DocumentPath),
    /// `path IS MISSING`.
    Missing(DocumentPath),
    /// `attribute_type(operand, type)`, and `path IS NULL`.
    HasType(Operand, AttributeValue),
    /// `begins_with(operand, prefix)`.
    BeginsWith(Operand, Operand),
    /// `contains(operand, element)`.
    Contains(Operand, Operand),
}

/// Where a value of a condition comes from.
#[derive(Clone, Debug, PartialEq)]
pub enum Operand {
    /// A value of the item.
    Path(DocumentPath),
    /// A value written in the statement, or a parameter.
    Value(AttributeValue),
    /// `size(path)`.
    Size(DocumentPath),
}

/// A comparison operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparator {
    /// `=`
    Equal,
    /// `<>` or `!=`
    NotEqual,
    /// `<`
    Less,
    /// `<=`
    LessOrEqual,
    /// `>`
    Greater,
    /// `>=`
    GreaterOrEqual,
}

impl Comparator {
    /// The operator as text.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Equal => "=",
            Self::NotEqual => "<>",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
        }
    }

    /// Finds an operator by its text.
    pub(super) fn from_text(text: &str) -> Option<Self> {
        Some(match text {
            "=" => Self::Equal,
            "<>" | "!=" => Self::NotEqual,
            "<" => Self::Less,
            "<=" => Self::LessOrEqual,
            ">" => Self::Greater,
            ">=" => Self::GreaterOrEqual,
            _ => return None,
        })
    }

    /// The operator with the same meaning when the operands are exchanged: `>` for `<`.
    pub(super) fn flipped(self) -> Self {
        match self {
            Self::Equal | Self::NotEqual => self,
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
        }
    }
}

impl Statement {
    /// Name of the table that the statement reads or writes.
    pub fn table(&self) -> &str {
        match self {
            Self::Select(select) | Self::Exists(select) => &select.table,
            Self::Insert(insert) => &insert.table,
            Self::Update(update) => &update.table,
            Self::Delete(delete) => &delete.table,
        }
    }

    /// Name of the index, if the statement has one after the table's name.
    pub fn index(&self) -> Option<&str> {
        match self {
            Self::Select(select) | Self::Exists(select) => select.index.as_deref(),
            Self::Insert(_) => None,
            Self::Update(update) => update.index.as_deref(),
            Self::Delete(delete) => delete.index.as_deref(),
        }
    }

    /// Which attributes of the written item to return.
    pub fn returning(&self) -> ReturnValues {
        match self {
            Self::Select(_) | Self::Insert(_) | Self::Exists(_) => ReturnValues::None,
            Self::Update(update) => update.returning,
            Self::Delete(delete) => delete.returning,
        }
    }

    /// The action that the caller must be allowed, as policies spell it.
    pub fn action(&self) -> &'static str {
        match self {
            Self::Select(_) | Self::Exists(_) => "dynamodb:PartiQLSelect",
            Self::Insert(_) => "dynamodb:PartiQLInsert",
            Self::Update(_) => "dynamodb:PartiQLUpdate",
            Self::Delete(_) => "dynamodb:PartiQLDelete",
        }
    }
}

impl Condition {
    /// The conditions that must all hold: the parts of an `And`, or the condition itself.
    pub(super) fn conjuncts(&self) -> &[Condition] {
        match self {
            Self::And(inner) => inner,
            single => std::slice::from_ref(single),
        }
    }

    /// The attribute and value of `attribute = value`, whichever way round.
    pub(super) fn as_equality(&self) -> Option<(&str, &AttributeValue)> {
        match self {
            Self::Compare(Comparator::Equal, Operand::Path(path), Operand::Value(value))
            | Self::Compare(Comparator::Equal, Operand::Value(value), Operand::Path(path))
                if !path.is_nested() =>
            {
                Some((path.attribute(), value))
            }
            _ => None,
        }
    }
}

/// The name of a column in the answer: the last member of the path with the list indexes after it. The column
/// `a.b[0]` is called `b[0]`.
pub(super) fn column_name(path: &DocumentPath) -> String {
    let steps = path.steps();
    let last_member = steps.iter().rposition(|step| matches!(step, PathElement::Attribute(_)));
    let (mut name, indexes) = match last_member {
        None => (path.attribute().to_owned(), steps),
        Some(at) => (
            match steps.get(at) {
                Some(PathElement::Attribute(name)) => name.clone(),
                _ => String::new(),
            },
            steps.get(at + 1..).unwrap_or_default(),
        ),
    };
    for step in indexes {
        if let PathElement::Index(index) = step {
            name.push_str(&format!("[{index}]"));
        }
    }
    name
}

/// Reduces the item to the columns, each under the name that [`column_name`] gives it. Columns that the item does not
/// have are left out.
pub fn select_columns(columns: &[DocumentPath], item: &Item) -> Item {
    columns
        .iter()
        .filter_map(|path| Some((column_name(path), path.resolve(item)?.clone())))
        .collect::<BTreeMap<_, _>>()
}
