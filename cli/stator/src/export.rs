//! `stator export`: the items of a table into a file.
//!
//! Several parts of the table are read at the same time. One thread writes the file ([`mod@file`]), which appears under its name when
//! it is whole.

mod file;

use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use futures::future::try_join_all;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;
use stator_client::Client;
use stator_kit::task::TaskOwner;
use tokio::sync::mpsc;

use self::file::ItemFile;
use crate::config::{ExportOptions, FileFormat};
use crate::destination::Destination;
use crate::output::{counted, say};
use crate::progress;
use crate::table::Table;

/// Pages that wait for the file. One has a megabyte.
const WAITING_MAX: usize = 8;

/// The part of Scan's answer that is used here.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    items: Box<RawValue>,
    #[serde(default)]
    last_evaluated_key: Option<Box<RawValue>>,
}

/// Exports the table. Changes that are made meanwhile may be in the file or not.
///
/// # Errors
/// The table cannot be read, or the file cannot be written. There is no file then.
pub async fn run(
    client: Arc<Client>,
    options: ExportOptions,
    tasks: &TaskOwner,
) -> Result<ExitCode> {
    let ExportOptions { name, table, out, force, format, segments, consistent } = options;
    let table = name.or(table).context("no table is named")?;
    let described = Table::describe_if_allowed(&client, &table).await?;
    let name = out.as_ref().map(|path| path.display().to_string());
    let format = format.or_else(|| FileFormat::of_name(&name?)).unwrap_or(FileFormat::DynamodbJson);
    let destination = Destination::open(out, force)?;
    let keys = described.as_ref().map(|table| &table.keys.key_schema);
    let file = ItemFile::new(destination, format, keys)?;
    let bar = progress::items(described.map_or(0, |table| table.item_count));
    let (sender, pages) = mpsc::channel(WAITING_MAX);
    let shown = bar.clone();
    let written = tasks.spawn_blocking("write file", move || file.write(pages, &shown));
    let scans = (0..segments).map(|segment| {
        let scan = Scan {
            client: Arc::clone(&client),
            table: table.clone(),
            segment,
            segments,
            consistent,
        };
        scan.run(sender.clone())
    });
    let scans = try_join_all(scans);
    drop(sender);
    // If the file fails, the scans end because nobody takes their pages, and its reason counts.
    let scanned = scans.await;
    let written = written.await.context("the file was not written completely")?;
    bar.finish_and_clear();
    let finished = written?;
    scanned?;
    let items = finished.publish()?;
    say(&format!("{} exported", counted(items, "item")));
    if matches!(format, FileFormat::Csv | FileFormat::Spreadsheet) {
        say(
            "CSV has no types: `import` needs --infer-types or --types, and DynamoDB JSON keeps them all",
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Reads one part of the table.
struct Scan {
    client: Arc<Client>,
    table: String,
    segment: u16,
    segments: u16,
    consistent: bool,
}

impl Scan {
    async fn run(self, pages: mpsc::Sender<Box<RawValue>>) -> Result<()> {
        let mut after = None;
        loop {
            let answer = self.client.call("Scan", self.request(after.as_deref())).await?;
            let page: Page =
                serde_json::from_slice(&answer).context("the answer to Scan cannot be read")?;
            if pages.send(page.items).await.is_err() {
                return Ok(());
            }
            after = page.last_evaluated_key;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    fn request(&self, after: Option<&RawValue>) -> Vec<u8> {
        let mut request = json!({
            "TableName": self.table,
            "Segment": self.segment,
            "TotalSegments": self.segments,
            "ConsistentRead": self.consistent,
        })
        .to_string();
        if let Some(after) = after {
            request.pop();
            request.push_str(",\"ExclusiveStartKey\":");
            request.push_str(after.get());
            request.push('}');
        }
        request.into_bytes()
    }
}
