//! `stator trim-stream`: names the readers that would lose records, asks, and removes the records.

use std::process::ExitCode;

use anyhow::Result;
use http::Method;
use jiff::Timestamp;
use stator_admin_api::text::size;
use stator_admin_api::{StreamReader, TrimPreview, TrimPreviewRequest, TrimResponse};
use stator_client::Client;
use stator_client::maintenance::AdminApi as _;
use stator_kit::task::TaskOwner;

use crate::config::TrimStreamOptions;
use crate::confirm;
use crate::name::segment;
use crate::output::{grid, print};

pub(super) async fn run(
    admin: &Client,
    options: TrimStreamOptions,
    tasks: &TaskOwner,
) -> Result<ExitCode> {
    let TrimStreamOptions { table, keep, deleted, dry_run, yes } = options;
    let path = format!("/v1/tables/{}/trim-stream", segment(&table)?);
    let body = serde_json::to_vec(&TrimPreviewRequest { keep_seconds: keep, is_deleted: deleted })?;
    let preview: TrimPreview =
        admin.request(Method::POST, &format!("{path}/preview"), body).await?;
    print(&losses(&preview)).await?;
    if dry_run {
        return Ok(ExitCode::SUCCESS);
    }
    if !yes {
        let before = time(preview.request.before_millis);
        let what = format!("the stream records of {table} from before {before}");
        confirm::deletion(&what, admin, tasks).await?;
    }
    let (body, mut removed_bytes) = (serde_json::to_vec(&preview.request)?, 0);
    loop {
        let trimmed: TrimResponse = admin.request(Method::POST, &path, body.clone()).await?;
        removed_bytes += trimmed.removed_bytes;
        if trimmed.is_complete {
            break;
        }
    }
    let outlook = match removed_bytes {
        0 if keep > 0 => "no record is that old, so try a shorter --keep",
        0 => "the stream is empty",
        _ => "the disk space returns after a compaction",
    };
    print(&format!("removed {} of records; {outlook}\n", size(removed_bytes))).await?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the readers that lose records, and whom the list may lack.
fn losses(TrimPreview { request, readers, regions, missing_nodes }: &TrimPreview) -> String {
    let before = time(request.before_millis);
    let row = |reader: &StreamReader| {
        [
            reader.caller.clone(),
            reader.address.clone().unwrap_or_else(|| "-".to_owned()),
            time(reader.read_until_millis),
            time(reader.last_call_millis),
        ]
    };
    let mut text = if readers.is_empty() {
        format!("No known reader needs the records from before {before}.\n")
    } else {
        let table =
            grid(&["READER", "ADDRESS", "READ UNTIL", "LAST CALL"], readers.iter().map(row));
        format!("These readers may lose records from before {before}:\n{table}")
    };
    text += "A node knows only the readers that have called it since its start. Stopped triggers and other stopped readers may lose records too.\n";
    if !regions.is_empty() {
        text += &format!(
            "The table replicates to {}. A Region that has not fetched these records compares all items instead.\n",
            regions.join(", ")
        );
    }
    if !missing_nodes.is_empty() {
        text += &format!("The readers of {} are unknown: no answer.\n", missing_nodes.join(", "));
    }
    text
}

fn time(millis: u64) -> String {
    let time =
        i64::try_from(millis).ok().and_then(|millis| Timestamp::from_millisecond(millis).ok());
    time.map_or_else(|| "-".to_owned(), |time| format!("{time:.0}"))
}
