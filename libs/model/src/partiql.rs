//! PartiQL: the statements of ExecuteStatement, BatchExecuteStatement and ExecuteTransaction.
//!
//! A statement is parsed with its parameters to a tree ([`ast`]). [`Statement::check`] makes the checks that need no
//! table. Then the statement is planned against a table's key: a `SELECT` becomes queries or a scan
//! ([`Select::plan`]), the others become a write of one item ([`Insert::plan`] and so on). Plans have their
//! conditions as expressions with placeholders, so that the same code executes them as Query, Scan, PutItem,
//! UpdateItem and DeleteItem.
//!
//! Source: developer guide, "PartiQL - a SQL-compatible query language for Amazon DynamoDB", and the
//! grammar of the public PartiQL specification.
//!
//! Invariant: no input makes this module panic or overflow the stack.

pub mod ast;
mod lexer;
mod parser;
mod print;
mod select;
mod texts;
mod token;
mod write;

#[cfg(test)]
mod tests;

use crate::error::ApiError;
use crate::key::{KeySchema, PrimaryKey};
use crate::value::AttributeValue;

pub use self::ast::{Delete, Insert, Select, Statement, Update, select_columns};
pub use self::print::print;
pub use self::select::{KeyRead, SelectPlan};
pub use self::texts::ExpressionTexts;
pub use self::token::{NextToken, statement_digest};
pub use self::write::{ItemWritePlan, WriteKind, key_mismatch};

impl Statement {
    /// Parses a statement. The parameters stand for its `?` in their order.
    ///
    /// # Errors
    /// A ValidationException in the service's words.
    pub fn parse(text: &str, parameters: &[AttributeValue]) -> Result<Self, ApiError> {
        parser::parse(text, parameters)
    }

    /// Makes the checks that need no table: types of operands, overlapping paths, and the size of expressions.
    ///
    /// # Errors
    /// A ValidationException.
    pub fn check(&self) -> Result<(), ApiError> {
        match self {
            Self::Select(select) | Self::Exists(select) => select.check(),
            Self::Insert(_) => Ok(()),
            Self::Update(update) => update.check(),
            Self::Delete(delete) => write::check_condition(delete.condition.as_ref()),
        }
    }

    /// Whether the statement reads items. `EXISTS` does not count: it is a condition of a write transaction.
    pub fn is_read(&self) -> bool {
        matches!(self, Self::Select(_))
    }

    /// The key of the item that the statement reads or writes; `None` unless it names exactly one.
    pub fn target(&self, schema: &KeySchema) -> Option<PrimaryKey> {
        match self {
            Self::Select(select) | Self::Exists(select) => {
                write::target_key(select.condition.as_ref(), schema)
            }
            Self::Insert(insert) => schema.key_of_item(&insert.item).ok(),
            Self::Update(update) => write::target_key(update.condition.as_ref(), schema),
            Self::Delete(delete) => write::target_key(delete.condition.as_ref(), schema),
        }
    }
}
