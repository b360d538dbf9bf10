//! `stator trigger status` and `stator trigger list`.

use std::process::ExitCode;

use anyhow::{Context as _, Result};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use stator_client::Client;
use stator_consumer::reader::{Blocked, BlockedBatch, Gap, Standby, Status};
use stator_consumer::trigger::{DELIVERED, FILTERED, GIVEN_UP};
use stator_model::ErrorCode;

use super::{PREFIX, arguments, now};
use crate::config::{Output, TriggerName};
use crate::exit_code::NO;
use crate::output::{counted, grid, harmless, print, print_json};

/// Workers write the status at least every 10 seconds.
const REPORT_AGE_MAX: SignedDuration = SignedDuration::from_secs(30);

#[derive(Serialize)]
struct Report<'a> {
    name: &'a str,
    state: &'static str,
    /// What needs attention.
    problems: Vec<String>,
    /// What a query of a Parquet copy would miss.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
    #[serde(flatten)]
    status: &'a Status,
}

pub(super) fn has_workers(status: &Status, now: Timestamp) -> bool {
    status.workers > 0 && now.duration_since(status.updated_at) <= REPORT_AGE_MAX
}

pub(super) async fn show(
    TriggerName { name, state_table }: &TriggerName,
    status: &Status,
    notes: Vec<String>,
    now: Timestamp,
    output: Output,
) -> Result<ExitCode> {
    let report = Report { notes, ..Report::new(name, state_table, status, now) };
    match output {
        Output::Json => print_json(&report).await?,
        Output::Table => print(&report.text()).await?,
    }
    Ok(if report.problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(NO) })
}

pub(super) async fn list(client: &Client, state_table: &str, output: Output) -> Result<()> {
    let (all, now) = (statuses(client, state_table).await?, now(client));
    let reports: Vec<_> =
        all.iter().map(|(name, status)| Report::new(name, state_table, status, now)).collect();
    if output == Output::Json {
        return print_json(&reports).await;
    }
    let rows = reports.iter().map(|report| {
        let Report { name, state, problems, status, .. } = report;
        let (delivered, problems) = (report.count(DELIVERED), problems.len().to_string());
        [(*name).into(), status.table.clone(), (*state).into(), report.lag(), delivered, problems]
    });
    print(&grid(&["NAME", "TABLE", "STATE", "LAG", "DELIVERED", "PROBLEMS"], rows)).await
}

/// By the trigger's name.
async fn statuses(client: &Client, state_table: &str) -> Result<Vec<(String, Status)>> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Page {
        items: Vec<Value>,
        last_evaluated_key: Option<Value>,
    }
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let mut request = json!({
            "TableName": state_table,
            "ConsistentRead": true,
            "FilterExpression": "begins_with(#c, :c) AND #e = :e",
            "ExpressionAttributeNames": {"#c": "consumer", "#e": "entry"},
            "ExpressionAttributeValues": {":c": {"S": PREFIX}, ":e": {"S": "status"}},
        });
        if let (Some(request), Some(after)) = (request.as_object_mut(), after) {
            request.insert("ExclusiveStartKey".to_owned(), after);
        }
        let page: Page = match client.read("Scan", &request).await {
            Err(error) if error.has_code(ErrorCode::ResourceNotFoundException) => break,
            page => page.with_context(|| format!("cannot scan the state table {state_table}"))?,
        };
        for item in page.items {
            let text = |path| item.pointer(path).and_then(Value::as_str).unwrap_or_default();
            let name = text("/consumer/S").strip_prefix(PREFIX).unwrap_or_default();
            let status: Status = serde_json::from_str(text("/json/S"))
                .with_context(|| format!("the status of the trigger {name} is invalid"))?;
            found.push((name.to_owned(), status));
        }
        after = page.last_evaluated_key;
        if after.is_none() {
            break;
        }
    }
    found.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(found)
}

