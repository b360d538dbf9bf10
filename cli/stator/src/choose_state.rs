//! `stator choose-state`: continues a cluster after volumes were rolled back.

use std::process::ExitCode;

use anyhow::Result;
use stator_admin_api::{ChooseStateRequest, ChooseStateResponse};
use stator_client::Patience;

use crate::config::ChooseStateOptions;
use crate::output::{harmless, print};
use crate::target::Target;

pub(crate) async fn run(target: &Target, options: ChooseStateOptions) -> Result<ExitCode> {
    let ChooseStateOptions { node, discard } = options;
    let link = target.link(Patience::Long).await?;
    let body = serde_json::to_vec(&ChooseStateRequest { node, discard })?;
    let chosen: ChooseStateResponse = link.admin.post("/v1/choose-state", body).await?;
    print(&format!("{}\n", harmless(&chosen.to_string()))).await?;
    Ok(ExitCode::SUCCESS)
}
