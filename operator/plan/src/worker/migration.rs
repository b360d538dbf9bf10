//! The rules and the status of a `Migration`.

use std::net::IpAddr;

use http::Uri;
use jiff::Timestamp;
use serde::Deserialize;

use super::{Observation, Report, UNKNOWN, lag_seconds, problem};
use crate::{
    Health,
    crd::{
        Migration, Reason,
        migration::{MigrationStatus, RemoteTable},
    },
    names::STATE_TABLE,
};

/// The name of the worker's status entry.
pub const ENTRY: &str = "progress";

const DONE: &str = "Done";
const FAILED: &str = "Failed";

/// How the names of the Services of a storage cluster or cache end.
const SERVICE_ENDINGS: [&str; 4] = ["-dynamodb", "-dax", "-storage", "-dax-nodes"];

/// The side of a migration that is not the storage cluster.
#[derive(Clone, Copy, Debug)]
pub struct Remote<'a> {
    /// The table at the other endpoint, and how to reach it.
    pub table: &'a RemoteTable,
    /// Whether the items come from the other endpoint. Otherwise they go there.
    pub is_source: bool,
}

impl Remote<'_> {
    /// Returns the path of the spec's field that describes this side, for messages.
    pub fn field(self) -> &'static str {
        if self.is_source { "spec.source" } else { "spec.target" }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    phase: String,
    copied_items: Option<i64>,
    estimated_items: Option<i64>,
    lag_millis: Option<i64>,
    compared_items: Option<i64>,
    repaired_items: Option<i64>,
    pause_seconds: Option<i64>,
    comparison: Option<String>,
    full_comparison_reason: Option<String>,
    outage: Option<String>,
    message: Option<String>,
}

/// Checks the spec.
///
/// # Errors
///
/// The health of a migration that must not run.
pub fn remote(migration: &Migration) -> Result<Remote<'_>, Health> {
    let invalid =
        |message| Health::Terminal { available: false, reason: Reason::InvalidSpec, message };
    let spec = &migration.spec;
    let remote = match (&spec.source, &spec.target) {
        (Some(table), None) => Remote { table, is_source: true },
        (None, Some(table)) => Remote { table, is_source: false },
        _ => {
            return Err(invalid(
                "exactly one of spec.source and spec.target must be given".to_owned(),
            ));
        }
    };
    if [Some(&spec.table_name), remote.table.table_name.as_ref()]
        .contains(&Some(&STATE_TABLE.to_owned()))
    {
        return Err(invalid(format!(
            "tableName: {STATE_TABLE} holds the state of triggers and migrations"
        )));
    }
    let namespace = migration.metadata.namespace.as_deref().unwrap_or_default();
    for url in [&remote.table.endpoint].into_iter().chain(&remote.table.streams_endpoint) {
        if let Some(objection) = objection(url, namespace) {
            return Err(invalid(format!("{}: {url} {objection}", remote.field())));
        }
    }
    Ok(remote)
}

/// Catches mistakes early. The real barrier is that only a key from the object's own namespace ever goes to this URL.
fn objection(url: &str, namespace: &str) -> Option<String> {
    let uri = url.parse::<Uri>().ok();
    let Some(host) = uri.as_ref().and_then(Uri::host) else {
        return Some("is not a URL".to_owned());
    };
    let host = host.trim_matches(['[', ']', '.']).to_ascii_lowercase();
    let is_local = match host.parse::<IpAddr>().map(|address| address.to_canonical()) {
        Ok(IpAddr::V4(ip)) => ip.is_loopback() || ip.is_link_local() || ip.is_unspecified(),
        Ok(IpAddr::V6(ip)) => ip.is_loopback() || ip.is_unicast_link_local() || ip.is_unspecified(),
        Err(_) => host == "localhost",
    };
    if is_local {
        return Some("is a loopback or link-local address".to_owned());
    }
    let mut labels: Vec<&str> = host.split('.').take_while(|label| *label != "svc").collect();
    if !host.split('.').any(|label| label == "svc") && labels.len() > 2 {
        return None;
    }
    let owner = labels.pop()?;
    let Some(service) = labels.pop() else {
        // The operator would resolve it in its own namespace.
        return Some(format!("lacks a namespace; write {owner}.{namespace}.svc"));
    };
    let is_ours = SERVICE_ENDINGS.iter().any(|end| format!("-{service}").ends_with(end));
    (is_ours && owner != namespace).then(|| format!("belongs to the namespace {owner}"))
}

/// `Done` is final, whatever becomes of the worker and its Secrets.
pub fn plan(
    migration: &Migration,
    observed: &Observation,
    now: Timestamp,
) -> (MigrationStatus, Health) {
    let before = migration.status.clone().unwrap_or_default();
    if before.phase.as_deref() == Some(DONE) {
        return (before, Health::Synced);
    }
    let Report { entry, health, is_recent } = Report::<Entry>::new(observed, now);
    let Some(entry) = entry else {
        let phase = Some(UNKNOWN.to_owned());
        return (
            MigrationStatus { phase, lag_seconds: None, pause_seconds: None, ..before },
            health,
        );
    };
    let message = entry.message.clone().unwrap_or_default();
    let (phase, health) = match entry.phase.as_str() {
        DONE => (DONE, Health::Synced),
        FAILED => (FAILED, Health::Terminal { available: false, reason: Reason::Failed, message }),
        phase if is_recent => {
            let of_worker = match entry.outage {
                Some(outage) => problem(Reason::WorkerOutage, outage),
                None => progress(phase, migration.spec.finish, &message),
            };
            (phase, health.worse(of_worker))
        }
        _ => (UNKNOWN, health),
    };
    let is_running = ![DONE, FAILED, UNKNOWN].contains(&phase);
    let pause = entry.pause_seconds.filter(|_| is_running);
    let status = MigrationStatus {
        phase: Some(phase.to_owned()),
        copied_items: entry.copied_items,
        estimated_items: entry.estimated_items,
        lag_seconds: entry.lag_millis.filter(|_| is_running).map(lag_seconds),
        // Rounded, because each new value is a write of the status.
        pause_seconds: pause.map(|seconds| seconds.saturating_add(4) / 5 * 5),
        comparison: entry.comparison,
        full_comparison_reason: entry.full_comparison_reason,
        compared_items: entry.compared_items,
        repaired_items: entry.repaired_items,
        message: entry.message.clone(),
        ..before
    };
    (status, health)
}

fn progress(phase: &str, is_finishing: bool, note: &str) -> Health {
    let (reason, message) = match phase {
        "Preparing" => (Reason::Preparing, "the worker prepares the target table"),
        "Copying" => (Reason::Copying, "the worker copies the items"),
        "ReadyToSwitch" if !is_finishing => {
            (Reason::ReadyToSwitch, "stop all writers of the source table, then set spec.finish")
        }
        "ReadyToSwitch" if !note.is_empty() => {
            (Reason::NotFinished, "to ask again, unset spec.finish and set it once more")
        }
        "Replaying" | "ReadyToSwitch" => {
            (Reason::Replaying, "the worker replays the source's stream")
        }
        "Comparing" => (Reason::Comparing, "the worker compares the tables"),
        other => {
            return problem(
                Reason::StatusUnknown,
                format!("the worker reports the unknown phase {other}"),
            );
        }
    };
    let message = if note.is_empty() { message.to_owned() } else { format!("{message}; {note}") };
    Health::Progressing { available: true, reason, message }
}
