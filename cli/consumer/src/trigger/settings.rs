//! A trigger's settings: Lambda's CreateEventSourceMapping request, with its defaults and limits.

mod mapping;

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp, civil};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use self::mapping::Sorted;
pub use self::mapping::properties_of;
use super::filter::Filter;
use super::window::STATE_BYTES_MAX;
use crate::reader::{Fingerprint, Start};
use crate::target::{TargetConfig, fingerprint};

/// Lambda's limit for the event of a synchronous call.
const PAYLOAD_BYTES_MAX: usize = 6 << 20;
/// For the members of an event beside its records and its state.
const ENVELOPE_BYTES: usize = 2048;
const FILTERS_MAX: usize = 5;
const PATTERN_CHARS_MAX: usize = 4096;

/// The checked settings of a trigger, with defaults filled in.
#[derive(Debug)]
pub struct Settings {
    /// The name of the table whose changes are delivered.
    pub table: String,
    /// `None` means the table's latest stream.
    pub stream_arn: Option<String>,
    /// Where the trigger begins if it has no checkpoints. `None` means the default, [`Start::Latest`].
    pub start: Option<Start>,
    /// Whether a worker resumes or pauses the trigger at its start. `None` leaves the trigger as it is.
    pub enabled: Option<bool>,
    pub(super) function_name: Option<String>,
    /// Whether the settings have `FunctionName`, not just `FunctionArn`. Only then may workers have different URLs.
    is_handler_named: bool,
    pub(super) target: TargetConfig,
    pub(super) on_failure: Option<TargetConfig>,
    pub(super) filter: Arc<Filter>,
    pub(super) rules: Rules,
    without_effect: Vec<String>,
}

