//! Rewrites the JSON of an item into the form in which DynamoDB returns it, without building the item.
//!
//! This is a shortcut for the model's reader and writer, which allocate for every name and value. It gives up on anything that
//! is invalid or rare: a name that comes twice, a binary value, deep nesting. The model then decides, and words the errors.

use std::borrow::Cow;
use std::ops::Range;

use smallvec::SmallVec;
use stator_model::json::write_text;
use stator_model::limits::ATTRIBUTE_NAME_BYTES_MAX;
use stator_model::{AttributeValue, KeySchema, Number, PrimaryKey};

use super::members::Text;

/// Each level may copy its content once more, to sort it.
const LEVELS_MAX: usize = 8;

/// Returns the item as [`super::item_json`] writes it, and its key. `None`: only [`super::parse_item`] can tell.
pub fn plain_item(json: &str, schema: &KeySchema) -> Option<(Vec<u8>, PrimaryKey)> {
    let mut rewriter = Rewriter { rest: json, out: Vec::with_capacity(json.len()) };
    let (mut partition_key, mut sort_key) = (None, None);
    rewriter.map(1, &mut |name, value| {
        if name == schema.partition_key.name {
            partition_key = value.into_key();
        } else if schema.sort_key.as_ref().is_some_and(|key| key.name == name) {
            sort_key = value.into_key();
        }
    })?;
    let key = schema.key_of_values(partition_key?, sort_key).ok()?;
    rewriter.rest.is_empty().then_some((rewriter.out, key))
}

/// An attribute value, as far as a key needs it.
enum Value<'a> {
    Text(Cow<'a, str>),
    Number(Number),
    Other,
}

/// Each method reads one piece of JSON from `rest`, and appends its normal form to `out`.
struct Rewriter<'a> {
    rest: &'a str,
    out: Vec<u8>,
}

impl Value<'_> {
    fn into_key(self) -> Option<AttributeValue> {
        match self {
            Self::Text(text) => Some(AttributeValue::S(text.into_owned())),
            Self::Number(number) => Some(AttributeValue::N(number)),
            Self::Other => None,
        }
    }
}

impl<'a> Rewriter<'a> {
    fn map(&mut self, level: usize, seen: &mut dyn FnMut(&str, Value<'a>)) -> Option<()> {
        self.sorted(*b"{}", |this| {
            let name =
                this.text().filter(|name| (1..=ATTRIBUTE_NAME_BYTES_MAX).contains(&name.len()))?;
            this.sign(b':')?;
            seen(&name, this.value(level)?);
            Some(name)
        })?;
        Some(())
    }

    fn value(&mut self, level: usize) -> Option<Value<'a>> {
        self.sign(b'{')?;
        let type_name = self.text()?;
        self.sign(b':')?;
        let mut value = Value::Other;
        match &*type_name {
            "S" => value = Value::Text(self.text()?),
            "N" => value = Value::Number(self.number()?),
            "BOOL" => self.word("true").or_else(|| self.word("false"))?,
            "NULL" => self.word("true")?,
            "SS" if self.sorted(*b"[]", Self::text)? > 0 => {}
            "NS" if self.sorted(*b"[]", Self::number)? > 0 => {}
            "M" if level < LEVELS_MAX => self.map(level + 1, &mut |_, _| {})?,
            "L" if level < LEVELS_MAX => {
                self.members(*b"[]", |this| this.value(level + 1).map(drop))?;
            }
            _ => return None,
        }
        self.sign(b'}')?;
        Some(value)
    }

    /// Rewrites distinct members in the order of the keys that `member` returns. Returns their number.
    fn sorted<K: Ord>(
        &mut self,
        brackets: [u8; 2],
        mut member: impl FnMut(&mut Self) -> Option<K>,
    ) -> Option<usize> {
        let mut members = SmallVec::<[(K, Range<usize>); 16]>::new();
        let first = self.out.len() + 1;
        self.members(brackets, |this| {
            let start = this.out.len() - first;
            members.push((member(this)?, start..this.out.len() - first));
            Some(())
        })?;
        let ascend = |members: &[(K, _)]| members.is_sorted_by(|one, next| one.0 < next.0);
        if !ascend(&members) {
            members.sort_unstable_by(|one, other| one.0.cmp(&other.0));
            ascend(&members).then_some(())?;
            let given = self.out.split_off(first);
            for (_, range) in &members {
                self.out.extend_from_slice(given.get(range.clone())?);
                self.out.push(b',');
            }
            *self.out.last_mut()? = *given.last()?;
        }
        Some(members.len())
    }

    fn members(
        &mut self,
        [open, close]: [u8; 2],
        mut member: impl FnMut(&mut Self) -> Option<()>,
    ) -> Option<()> {
        self.sign(open)?;
        if self.sign(close).is_some() {
            return Some(());
        }
        member(self)?;
        while self.sign(b',').is_some() {
            member(self)?;
        }
        self.sign(close)
    }

    fn number(&mut self) -> Option<Number> {
        let start = self.out.len();
        let number = Number::parse(&self.text()?).ok()?;
        self.out.truncate(start + 1);
        number.write_to(&mut self.out);
        self.out.push(b'"');
        Some(number)
    }

