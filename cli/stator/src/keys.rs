//! `stator keys adopt` and `stator keys rotate`.

use std::process::ExitCode;

use anyhow::Result;
use stator_admin_api::{AdoptKeyResponse, RotateKeyResponse};

use crate::config::KeysCommand;
use crate::name::segment;
use crate::output::{harmless, harmless_lines, print, say};
use crate::table;
use crate::target::Link;

/// Runs the command, and returns its exit code.
pub(crate) async fn run(link: &Link, command: KeysCommand) -> Result<ExitCode> {
    match command {
        KeysCommand::Adopt => adopt(link).await,
        KeysCommand::Rotate { all: true, .. } => {
            rotate(link, "the cluster", "/v1/keys/rotate").await?;
            rotate_tables(link, &table::names(&link.api).await?).await
        }
        KeysCommand::Rotate { tables, .. } => rotate_tables(link, &tables).await,
    }
}

/// Standard output gets only lines for the key file, so that it can be appended to that file.
async fn adopt(link: &Link) -> Result<ExitCode> {
    let AdoptKeyResponse { master_key_id, removed_keys, silent_nodes } =
        link.admin.post("/v1/keys/adopt", Vec::new()).await?;
    say(&format!(
        "The master key {master_key_id} is in use. Keep a copy of the key file outside the cluster."
    ));
    if !silent_nodes.is_empty() {
        say(&format!(
            "warning: these nodes did not answer, and need that file too: {}",
            silent_nodes.join(", ")
        ));
    }
    if !removed_keys.is_empty() {
        say(
            "Earlier backups need the keys that have left the file. Add the lines of this command's standard output to it on all nodes, before any restart.",
        );
        let lines: Vec<_> = removed_keys.into_values().collect();
        // The file may lack its last line break.
        print(&harmless_lines(&format!("\n{}\n", lines.join("\n")))).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// A table that fails does not stop the others.
async fn rotate_tables(link: &Link, tables: &[String]) -> Result<ExitCode> {
    let mut failed = Vec::new();
    for name in tables {
        segment(name)?;
        if let Err(error) = rotate(link, name, &format!("/v1/tables/{name}/rotate-key")).await {
            say(&format!("error: {name}: {error}"));
            failed.push(name.as_str());
        }
    }
    if failed.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    say(&format!(
        "Each run rotates every key that it names. To retry, name only these tables: {}",
        failed.join(" ")
    ));
    Ok(ExitCode::FAILURE)
}

async fn rotate(link: &Link, name: &str, path: &str) -> Result<()> {
    let RotateKeyResponse { generation } = link.admin.post(path, Vec::new()).await?;
    print(&format!("{} has a new data key, after rotation {generation}\n", harmless(name))).await
}
