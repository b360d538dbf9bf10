//! Update expressions, with which UpdateItem changes an item.
//!
//! Source: developer guide, "Using update expressions in DynamoDB".

mod apply;
mod arithmetic;
mod check;
mod parse;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use crate::{
    error::ApiError,
    key::KeySchema,
    value::{AttributeValue, Item},
};

use super::{
    DocumentPath, ExpressionContext, ExpressionKind, PathElement, compile::parse_all,
    path_tree::PathTree, projection::nested_index_key, projection::nested_key_attribute,
};

/// A parsed and checked `UpdateExpression`.
#[derive(Debug, Clone)]
pub struct UpdateExpression {
    /// The actions in the order of the text. Their targets neither overlap nor conflict.
    actions: Vec<Action>,
    /// The targets of all actions.
    targets: PathTree,
    /// Whether the text was written in place of legacy parameters.
    generated: bool,
}

/// One change to one place in the item.
#[derive(Debug, Clone)]
struct Action {
    target: DocumentPath,
    change: Change,
}

/// The change that an action makes at its target.
#[derive(Debug, Clone)]
enum Change {
    /// `SET`: the target gets this value.
    Set(SetValue),
    /// `REMOVE`: the target is removed.
    Remove,
    /// `ADD`: a number or the members of a set are added to the target.
    Add(AttributeValue),
    /// `DELETE`: the members of a set are removed from the target.
    Delete(AttributeValue),
}

/// The right-hand side of `SET`.
#[derive(Debug, Clone)]
enum SetValue {
    Operand(SetOperand),
    Plus(SetOperand, SetOperand),
    Minus(SetOperand, SetOperand),
}

/// An operand on the right-hand side; depth is bounded by that of the brackets in the text.
#[derive(Debug, Clone)]
enum SetOperand {
    /// From the item as it was before the update.
    Path(DocumentPath),
    /// From the request.
    Value(AttributeValue),
    /// `if_not_exists`.
    IfNotExists(DocumentPath, Box<SetOperand>),
    /// `list_append`.
    ListAppend(Box<SetOperand>, Box<SetOperand>),
}

/// The result of an update.
#[derive(Debug, Clone, PartialEq)]
pub struct UpdateOutcome {
    /// The item after the update; `None` if there was no item and the update creates none.
    pub item: Option<Item>,
}

impl UpdateExpression {
    /// Parses and checks the text.
    ///
    /// # Errors
    ///
    /// A ValidationException with the service's message for the first mistake, in the service's order:
    /// size, syntax, operator count, brackets, reserved words, functions, repeated sections,
    /// placeholders, overlapping and conflicting targets, operand types.
    pub fn parse(text: &str, context: &ExpressionContext<'_>) -> Result<Self, ApiError> {
        let kind = ExpressionKind::Update;
        let raw = parse_all(kind, text, context, parse::update)?;
        let compile = || -> Result<Self, String> {
            check::check_words(&raw)?;
            let actions = check::compile(&raw, context)?;
            let targets = PathTree::new(actions.iter().map(|action| &action.target))?;
            let generated = context.source(text).generated;
            check::check_operands(&actions, generated)?;
            Ok(Self { actions, targets, generated })
        };
        compile().map_err(|message| context.error(kind, &message))
    }

    /// Applies the update to the current item; `None` means that there is no item.
    ///
    /// All operands are read from the item as it was before. A missing item starts as its `key`. If the expression
    /// only removes, a missing item stays missing.
    ///
    /// # Errors
    ///
    /// A ValidationException without a prefix: the item lacks an attribute that the expression needs, or has it with
    /// another type, or a number leaves its range. The caller must check the size of the result.
    pub fn apply(&self, old: Option<&Item>, key: &Item) -> Result<UpdateOutcome, ApiError> {
        apply::apply(self, old, key)
    }

    /// Whether the expression only removes, so that it never creates an item.
    pub fn is_remove_or_delete_only(&self) -> bool {
        self.actions
            .iter()
            .all(|action| matches!(action.change, Change::Remove | Change::Delete(_)))
    }

    /// The size of the update itself: the values that the request has, and a cost for each action. UpdateItem
    /// checks the limit on items with this size, too, beside the size of the result.
    /// Updates that were written in place of legacy parameters have the size 0.
    ///
    /// Measured on the service: 3 bytes for the update; 19 for each `SET` or `ADD`, 1 more when it assigns to
    /// a list index, 50 more when it has arithmetic, 54 and the path for `if_not_exists`; 2 for each `DELETE`;
    /// 1 and the path for each `REMOVE`.
    pub fn size_bytes(&self) -> usize {
        if self.generated {
            return 0;
        }
        let actions = self.actions.iter();
        3 + actions.map(Action::size_bytes).sum::<usize>()
    }

    /// The values that `UPDATED_OLD` returns: those at the targets before the update.
    ///
    /// Nested values keep their containers, and list elements move together. `None` if there is no value.
    pub fn updated_old(&self, old: Option<&Item>) -> Option<Item> {
        found_at(&self.targets, old)
    }

    /// The values that `UPDATED_NEW` returns: those at the targets after the update. For a removed list element this
    /// is the element that moved into its place.
    pub fn updated_new(&self, new: Option<&Item>) -> Option<Item> {
        found_at(&self.targets, new)
    }

    /// The values from the request that replace whole attributes, each with the attribute's name.
    pub fn assigned_values(&self) -> impl Iterator<Item = (&str, &AttributeValue)> {
        self.actions.iter().filter_map(|action| {
            let Change::Set(SetValue::Operand(SetOperand::Value(value))) = &action.change else {
                return None;
            };
            (!action.target.is_nested()).then_some((action.target.attribute(), value))
        })
    }

