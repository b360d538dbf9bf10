//! Parses Ion a piece at a time.
//!
//! The parser builds a tree that takes several hundred bytes for each value. So it never gets a
//! long struct or list whole. It gets an empty one in its place, and the members in short pieces.

use std::borrow::Cow;

use ion_rs::{Element, Symbol, Value};

use super::extent::{Extent, extent, token};
use crate::budget::RowBudget;
use crate::fault::Fault;

/// The text that the parser gets at once, unless a single string is longer.
const PIECE_BYTES: usize = 16 * 1024;

/// An Ion value.
pub(super) struct Node<'a> {
    /// Without its members if it is `long`.
    pub(super) element: Cow<'a, Element>,
    /// The text of a container whose members are not parsed yet, with its brackets.
    long: Option<&'a str>,
}

impl<'a> Node<'a> {
    /// Parses a struct that [`extent`] has measured.
    pub(super) fn of_struct(text: &'a str) -> Result<Self, Fault> {
        let long = (text.len() > PIECE_BYTES).then_some(text);
        let element = parse(if long.is_some() { "{}" } else { text })?;
        Ok(Self { element: Cow::Owned(element), long })
    }

    /// Calls `visit` with each member of a struct or list, and with its name if it has one.
    pub(super) fn for_each(
        &self,
        mut visit: impl FnMut(Option<&Symbol>, Node<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let mut visit = |name: Option<&Symbol>, element: &Element, long: Option<&'a str>| {
            visit(name, Node { element: Cow::Borrowed(element), long })
        };
        match self.long {
            Some(text) => visit_pieces(text, &mut visit),
            None => visit_members(&self.element, None, &mut visit),
        }
    }

    /// Returns the last field of this name.
    pub(super) fn field(&self, name: &str) -> Result<Option<Node<'_>>, Fault> {
        let Some(text) = self.long else {
            let element = self.element.as_struct().and_then(|fields| fields.get(name));
            return Ok(element.map(|it| Node { element: Cow::Borrowed(it), long: None }));
        };
        let mut found = None;
        visit_pieces(text, &mut |field, element, long| {
            if field.and_then(Symbol::text) == Some(name) {
                found = Some(Node { element: Cow::Owned(element.clone()), long });
            }
            Ok(())
        })?;
        Ok(found)
    }

    /// Returns the last field of this name, if it is a struct.
    pub(super) fn struct_field(&self, name: &str) -> Result<Option<Node<'_>>, Fault> {
        Ok(self.field(name)?.filter(|field| field.element.as_struct().is_some()))
    }
}

/// Takes a member's name, its value, and its text if it is a long container.
type Visit<'v, 't> =
    dyn FnMut(Option<&Symbol>, &Element, Option<&'t str>) -> Result<(), Fault> + 'v;

/// Visits the members of a long container. A piece ends behind a comma.
fn visit_pieces<'t>(text: &'t str, visit: &mut Visit<'_, 't>) -> Result<(), Fault> {
    let broken = || Fault::new("this is not Ion: a value does not end");
    let (open, mut rest, close) = brackets(text).ok_or_else(broken)?;
    while !rest.is_empty() {
        let mut piece = String::from(open);
        let mut long = None;
        let mut budget = RowBudget::default();
        while let Some(first) = rest.chars().next() {
            let is_container = matches!(first, '{' | '[' | '(') && !rest.starts_with("{{");
            let measure = if is_container { extent } else { token };
            let Extent::Ends(length) = measure(rest.as_bytes()) else { return Err(broken()) };
            let (part, behind) =
                rest.split_at_checked(length.max(first.len_utf8())).ok_or_else(broken)?;
            rest = behind;
            match brackets(part).filter(|_| is_container && length > PIECE_BYTES) {
                Some((open, _, close)) => {
                    piece.push_str(open);
                    piece.push_str(close);
                    long = Some(part);
                }
                // Each annotation is a value of the parser's tree.
                None if first == ':' => {
                    budget.charge_value()?;
                    piece.push(first);
                }
                None => {
                    budget.charge_token(length)?;
                    piece.push_str(part);
                }
            }
            if first == ',' && (long.is_some() || piece.len() >= PIECE_BYTES) {
                break;
            }
        }
        piece.push_str(close);
        visit_members(&parse(&piece)?, long, visit)?;
    }
    Ok(())
}

/// Visits the members of a parsed container. `long` is the text of the last one.
fn visit_members<'t>(
    container: &Element,
    long: Option<&'t str>,
    visit: &mut Visit<'_, 't>,
) -> Result<(), Fault> {
    let long_at = |at: usize, count: usize| long.filter(|_| at + 1 == count);
    match container.value() {
        Value::Struct(fields) => fields.fields().enumerate().try_for_each(|(at, (name, value))| {
            visit(Some(name), value, long_at(at, fields.len()))
        }),
        Value::List(list) => list
            .elements()
            .enumerate()
            .try_for_each(|(at, value)| visit(None, value, long_at(at, list.len()))),
        _ => Ok(()),
    }
}

/// Splits a container into its opening bracket, its members, and its closing bracket.
fn brackets(text: &str) -> Option<(&str, &str, &str)> {
    let (open, rest) = text.split_at_checked(1)?;
    let (members, close) = rest.split_at_checked(rest.len().checked_sub(1)?)?;
    Some((open, members, close))
}

fn parse(text: &str) -> Result<Element, Fault> {
    Element::read_one(text).map_err(|error| Fault::new(format!("this is not Ion: {error}")))
}