/// The settings that the schedule of a shard follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rules {
    pub(super) batch_size: usize,
    pub(super) batch_window: Duration,
    /// `ParallelizationFactor`.
    pub(super) lanes: usize,
    pub(super) retries_max: Option<u64>,
    pub(super) bisects: bool,
    pub(super) reports_item_failures: bool,
    pub(super) age_seconds_max: Option<i64>,
    pub(super) window_seconds: Option<i64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Request {
    table_name: Option<String>,
    event_source_arn: Option<String>,
    function_name: Option<String>,
    target: Option<TargetConfig>,
    enabled: Option<bool>,
    starting_position: Option<StartingPosition>,
    starting_position_timestamp: Option<Value>,
    batch_size: Option<i64>,
    maximum_batching_window_in_seconds: Option<i64>,
    filter_criteria: Option<FilterCriteria>,
    parallelization_factor: Option<i64>,
    maximum_retry_attempts: Option<i64>,
    bisect_batch_on_function_error: Option<bool>,
    function_response_types: Option<Vec<ResponseType>>,
    maximum_record_age_in_seconds: Option<i64>,
    tumbling_window_in_seconds: Option<i64>,
    destination_config: Option<DestinationConfig>,
    #[serde(flatten)]
    unknown: Map<String, Value>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum StartingPosition {
    TrimHorizon,
    Latest,
    AtTimestamp,
}

#[derive(Deserialize)]
enum ResponseType {
    ReportBatchItemFailures,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct FilterCriteria {
    #[serde(default)]
    filters: Vec<FilterEntry>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct FilterEntry {
    pattern: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct DestinationConfig {
    on_failure: Option<Map<String, Value>>,
    on_success: Option<Map<String, Value>>,
}

impl Settings {
    /// # Errors
    /// The message names the members that are unknown, missing or invalid.
    pub fn from_json(members: &Map<String, Value>) -> Result<Self> {
        let Sorted { request, without_effect, mut problems } = mapping::sort(members);
        let Some(request) = noted(read::<Request>(&request.into()), &mut problems) else {
            bail!(problems.join("; "));
        };
        if members.get("FilterCriteria").is_some_and(Value::is_null) {
            problems
                .push("FilterCriteria has no value: remove it to deliver all records".to_owned());
        }
        problems.extend(request.unknown.keys().map(|name| format!("unknown field `{name}`")));
        let target = request.target.clone().context(
            r#"Target is missing: for a handler, write "Target": {"Http": {"Url": "http://…"}}"#,
        );
        let target = noted(target, &mut problems);
        let parts = (
            noted(request.table(), &mut problems),
            noted(request.start(), &mut problems),
            target.as_ref().and_then(|target| noted(request.rules(target), &mut problems)),
            noted(request.filter().context("FilterCriteria"), &mut problems),
            noted(request.on_failure().context("DestinationConfig"), &mut problems),
            target.filter(|_| problems.is_empty()),
        );
        let (Some(table), Some(start), Some(rules), Some(filter), Some(on_failure), Some(target)) =
            parts
        else {
            bail!(problems.join("; "));
        };
        ensure!(
            on_failure.as_ref().and_then(TargetConfig::parquet).is_none(),
            "DestinationConfig cannot have the Format PARQUET"
        );
        let keeps_all =
            filter.is_empty() && rules.retries_max.is_none() && rules.age_seconds_max.is_none();
        ensure!(
            keeps_all || target.parquet().is_none(),
            "PARQUET needs every change, so it excludes FilterCriteria, MaximumRetryAttempts and MaximumRecordAgeInSeconds"
        );
        Ok(Self {
            table,
            start,
            rules,
            filter: Arc::new(filter),
            on_failure,
            target,
            stream_arn: request.event_source_arn,
            enabled: request.enabled,
            function_name: request.function_name,
            is_handler_named: members.contains_key("FunctionName"),
            without_effect,
        })
    }

    /// Describes the settings that are accepted, but do nothing for `table`, which is given as DescribeTable shows it.
    #[must_use]
    pub fn warnings(&self, table: &Value) -> Vec<String> {
        let mut warnings = self.filter.warnings(table);
        let view = table.pointer("/StreamSpecification/StreamViewType").and_then(Value::as_str);
        if self.target.is_kinesis() && view.is_some_and(|view| view != "NEW_AND_OLD_IMAGES") {
            let text = "DynamoDB's records in Kinesis have both images, but the table's stream is not NEW_AND_OLD_IMAGES";
            warnings.push(text.to_owned());
        }
        if !self.without_effect.is_empty() {
            warnings
                .push(format!("these settings have no effect: {}", self.without_effect.join(", ")));
        }
        warnings
    }

    /// Returns the settings that decide which records arrive where. Workers may differ in the others.
    ///
    /// `FunctionName` identifies a handler instead of its URL, so that each worker can have its own instance.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        let Self { function_name, target, on_failure, filter, rules, .. } = self;
        let function =
            function_name.as_ref().filter(|_| self.is_handler_named && target.is_function());
        let settings = [
            ("Target", function.map_or_else(|| target.address(), |name| json!(name))),
            ("FilterCriteria", json!(filter.patterns())),
            ("DestinationConfig", json!(on_failure.as_ref().map(TargetConfig::address))),
            ("MaximumRetryAttempts", json!(rules.retries_max)),
            ("MaximumRecordAgeInSeconds", json!(rules.age_seconds_max)),
            ("FunctionResponseTypes", json!(rules.reports_item_failures)),
            ("TumblingWindowInSeconds", json!(rules.window_seconds)),
        ];
        let hashed =
            settings.map(|(name, it)| (name.to_owned(), fingerprint([it.to_string().as_bytes()])));
        Fingerprint(hashed.into())
    }

    /// Whether the target marks the deletions of expired items, and so needs [`crate::target::Source::ttl_attribute`].
    #[must_use]
    pub fn marks_expiries(&self) -> bool {
        matches!(self.target, TargetConfig::Files(_)) && self.target.parquet().is_none()
    }
}

impl Rules {
    /// For the records of one event.
    pub(super) fn batch_bytes_max(&self) -> usize {
        let state_bytes = if self.window_seconds.is_some() { STATE_BYTES_MAX } else { 0 };
        PAYLOAD_BYTES_MAX - ENVELOPE_BYTES - state_bytes
    }
}

impl Request {
    fn table(&self) -> Result<String> {
        let Some(arn) = &self.event_source_arn else {
            return self.table_name.clone().context("TableName or EventSourceArn is missing");
        };
        let parts: Vec<&str> = arn.splitn(6, ':').collect();
        let table = match parts.as_slice() {
            ["arn", _, "dynamodb", _, _, resource] => resource.strip_prefix("table/"),
            _ => None,
        };
        let (table, _) = table
            .and_then(|rest| rest.split_once("/stream/"))
            .context("EventSourceArn is not the ARN of a DynamoDB stream")?;
        ensure!(
            self.table_name.as_ref().is_none_or(|name| name == table),
            "TableName and EventSourceArn name different tables"
        );
        Ok(table.to_owned())
    }

    fn start(&self) -> Result<Option<Start>> {
        Ok(Some(match (self.starting_position, &self.starting_position_timestamp) {
            (None, None) => return Ok(None),
            (Some(StartingPosition::Latest), None) => Start::Latest,
            (Some(StartingPosition::TrimHorizon), None) => Start::TrimHorizon,
            (Some(StartingPosition::AtTimestamp), Some(time)) => Start::At(timestamp(time).context(
                "StartingPositionTimestamp must be seconds since 1970, or a time such as 2026-05-01T12:00:00Z",
            )?),
            _ => bail!("StartingPosition AT_TIMESTAMP and StartingPositionTimestamp need each other"),
        }))
    }

    fn rules(&self, target: &TargetConfig) -> Result<Rules> {
        // Each batch becomes a file, and query engines are slow on many small ones.
        let (size, seconds) =
            if matches!(target, TargetConfig::Files(_)) { (10_000, 60) } else { (100, 0) };
        let seconds = self.maximum_batching_window_in_seconds.unwrap_or(seconds);
        let seconds = within("MaximumBatchingWindowInSeconds", seconds, 0..=300)?;
        let lanes = self.parallelization_factor.unwrap_or(1);
        let window = self.tumbling_window_in_seconds.unwrap_or(0);
        let window = within("TumblingWindowInSeconds", window, 0..=900)?;
        let (retries, age) = (self.maximum_retry_attempts, self.maximum_record_age_in_seconds);
        let response_types = self.function_response_types.as_deref().unwrap_or_default();
        let rules = Rules {
            batch_size: within("BatchSize", self.batch_size.unwrap_or(size), 1..=10_000)?,
            batch_window: Duration::from_secs(seconds),
            lanes: within("ParallelizationFactor", lanes, 1..=10)?,
            retries_max: limit("MaximumRetryAttempts", retries, 0..=10_000)?,
            bisects: self.bisect_batch_on_function_error.unwrap_or(false),
            reports_item_failures: !response_types.is_empty(),
            age_seconds_max: limit("MaximumRecordAgeInSeconds", age, 60..=604_800)?,
            window_seconds: Some(window).filter(|seconds| *seconds != 0_i64),
        };
        let has_windows = rules.window_seconds.is_some();
        ensure!(
            !has_windows || rules.lanes == 1,
            "TumblingWindowInSeconds needs a ParallelizationFactor of 1"
        );
        ensure!(
            !has_windows || target.is_function(),
            "TumblingWindowInSeconds needs an Http target"
        );
        ensure!(
            !rules.reports_item_failures || target.is_function(),
            "FunctionResponseTypes needs an Http target"
        );
        Ok(rules)
    }

    fn filter(&self) -> Result<Filter> {
        let filters = self.filter_criteria.iter().flat_map(|criteria| &criteria.filters);
        let patterns = filters.map(|filter| filter.pattern.as_str());
        ensure!(
            patterns.clone().count() <= FILTERS_MAX,
            "at most {FILTERS_MAX} filters are allowed"
        );
        ensure!(
            patterns.clone().all(|pattern| pattern.chars().count() <= PATTERN_CHARS_MAX),
            "a pattern has at most {PATTERN_CHARS_MAX} characters"
        );
        Filter::parse(patterns)
    }

    fn on_failure(&self) -> Result<Option<TargetConfig>> {
        let on_success = self.destination_config.as_ref().and_then(|it| it.on_success.as_ref());
        ensure!(on_success.is_none_or(Map::is_empty), "OnSuccess is not for streams");
        let members =
            self.destination_config.as_ref().and_then(|config| config.on_failure.as_ref());
        let Some(members) = members.filter(|members| !members.is_empty()) else { return Ok(None) };
        let Some(destination) = members.get("Destination") else {
            return read(&Value::Object(members.clone())).map(Some).context("OnFailure");
        };
        ensure!(members.len() == 1, "Destination must be the only member of OnFailure");
        let url = destination.as_str().context("OnFailure.Destination must be a string")?;
        TargetConfig::of_url(url).map(Some).context("OnFailure")
    }
}

/// Parses a time such as `2026-05-01T12:00:00Z`. A date, or a time without an offset, is in UTC.
#[must_use]
pub fn parse_time(text: &str) -> Option<Timestamp> {
    // jiff would pass over the name of a zone in brackets.
    let civil = text.parse::<civil::DateTime>().ok().filter(|_| !text.contains('['));
    text.parse().ok().or_else(|| TimeZone::UTC.to_timestamp(civil?).ok())
}

fn noted<T>(outcome: Result<T>, problems: &mut Vec<String>) -> Option<T> {
    outcome.map_err(|error| problems.push(format!("{error:#}"))).ok()
}

fn read<T: DeserializeOwned>(json: &Value) -> Result<T> {
    serde_path_to_error::deserialize(json).map_err(|error| anyhow!("{error}"))
}

fn within<T: TryFrom<i64>>(name: &str, value: i64, range: RangeInclusive<i64>) -> Result<T> {
    let checked = T::try_from(value).ok().filter(|_| range.contains(&value));
    checked.with_context(|| format!("{name} must be from {} to {}", range.start(), range.end()))
}

/// -1, the default, means no limit.
fn limit<T: TryFrom<i64>>(
    name: &str,
    value: Option<i64>,
    range: RangeInclusive<i64>,
) -> Result<Option<T>> {
    let checked = value.filter(|value| *value != -1).map(|value| within(name, value, range));
    checked.transpose().map_err(|error| anyhow!("{error}, or -1 for no limit"))
}

fn timestamp(json: &Value) -> Option<Timestamp> {
    match json {
        Value::String(text) => parse_time(text),
        _ => Timestamp::from_duration(SignedDuration::try_from_secs_f64(json.as_f64()?).ok()?).ok(),
    }
}

#[cfg(test)]
mod tests;
