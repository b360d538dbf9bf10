//! Asks before something happens that cannot be undone.

use std::io::{self, IsTerminal as _};

use anyhow::{Result, ensure};
use stator_client::Client;
use stator_kit::task::TaskOwner;

use crate::output::say;

/// Fails unless somebody at the terminal agrees.
pub(crate) async fn deletion(what: &str, client: &Client, tasks: &TaskOwner) -> Result<()> {
    ensure!(io::stdin().is_terminal(), "add --yes to delete {what}");
    say(&format!("Delete {what}, at {} in the Region {}? [y/N]", client.name, client.region));
    ensure!(is_agreed(tasks).await?, "nothing was deleted");
    Ok(())
}

/// Fails unless somebody at the terminal agrees to raise the format level.
pub(crate) async fn raise(from: u8, to: u8, client: &Client, tasks: &TaskOwner) -> Result<()> {
    let what = format!("the format level from {from} to {to}");
    ensure!(io::stdin().is_terminal(), "add --yes to raise {what}, which cannot be undone");
    say(&format!(
        "Raise {what}, at {} in the Region {}? Older programs will refuse the volumes. [y/N]",
        client.name, client.region
    ));
    ensure!(is_agreed(tasks).await?, "nothing was raised");
    Ok(())
}

/// Reads a line from standard input, and returns whether it says yes.
async fn is_agreed(tasks: &TaskOwner) -> Result<bool> {
    let answer = tasks.spawn_blocking("read answer", || io::stdin().lines().next().transpose());
    let answer = answer.await??.unwrap_or_default().trim().to_ascii_lowercase();
    Ok(matches!(answer.as_str(), "y" | "yes"))
}
