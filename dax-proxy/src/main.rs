//! The program: reads the flags, starts the proxy, waits for a signal, and drains.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use clap::Parser as _;
use stator_dax_proxy::config::{Action, Cli, Command};
use stator_dax_proxy::run::Running;
use stator_kit::allocator::Counted;
use stator_kit::clock::SystemWallClock;
use stator_kit::rng::OsRandom;
use stator_kit::{shutdown, telemetry, tls};
use tracing::{info, warn};

/// How long requests in flight may take at a shutdown. Their deadlines at the upstream are shorter.
const GRACE: Duration = Duration::from_secs(20);

/// The workspace's manifest says why.
#[global_allocator]
static ALLOCATOR: Counted<stator_allocator::Mimalloc> = Counted(stator_allocator::Mimalloc);

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    stator_kit::descriptors::raise_limit();
    let Cli { action, wording } = Cli::parse();
    stator_model::wording::choose(wording);
    tls::install_crypto_provider();
    match action {
        Action::Run(command) => run(command).await,
        Action::Invalidate(args) => Ok(args.run(Arc::new(SystemWallClock)).await?),
    }
}

async fn run(command: Command) -> anyhow::Result<()> {
    let dev = matches!(command, Command::Dev(_));
    let telemetry = command.telemetry().clone();
    let lame_duck = command.lame_duck();
    let options = command.options()?;
    let log_filter = telemetry::init(&telemetry)?;
    let running =
        Running::start(options, Arc::new(SystemWallClock), Arc::new(OsRandom), log_filter)
            .await
            .context("the proxy did not start")?;
    info!(clients = %running.address, tls = ?running.tls_address, ops = %running.ops_address, "serving");
    if dev {
        warn!("dev: any caller is served without a signature, on loopback only");
    }
    tokio::select! {
        biased;
        signal = shutdown::signal(running.tasks()) => { signal?; }
        failure = running.failed() => return Err(failure.into()),
    }
    running.serve_on(lame_duck).await;
    let report = running.shutdown(GRACE).await;
    anyhow::ensure!(
        report.overdue.is_empty(),
        "still running after {GRACE:?}: {:?}",
        report.overdue
    );
    Ok(())
}
