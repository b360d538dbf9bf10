//! The text of a cell as an attribute value.

use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use stator_model::json::{write_list, write_text};
use stator_model::{AttributeValue, Number, NumberError, ScalarType};

use crate::budget::RowBudget;
use crate::json::{parse_plain_value_within, strictly_typed};

/// The type of all values of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnType {
    /// A string, a number or a binary value.
    Scalar(ScalarType),
    /// `["a","b"]` or `{"a","b"}`.
    Set(ScalarType),
    /// A value of the type `BOOL`.
    Bool,
    /// The members are plain JSON, unless all of them are DynamoDB JSON.
    List,
    /// As [`Self::List`].
    Map,
    /// Any value in plain JSON.
    Json,
}

impl FromStr for ColumnType {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Ok(match name.to_ascii_uppercase().as_str() {
            "S" => Self::Scalar(ScalarType::S),
            "N" => Self::Scalar(ScalarType::N),
            "B" => Self::Scalar(ScalarType::B),
            "SS" => Self::Set(ScalarType::S),
            "NS" => Self::Set(ScalarType::N),
            "BS" => Self::Set(ScalarType::B),
            "BOOL" => Self::Bool,
            "L" => Self::List,
            "M" => Self::Map,
            "JSON" => Self::Json,
            _ => return Err("the types are S, N, B, BOOL, L, M, SS, NS, BS and JSON"),
        })
    }
}

impl ColumnType {
    /// Returns the value of this type that `text` stands for.
    ///
    /// # Errors
    /// The end of a sentence about the value: "is not a number".
    pub fn parse(self, text: &str) -> Result<AttributeValue, String> {
        self.parse_within(text, &mut RowBudget::default())
    }

    /// As [`Self::parse`], for a value that must fit what is left of a row's budget. It does not
    /// charge the value.
    ///
    /// # Errors
    /// As [`Self::parse`]. [`RowBudget::verdict`] tells whether the budget was the cause.
    pub fn parse_within(
        self,
        text: &str,
        budget: &mut RowBudget,
    ) -> Result<AttributeValue, String> {
        let trimmed = text.trim();
        let (value, expected) = match self {
            Self::Scalar(ScalarType::S) => return Ok(AttributeValue::string(text)),
            Self::Scalar(ScalarType::N) => return number(trimmed),
            Self::Scalar(ScalarType::B) => {
                (BASE64.decode(trimmed).ok().map(|bytes| AttributeValue::B(bytes.into())), "base64")
            }
            Self::Set(members) => {
                (set(trimmed, members, budget), "a JSON list of distinct members of the set's type")
            }
            Self::Bool => (boolean(trimmed), "true or false"),
            Self::List => (document(trimmed, "L", budget), "a JSON list"),
            Self::Map => (document(trimmed, "M", budget), "a JSON object"),
            Self::Json => (parse_plain_value_within(trimmed, budget).ok(), "JSON"),
        };
        value.ok_or_else(|| format!("is not {expected}"))
    }
}

/// The value that the text looks like. `None` for a string.
pub(super) fn infer(text: &str, budget: &mut RowBudget) -> Option<AttributeValue> {
    match text.as_bytes().first()? {
        b'[' => document(text, "L", budget),
        b'{' if text.starts_with("{\"") => {
            document(text, "M", budget).or_else(|| set(text, ScalarType::S, budget))
        }
        b'{' => document(text, "M", budget).or_else(|| set(text, ScalarType::N, budget)),
        b'-' | b'0'..=b'9' if is_decimal(text) || is_scientific(text) => number(text).ok(),
        _ if text == "null" => Some(AttributeValue::Null),
        _ => boolean(text),
    }
}

/// `007` and `1e5` are more often codes than numbers.
fn is_decimal(text: &str) -> bool {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    is_digits(whole) && is_digits(fraction) && (whole == "0" || !whole.starts_with('0'))
}

/// `1.5E+03` and `1e-05`, as spreadsheets and programs write numbers. A code such as `12E3` has no point and no sign.
fn is_scientific(text: &str) -> bool {
    let Some((mantissa, exponent)) = text.split_once(['e', 'E']) else { return false };
    let is_one_digit = mantissa.trim_start_matches('-').len() == 1;
    is_decimal(mantissa)
        && (mantissa.contains('.') || (is_one_digit && exponent.starts_with(['+', '-'])))
}

/// Whether a string may be meant as a number, such as `1e5`, `+49`, `.5` or `1,5`. Leading zeros mark a code.
pub(super) fn resembles_number(text: &str) -> bool {
    let text = text.trim();
    let is_code = matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..]);
    let has_commas = || {
        text.contains(',')
            && text.bytes().all(|byte| byte.is_ascii_digit() || b",.-".contains(&byte))
    };
    text.ends_with(|c: char| c.is_ascii_digit())
        && !is_code
        && (text.parse::<f64>().is_ok() || has_commas())
}