    fn text(&mut self) -> Option<Cow<'a, str>> {
        let rest = self.rest.trim_ascii_start();
        let content = rest.strip_prefix('"')?;
        let (plain, after) = content.split_at_checked(first_special(content.as_bytes())?)?;
        if let Some(after) = after.strip_prefix('"') {
            self.out.extend_from_slice(rest.as_bytes().get(..plain.len() + 2)?);
            self.rest = after;
            return Some(plain.into());
        }
        let mut texts = serde_json::Deserializer::from_str(rest).into_iter();
        let Text(text) = texts.next()?.ok()?;
        write_text(&text, &mut self.out);
        self.rest = rest.get(texts.byte_offset()..)?;
        Some(text)
    }

    fn word(&mut self, word: &str) -> Option<()> {
        self.rest = self.rest.trim_ascii_start().strip_prefix(word)?;
        self.out.extend_from_slice(word.as_bytes());
        Some(())
    }

    fn sign(&mut self, sign: u8) -> Option<()> {
        let rest = self.rest.trim_ascii_start();
        self.rest = rest.get(1..).filter(|_| rest.as_bytes().first() == Some(&sign))?;
        self.out.push(sign);
        Some(())
    }
}

/// Returns the position of the first quote, backslash or control character. The test of a chunk compiles to vector instructions.
fn first_special(bytes: &[u8]) -> Option<usize> {
    let special = |byte: &u8| (*byte < 0x20) | (*byte == b'"') | (*byte == b'\\');
    let is_plain = |chunk: &&[u8; 16]| !chunk.iter().fold(false, |any, byte| any | special(byte));
    let plain = bytes.as_chunks().0.iter().take_while(is_plain).count() * 16;
    Some(plain + bytes.get(plain..)?.iter().position(special)?)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;
    use stator_model::{KeyAttribute, ScalarType};

    use super::super::{item_json, parse_item};
    use super::*;

    fn schema() -> KeySchema {
        let key = |name: &str, scalar_type| KeyAttribute { name: name.to_owned(), scalar_type };
        KeySchema {
            partition_key: key("pk", ScalarType::S),
            sort_key: Some(key("sk", ScalarType::N)),
        }
    }

    fn by_the_model(json: &str) -> Option<(Vec<u8>, PrimaryKey)> {
        let item = parse_item(json).ok()?;
        Some((item_json(&item), schema().key_of_item(&item).ok()?))
    }

    #[test]
    fn what_sdks_send_takes_the_shortcut() {
        let json = r#"{"sk": {"N": "1.50"}, "pk": {"S": "caf\u00e9 \/ \"x\""}, "e": {"M": {}},
            "m": {"M": {"z": {"NULL": true}, "a": {"L": [{"BOOL": false}, {"NS": ["10", "9", "1e2"]}]}}},
            "tags": {"SS": ["b", "a"]}, "l": {"L": []}}"#;
        assert_eq!(plain_item(json, &schema()), Some(by_the_model(json).unwrap()));
    }

    fn text() -> impl Strategy<Value = String> {
        let texts =
            &["", "a", "\\u0061", "b", "é", "\\n", "\\ud800", "pk", "sk", "1", "1.0", "-2e3", "07"];
        let long = "(x|\\\\\"|é){0,40}";
        prop_oneof![4 => select(texts).prop_map(str::to_owned), 1 => long]
            .prop_map(|it| format!("\"{it}\""))
    }

    fn joined(member: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
        prop::collection::vec(member, 0..4).prop_map(|members| members.join(" ,"))
    }

    fn attributes(value: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
        joined((text(), value).prop_map(|(name, value)| format!("{name}: {value}")))
    }

    fn value() -> impl Strategy<Value = String> {
        let odd = &[
            r#"{"BOOL":true}"#,
            r#"{"NULL":false}"#,
            r#"{"S":"a","N":"1"}"#,
            r#"{"S":null}"#,
            "{}",
        ];
        let leaf = prop_oneof![
            4 => (select(&["S", "S", "N"]), text()).prop_map(|(kind, it)| format!(r#"{{"{kind}":{it}}}"#)),
            2 => (select(&["SS", "NS"]), joined(text())).prop_map(|(kind, it)| format!(r#"{{"{kind}":[{it}]}}"#)),
            1 => select(odd).prop_map(str::to_owned),
        ];
        leaf.prop_recursive(2, 8, 2, |value| {
            prop_oneof![
                joined(value.clone()).prop_map(|it| format!(r#"{{"L":[{it}]}}"#)),
                attributes(value).prop_map(|it| format!(r#"{{"M":{{{it}}}}}"#)),
            ]
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]

        #[test]
        fn the_shortcut_agrees_with_the_model_or_gives_up(others in attributes(value())) {
            let json = format!(r#"{{"sk":{{"N":"1"}},{others},"pk":{{"S":"a"}}}}"#);
            if let Some(plain) = plain_item(&json, &schema()) {
                prop_assert_eq!(Some(plain), by_the_model(&json));
            }
        }
    }
}
