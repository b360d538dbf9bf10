//! The long run of `docs/internals/reliability.md` on processes. `cargo xtask reliability` starts it.

#![expect(clippy::print_stdout, reason = "a command-line tool")]

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Parser;
use stator_tests::node_processes::root_key;
use stator_tests::reliability::{self, Figures, Plan, Processes, Step};
use stator_tests::sdk::{Balancer, Boto3, Proxy};

const ROUND: Duration = Duration::from_secs(600);

#[derive(Parser)]
struct Options {
    #[arg(long)]
    minutes: u64,
    #[arg(long)]
    seed: u64,
    /// A Python with boto3.
    #[arg(long)]
    python: PathBuf,
    /// The `storage-node` of an earlier release, with which the cluster begins.
    #[arg(long)]
    release: Option<PathBuf>,
}

#[tokio::main]
async fn main() -> Result<()> {
    let options = Options::parse();
    let (seed, folder) = (options.seed, tempfile::tempdir().context("no temporary folder")?);
    println!("logs and volumes are in {}", folder.path().display());
    match Box::pin(run(options, folder.path())).await {
        Ok(figures) => {
            println!("{figures}\nall checks have passed");
            Ok(())
        }
        Err(error) => {
            let kept = folder.keep();
            Err(error.context(format!("with --seed {seed}; the logs stay in {}", kept.display())))
        }
    }
}

async fn run(options: Options, folder: &Path) -> Result<Figures> {
    let Options { minutes, seed, python, release } = options;
    let mut plan = Plan::of_rounds(Duration::from_secs(minutes * 60), ROUND, seed);
    if release.is_some() {
        plan.steps.insert(0, Step::Upgrade);
    }
    let nodes = Processes::start(folder, release).await?;
    let balancer = Balancer::new(Vec::new(), 1);
    let proxy = Proxy::start(balancer.clone()).await?;
    let boto3 = Boto3::start(&python, &proxy.url, &root_key(), None).await?;
    Box::pin(reliability::run(nodes, balancer.with_boto3(boto3), &plan)).await
}
