//! Walks the objects and arrays of a JSON text, and leaves each value in them to serde or to the caller's own reader.

use std::borrow::Cow;

use serde::Deserialize;

use super::members::{MEMBERS_MAX, Text};

/// A position in a JSON text. Each method returns `None` if the text does not continue as it expects.
pub(super) struct Cursor<'r> {
    rest: &'r str,
}

impl<'r> Cursor<'r> {
    pub(super) fn new(json: &'r str) -> Self {
        Self { rest: json }
    }

    /// Reads any value.
    pub(super) fn value<T: Deserialize<'r>>(&mut self) -> Option<T> {
        let mut values = serde_json::Deserializer::from_str(self.rest).into_iter();
        let value = values.next()?.ok()?;
        self.rest = self.rest.get(values.byte_offset()..)?;
        Some(value)
    }

    /// Returns the text that `skip` passes. `skip` returns what follows one valid value. If it fails, the cursor stays.
    pub(super) fn skipped(&mut self, skip: impl FnOnce(&[u8]) -> Option<&[u8]>) -> Option<&'r str> {
        let length = self.rest.len() - skip(self.rest.as_bytes())?.len();
        let (value, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        Some(value)
    }

    /// Reads an array. `element` must read one value.
    pub(super) fn array(&mut self, element: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        self.sequence(*b"[]", element)
    }

    /// Reads an object whose names are distinct. `member` must read the value of that name.
    pub(super) fn object(
        &mut self,
        mut member: impl FnMut(Cow<'r, str>, &mut Self) -> Option<()>,
    ) -> Option<()> {
        let mut names = Vec::new();
        self.sequence(*b"{}", |cursor| {
            let Text(name) = cursor.value()?;
            (names.len() < MEMBERS_MAX && !names.contains(&name)).then_some(())?;
            names.push(name.clone());
            cursor.token(b':')?;
            member(name, cursor)
        })
    }

    /// Whether only white space is left.
    pub(super) fn is_at_end(&self) -> bool {
        after_space(self.rest.as_bytes()).is_empty()
    }

    fn sequence(
        &mut self,
        [open, close]: [u8; 2],
        mut element: impl FnMut(&mut Self) -> Option<()>,
    ) -> Option<()> {
        self.token(open)?;
        if self.token(close).is_some() {
            return Some(());
        }
        loop {
            element(self)?;
            if self.token(b',').is_none() {
                return self.token(close);
            }
        }
    }

    fn token(&mut self, expected: u8) -> Option<()> {
        self.skipped(|json| token(json, expected)).map(drop)
    }
}

/// Returns what follows `expected`, if that is the next byte after white space.
#[inline]
pub(super) fn token(json: &[u8], expected: u8) -> Option<&[u8]> {
    after_space(json).strip_prefix(&[expected])
}

/// Skips white space. JSON does not count a form feed as that, so `trim_ascii_start` would accept too much.
#[inline]
pub(super) fn after_space(mut json: &[u8]) -> &[u8] {
    while let [b' ' | b'\t' | b'\n' | b'\r', rest @ ..] = json {
        json = rest;
    }
    json
}
