//! The declared routes. They name their keys, because the gateway may not describe a table.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use stator_kit::text::{self, Syntax};
use stator_model::table::is_table_name;

use crate::etag::VERSION;
use crate::items::ATTRIBUTES_MAX;

/// What a gateway serves, and to whom.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Config {
    pub(crate) role_arn: String,
    #[serde(default)]
    pub(crate) allowed_origins: Vec<String>,
    pub(crate) routes: Vec<Route>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Route {
    pub(crate) path: String,
    pub(crate) table: String,
    pub(crate) index: Option<String>,
    /// The partition key, and the sort key if there is one.
    pub(crate) key: Vec<String>,
    pub(crate) methods: Vec<Method>,
    #[serde(default)]
    pub(crate) types: BTreeMap<String, AttributeType>,
    /// The only attributes beside the key that the route reads and writes. `None` for all.
    #[serde(default, deserialize_with = "listed_attributes")]
    pub(crate) attributes: Option<Vec<String>>,
}

/// Refuses null, which YAML gives for a list whose last entry is commented out. Taking it for absent would show all attributes.
fn listed_attributes<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Vec<String>>, D::Error> {
    const BLANK: &str = "attributes has no value: write [] to show only the key, or remove it to show all attributes";
    Option::deserialize(from)?.map(Some).ok_or_else(|| D::Error::custom(BLANK))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Method {
    Get,
    Put,
    Patch,
    Delete,
}

/// The types of DynamoDB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum AttributeType {
    S,
    N,
    B,
    Ss,
    Ns,
    Bs,
    Bool,
    L,
    M,
}

impl Config {
    /// Parses YAML or JSON.
    ///
    /// # Errors
    /// The text has a mistake, which the message names.
    pub fn parse(text: &str) -> Result<Self> {
        let config: Self =
            stator_yaml::from_str(text).map_err(|error| {
                match text::likely_cause(text, Syntax::Yaml) {
                    Some(cause) => anyhow!("{error}; {cause}"),
                    None => error.into(),
                }
            })?;
        let Self { role_arn, allowed_origins, routes } = &config;
        ensure!(
            role_arn.starts_with("arn:") && role_arn.contains(":role/"),
            "roleArn must be like arn:aws:iam::000000000000:role/NAME"
        );
        if let Some(origin) = allowed_origins.iter().find(|origin| !is_origin(origin)) {
            bail!(
                "allowedOrigins: {origin:?} must be *, or like https://example.com:8443, in lower case and without a path or a final slash"
            );
        }
        ensure!(!routes.is_empty(), "routes is empty");
        for (at, route) in routes.iter().enumerate() {
            route.check().with_context(|| format!("the route {:?}", route.path))?;
            if let Some(other) =
                routes.iter().take(at).find(|other| other.hides(route) || route.hides(other))
            {
                bail!(
                    "the paths {} and {} overlap: a part of one could be a key of the other",
                    other.path,
                    route.path
                );
            }
        }
        Ok(config)
    }
}

impl Route {
    /// Returns the type of a key attribute.
    pub(crate) fn key_type(&self, name: &str) -> AttributeType {
        self.types.get(name).copied().unwrap_or(AttributeType::S)
    }

    /// Returns the listed attributes that are not part of the key. `None` if the route has all attributes.
    pub(crate) fn listed(&self) -> Option<impl Iterator<Item = &str>> {
        let others = self.attributes.as_ref()?.iter().filter(|name| !self.key.contains(name));
        Some(others.map(String::as_str))
    }

    /// Returns the attributes that callers see. `None` for all.
    pub(crate) fn shown(&self) -> Option<impl Iterator<Item = &str>> {
        Some(self.key.iter().map(String::as_str).chain(self.listed()?))
    }

    pub(crate) fn shows(&self, name: &str) -> bool {
        self.shown().is_none_or(|mut names| names.any(|it| it == name))
    }

    /// Whether callers may see stored items.
    pub(crate) fn is_readable(&self) -> bool {
        self.methods.contains(&Method::Get)
    }

    /// Whether a partition key alone is a query. In a table without a sort key it names an item.
    pub(crate) fn has_query(&self) -> bool {
        self.is_readable() && (self.index.is_some() || self.key.len() == 2)
    }

    /// Returns the methods on single items. The keys of an index are not unique, so it has none.
    pub(crate) fn item_methods(&self) -> &[Method] {
        if self.index.is_some() { &[] } else { &self.methods }
    }

    /// Returns the name of a key attribute's path parameter. That is the attribute's own name if a template can have it.
    pub(crate) fn parameter(&self, at: usize) -> String {
        self.key
            .get(at)
            .filter(|_| self.key.iter().all(|name| is_word(name)))
            .cloned()
            .unwrap_or_else(|| format!("key{}", at + 1))
    }

