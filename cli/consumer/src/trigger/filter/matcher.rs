//! The values and operators in the lists of a pattern.

use std::cmp::Ordering;
use std::net::IpAddr;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

#[derive(Debug)]
pub(super) enum Matcher {
    Equals(Value),
    /// The texts between the stars. A prefix and a suffix are wildcards too.
    Wildcard(Vec<String>),
    /// As `Wildcard`, in lower case.
    IgnoringCase(Vec<String>),
    /// For each bound, the results of a comparison with it that match.
    Numeric(Vec<(&'static [Ordering], f64)>),
    Cidr(IpAddr, u32),
    AnythingBut(Vec<Self>),
    Exists(bool),
}

impl Matcher {
    pub(super) fn parse(json: &Value) -> Result<Self> {
        match json {
            Value::Array(_) => bail!("a list must not contain a list"),
            Value::Object(_) => {
                let (name, operand) = operator(json)?;
                Self::parse_operator(name, operand).with_context(|| format!("`{name}`"))
            }
            _ => Ok(Self::Equals(json.clone())),
        }
    }

    fn parse_operator(name: &str, operand: &Value) -> Result<Self> {
        let affix = |text: String| match name {
            "prefix" => vec![text, String::new()],
            _ => vec![String::new(), text],
        };
        Ok(match name {
            "prefix" | "suffix" if operand.is_object() => {
                let (inner, operand) = operator(operand)?;
                ensure!(inner == "equals-ignore-case", "it takes a string or `equals-ignore-case`");
                Self::IgnoringCase(affix(lower_case(text(operand)?)))
            }
            "prefix" | "suffix" => Self::Wildcard(affix(text(operand)?.to_owned())),
            "equals-ignore-case" => Self::IgnoringCase(vec![lower_case(text(operand)?)]),
            "wildcard" => Self::Wildcard(wildcard(text(operand)?)?),
            "numeric" => Self::Numeric(
                bounds(operand)
                    .context(r#"it takes one comparison, or a range such as [">", 0, "<=", 5]"#)?,
            ),
            "cidr" => cidr(text(operand)?).context("it takes a block such as 10.0.0.0/24")?,
            "exists" => Self::Exists(operand.as_bool().context("it takes true or false")?),
            "anything-but" => Self::AnythingBut(Self::parse_excluded(operand)?),
            _ => bail!("there is no such operator"),
        })
    }

    fn parse_excluded(operand: &Value) -> Result<Vec<Self>> {
        if operand.is_object() {
            let (name, operand) = operator(operand)?;
            ensure!(
                matches!(name, "prefix" | "suffix" | "wildcard" | "equals-ignore-case"),
                "it cannot be combined with `{name}`"
            );
            return one_or_more(operand)?
                .iter()
                .map(|one| Self::parse_operator(name, one))
                .collect();
        }
        let excluded = one_or_more(operand)?;
        ensure!(
            excluded.iter().all(Value::is_string) || excluded.iter().all(Value::is_number),
            "it takes either strings or numbers"
        );
        Ok(excluded.iter().cloned().map(Self::Equals).collect())
    }

    /// `value` is `None` where the record lacks the member.
    pub(super) fn matches(&self, value: Option<&Value>) -> bool {
        let any_leaf = || value.is_some_and(|value| self.matches_any_leaf(value));
        if matches!(self, Self::Exists(false)) { !any_leaf() } else { any_leaf() }
    }

    fn matches_any_leaf(&self, value: &Value) -> bool {
        match (self, value) {
            (_, Value::Array(elements)) => elements.iter().any(|one| self.matches_any_leaf(one)),
            (_, Value::Object(_)) => false,
            (Self::Exists(_), _) => true,
            (Self::Equals(Value::Number(one)), Value::Number(other)) => {
                one.as_f64() == other.as_f64()
            }
            (Self::Equals(expected), _) => expected == value,
            (Self::Wildcard(pieces), Value::String(text)) => fits(pieces, text),
            (Self::IgnoringCase(pieces), Value::String(text)) => fits(pieces, &lower_case(text)),
            (Self::Numeric(bounds), Value::Number(number)) => {
                bounds.iter().all(|(allowed, bound)| {
                    let order = number.as_f64().and_then(|number| number.partial_cmp(bound));
                    order.is_some_and(|order| allowed.contains(&order))
                })
            }
            (Self::Cidr(network, length), Value::String(text)) => match (network, text.parse()) {
                (IpAddr::V4(one), Ok(IpAddr::V4(other))) => {
                    (one.to_bits() ^ other.to_bits()).leading_zeros() >= *length
                }
                (IpAddr::V6(one), Ok(IpAddr::V6(other))) => {
                    (one.to_bits() ^ other.to_bits()).leading_zeros() >= *length
                }
                _ => false,
            },
            (Self::AnythingBut(excluded), _) => {
                !excluded.iter().any(|one| one.matches_any_leaf(value))
            }
            _ => false,
        }
    }
}

fn operator(json: &Value) -> Result<(&str, &Value)> {
    let members = json.as_object().filter(|members| members.len() == 1);
    let (name, operand) = members
        .and_then(|members| members.iter().next())
        .context("an operator is an object with one member")?;
    Ok((name, operand))
}

fn one_or_more(operand: &Value) -> Result<&[Value]> {
    let list = operand.as_array().map_or_else(|| std::slice::from_ref(operand), Vec::as_slice);
    ensure!(!list.is_empty(), "a list must not be empty");
    Ok(list)
}

fn text(operand: &Value) -> Result<&str> {
    operand.as_str().context("it takes a string")
}

/// Letter by letter: `str::to_lowercase` would treat the end of a prefix as the end of a word.
fn lower_case(text: &str) -> String {
    text.chars().flat_map(char::to_lowercase).collect()
}

fn wildcard(pattern: &str) -> Result<Vec<String>> {
    let (mut pieces, mut piece) = (Vec::new(), String::new());
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        match character {
            '*' => {
                ensure!(pieces.is_empty() || !piece.is_empty(), "two stars must not be adjacent");
                pieces.push(std::mem::take(&mut piece));
            }
            '\\' => {
                let escaped = characters.next().filter(|next| matches!(next, '*' | '\\'));
                piece.push(escaped.context("a backslash must precede a star or a backslash")?);
            }
            _ => piece.push(character),
        }
    }
    pieces.push(piece);
    Ok(pieces)
}

fn fits(pieces: &[String], text: &str) -> bool {
    let [first, middle @ .., last] = pieces else {
        return pieces.first().is_some_and(|only| only == text);
    };
    let rest = text.strip_prefix(first.as_str()).and_then(|rest| rest.strip_suffix(last.as_str()));
    rest.is_some_and(|rest| {
        middle
            .iter()
            .try_fold(rest, |rest, piece| Some(rest.split_once(piece.as_str())?.1))
            .is_some()
    })
}

fn bounds(operand: &Value) -> Option<Vec<(&'static [Ordering], f64)>> {
    use Ordering::{Equal, Greater, Less};
    let bound = |sign: &Value, number: &Value| {
        let allowed: &'static [Ordering] = match sign.as_str()? {
            "=" => &[Equal],
            "<" => &[Less],
            "<=" => &[Less, Equal],
            ">" => &[Greater],
            ">=" => &[Greater, Equal],
            _ => return None,
        };
        Some((allowed, number.as_f64()?))
    };
    match operand.as_array()?.as_slice() {
        [sign, number] => Some(vec![bound(sign, number)?]),
        [low_sign, low, high_sign, high] => {
            let (low, high) = (bound(low_sign, low)?, bound(high_sign, high)?);
            let is_range = low.0.contains(&Greater) && high.0.contains(&Less) && low.1 < high.1;
            is_range.then(|| vec![low, high])
        }
        _ => None,
    }
}

fn cidr(block: &str) -> Option<Matcher> {
    let (network, length) = block.split_once('/')?;
    let (network, length): (IpAddr, u32) = (network.parse().ok()?, length.parse().ok()?);
    (length <= if network.is_ipv4() { 32 } else { 128 }).then_some(Matcher::Cidr(network, length))
}
