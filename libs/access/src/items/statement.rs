//! The partition keys and attributes of a PartiQL statement.

use stator_model::expression::DocumentPath;
use stator_model::partiql::ast::{Condition, Operand, SetOperand, SetValue, UpdateAction};
use stator_model::partiql::{SelectPlan, Statement};

use super::{Names, key_text};
use crate::KeyAttributes;

/// Uses the planner that executes the statement, so the two cannot disagree.
pub(super) fn partition_keys(statement: &Statement, key: &KeyAttributes) -> Vec<String> {
    let Some(schema) = key.schema() else { return Vec::new() };
    let plan = match statement {
        Statement::Select(select) => select.plan(&schema).ok(),
        _ => None,
    };
    match plan {
        Some(SelectPlan::Queries { reads, .. }) => {
            reads.iter().map(|read| key_text(Some(&read.partition_key))).collect()
        }
        Some(SelectPlan::Scan(_)) => Vec::new(),
        None => vec![key_text(statement.target(&schema).as_ref().map(|key| key.partition_key()))],
    }
}

impl Names {
    pub(super) fn statement(&mut self, statement: &Statement) {
        let condition = match statement {
            Statement::Insert(insert) => return self.item(&insert.item),
            Statement::Select(select) | Statement::Exists(select) => {
                select.columns.iter().for_each(|column| self.path(column));
                &select.condition
            }
            Statement::Update(update) => {
                update.actions.iter().for_each(|action| self.action(action));
                &update.condition
            }
            Statement::Delete(delete) => &delete.condition,
        };
        condition.iter().for_each(|condition| self.where_clause(condition));
    }

    fn path(&mut self, path: &DocumentPath) {
        self.0.push(path.attribute().to_owned());
    }

    fn where_clause(&mut self, condition: &Condition) {
        let operands = match condition {
            Condition::And(inner) | Condition::Or(inner) => {
                return inner.iter().for_each(|inner| self.where_clause(inner));
            }
            Condition::Not(inner) => return self.where_clause(inner),
            Condition::Exists(path) | Condition::Missing(path) => return self.path(path),
            Condition::Compare(_, left, right)
            | Condition::BeginsWith(left, right)
            | Condition::Contains(left, right) => vec![left, right],
            Condition::Between(value, low, high) => vec![value, low, high],
            Condition::In(value, candidates) => candidates.iter().chain([value]).collect(),
            Condition::HasType(value, _) => vec![value],
        };
        for operand in operands {
            match operand {
                Operand::Path(path) | Operand::Size(path) => self.path(path),
                Operand::Value(_) => {}
            }
        }
    }

    fn action(&mut self, action: &UpdateAction) {
        match action {
            UpdateAction::Remove(path)
            | UpdateAction::SetAdd(path, _)
            | UpdateAction::SetDelete(path, _) => self.path(path),
            UpdateAction::Set(path, SetValue::Operand(source)) => {
                self.path(path);
                self.source(source);
            }
            UpdateAction::Set(path, SetValue::Plus(left, right) | SetValue::Minus(left, right)) => {
                self.path(path);
                self.source(left);
                self.source(right);
            }
        }
    }

    fn source(&mut self, operand: &SetOperand) {
        match operand {
            SetOperand::Path(path) => self.path(path),
            SetOperand::Value(_) => {}
            SetOperand::ListAppend(first, second) => {
                self.source(first);
                self.source(second);
            }
            SetOperand::IfNotExists(path, fallback) => {
                self.path(path);
                self.source(fallback);
            }
        }
    }
}
