//! Translates a `Trigger` into the command `stator trigger run` and its JSON.

use jiff::Timestamp;
use serde_json::{Map, Value, json};

use super::{Duty, Workload, cluster_variables, secret_folder};
use crate::{
    crd::{StorageCluster, Trigger},
    names::WorkerNames,
    plan::worker::{Delivery, SecretUse},
};

/// The fields of the spec that are not part of the event source mapping.
const OWN_FIELDS: [&str; 6] =
    ["table", "paused", "replayFrom", "workers", "resources", "scheduling"];

/// The Secrets that the spec names.
pub fn secrets(trigger: &Trigger) -> Vec<SecretUse> {
    let mut secrets = Vec::new();
    translate(json!(trigger.spec), "spec", &mut secrets);
    secrets
}

/// Returns the workload that delivers the changes of the table `table_name` in `cluster`.
pub fn workload(trigger: &Trigger, table_name: &str, cluster: &StorageCluster) -> Workload {
    let spec = &trigger.spec;
    let mut fields = json!(spec);
    if let Value::Object(fields) = &mut fields {
        fields.retain(|name, _| !OWN_FIELDS.contains(&name.as_str()));
        fields.insert("tableName".to_owned(), json!(table_name));
        let start = spec.starting_position_timestamp.as_deref();
        if let Some(start) = start.and_then(|text| text.parse::<Timestamp>().ok()) {
            fields.insert("startingPositionTimestamp".to_owned(), json!(start.as_second()));
        }
    }
    let mut secrets = Vec::new();
    let mut variables = cluster_variables(cluster);
    variables.push(("STATOR_TRIGGER_JSON", translate(fields, "spec", &mut secrets).to_string()));
    let mut args = vec![
        "trigger".to_owned(),
        "run".to_owned(),
        WorkerNames::of_trigger(trigger).qualified(),
        format!("--paused={}", spec.paused),
    ];
    args.extend(spec.replay_from.iter().map(|time| format!("--replay-from={time}")));
    Workload {
        duty: Duty::Consumer,
        replicas: spec.workers,
        args,
        variables,
        secrets,
        resources: spec.resources.clone(),
        scheduling: spec.scheduling.clone(),
    }
}

/// Capitalises all field names. A field `xSecretName` becomes `XDir`, the folder of that Secret.
fn translate(value: Value, path: &str, secrets: &mut Vec<SecretUse>) -> Value {
    let fields = match value {
        Value::Object(fields) => fields,
        Value::Array(items) => {
            return items.into_iter().map(|item| translate(item, path, secrets)).collect();
        }
        other => return other,
    };
    let mut translated = Map::new();
    for (name, value) in fields {
        let field = format!("{path}.{name}");
        let (Some(purpose), Some(secret)) = (name.strip_suffix("SecretName"), value.as_str())
        else {
            translated.insert(capitalised(&name), translate(value, &field, secrets));
            continue;
        };
        let of = if path.starts_with("spec.target") { "target" } else { "on-failure" };
        let volume = format!("{of}-{purpose}");
        translated.insert(format!("{}Dir", capitalised(purpose)), json!(secret_folder(&volume)));
        let members: &[&str] = match purpose {
            "tls" => &["ca.crt"],
            "credentials" if path.ends_with(".kafka") => &["username", "password"],
            "credentials" if path.ends_with(".kinesis") || path.ends_with(".firehose") => {
                &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]
            }
            _ => &[],
        };
        let delivery = Delivery::Volume(volume);
        secrets.push(SecretUse { field, name: secret.to_owned(), members, delivery });
    }
    Value::Object(translated)
}

fn capitalised(name: &str) -> String {
    let mut letters = name.chars();
    letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect()
}