    /// The targets of the update in the order of the text.
    pub fn targets(&self) -> impl Iterator<Item = &DocumentPath> {
        self.actions.iter().map(|action| &action.target)
    }

    /// The names of the top-level attributes the update changes, sorted, each once.
    pub fn target_attributes(&self) -> impl Iterator<Item = &str> {
        self.targets.attributes()
    }

    /// Refuses an update that changes a key attribute of the table, or reads inside one.
    ///
    /// # Errors
    ///
    /// A ValidationException without a prefix, which names the attribute.
    pub fn check_key_targets(&self, schema: &KeySchema) -> Result<(), ApiError> {
        for action in &self.actions {
            let name = action.target.attribute();
            if schema.contains(name) {
                return Err(ApiError::validation(format!(
                    "One or more parameter values were invalid: Cannot update attribute {name}. \
                     This attribute is part of the key"
                )));
            }
        }
        let mut nested = None;
        self.visit_read_paths(&mut |path| {
            if path.is_nested() && schema.contains(path.attribute()) {
                nested.get_or_insert_with(|| path.attribute());
            }
        });
        nested.map_or(Ok(()), |name| Err(nested_key_attribute(name)))
    }

    /// Refuses an update that changes or reads something inside a key attribute of an index, which
    /// can only be a scalar.
    ///
    /// # Errors
    ///
    /// A ValidationException without a prefix, which names the attribute.
    pub fn check_index_keys_scalar(&self, is_key: impl Fn(&str) -> bool) -> Result<(), ApiError> {
        let mut nested = None;
        let mut visit = |path: &DocumentPath| {
            if nested.is_none() && path.is_nested() && is_key(path.attribute()) {
                nested = Some(path.attribute().to_owned());
            }
        };
        self.targets().for_each(&mut visit);
        self.visit_read_paths(&mut visit);
        nested.map_or(Ok(()), |name| Err(nested_index_key(&name)))
    }

    /// The names of all top-level attributes the expression mentions, changed or only read, sorted.
    pub fn attributes(&self) -> BTreeSet<&str> {
        let mut names: BTreeSet<&str> = self.target_attributes().collect();
        self.visit_read_paths(&mut |path| {
            names.insert(path.attribute());
        });
        names
    }

    fn visit_read_paths<'e>(&'e self, visit: &mut dyn FnMut(&'e DocumentPath)) {
        for action in &self.actions {
            match &action.change {
                Change::Set(SetValue::Operand(operand)) => operand.visit_paths(visit),
                Change::Set(SetValue::Plus(left, right) | SetValue::Minus(left, right)) => {
                    left.visit_paths(visit);
                    right.visit_paths(visit);
                }
                Change::Remove | Change::Add(_) | Change::Delete(_) => {}
            }
        }
    }
}

impl Action {
    /// See [`UpdateExpression::size_bytes`].
    fn size_bytes(&self) -> usize {
        let written = match &self.change {
            Change::Remove => return 1 + path_bytes(&self.target),
            Change::Delete(_) => return 2,
            Change::Set(SetValue::Operand(operand)) => operand.given_bytes(),
            Change::Add(value) => value.size_bytes(),
            Change::Set(SetValue::Plus(left, right) | SetValue::Minus(left, right)) => {
                50 + left.given_bytes() + right.given_bytes()
            }
        };
        let to_index = matches!(self.target.steps().last(), Some(PathElement::Index(_)));
        19 + usize::from(to_index) + place_bytes(&self.target) + written
    }
}

/// The bytes that the names and containers on the way to a value add to the size of an item.
fn place_bytes(target: &DocumentPath) -> usize {
    let steps = target.steps().iter().map(|step| match step {
        PathElement::Attribute(name) => 3 + 1 + name.len(),
        PathElement::Index(_) => 3 + 1,
    });
    target.attribute().len() + steps.sum::<usize>()
}

/// The length of the path as text, with its names in place of placeholders.
fn path_bytes(path: &DocumentPath) -> usize {
    let steps = path.steps().iter().map(|step| match step {
        PathElement::Attribute(name) => 1 + name.len(),
        PathElement::Index(index) => format!("[{index}]").len(),
    });
    path.attribute().len() + steps.sum::<usize>()
}

impl SetOperand {
    /// The size of the values that the request has for this operand, whether or not the update uses them.
    fn given_bytes(&self) -> usize {
        match self {
            Self::Value(value) => value.size_bytes(),
            Self::IfNotExists(path, fallback) => 54 + path_bytes(path) + fallback.given_bytes(),
            Self::ListAppend(first, second) => first.given_bytes() + second.given_bytes(),
            Self::Path(_) => 0,
        }
    }

    fn visit_paths<'e>(&'e self, visit: &mut dyn FnMut(&'e DocumentPath)) {
        match self {
            Self::Path(path) => visit(path),
            Self::Value(_) => {}
            Self::IfNotExists(path, fallback) => {
                visit(path);
                fallback.visit_paths(visit);
            }
            Self::ListAppend(first, second) => {
                first.visit_paths(visit);
                second.visit_paths(visit);
            }
        }
    }
}

/// Reduces the item to these paths; `None` if it has none of them.
fn found_at(paths: &PathTree, item: Option<&Item>) -> Option<Item> {
    let found = paths.select(item?);
    (!found.is_empty()).then_some(found)
}
