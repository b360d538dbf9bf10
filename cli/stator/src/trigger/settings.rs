//! Merges the file and the flags of `stator trigger run`.

use anyhow::{Context as _, Result, anyhow};
use jiff::Timestamp;
use serde_json::{Map, Value, json};
use stator_consumer::target::TargetConfig;
use stator_consumer::trigger::Settings;
use stator_kit::task::TaskOwner;
use stator_kit::text;

use crate::config::TriggerSettingsOptions;

const FILE_SIZE_BYTES_MAX: u64 = 1 << 20;

pub(super) async fn read(options: TriggerSettingsOptions, tasks: &TaskOwner) -> Result<Settings> {
    let TriggerSettingsOptions {
        config,
        config_json,
        table,
        url,
        batch_size,
        starting_position,
        filter,
    } = options;
    let (name, json) = match config {
        Some(file) => {
            let name = file.display().to_string();
            let read = move || text::read(&file, FILE_SIZE_BYTES_MAX);
            let contents = tasks.spawn_blocking("read the settings", read).await?;
            let contents = contents.map_err(|problem| anyhow!("{name} {problem}"))?;
            (name, contents)
        }
        None => ("STATOR_TRIGGER_JSON".to_owned(), config_json.unwrap_or_else(|| "{}".to_owned())),
    };
    let mut members: Map<String, Value> = serde_json::from_str(text::trimmed(&json))
        .with_context(|| format!("{name} is not a JSON object"))?;
    let mut set = |member: &str, value: Value| members.insert(member.to_owned(), value);
    if let Some(table) = table {
        set("TableName", json!(table));
        set("EventSourceArn", Value::Null);
    }
    if let Some(url) = url {
        let is_function = TargetConfig::of_url(&url).context("invalid --url")?.is_function();
        let kind = if is_function { "Http" } else { "Files" };
        set("Target", json!({kind: {"Url": url}}));
    }
    if let Some(batch_size) = batch_size {
        set("BatchSize", json!(batch_size));
    }
    if let Some(position) = starting_position {
        let (position, time) = match position.parse::<Timestamp>() {
            Ok(_) => ("AT_TIMESTAMP".to_owned(), json!(position)),
            Err(_) => (position.to_ascii_uppercase().replace('-', "_"), Value::Null),
        };
        set("StartingPosition", json!(position));
        set("StartingPositionTimestamp", time);
    }
    if !filter.is_empty() {
        let filters: Vec<_> = filter.iter().map(|pattern| json!({"Pattern": pattern})).collect();
        set("FilterCriteria", json!({"Filters": filters}));
    }
    Settings::from_json(&Value::Object(members)).context("invalid settings")
}