    /// Returns the path with parameters for the first `count` key attributes.
    pub(crate) fn template(&self, count: usize) -> String {
        (0..count).fold(self.path.clone(), |path, at| format!("{path}/{{{}}}", self.parameter(at)))
    }

    fn hides(&self, other: &Self) -> bool {
        format!("{}/", other.path).starts_with(&format!("{}/", self.path))
    }

    fn check(&self) -> Result<()> {
        let Self { path, table, index, key, methods, types, attributes } = self;
        let is_segment =
            |text: &str| is_word(&text.replace('.', "-")) && !matches!(text, "." | "..");
        ensure!(
            path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_segment)),
            "path must be like /orders or /v1/orders, of letters, digits, '.', '-' and '_'; the gateway appends the key"
        );
        ensure!(is_table_name(table), "table is not the name of a table");
        ensure!(index.as_deref().is_none_or(is_table_name), "index is not the name of an index");
        ensure!(
            matches!(key.len(), 1 | 2)
                && key.first() != key.get(1)
                && !key.contains(&String::new()),
            "key must list the partition key, and the sort key if there is one"
        );
        for name in key {
            ensure!(
                matches!(
                    self.key_type(name),
                    AttributeType::S | AttributeType::N | AttributeType::B
                ),
                "the key {name:?} must have the type S, N or B"
            );
        }
        ensure!(
            key.iter()
                .chain(types.keys())
                .chain(attributes.iter().flatten())
                .all(|name| name != VERSION),
            "the gateway needs the attribute {VERSION} for itself"
        );
        if let Some(names) = attributes {
            ensure!(names.iter().all(|name| !name.is_empty()), "attributes has an empty name");
            let distinct = BTreeSet::from_iter(names);
            ensure!(
                distinct.len() == names.len() && names.len() < ATTRIBUTES_MAX,
                "attributes must list fewer than {ATTRIBUTES_MAX} different names"
            );
        }
        if let Some(name) = types.keys().find(|name| !self.shows(name)) {
            bail!("types has {name:?}, which attributes does not list");
        }
        ensure!(!methods.is_empty(), "methods is empty");
        ensure!(
            methods.iter().all(|one| methods.iter().filter(|other| *other == one).count() == 1),
            "methods has a method twice"
        );
        ensure!(index.is_none() || *methods == [Method::Get], "an index has only the method GET");
        Ok(())
    }
}

fn is_word(text: &str) -> bool {
    !text.is_empty()
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

fn is_origin(text: &str) -> bool {
    let is_plain = |part: &str| {
        !part.is_empty()
            && part
                .bytes()
                .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9') || b".-_:[]".contains(&byte))
    };
    text == "*"
        || text.split_once("://").is_some_and(|(scheme, host)| is_plain(scheme) && is_plain(host))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "roleArn: arn:aws:iam::1:role/r\nallowedOrigins: ['http://a:1']\nroutes:\n\
        - {path: /a, table: abc, key: [p, s], methods: [GET, PUT], types: {s: N}}\n\
        - {path: /ab, table: abc, index: idx, key: ['x}'], methods: [GET]}";

    #[test]
    fn a_mistake_is_refused_with_its_cause() {
        let routes = Config::parse(GOOD).unwrap().routes;
        assert_eq!([routes[0].template(2), routes[1].template(1)], ["/a/{p}/{s}", "/ab/{key1}"]);
        for (right, wrong, cause) in [
            ("/ab", "/a/b", "overlap"),
            ("/ab", "/a", "overlap"),
            ("/ab", "'/b/{id}'", "appends the key"),
            ("a:1", "a:1/", "final slash"),
            ("[GET]", "[PUT]", "only the method GET"),
            ("GET, PUT", "GET, GET", "twice"),
            ("GET, PUT", "POST", "unknown variant `POST`"),
            (", methods: [GET]", "", "missing field `methods`"),
            ("s: N", "s: SS", "S, N or B"),
            ("[p, s]", "[p, p]", "key must list"),
            ("/ab", "/v1.0/..", "path must be"),
            ("types:", "attributes: [a, a], types:", "different names"),
            ("types: {", "attributes: [a], types: {b: S, ", "does not list"),
            ("types:", "attributes: [''], types:", "an empty name"),
            ("types:", "attributes: , types:", "attributes has no value"),
            ("types:", "attributes: null, types:", "attributes has no value"),
            ("types", "typs", "unknown field `typs`"),
        ] {
            let error = format!("{:#}", Config::parse(&GOOD.replace(right, wrong)).unwrap_err());
            assert!(error.contains(cause), "{wrong}: {error}");
        }
    }
}
