//! The program `operator`.

use std::{path::Path, process::ExitCode, sync::Arc};

use clap::Parser as _;
use stator_kit::{clock::SystemWallClock, sigv4::AccessKey, task::TaskOwner, text};
use stator_operator::{
    apply_file,
    config::{Cli, Command},
    service::{Clients as _, Endpoint, SignedClients},
};

/// Room for thousands of Tables. A larger file is a mistake, such as a disk image.
const MANIFEST_BYTES_MAX: u64 = 16 * 1024 * 1024;

#[tokio::main]
async fn main() -> ExitCode {
    stator_kit::descriptors::raise_limit();
    stator_kit::tls::install_crypto_provider();
    match execute().await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            #[expect(clippy::print_stderr, reason = "people read why a command failed")]
            {
                eprintln!("error: {error:#}");
            }
            ExitCode::FAILURE
        }
    }
}

async fn execute() -> anyhow::Result<()> {
    match Cli::parse().command {
        #[cfg(feature = "kubernetes")]
        Command::Run(args) => stator_operator::run::run(args).await,
        Command::Apply { file, endpoint, region, key } => {
            // `storage-node dev` accepts any key.
            let key = key.access_key().unwrap_or_else(|| AccessKey::new("local", "local"));
            apply(&file, &endpoint, &region, key).await
        }
    }
}

#[expect(clippy::print_stdout, reason = "the result of this command is what it prints")]
async fn apply(file: &Path, endpoint: &str, region: &str, key: AccessKey) -> anyhow::Result<()> {
    let text = text::read(file, MANIFEST_BYTES_MAX)
        .map_err(|problem| anyhow::anyhow!("{} {problem}", file.display()))?;
    let tasks = TaskOwner::new("apply");

    let clients = SignedClients::new(&tasks, Arc::new(SystemWallClock), None);
    let service =
        clients.tables(&Endpoint { url: endpoint.to_owned(), authority: None }, region, key);
    apply_file::apply(&text, service.as_ref(), &mut |line| println!("{line}")).await?;
    Ok(())
}
