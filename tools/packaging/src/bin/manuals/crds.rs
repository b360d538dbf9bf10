//! The page of all fields of the custom resources, from the definitions that `crdgen` writes.

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::markdown::{code, head, paragraph, sentence, table};
use crate::schema::{self, Field};

pub(crate) struct Resource {
    pub(crate) kind: String,
    pub(crate) fields: Vec<Field>,
    api_version: String,
    description: String,
    /// The messages of the CEL rules on the whole object.
    rules: Vec<String>,
}

pub(crate) fn resources() -> Result<Vec<Resource>> {
    let manifests = stator_operator::crd::manifests()?;
    let parse = |(name, text): &(String, String)| {
        resource(&stator_yaml::from_str(text)?).with_context(|| format!("{name} is incomplete"))
    };
    manifests.iter().map(parse).collect()
}

pub(crate) fn page(resources: &[Resource]) -> String {
    let mut page = head("Custom resources", "operator/resources/src/crd");
    page.push_str(
        "A required field is required only if its parent is present.\n\
         `[]` stands for each entry of a list.\n\
         `kubectl explain KIND.FIELD` prints the same descriptions.\n\n",
    );
    for Resource { kind, .. } in resources {
        page.push_str(&format!("- [{kind}](#{})\n", kind.to_lowercase()));
    }
    page.extend(resources.iter().map(section));
    page
}

fn resource(definition: &Value) -> Option<Resource> {
    let spec = definition.get("spec")?;
    let version = spec.pointer("/versions/0")?;
    let root = version.pointer("/schema/openAPIV3Schema")?;
    let group = schema::text(spec, "group")?;
    Some(Resource {
        kind: schema::text(spec.get("names")?, "kind")?,
        fields: schema::fields(root),
        api_version: format!("{group}/{}", schema::text(version, "name")?),
        description: schema::text(root, "description")?,
        rules: schema::rules(root),
    })
}

fn section(resource: &Resource) -> String {
    let Resource { kind, fields, api_version, description, rules } = resource;
    let description = paragraph(&described(description, rules));
    let columns = ["field", "type", "default", "required", "description"];
    let (status, spec): (Vec<_>, Vec<_>) =
        fields.iter().partition(|field| field.path.starts_with("status"));
    format!(
        "\n## {kind}\n\n{description}\nIts `apiVersion` is `{api_version}`.\n{}\n### {kind} status\n{}",
        table(columns, spec.into_iter().map(row)),
        table(columns, status.into_iter().map(row)),
    )
}

fn row(field: &Field) -> [String; 5] {
    [
        code(&field.path),
        field.type_name.clone(),
        field.default.as_ref().map(schema::literal).unwrap_or_default(),
        if field.is_required { "yes" } else { "" }.to_owned(),
        described(&field.description, &field.rules),
    ]
}

fn described(description: &str, rules: &[String]) -> String {
    if rules.is_empty() {
        return description.to_owned();
    }
    format!("{description} Validation: {}", sentence(&rules.join("; ")))
}
