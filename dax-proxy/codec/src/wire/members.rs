//! A JSON object as the names and raw values of its members.

use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;

use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use stator_model::{ApiError, ErrorCode};

/// Most members of one object. The largest request of the API has under 30.
pub(super) const MEMBERS_MAX: usize = 256;

/// The members of an object, in their order. A name that comes twice is refused: if the proxy and the upstream differed
/// about which one counts, the cached key could be another than the written one.
#[derive(Debug)]
pub struct Members<'a> {
    members: Vec<(Cow<'a, str>, &'a RawValue)>,
}

/// Why a body is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembersError {
    /// Not a JSON object, or a member comes twice.
    #[error("not a JSON object with distinct members")]
    Malformed,
    /// A member has another JSON type than in the API.
    #[error("member has the wrong type")]
    WrongType,
}

/// A body that cannot be read is not sent to the upstream, because nobody knows what it would change.
impl From<MembersError> for ApiError {
    fn from(error: MembersError) -> Self {
        match error {
            MembersError::Malformed => Self::without_message(ErrorCode::SerializationException),
            MembersError::WrongType => Self::serialization("Unexpected value type in payload"),
        }
    }
}

/// Returns the upstream's refusal of a request that lacks the member `name`.
fn missing(name: &str) -> ApiError {
    let mut path = name.to_owned();
    if let Some(first) = path.get_mut(..1) {
        first.make_ascii_lowercase();
    }
    ApiError::validation(format!(
        "1 validation error detected: Value null at '{path}' failed to satisfy constraint: \
         Member must not be null"
    ))
}

impl<'a> Members<'a> {
    /// Cuts an object into members. The syntax of values is checked without recursion.
    pub fn parse(json: &'a [u8]) -> Result<Self, MembersError> {
        // With a text, serde need not check each member for UTF-8 again.
        let text = str::from_utf8(json).map_err(|_| MembersError::Malformed)?;
        let Object(members) = serde_json::from_str(text).map_err(|_| MembersError::Malformed)?;
        Ok(Self { members })
    }

    /// The raw value of a member. `null` counts as absent, as it does in DynamoDB.
    pub fn get(&self, name: &str) -> Option<&'a str> {
        let raw =
            self.members.iter().find(|(member, _)| member == name).map(|(_, raw)| raw.get())?;
        (raw != "null").then_some(raw)
    }

    /// The raw value of a member that the request must have.
    pub fn required(&self, name: &str) -> Result<&'a str, ApiError> {
        self.get(name).ok_or_else(|| missing(name))
    }

    /// The table that the request names. Every operation on one table must name it.
    pub fn table_name(&self) -> Result<Cow<'a, str>, ApiError> {
        self.text("TableName")?.ok_or_else(|| missing("TableName"))
    }

    /// A member that is a string.
    pub fn text(&self, name: &str) -> Result<Option<Cow<'a, str>>, MembersError> {
        let Some(raw) = self.get(name) else {
            return Ok(None);
        };
        let text: Text<'a> = serde_json::from_str(raw).map_err(|_| MembersError::WrongType)?;
        Ok(Some(text.0))
    }

    /// A member that is a boolean. All booleans read here are `false` by default.
    pub fn is_true(&self, name: &str) -> Result<bool, MembersError> {
        match self.get(name) {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(_) => Err(MembersError::WrongType),
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &'a str)> {
        self.members.iter().map(|(name, raw)| (name.as_ref(), raw.get()))
    }

    /// Whether every member is one of `known`. Only the upstream understands others.
    pub fn are_among(&self, known: &[&str]) -> bool {
        self.iter().all(|(name, raw)| raw == "null" || known.contains(&name))
    }

    /// The object with some members replaced, added or (`None`) left out.
    pub fn with(&self, changes: &[(&str, Option<&[u8]>)]) -> Vec<u8> {
        let members = || {
            let kept =
                self.iter().filter(|(name, _)| changes.iter().all(|(changed, _)| changed != name));
            let new = changes.iter().filter_map(|(name, raw)| Some((*name, (*raw)?)));
            kept.map(|(name, raw)| (name, raw.as_bytes())).chain(new)
        };
        let length: usize = members().map(|(name, raw)| name.len() + raw.len() + 4).sum();
        let mut writer = ObjectWriter::with_capacity(length + 1);
        members().for_each(|(name, raw)| writer.member(name, raw));
        writer.finish()
    }
}

/// Writes an object member by member from finished JSON.
pub struct ObjectWriter {
    json: Vec<u8>,
}

impl Default for ObjectWriter {
    fn default() -> Self {
        Self::new()
    }
}

impl ObjectWriter {
    pub fn new() -> Self {
        Self::with_capacity(256)
    }

    pub fn with_capacity(bytes: usize) -> Self {
        let mut json = Vec::with_capacity(bytes);
        json.push(b'{');
        Self { json }
    }

