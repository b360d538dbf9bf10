//! `cargo xtask fuzz-requests`: sends almost valid requests to a storage node and a cache.

use std::process::Command;

use anyhow::Result;
use clap::Args;

use crate::linted;
use crate::pair::{CACHE, NODE, ports_are_free, with_temporary};
use crate::process::{program_path, run as run_command};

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
    ports_are_free()?;
    linted::build_programs(&["storage-node", "dax-proxy", "request-fuzzer"])?;
    let mut fuzzer = Command::new(program_path("dev", "request-fuzzer"));
    for endpoint in [NODE, CACHE] {
        fuzzer.args(["--endpoint", &format!("http://{endpoint}")]);
    }
    fuzzer.args(["--seconds", &options.seconds]);
    if let Some(seed) = &options.seed {
        fuzzer.args(["--seed", seed]);
    }
    with_temporary("dev", || run_command(&mut fuzzer))
}
