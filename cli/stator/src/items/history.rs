//! `stator history`: the versions of one item, oldest first.

use std::process::ExitCode;

use anyhow::Result;
use serde_json::json;
use stator_admin_api::{ItemVersion, VersionCause, VersionsRequest};
use stator_model::Item;

use super::file::Input;
use super::versions::{Versions, item_of};
use super::when::Calendar;
use super::{shown, whole_key, wire};
use crate::config::{HistoryOptions, Output};
use crate::display::plain;
use crate::exit_code::NO;
use crate::output::{harmless, print, say};
use crate::progress;
use crate::table::Table;
use crate::target::Link;

pub(crate) async fn history(link: &Link, options: HistoryOptions) -> Result<ExitCode> {
    let calendar = Calendar::of(link).await?;
    let from = calendar.read("--from", options.from.as_deref())?;
    let to = calendar.read("--to", options.to.as_deref())?;
    let table = Table::describe(&link.api, options.table).await?;
    let key = whole_key(Input::of_words(&options.key), &options.key, &table)?;
    let request = VersionsRequest { from, to, key: Some(wire(&key)?.to_string()), after: None };
    let mut versions =
        Versions::new(&link.admin, &table.name, &table.description.table_id, request);
    let spinner = progress::spinner("reading the archive");
    let mut before = None;
    let mut listed = 0_u64;
    while let Some(page) = versions.next().await? {
        for version in page {
            let item = version.item.as_deref().map(item_of).transpose()?;
            if version.is_start && item.is_none() {
                continue;
            }
            if listed == 0 {
                spinner.finish_and_clear();
                say(&format!("{} {}", plain(&key), period(&versions.request, &calendar)));
            }
            let time = version.millis.map(|millis| calendar.show(millis)).unwrap_or_default();
            let line = match options.output {
                Output::Json => {
                    json!({"Time": time, "Cause": cause(&version), "Item": version.item})
                        .to_string()
                }
                Output::Table => {
                    let change = change(&version, before.as_ref(), item.as_ref(), &key);
                    harmless(&format!("{time}  {:9}  {change}", cause(&version)))
                }
            };
            print(&(line + "\n")).await?;
            before = item;
            listed += 1;
        }
    }
    if listed == 0 {
        spinner.finish_and_clear();
        say(&format!(
            "{} had no item {} {}",
            table.name,
            plain(&key),
            period(&versions.request, &calendar)
        ));
        return Ok(ExitCode::from(NO));
    }
    Ok(ExitCode::SUCCESS)
}

fn period(request: &VersionsRequest, calendar: &Calendar) -> String {
    let [from, to] = [request.from, request.to].map(|it| it.expect("a page has set the period"));
    format!("from {} to {}", calendar.show(from), calendar.show(to))
}

fn cause(version: &ItemVersion) -> &str {
    match version.cause {
        VersionCause::Client => "client",
        VersionCause::Expiry => "expiry",
        VersionCause::Replication => version.region.as_deref().unwrap_or("another Region"),
        VersionCause::Unknown => "unknown",
    }
}

fn change(
    version: &ItemVersion,
    before: Option<&Item>,
    after: Option<&Item>,
    key: &Item,
) -> String {
    let Some(after) = after else { return "deleted".to_owned() };
    let (verb, before) = match before {
        _ if version.is_start => ("was", key),
        None => ("created", key),
        Some(before) => ("changed", before),
    };
    format!("{verb:7}  {}", shown::difference(before, after)).trim_end().to_owned()
}