fn number(text: &str) -> Result<AttributeValue, String> {
    Number::parse(text).map(AttributeValue::N).map_err(|error| match error {
        NumberError::Syntax(_) if text.contains(',') => {
            "is not a number: write a point before the fraction, and nothing between thousands"
                .to_owned()
        }
        NumberError::Syntax(_) => "is not a number".to_owned(),
        other => format!("cannot be stored: {other}"),
    })
}

fn boolean(text: &str) -> Option<AttributeValue> {
    let is_true = text.eq_ignore_ascii_case("true");
    (is_true || text.eq_ignore_ascii_case("false")).then_some(AttributeValue::Bool(is_true))
}

fn document(text: &str, type_name: &str, budget: &mut RowBudget) -> Option<AttributeValue> {
    let value = strictly_typed(type_name, text, budget)
        .or_else(|| parse_plain_value_within(text, budget).ok())?;
    (value.type_name() == type_name).then_some(value)
}

fn set(text: &str, member_type: ScalarType, budget: &mut RowBudget) -> Option<AttributeValue> {
    let inside = |open, close| text.strip_prefix(open)?.strip_suffix(close);
    let inside = inside('[', ']').or_else(|| inside('{', '}'))?;
    let AttributeValue::L(members) = document(&format!("[{inside}]"), "L", budget)? else {
        return None;
    };
    let member = |value| match value {
        AttributeValue::S(text) => Some(text),
        AttributeValue::N(number) if member_type == ScalarType::N => Some(number.to_string()),
        AttributeValue::B(bytes) if member_type == ScalarType::B => Some(BASE64.encode(bytes)),
        _ => None,
    };
    let texts: Vec<String> = members.into_iter().map(member).collect::<Option<_>>()?;
    let mut json = Vec::new();
    write_list(texts, &mut json, |text, out| write_text(&text, out));
    strictly_typed(&format!("{}S", member_type.as_str()), str::from_utf8(&json).ok()?, budget)
}

#[cfg(test)]
mod tests {
    use stator_model::json::write_value;

    use super::*;

    fn infer(text: &str) -> Option<AttributeValue> {
        super::infer(text, &mut RowBudget::default())
    }

    fn wire(value: AttributeValue) -> String {
        let mut json = Vec::new();
        write_value(&value, &mut json);
        String::from_utf8(json).unwrap()
    }

    #[test]
    fn codes_and_prose_stay_strings() {
        let long = "1".repeat(39);
        for text in [
            "007",
            "1e5",
            "12E-4",
            "1.5E",
            "1.5E+999",
            "+49",
            "1,5",
            "1.",
            "-",
            "1.2.3",
            " 1",
            "Null",
            "[a]",
            "{a}",
            "[1],\"b\":[2]",
            &long,
        ] {
            assert_eq!(infer(text), None, "{text}");
        }
    }

    #[test]
    fn documents_are_inferred_with_types_and_without() {
        let check = |text, expected| assert_eq!(wire(infer(text).unwrap()), expected);
        check("-0.50", r#"{"N":"-0.5"}"#);
        check("1.5E+03", r#"{"N":"1500"}"#);
        check("-1e-05", r#"{"N":"-0.00001"}"#);
        check("2.5E3", r#"{"N":"2500"}"#);
        check("TRUE", r#"{"BOOL":true}"#);
        check("[1]", r#"{"L":[{"N":"1"}]}"#);
        check(r#"[{"N":"1"}]"#, r#"{"L":[{"N":"1"}]}"#);
        check(r#"[{"n":"1"}]"#, r#"{"L":[{"M":{"n":{"S":"1"}}}]}"#);
        check(r#"[{"S":"a","XL":"b"}]"#, r#"{"L":[{"M":{"S":{"S":"a"},"XL":{"S":"b"}}}]}"#);
        check(r#"{"a","b"}"#, r#"{"SS":["a","b"]}"#);
        check("{1,2}", r#"{"NS":["1","2"]}"#);
    }

    #[test]
    fn a_given_type_is_enforced() {
        let parse = |name: &str, text| name.parse::<ColumnType>().unwrap().parse(text).map(wire);
        assert_eq!(parse("json", r#"[{"S":"a"}]"#).unwrap(), r#"{"L":[{"M":{"S":{"S":"a"}}}]}"#);
        assert_eq!(parse("BS", r#"["AQ=="]"#).unwrap(), r#"{"BS":["AQ=="]}"#);
        for (name, text) in [
            ("BOOL", "1"),
            ("L", "{}"),
            ("M", "[]"),
            ("L", "null"),
            ("SS", "[1]"),
            ("NS", "[1,1]"),
            ("SS", "[]"),
        ] {
            assert!(parse(name, text).is_err(), "{name} {text}");
        }
    }
}
