//! `cargo xtask fuzz-requests`: sends almost valid requests to a storage node and a cache.

use std::process::Command;

use anyhow::Result;
use clap::Args;

use crate::pair::{Cache, with_temporary};
use crate::process::{program_path, run as run_command};
use crate::test_build;

/// Flags of `cargo xtask fuzz-requests`.
#[derive(Args)]
pub(crate) struct Options {
    /// For how many seconds.
    #[arg(long, default_value = "600")]
    seconds: String,
    /// Seed of the random numbers (default: a new one each time, which is printed).
    #[arg(long)]
    seed: Option<String>,
}

/// Fails at the first answer with a status other than 200, 400 and 413, and when a program has ended.
pub(crate) fn run(options: &Options) -> Result<()> {
    test_build::build_programs(&["storage-node", "dax-proxy", "request-fuzzer"])?;
    let mut fuzzer = Command::new(program_path("dev", "request-fuzzer"));
    fuzzer.args(["--seconds", &options.seconds]);
    if let Some(seed) = &options.seed {
        fuzzer.args(["--seed", seed]);
    }
    with_temporary(Cache::default(), |at| {
        run_command(
            fuzzer
                .args([&at.node, &at.cache].map(|address| format!("--endpoint=http://{address}"))),
        )
    })
}
