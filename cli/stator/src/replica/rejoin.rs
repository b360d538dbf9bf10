//! Counts what a rejoin would change, before it begins.

use std::time::Duration;

use anyhow::{Result, ensure};
use http::Method;
use stator_admin_api::text::counted;
use stator_admin_api::{RejoinPreview, RejoinPreviewRequest};
use stator_client::{CallError, Client};

use crate::global_tables::table_status;
use crate::name::segment;
use crate::output::{harmless, print, say};
use crate::progress;

/// A node works for two seconds, and may then wait for a page from a slow line.
const ANSWER_MAX: Duration = Duration::from_secs(60);

/// Prints what a rejoin of `table` would change, judged by each of its Regions and by `others`. Returns whether all have answered.
pub(super) async fn preview(admin: &Client, table: &str, others: &[String]) -> Result<bool> {
    let listed = table_status(admin, table).await?.unwrap_or_default().replicas;
    let mut regions =
        Vec::from_iter(listed.into_iter().map(|link| link.region).chain(others.iter().cloned()));
    regions.retain(|region| *region != admin.region);
    regions.sort();
    regions.dedup();
    let (path, mut is_counted) =
        (format!("/v1/tables/{}/replication/preview", segment(table)?), !regions.is_empty());
    if regions.is_empty() {
        say(&format!(
            "nothing was counted, because {table} lists no other Region; name them after the table"
        ));
    }
    for region in regions {
        let spinner = progress::spinner(&format!("comparing {table} with {region}"));
        let total = count(admin, &path, &region).await;
        drop(spinner);
        match total {
            Ok(total) => print(&text(&harmless(&region), &total)).await?,
            Err(problem) => {
                ensure!(
                    !problem.has_code(stator_model::ErrorCode::ResourceNotFoundException),
                    problem
                );
                say(&format!("cannot count the changes from {}: {problem}", harmless(&region)));
                is_counted = false;
            }
        }
    }
    Ok(is_counted)
}

/// Adds up the previews of all parts of the table.
async fn count(admin: &Client, path: &str, region: &str) -> Result<RejoinPreview, CallError> {
    let mut total = RejoinPreview::default();
    loop {
        let request = RejoinPreviewRequest { region: region.to_owned(), from: total.next.take() };
        let body = serde_json::to_vec(&request).unwrap_or_default();
        let part: RejoinPreview = admin.ask(Method::POST, path, body, ANSWER_MAX).await?;
        total = RejoinPreview {
            deleted: total.deleted + part.deleted,
            pruned: total.pruned + part.pruned,
            received: total.received + part.received,
            sent: total.sent + part.sent,
            ..part
        };
        if total.next.is_none() {
            return Ok(total);
        }
    }
}

fn text(region: &str, preview: &RejoinPreview) -> String {
    let RejoinPreview { deleted, pruned, received, sent, settings, .. } = preview;
    let mut text = format!(
        "Compared with {region}, a rejoin\n  removes {} that clients have deleted or that have expired\n  receives {} from {region}\n  sends {} to {region}\n",
        counted(deleted + pruned, "item"),
        counted(*received, "item"),
        counted(*sent, "change"),
    );
    for setting in settings {
        text.push_str(&format!("  adopts the setting of {region}: {}\n", harmless(setting)));
    }
    text
}
