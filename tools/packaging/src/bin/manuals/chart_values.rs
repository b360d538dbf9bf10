//! The page of all values of the Helm chart.
//!
//! `values.schema.json` says which values exist, and `values.yaml` has their defaults. The schema has those that a template adds.
//! A value's description is its comment in `values.yaml`, or else its description in the schema, or else that of the field of
//! the custom resource which it sets.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::crds::Resource;
use crate::markdown::{code, head, table};
use crate::schema::{self, Field};

/// The values that are the `spec` of a custom resource, and its kind.
const SPECS: [(&str, &str); 2] =
    [("storageCluster.", "StorageCluster"), ("daxCluster.spec.", "DaxCluster")];

/// Fails if a value has no description.
pub(crate) fn page(chart: &Path, resources: &[Resource]) -> Result<String> {
    let read = |name| {
        let path = chart.join(name);
        std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    };
    let values = read("values.yaml")?;
    let (defaults, comments) = (stator_yaml::from_str(&values)?, comments(&values));
    let fields = schema::fields(&serde_json::from_str(&read("values.schema.json")?)?);
    let mut rows = Vec::new();
    for field in &fields {
        let Field { path, type_name, description, .. } = field;
        let in_resource = resource_field(path, resources);
        let candidates =
            [comments.get(path), Some(description), in_resource.map(|field| &field.description)];
        let description = candidates.into_iter().flatten().find(|text| !text.is_empty());
        let is_group = fields.iter().any(|other| other.path.starts_with(&format!("{path}.")));
        ensure!(is_group || description.is_some(), "describe {path} by a comment in values.yaml");
        let Some(description) = description else { continue };
        let default = default(path, &defaults).or(field.default.as_ref());
        let default = default.or_else(|| in_resource?.default.as_ref());
        let default = default.filter(|_| !is_group).map(schema::literal).unwrap_or_default();
        rows.push([code(path), type_name.clone(), default, description.clone()]);
    }
    Ok(format!(
        "{}Set these with `helm install --set` or `--values`.\n\
         The chart refuses a value that is not listed here.\n\
         `storageCluster` and `daxCluster.spec` take fields of the [custom resources](crds.md).\n{}",
        head("Chart values", "charts/stator/values.yaml and values.schema.json"),
        table(["value", "type", "default", "description"], rows),
    ))
}

fn default<'a>(path: &str, defaults: &'a Value) -> Option<&'a Value> {
    path.split('.').try_fold(defaults, |value, key| value.get(key))
}

fn resource_field<'a>(path: &str, resources: &'a [Resource]) -> Option<&'a Field> {
    SPECS.iter().find_map(|(prefix, kind)| {
        let path = format!("spec.{}", path.strip_prefix(prefix)?);
        let resource = resources.iter().find(|resource| resource.kind == *kind)?;
        resource.fields.iter().find(|field| field.path == path)
    })
}

/// The comment directly above each key, by the key's path. A key that is commented out counts too, but not what is nested in it.
fn comments(values: &str) -> BTreeMap<String, String> {
    let mut comments = BTreeMap::new();
    let mut parents: Vec<(usize, &str)> = Vec::new();
    let mut pending = Vec::new();
    for line in values.lines() {
        let text = line.trim_start();
        let indent = line.len() - text.len();
        let comment = text.strip_prefix("# ");
        match (key(comment.unwrap_or(text)), comment) {
            (Some(key), _) => {
                parents.retain(|(outer, _)| *outer < indent);
                parents.push((indent, key));
                let path: Vec<_> = parents.iter().map(|(_, key)| *key).collect();
                comments.insert(path.join("."), std::mem::take(&mut pending).join(" "));
            }
            (None, Some(comment)) if !comment.starts_with(' ') => pending.push(comment),
            (None, _) => pending.clear(),
        }
    }
    comments
}

/// The key that a line begins with. Keys are in camelCase, which tells them from a comment such as "Default: none".
fn key(line: &str) -> Option<&str> {
    let (key, _) = line.split_once(':')?;
    let is_key = key.starts_with(char::is_lowercase) && key.chars().all(char::is_alphanumeric);
    is_key.then_some(key)
}
