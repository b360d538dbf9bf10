//! Lambda's event filtering, which uses the patterns of EventBridge.

mod matcher;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use tracing::warn;

use self::matcher::Matcher;

const RECORD_MEMBERS: [&str; 8] = [
    "awsRegion",
    "dynamodb",
    "eventID",
    "eventName",
    "eventSource",
    "eventSourceARN",
    "eventVersion",
    "userIdentity",
];

/// Passes a record that matches any pattern.
#[derive(Debug)]
pub(super) struct Filter(Vec<Pattern>);

/// Matches if all its clauses do.
#[derive(Debug)]
struct Pattern(Vec<Clause>);

#[derive(Debug)]
enum Clause {
    Nested(String, Pattern),
    AnyValue(String, Vec<Matcher>),
    Or(Vec<Pattern>),
}

impl Filter {
    pub(super) fn parse<'a>(patterns: impl Iterator<Item = &'a str>) -> Result<Self> {
        let parse = |(index, text): (usize, &str)| {
            let json = serde_json::from_str(text).context("it is not JSON");
            let pattern = json.and_then(|json: Value| {
                unknown_members(&json).for_each(|member| {
                    warn!("filter {} names `{member}`, which no record has", index + 1);
                });
                Pattern::parse(&json)
            });
            pattern.with_context(|| {
                format!("invalid filter pattern definition in filter {}", index + 1)
            })
        };
        patterns.enumerate().map(parse).collect::<Result<_>>().map(Self)
    }

    /// Without patterns, a trigger does not filter.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn matches(&self, record: &Value) -> bool {
        self.0.iter().any(|pattern| pattern.matches(Some(record)))
    }
}

/// Lambda accepts such a pattern too, but it is usually a typo that filters out every record.
fn unknown_members(pattern: &Value) -> impl Iterator<Item = &String> {
    let names = pattern.as_object().into_iter().flat_map(|members| members.keys());
    names.filter(|name| *name != "$or" && !RECORD_MEMBERS.contains(&name.as_str()))
}

impl Pattern {
    fn parse(json: &Value) -> Result<Self> {
        let members = json.as_object().context("a pattern must be an object")?;
        ensure!(!members.is_empty(), "an object must not be empty");
        let clause = |(name, json): (&String, &Value)| {
            Clause::parse(name, json).with_context(|| format!("`{name}`"))
        };
        members.iter().map(clause).collect::<Result<_>>().map(Self)
    }

    /// `value` is `None` where the record lacks the member.
    fn matches(&self, value: Option<&Value>) -> bool {
        // All clauses must hold for the same element of a list.
        if let Some(Value::Array(elements)) = value
            && !elements.is_empty()
        {
            return elements.iter().any(|element| self.matches(Some(element)));
        }
        let get = |name: &str| value.and_then(|value| member(value, name));
        self.0.iter().all(|clause| match clause {
            Clause::Nested(name, pattern) => pattern.matches(get(name)),
            Clause::AnyValue(name, matchers) => {
                matchers.iter().any(|matcher| matcher.matches(get(name)))
            }
            Clause::Or(patterns) => patterns.iter().any(|pattern| pattern.matches(value)),
        })
    }
}

impl Clause {
    fn parse(name: &str, json: &Value) -> Result<Self> {
        Ok(match json {
            Value::Array(list) if list.is_empty() => bail!("a list must not be empty"),
            Value::Array(list) if name == "$or" => {
                Self::Or(list.iter().map(Pattern::parse).collect::<Result<_>>()?)
            }
            Value::Array(list) => {
                let matchers = list.iter().map(Matcher::parse).collect::<Result<_>>()?;
                Self::AnyValue(name.to_owned(), matchers)
            }
            Value::Object(_) => Self::Nested(name.to_owned(), Pattern::parse(json)?),
            _ => bail!("a value must be in a list"),
        })
    }
}

/// As in EventBridge, `a.b` also names the member `b` of `a`.
fn member<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    value.get(name).or_else(|| {
        name.match_indices('.')
            .find_map(|(at, _)| member(value.get(name.get(..at)?)?, name.get(at + 1..)?))
    })
}

#[cfg(test)]
mod tests;
