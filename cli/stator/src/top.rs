//! `stator top`: the most used and most throttled keys of a table or global index.

use std::process::ExitCode;

use anyhow::{Result, bail};
use serde::Deserialize;
use serde_json::{Value, json};
use stator_client::CallError;
use stator_model::json::parse_item;

use crate::config::{Output, TopOptions};
use crate::display::{plain, time};
use crate::output::{grid, print, print_json, shell_word, warn_of_missing};
use crate::target::Link;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    /// Milliseconds since 1970.
    from: f64,
    to: f64,
    rules: Vec<Rule>,
    missing_nodes: Vec<String>,
}

#[derive(Deserialize)]
struct Rule {
    kind: String,
    keys: Vec<HotKey>,
}

#[derive(Deserialize)]
struct HotKey {
    key: Value,
    sum: f64,
    error: f64,
}

pub(crate) async fn run(link: &Link, options: TopOptions) -> Result<ExitCode> {
    let TopOptions { table, index, minutes, limit, output } = &options;
    let encoded = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    let of_index = index.as_deref().map(|name| format!("&index={}", encoded(name)));
    let path = format!(
        "/v1/tables/{}/hot-keys?minutes={minutes}&limit={limit}{}",
        encoded(table),
        of_index.unwrap_or_default()
    );
    let answer: Value = match link.admin.get(&path).await {
        Err(CallError::Declined(declined)) if are_insights_off(link, &options).await => {
            let of_index =
                index.as_deref().map(|name| format!(" --insights-index {}", shell_word(name)));
            bail!(
                "{declined}\nhint: turn them on with `stator update-table {} --insights on{}`",
                shell_word(table),
                of_index.unwrap_or_default()
            );
        }
        answer => answer?,
    };
    let report = Report::deserialize(&answer)?;
    match output {
        Output::Json => print_json(&answer).await?,
        Output::Table => print(&text(&report)?).await?,
    }
    warn_of_missing(&report.missing_nodes);
    Ok(ExitCode::SUCCESS)
}

async fn are_insights_off(link: &Link, options: &TopOptions) -> bool {
    let request = json!({"TableName": options.table, "IndexName": options.index});
    let described = link.api.read::<Value>("DescribeContributorInsights", &request).await;
    described.is_ok_and(|one| one.get("ContributorInsightsStatus") == Some(&json!("DISABLED")))
}

fn text(report: &Report) -> Result<String> {
    let mut text = format!("From {} to {}\n", time(report.from / 1e3), time(report.to / 1e3));
    for Rule { kind, keys } in &report.rules {
        let (title, unit) = match kind.as_str() {
            "PKC" => ("Most used partition keys (a write unit counts as three)", "UNITS"),
            "SKC" => ("Most used keys with their sort keys", "UNITS"),
            "PKT" => ("Most throttled partition keys", "THROTTLED"),
            "SKT" => ("Most throttled keys with their sort keys", "THROTTLED"),
            other => (other, "SUM"),
        };
        let rows = keys.iter().map(row).collect::<Result<Vec<_>>>()?;
        let list = if rows.is_empty() { "none\n".to_owned() } else { grid(&[unit, "KEY"], rows) };
        text.extend(["\n", title, ":\n", list.as_str()]);
    }
    Ok(text)
}

fn row(HotKey { key, sum, error }: &HotKey) -> Result<[String; 2]> {
    let amount = if *error > 0.0 { format!("{sum} to {}", sum + error) } else { sum.to_string() };
    Ok([amount, plain(&parse_item(key.to_string().as_bytes())?)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inexact_sum_is_shown_as_a_range() {
        let key = |error| HotKey { key: json!({"id": {"N": "7"}}), sum: 90.5, error };
        assert_eq!(row(&key(0.0)).unwrap(), ["90.5", r#"{"id":7}"#]);
        assert_eq!(row(&key(1.5)).unwrap()[0], "90.5 to 92");
    }
}
