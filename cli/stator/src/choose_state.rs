//! `stator choose-state`: continues a cluster after volumes were rolled back.

use std::process::ExitCode;

use anyhow::Result;
use stator_admin_api::ChooseStateRequest;
use stator_client::{RetryPolicy, maintenance};

use crate::config::ChooseStateOptions;
use crate::output::{harmless, print};
use crate::target::Target;

pub(crate) async fn run(target: &Target, options: ChooseStateOptions) -> Result<ExitCode> {
    let ChooseStateOptions { node, discard } = options;
    let link = target.link(RetryPolicy::Long).await?;
    let chosen =
        maintenance::choose_state(&link.admin, &ChooseStateRequest { node, discard }).await?;
    print(&format!("{}\n", harmless(&chosen))).await?;
    Ok(ExitCode::SUCCESS)
}
