//! Merges the file and the flags of `stator trigger run`.

use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::{Map, Value, json};
use stator_consumer::target::TargetConfig;
use stator_consumer::trigger::{Settings, parse_time, properties_of};
use stator_kit::task::TaskOwner;
use stator_kit::text::{self, Syntax};

use crate::config::TriggerSettingsOptions;

const FILE_SIZE_BYTES_MAX: u64 = 1 << 20;

pub(super) async fn read(options: TriggerSettingsOptions, tasks: &TaskOwner) -> Result<Settings> {
    let TriggerSettingsOptions {
        config,
        config_json,
        table,
        url,
        parquet,
        retire_after_seconds,
        batch_size,
        starting_position,
        filter,
    } = options;
    let (name, json) = match config {
        Some(file) => (file.display().to_string(), read_file(file, tasks).await?),
        None => ("STATOR_TRIGGER_JSON".to_owned(), config_json.unwrap_or_else(|| "{}".to_owned())),
    };
    let members: Map<String, Value> =
        serde_json::from_str(text::trimmed(&json)).map_err(|error| {
            let cause =
                text::likely_cause(&json, Syntax::Json).unwrap_or_else(|| error.to_string());
            anyhow!("{name} is not a JSON object: {cause}")
        })?;
    let mut members = properties_of(members);
    let mut set = |member: &str, value: Value| members.insert(member.to_owned(), value);
    if let Some(table) = table {
        set("TableName", json!(table));
        set("EventSourceArn", Value::Null);
    }
    if let Some(url) = url {
        let target = TargetConfig::of_url(&url).context("invalid --url")?;
        ensure!(
            !parquet || matches!(target, TargetConfig::Files(_)),
            "--parquet needs a --url with s3://, gs://, az:// or file://"
        );
        let config = if parquet {
            json!({"Url": url, "Format": "PARQUET", "RetireAfterSeconds": retire_after_seconds})
        } else if target.is_kinesis() {
            json!({"Stream": url})
        } else {
            json!({"Url": url})
        };
        set("Target", json!({target.kind(): config}));
    }
    if let Some(batch_size) = batch_size {
        set("BatchSize", json!(batch_size));
    }
    if let Some(position) = starting_position {
        let (position, time) = match parse_time(&position) {
            Some(_) => ("AT_TIMESTAMP".to_owned(), json!(position)),
            None => (position.to_ascii_uppercase().replace('-', "_"), Value::Null),
        };
        set("StartingPosition", json!(position));
        set("StartingPositionTimestamp", time);
    }
    if !filter.is_empty() {
        let mut filters = Vec::new();
        for value in filter {
            filters.extend(filters_of(value, tasks).await?);
        }
        set("FilterCriteria", json!({"Filters": filters}));
    }
    Settings::from_json(&members).context("invalid settings")
}

/// Returns the entries of `FilterCriteria.Filters` for one `--filter`.
async fn filters_of(value: String, tasks: &TaskOwner) -> Result<Vec<Value>> {
    let json = match value.strip_prefix("file://") {
        Some(path) => read_file(path.into(), tasks).await?,
        None => {
            ensure!(value.contains('{'), "--filter takes JSON, or file://PATH for a file");
            value
        }
    };
    let members: Map<String, Value> =
        serde_json::from_str(text::trimmed(&json)).unwrap_or_default();
    Ok(match (members.len(), members.get("Filters"), members.get("Pattern")) {
        (1, Some(Value::Array(filters)), _) => filters.clone(),
        (1, _, Some(Value::String(_))) => vec![Value::Object(members)],
        _ => vec![json!({"Pattern": text::trimmed(&json)})],
    })
}

async fn read_file(file: PathBuf, tasks: &TaskOwner) -> Result<String> {
    let name = file.display().to_string();
    let read = move || text::read(&file, FILE_SIZE_BYTES_MAX);
    let contents = tasks.spawn_blocking("read the settings", read).await?;
    contents.map_err(|problem| anyhow!("{name} {problem}"))
}