impl<'a> Report<'a> {
    fn new(name: &'a str, state_table: &str, status: &'a Status, now: Timestamp) -> Self {
        let (mut problems, trigger) = (Vec::new(), arguments(name, state_table));
        let state = if !has_workers(status, now) {
            let since = status.updated_at;
            problems.push(format!(
                "no worker has reported since {since:.0}; the figures are of that time"
            ));
            "stopped"
        } else if status.paused {
            "paused"
        } else if status.blocked.is_empty() {
            "running"
        } else {
            "blocked"
        };
        problems.extend(status.blocked.iter().map(|blocked| blockage(blocked, &trigger)));
        if status.discarded > 0 {
            problems.push(format!(
                "the trigger gave up {} without a failure destination, and the workers' logs name the batches; \
                 replay them or repair the target, then `stator trigger acknowledge {trigger}` clears this",
                counted(status.discarded, "record")
            ));
        }
        if let Some(Standby { workers, settings }) =
            status.standby.as_ref().filter(|_| state != "stopped")
        {
            problems.push(format!(
                "{} on standby with other settings ({}), to take over when the others have stopped; \
                 a second trigger needs a name of its own",
                counted(*workers, "worker"),
                settings.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
            ));
        }
        if let Some(expired) = &status.expired {
            problems.push(format!(
                "records expired unread {}, last at {:.0}; repair the target from the table, \
                 then `stator trigger replay {trigger} --from TRIM_HORIZON` clears this",
                counted(expired.times, "time"),
                expired.last_at
            ));
        }
        if let Some(outage) = status.outage.as_ref().filter(|_| state != "stopped") {
            problems.push(outage.message.clone());
        }
        if let Some(Gap { after_stream_arn, until }) = &status.gap {
            problems.push(format!(
                "the changes between the end of the stream {after_stream_arn} and {until:.0} were not delivered; \
                 repair the target from the table, then `stator trigger acknowledge {trigger}` clears this"
            ));
        }
        Self { name, state, problems, notes: Vec::new(), status }
    }

    fn count(&self, name: &str) -> String {
        self.status.counts.get(name).unwrap_or(&0).to_string()
    }

    fn lag(&self) -> String {
        let millis = self.status.lag_millis.filter(|_| self.state != "stopped");
        millis
            .map_or_else(|| "unknown".to_owned(), |millis| format!("{:.1} s", millis as f64 / 1e3))
    }

    fn text(&self) -> String {
        let Self { name, state, problems, notes, status } = self;
        let last_error = status.last_error.as_ref();
        let last_error = last_error.map(|error| format!("{:.0}  {}", error.at, error.message));
        let rows = [
            ("Trigger", (*name).to_owned()),
            ("Table", status.table.clone()),
            ("State", (*state).to_owned()),
            ("Workers", status.workers.to_string()),
            ("Shards", status.shards.to_string()),
            ("Lag", self.lag()),
            ("Delivered", self.count(DELIVERED)),
            ("Filtered", self.count(FILTERED)),
            ("Given up", self.count(GIVEN_UP)),
            ("Last error", last_error.unwrap_or_else(|| "none".to_owned())),
        ];
        let text = grid(&[], rows.map(|(label, value)| [label.to_owned(), value]));
        let text = notes.iter().fold(text, |text, note| text + "note: " + &harmless(note) + "\n");
        problems.iter().fold(text, |text, problem| text + "problem: " + &harmless(problem) + "\n")
    }
}

/// Describes a blocked shard, and the next step. `trigger` has the arguments that name the trigger.
fn blockage(blocked: &Blocked, trigger: &str) -> String {
    let Blocked { shard_id, sequence_number: first, batch, attempts, since, message } = blocked;
    let (place, remedy) = match batch {
        None => (format!("at record {first}"), String::new()),
        Some(BlockedBatch { failing_key: Some(key), .. }) => (
            format!("at record {first} with the key {key}"),
            format!("; `stator trigger skip {trigger} {first} --shard {shard_id}` gives it up"),
        ),
        Some(BlockedBatch { last_sequence_number: last, records, failing_key: None }) => (
            format!("by a batch of {} from {first} to {last}", counted(*records, "record")),
            format!("; `stator trigger show {trigger}` prints it"),
        ),
    };
    let attempts = counted(*attempts, "attempt");
    format!(
        "shard {shard_id} is blocked {place} since {since:.0}, after {attempts}: {message}{remedy}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_report_and_expired_records_need_attention() {
        let mut status: Status = serde_json::from_value(json!({
            "table": "orders", "streamArn": "arn", "updatedAt": "2026-05-01T12:00:00.5Z", "paused": false,
            "workers": 1, "shards": 1, "lagMillis": 1500, "counts": {}, "blocked": [],
        }))
        .unwrap();
        let text = |status: &Status, seconds| {
            Report::new(
                "mail",
                "state",
                status,
                status.updated_at + SignedDuration::from_secs(seconds),
            )
            .text()
        };
        assert!(text(&status, 30).contains("1.5 s") && !text(&status, 30).contains("problem"));
        assert!(text(&status, 31).contains("no worker has reported since 2026-05-01T12:00:00Z"));
        assert!(!text(&status, 31).contains("1.5 s"));
        let last_at = status.updated_at;
        status.expired = Some(stator_consumer::reader::Expired { times: 2, last_at });
        assert!(text(&status, 0).contains("problem: records expired unread 2 times"));
    }
}
