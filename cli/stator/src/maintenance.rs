//! `stator drain`, `replace-node`, `remove-node`, `keep-node`, `scrub`, `trust-clock`, `raise-formats`, `trim-stream`,
//! `pack` and `backup-store`.

mod drain;
mod pack;
mod trim_stream;

use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use stator_admin_api::ClusterStatus;
use stator_client::maintenance::{self, Line, Verdict, backup_store, nodes};
use stator_client::{Client, RetryPolicy};

pub(crate) use self::drain::run as drain;
use crate::config::{BackupStoreCommand, DrainOptions, MaintenanceCommand};
use crate::confirm;
use crate::exit_code::NO;
use crate::name::segment;
use crate::output::{harmless, print, say};
use crate::target::{Link, Target};

/// Runs the command, and returns its exit code.
pub(crate) async fn run(target: &Target, command: MaintenanceCommand) -> Result<ExitCode> {
    let link = || Box::pin(target.link(RetryPolicy::Short));
    let stator = target.commands().stator;
    match command {
        MaintenanceCommand::ReplaceNode { node, address } => {
            let link = link().await?;
            require_node(&cluster_of(&link.admin).await?, &node)?;
            let replaced = nodes::replace(&link.admin, &node, address).await?;
            done(&format!(
                "{replaced}. Stop no other node until `{stator} status` reports nothing wrong"
            ))
            .await
        }
        MaintenanceCommand::TrustClock => {
            let now_millis = stator_client::maintenance::trust_clock(&link().await?.admin).await?;
            let now = stator_model::operations::stream_label(now_millis);
            done(&format!("the cluster trusts its time, {now} UTC; expiry and retention go on"))
                .await
        }
        MaintenanceCommand::RemoveNode { node, no_wait } => {
            drain::run(target, DrainOptions { node, replicas: true, no_wait, cancel: false }).await
        }
        MaintenanceCommand::KeepNode { node } => {
            let options = DrainOptions { node, replicas: false, no_wait: false, cancel: true };
            drain::run(target, options).await
        }
        MaintenanceCommand::Scrub { no_wait } => {
            let Link { admin, mut route, .. } = link().await?;
            let results_in = format!("`scrub` in `{stator} status --output json`");
            let work = async { Ok(maintenance::scrub(&admin, no_wait, &results_in, tell).await?) };
            conclude(route.as_long_as_open(work).await?).await
        }
        MaintenanceCommand::RaiseFormats { level, yes } => {
            raise_formats(target, &link().await?.admin, level, yes).await
        }
        MaintenanceCommand::Pack { table } => pack::run(&link().await?.admin, &table).await,
        MaintenanceCommand::TrimStream(options) => {
            trim_stream::run(&link().await?.admin, options, &target.tasks).await
        }
        MaintenanceCommand::BackupStore(BackupStoreCommand::Check { contents }) => {
            let Link { admin, mut route, .. } = link().await?;
            let work = async { Ok(backup_store::check(&admin, contents, tell).await?) };
            conclude(route.as_long_as_open(work).await?).await
        }
        MaintenanceCommand::BackupStore(BackupStoreCommand::BeginHistory) => {
            let link = link().await?;
            done(&backup_store::begin_history(&link.admin).await?).await
        }
        MaintenanceCommand::BackupStore(BackupStoreCommand::AbandonLastBackup { table, yes }) => {
            segment(&table)?;
            let link = link().await?;
            if !yes {
                let what =
                    format!("the data of all deleted tables named {table}, without a last backup");
                confirm::deletion(&what, &link.admin, &target.tasks).await?;
            }
            done(&backup_store::abandon_last_backup(&link.admin, &table).await?).await
        }
    }
}

/// Raises the formats to `level`, or to the newest level that any node knows.
///
/// In the middle of an update the cluster therefore refuses, and names the nodes with the older release.
async fn raise_formats(
    target: &Target,
    admin: &Client,
    level: Option<u8>,
    yes: bool,
) -> Result<ExitCode> {
    let cluster = cluster_of(admin).await?;
    let newest = cluster.nodes.iter().map(|node| node.newest_format_level).max().unwrap_or(0);
    ensure!(newest > 0, "the nodes run a release without format levels; update them first");
    let wanted = level.unwrap_or(newest);
    match cluster.nothing_to_raise(wanted) {
        Some(line) if wanted == newest => {
            done(&format!("{line}, the newest that its nodes know")).await
        }
        Some(line) => done(&line).await,
        None => {
            // The cluster refuses a level that no node knows, so there is nothing to confirm.
            if !yes && wanted <= newest {
                confirm::raise(cluster.format_level, wanted, admin, &target.tasks).await?;
            }
            done(&maintenance::raise_formats(admin, wanted).await?).await
        }
    }
}

/// Returns the cluster of the node that answers. A node outside a cluster is an error.
async fn cluster_of(admin: &Client) -> Result<ClusterStatus> {
    let cluster = maintenance::status(admin).await?;
    if cluster.cluster_id.is_empty() {
        bail!("{} is not part of a cluster; ask another node", admin.name);
    }
    Ok(cluster)
}

/// Fails unless the cluster lists `node`. Only such a name may go into a path.
fn require_node(cluster: &ClusterStatus, node: &str) -> Result<()> {
    let names: Vec<&str> = cluster.nodes.iter().map(|node| node.name.as_str()).collect();
    if !names.contains(&node) {
        bail!("the cluster has no node {node:?}; it has {}", names.join(", "));
    }
    Ok(())
}

/// Writes progress to standard error, and findings to standard output.
async fn tell(line: Line) {
    match line {
        Line::Progress(line) => say(&line),
        // If the output is closed, printing the verdict reports it.
        Line::Finding(line) => drop(done(&line).await),
    }
}

/// Prints the last line of a check. A failed check exits like a `status` with warnings.
async fn conclude(verdict: Verdict) -> Result<ExitCode> {
    match verdict {
        Verdict::Passed(line) => done(&line).await,
        Verdict::Failed(line) => done(&line).await.map(|_| ExitCode::from(NO)),
    }
}

/// Prints one line of the result.
async fn done(line: &str) -> Result<ExitCode> {
    print(&format!("{}\n", harmless(line))).await?;
    Ok(ExitCode::SUCCESS)
}
