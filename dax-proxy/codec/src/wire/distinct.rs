//! Finds duplicate members at any depth.

use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer, Error as _, MapAccess, SeqAccess, Visitor};

use super::members::Text;

/// `false` also for malformed or too deeply nested JSON, and for numbers that no valid request has.
pub fn has_distinct_members(json: &[u8]) -> bool {
    serde_json::from_slice::<Distinct>(json).is_ok()
}

struct Distinct;

impl<'de> Deserialize<'de> for Distinct {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self)
    }
}

impl<'de> Visitor<'de> for Distinct {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON with distinct members")
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_str<E>(self, _: &str) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_seq<S: SeqAccess<'de>>(self, mut elements: S) -> Result<Self, S::Error> {
        while elements.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_map<M: MapAccess<'de>>(self, mut members: M) -> Result<Self, M::Error> {
        let mut names = Vec::new();
        while let Some((Text(name), Self)) = members.next_entry()? {
            names.push(name);
        }
        names.sort_unstable();
        match names.is_sorted_by(|first, second| first < second) {
            true => Ok(self),
            false => Err(M::Error::custom("duplicate member")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duplicate_is_found_at_any_depth_and_in_any_spelling() {
        assert!(has_distinct_members(br#"{"a":[{"a":1,"b":null},{"a":true}],"b":"a"}"#));
        assert!(!has_distinct_members(br#"{"a":[{"a":1,"b":2,"\u0061":3}]}"#));
    }
}
