//! The long run of `docs/reliability.md`. `cargo xtask reliability` starts it.

#![expect(clippy::print_stdout, reason = "a command-line tool")]

use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Parser;
use stator_kit::rng::{OsRandom, RandomSource as _};
use stator_tests::reliability::Step::{Add, Kill, Lose, Remove, Roll};
use stator_tests::reliability::{self, Plan, Step};
use stator_tests::sdk::STANDARD_ATTEMPTS;

/// From three nodes to five and back.
const ROUND: [Step; 12] =
    [Kill, Lose, Kill, Roll, Add, Add, Kill, Lose, Roll, Kill, Remove, Remove];
const ROUND_SECONDS: u64 = 600;
const PARTITIONS: u32 = 64;

#[derive(Parser)]
struct Options {
    /// How long the run takes. It has at least one round of all faults, however long that takes.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=180))]
    minutes: u64,
    /// The same in seconds.
    #[arg(long, conflicts_with = "minutes", value_parser = clap::value_parser!(u64).range(1..=10_800))]
    seconds: Option<u64>,
    /// Chooses operations and victims. Default: a random one.
    #[arg(long)]
    seed: Option<u64>,
    /// How often clients send a request before they give it up.
    #[arg(long, default_value_t = STANDARD_ATTEMPTS, value_parser = clap::value_parser!(u32).range(1..))]
    attempts: u32,
}

#[tokio::main]
async fn main() -> Result<()> {
    let Options { minutes, seconds, seed, attempts } = Options::parse();
    let seconds = seconds.unwrap_or(minutes * 60);
    let seed = seed.unwrap_or_else(|| OsRandom.next_u64() >> 32);
    let steps = ROUND.repeat(usize::try_from(seconds / ROUND_SECONDS)?.max(1));
    let plan = Plan {
        duration: Duration::from_secs(seconds),
        steps,
        partitions: PARTITIONS,
        seed,
        attempts,
    };
    let folder = tempfile::tempdir().context("no temporary folder")?;
    println!("seed {seed}; logs and volumes are in {}", folder.path().display());
    match Box::pin(reliability::run(folder.path(), &plan)).await {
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
