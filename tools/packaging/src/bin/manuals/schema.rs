//! Flattens a JSON Schema into a list of fields. Custom resources and chart values both have such a schema.

use serde_json::Value;

use crate::markdown::code;

pub(crate) struct Field {
    /// Such as `spec.racks[].name`. `*` stands for any key of a map.
    pub(crate) path: String,
    /// The type and its constraints, as Markdown.
    pub(crate) type_name: String,
    pub(crate) default: Option<Value>,
    /// Whether the parent must have this field, if the parent is present.
    pub(crate) is_required: bool,
    pub(crate) description: String,
    /// The messages of the CEL rules that validate this field.
    pub(crate) rules: Vec<String>,
}

/// Every field at any depth, sorted by name, each parent before its children.
pub(crate) fn fields(schema: &Value) -> Vec<Field> {
    let mut fields = Vec::new();
    collect(schema, schema, "", &mut fields);
    fields
}

/// The messages of the CEL rules on `node` itself.
pub(crate) fn rules(node: &Value) -> Vec<String> {
    let rules = array(node, "x-kubernetes-validations").iter();
    rules.filter_map(|rule| text(rule, "message").or_else(|| text(rule, "rule"))).collect()
}

pub(crate) fn text(node: &Value, key: &str) -> Option<String> {
    node.get(key)?.as_str().map(str::to_owned)
}

/// A value as a code span: a string without quotes unless it is empty, anything else as JSON.
pub(crate) fn literal(value: &Value) -> String {
    match value {
        Value::String(text) if !text.is_empty() => code(text),
        other => {
            let mut sorted = other.clone();
            sorted.sort_all_objects();
            code(&sorted.to_string())
        }
    }
}

fn collect(root: &Value, node: &Value, path: &str, fields: &mut Vec<Field>) {
    let node = resolve(root, node);
    let properties = node.get("properties").and_then(Value::as_object);
    let mut properties: Vec<_> = properties.into_iter().flatten().collect();
    // The order of a JSON object depends on the features of serde_json.
    properties.sort_by_key(|(name, _)| *name);
    for (name, child) in properties {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        let resolved = resolve(root, child);
        let item_rules = resolved.get("items").map(rules).unwrap_or_default();
        fields.push(Field {
            path: path.clone(),
            type_name: type_name(root, child),
            default: resolved.get("default").cloned(),
            is_required: array(node, "required").iter().any(|required| required == name),
            description: text(child, "description").unwrap_or_default(),
            rules: [rules(resolved), item_rules].concat(),
        });
        collect(root, child, &path, fields);
    }
    for (key, suffix) in [("items", "[]"), ("additionalProperties", ".*")] {
        if let Some(child) = node.get(key) {
            collect(root, child, &format!("{path}{suffix}"), fields);
        }
    }
}

/// Follows a `$ref`, also one that stands first in an `allOf`.
fn resolve<'a>(root: &'a Value, node: &'a Value) -> &'a Value {
    let reference = node.get("$ref").or_else(|| node.pointer("/allOf/0/$ref"));
    let target = reference.and_then(|reference| reference.as_str()?.strip_prefix('#'));
    target.and_then(|pointer| root.pointer(pointer)).unwrap_or(node)
}

fn type_name(root: &Value, node: &Value) -> String {
    let node = resolve(root, node);
    let choices = array(node, "enum");
    if !choices.is_empty() {
        return choices.iter().map(literal).collect::<Vec<_>>().join(" or ");
    }
    let map_values = node.get("additionalProperties").filter(|values| values.is_object());
    let name = match (node.get("items"), map_values) {
        (Some(items), _) => format!("list of {}", type_name(root, items)),
        (None, Some(values)) => format!("map of {}", type_name(root, values)),
        (None, None) => text(node, "type").unwrap_or_else(|| {
            let names = array(node, "type").iter().filter_map(Value::as_str);
            names.collect::<Vec<_>>().join(" or ")
        }),
    };
    let bounds = [
        range(node, "minimum", "maximum", ""),
        range(node, "minLength", "maxLength", "length "),
        range(node, "minItems", "maxItems", "entries: "),
    ];
    std::iter::once(name).chain(bounds.into_iter().flatten()).collect::<Vec<_>>().join(", ")
}

fn range(node: &Value, least: &str, most: &str, label: &str) -> Option<String> {
    let bound = |key| node.get(key).and_then(Value::as_f64);
    match (bound(least), bound(most)) {
        (Some(least), Some(most)) => Some(format!("{label}{least} to {most}")),
        (Some(least), None) => Some(format!("{label}at least {least}")),
        (None, Some(most)) => Some(format!("{label}at most {most}")),
        (None, None) => None,
    }
}

fn array<'a>(node: &'a Value, key: &str) -> &'a [Value] {
    node.get(key).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}
