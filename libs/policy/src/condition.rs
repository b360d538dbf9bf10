//! One condition: an operator, a key and the policy's values.

pub(crate) mod value;

use std::cmp::Ordering;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use self::value::Network;
use crate::arn::{self, ArnPattern};
use crate::pattern::{Pattern, Syntax};
use crate::{Invalid, Key, Request, invalid};

#[derive(Clone, Debug)]
pub(crate) struct Condition {
    /// Explanations quote `operator` and `values` as the policy spells them.
    pub(crate) operator: String,
    pub(crate) values: Vec<String>,
    pub(crate) key: Key,
    holds_if_absent: bool,
    /// Whether every value of the request must pass, or only one.
    needs_all: bool,
    is_negated: bool,
    tests: Vec<Test>,
}

/// The comparison with one value of the policy.
#[derive(Clone, Debug)]
enum Test {
    Text(Pattern),
    TextIgnoringCase(Pattern),
    Arn(ArnPattern),
    Number(Relation, i128),
    Date(Relation, i128),
    Address(Network),
    Null(bool),
}

type Relation = fn(Ordering) -> bool;

const NEGATED: [&str; 8] = [
    "StringNotEquals",
    "StringNotEqualsIgnoreCase",
    "StringNotLike",
    "NumericNotEquals",
    "DateNotEquals",
    "NotIpAddress",
    "ArnNotEquals",
    "ArnNotLike",
];

impl Condition {
    pub(crate) fn parse(
        operator: &str,
        key: Key,
        values: Vec<String>,
        variables: bool,
    ) -> Result<Self, Invalid> {
        let (for_all, name) = match operator.split_once(':') {
            Some(("ForAllValues", name)) => (Some(true), name),
            Some(("ForAnyValue", name)) => (Some(false), name),
            _ => (None, operator),
        };
        let (if_exists, name) =
            name.strip_suffix("IfExists").map_or((false, name), |name| (true, name));
        let is_negated = NEGATED.contains(&name);
        let positive = if is_negated { name.replace("Not", "") } else { name.to_owned() };
        let tests = values.iter().map(|text| Test::parse(&positive, text, variables));
        let tests = tests.collect::<Result<Vec<_>, _>>()?;
        if name == "Null" && operator != name {
            return Err(invalid!("Null takes neither IfExists nor a set operator"));
        }
        if name != "Null" && for_all.is_none() && key.is_multivalued() {
            return Err(invalid!(
                "the key is multivalued; write ForAllValues:{name} or ForAnyValue:{name}"
            ));
        }
        let needs_all = for_all.unwrap_or(is_negated);
        let holds_if_absent =
            if_exists || needs_all || tests.iter().any(|test| matches!(test, Test::Null(true)));
        Ok(Self {
            operator: operator.to_owned(),
            values,
            key,
            holds_if_absent,
            needs_all,
            is_negated,
            tests,
        })
    }

    pub(crate) fn holds(&self, request: &Request<'_>) -> bool {
        let mut values = request.values(&self.key).peekable();
        if values.peek().is_none() {
            return self.holds_if_absent;
        }
        let passes =
            |text| self.tests.iter().any(|test| test.matches(text, request)) != self.is_negated;
        if self.needs_all { values.all(passes) } else { values.any(passes) }
    }

    /// The condition's key, and those of its variables.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        let patterns = self.tests.iter().flat_map(|test| match test {
            Test::Text(pattern) | Test::TextIgnoringCase(pattern) => std::slice::from_ref(pattern),
            Test::Arn(arn) => arn.patterns(),
            Test::Number(..) | Test::Date(..) | Test::Address(_) | Test::Null(_) => &[],
        });
        std::iter::once(&self.key).chain(patterns.flat_map(Pattern::keys))
    }
}

impl Test {
    fn parse(operator: &str, text: &str, variables: bool) -> Result<Self, Invalid> {
        let pattern = |wildcards| Pattern::parse(text, Syntax { wildcards, variables });
        let not = |expected: &str| invalid!("{text:?} is not {expected}");
        if let Some(relation) = operator.strip_prefix("Numeric").and_then(relation) {
            return Ok(Self::Number(
                relation,
                value::number(text).ok_or_else(|| not(value::NUMBER))?,
            ));
        }
        if let Some(relation) = operator.strip_prefix("Date").and_then(relation) {
            return Ok(Self::Date(relation, value::date(text).ok_or_else(|| not(value::DATE))?));
        }
        match operator {
            "Bool" if value::boolean(text).is_none() && !pattern(false)?.has_variable() => {
                Err(not(value::BOOLEAN))
            }
            // The decoder accepts one encoding of given bytes, so equal bytes have equal text.
            "BinaryEquals" if STANDARD.decode(text).is_err() => Err(not("base64")),
            "StringEquals" | "BinaryEquals" => pattern(false).map(Self::Text),
            "StringEqualsIgnoreCase" | "Bool" => pattern(false).map(Self::TextIgnoringCase),
            "StringLike" => pattern(true).map(Self::Text),
            "ArnEquals" | "ArnLike" => ArnPattern::parse(text, variables).map(Self::Arn),
            "IpAddress" => Network::parse(text)
                .map(Self::Address)
                .ok_or_else(|| not("a plain IPv4 or IPv6 address or CIDR block")),
            "Null" => value::boolean(text).map(Self::Null).ok_or_else(|| not(value::BOOLEAN)),
            _ => Err(invalid!("unknown operator")),
        }
    }

    /// Returns false if `text` does not parse as the operator's type.
    fn matches(&self, text: &str, request: &Request<'_>) -> bool {
        match self {
            Self::Text(pattern) => pattern.matches(text, request),
            Self::TextIgnoringCase(pattern) => pattern.matches_ignoring_case(text, request),
            Self::Arn(pattern) => pattern.matches(text, arn::split(text).as_ref(), request),
            Self::Number(holds, bound) => {
                value::number(text).is_some_and(|number| holds(number.cmp(bound)))
            }
            Self::Date(holds, bound) => {
                value::date(text).is_some_and(|date| holds(date.cmp(bound)))
            }
            Self::Address(network) => text.parse().is_ok_and(|address| network.contains(address)),
            Self::Null(expects_absence) => !expects_absence,
        }
    }
}

fn relation(name: &str) -> Option<Relation> {
    Some(match name {
        "Equals" => Ordering::is_eq,
        "LessThan" => Ordering::is_lt,
        "LessThanEquals" => Ordering::is_le,
        "GreaterThan" => Ordering::is_gt,
        "GreaterThanEquals" => Ordering::is_ge,
        _ => return None,
    })
}
