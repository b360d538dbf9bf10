//! `stator status`: prints the overview of a cluster.

use std::process::ExitCode;

use anyhow::Result;
use stator_client::RetryPolicy;

use crate::config::{Output, StatusOptions};
use crate::exit_code::NO;
use crate::output::{print, print_json};
use crate::overview::{Details, Seen};
use crate::target::Target;

/// The exit code is 3 if something needs attention.
pub(crate) async fn run(target: &Target, options: StatusOptions) -> Result<ExitCode> {
    let StatusOptions { groups, space, hits, output } = options;
    let link = target.link(RetryPolicy::Short).await;
    let seen = match link {
        Err(error) if target.installation.is_none() => return Err(error),
        _ => Seen::look(target, link.as_ref()).await?,
    };
    let commands = target.commands();
    match output {
        Output::Table => print(&seen.text(&commands, Details { groups, space, hits })).await?,
        Output::Json => print_json(&seen.json(&commands)).await?,
    }
    let is_healthy = seen.is_healthy(&commands);
    Ok(if is_healthy { ExitCode::SUCCESS } else { ExitCode::from(NO) })
}