    /// `value` is JSON.
    pub fn member(&mut self, name: &str, value: &[u8]) {
        if self.json.len() > 1 {
            self.json.push(b',');
        }
        write_string(&mut self.json, name);
        self.json.push(b':');
        self.json.extend_from_slice(value);
    }

    /// Adds a member that is a string.
    pub fn text_member(&mut self, name: &str, text: &str) {
        let mut json = Vec::with_capacity(text.len() + 2);
        write_string(&mut json, text);
        self.member(name, &json);
    }

    pub fn finish(mut self) -> Vec<u8> {
        self.json.push(b'}');
        self.json
    }
}

/// A JSON array of finished elements.
pub fn array<'a>(members: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut out = vec![b'['];
    for member in members {
        if out.len() > 1 {
            out.push(b',');
        }
        out.extend_from_slice(member);
    }
    out.push(b']');
    out
}

/// Appends a JSON string.
pub fn write_string(out: &mut Vec<u8>, text: &str) {
    // Neither step can fail: every string has a JSON form, and a vector takes all bytes.
    if serde_json::to_writer(&mut *out, text).is_err() {
        debug_assert!(false, "a string could not be written");
    }
}

/// A string that is borrowed if it has no escapes.
pub(super) struct Text<'a>(pub(super) Cow<'a, str>);

impl<'de: 'a, 'a> Deserialize<'de> for Text<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct TextVisitor;
        impl<'de> Visitor<'de> for TextVisitor {
            type Value = Text<'de>;
            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("a string")
            }
            fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Text<'de>, E> {
                Ok(Text(Cow::Borrowed(text)))
            }
            fn visit_str<E>(self, text: &str) -> Result<Text<'de>, E> {
                Ok(Text(Cow::Owned(text.to_owned())))
            }
        }
        deserializer.deserialize_str(TextVisitor)
    }
}

/// The members of an object with values of one type. A name that comes twice is refused.
struct Object<'a, V>(Vec<(Cow<'a, str>, V)>);

impl<'de: 'a, 'a, V: Deserialize<'de>> Deserialize<'de> for Object<'a, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct MembersVisitor<V>(PhantomData<V>);
        impl<'de, V: Deserialize<'de>> Visitor<'de> for MembersVisitor<V> {
            type Value = Object<'de, V>;
            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("an object")
            }
            fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Self::Value, M::Error> {
                use serde::de::Error as _;
                let mut members: Vec<(Cow<'de, str>, V)> = Vec::with_capacity(8);
                while let Some(name) = map.next_key::<Text<'de>>()? {
                    if members.len() >= MEMBERS_MAX {
                        return Err(M::Error::custom("too many members"));
                    }
                    if members.iter().any(|(known, _)| *known == name.0) {
                        return Err(M::Error::custom("duplicate member"));
                    }
                    members.push((name.0, map.next_value()?));
                }
                Ok(Object(members))
            }
        }
        deserializer.deserialize_map(MembersVisitor(PhantomData))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn members_come_apart_and_together_again() {
        let json =
            br#"{"TableName":"t","Key":{"pk":{"S":"\u00e9"}},"ConsistentRead":true,"x":null}"#;
        let members = Members::parse(json).unwrap();
        assert_eq!(members.text("TableName").unwrap().as_deref(), Some("t"));
        assert_eq!(members.get("Key"), Some(r#"{"pk":{"S":"\u00e9"}}"#));
        assert_eq!(members.get("x"), None);
        assert!(members.is_true("ConsistentRead").unwrap());
        assert_eq!(members.is_true("TableName"), Err(MembersError::WrongType));
        assert_eq!(members.text("Key"), Err(MembersError::WrongType));
        let changed = members.with(&[("ConsistentRead", None), ("New", Some(b"1"))]);
        assert_eq!(
            std::str::from_utf8(&changed).unwrap(),
            r#"{"TableName":"t","Key":{"pk":{"S":"\u00e9"}},"x":null,"New":1}"#
        );
    }

    #[test]
    fn what_is_no_object_or_has_a_member_twice_is_refused() {
        for json in ["", "[]", "1", "{", r#"{"a":1,"a":2}"#, r#"{"a":1,"\u0061":2}"#, r#"{"a":1}x"#]
        {
            assert_eq!(
                Members::parse(json.as_bytes()).err(),
                Some(MembersError::Malformed),
                "{json}"
            );
        }
    }

    #[test]
    fn deep_nesting_does_not_end_the_process() {
        let json = format!("{{\"a\":{}{}}}", "[".repeat(200_000), "]".repeat(200_000));
        // Accepted or refused, but without recursion.
        drop(Members::parse(json.as_bytes()));
    }

    proptest! {
        #[test]
        fn any_bytes_are_refused_or_survive_a_rewrite(json in prop::collection::vec(any::<u8>(), 0..60)) {
            if let Ok(members) = Members::parse(&json) {
                let again = members.with(&[]);
                let parsed = Members::parse(&again).unwrap();
                prop_assert!(members.iter().eq(parsed.iter()));
            }
        }
    }
}
