//! Asks before something is deleted for good.

use std::io::{self, IsTerminal as _};

use anyhow::{Result, ensure};
use stator_client::Client;
use stator_kit::task::TaskOwner;

use crate::output::say;

/// Fails unless somebody at the terminal agrees.
pub(crate) async fn deletion(what: &str, client: &Client, tasks: &TaskOwner) -> Result<()> {
    ensure!(io::stdin().is_terminal(), "add --yes to delete {what}");
    say(&format!("Delete {what}, at {} in the Region {}? [y/N]", client.name, client.region));
    let answer = tasks.spawn_blocking("read answer", || io::stdin().lines().next().transpose());
    let answer = answer.await??.unwrap_or_default().trim().to_ascii_lowercase();
    ensure!(matches!(answer.as_str(), "y" | "yes"), "nothing was deleted");
    Ok(())
}
