//! `cargo xtask bench`: measures Stator and Redis in the same run, and writes docs/explanation/performance.md.

use std::process::Command;

use anyhow::Result;
use clap::{Args, ValueEnum};

use crate::process::{cargo, on_path, program_path, run as run_command, workspace_root};
use crate::setup::{Needed, packages};

/// Flags of `cargo xtask bench`.
#[derive(Args)]
pub(crate) struct Options {
    /// Seconds for each row in each round.
    #[arg(long, default_value = "3")]
    seconds: String,
    /// Number of rounds.
    #[arg(long, default_value = "3")]
    rounds: String,
    /// Compare a table of `--items` items of 100 bytes with one of ten thousand instead, and write docs/benchmarks-scale.md.
    #[arg(long)]
    scale: bool,
    /// Delete a table with a tenth of `--items` items and then one with all of them instead, and write
    /// docs/benchmarks-deletion.md.
    #[arg(long, conflicts_with_all = ["scale", "subject", "only"])]
    delete: bool,
    /// Measure this subject instead.
    #[arg(value_enum, conflicts_with = "scale")]
    subject: Option<Subject>,
    /// Measure only the rows whose name contains this text, and print them instead of writing a page.
    #[arg(long, conflicts_with_all = ["scale", "subject"])]
    only: Option<String>,
    /// Number of items in the large table.
    #[arg(long, default_value = "10000000")]
    items: String,
}

#[derive(Clone, Copy, ValueEnum)]
enum Subject {
    /// The cache: hits, misses and memory. Writes docs/benchmarks-dax.md.
    Dax,
    /// Backup, restore, export and import of `--items` items, and clients during a backup. Writes docs/benchmarks-backup.md.
    Backup,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    if let Err(error) = packages(&[Needed {
        what: "redis-server",
        package: "redis-server",
        found: || on_path("redis-server"),
    }]) {
        println!("skipping the rows of Redis: {error}");
    }
    build()?;
    let program = program_path("release", "bench");
    let bin = program.parent().unwrap_or(&program);
    let mut bench = Command::new(&program);
    bench.arg("--bin-dir").arg(bin).args([
        "--seconds",
        &options.seconds,
        "--rounds",
        &options.rounds,
    ]);
    if let Some(only) = &options.only {
        bench.args(["--only", only]);
    }
    let page = if options.scale {
        bench.args(["--scale", &options.items]);
        "docs/benchmarks-scale.md"
    } else if options.delete {
        bench.args(["--delete", &options.items]);
        "docs/benchmarks-deletion.md"
    } else {
        match options.subject {
            Some(Subject::Dax) => {
                bench.arg("--dax");
                "docs/benchmarks-dax.md"
            }
            Some(Subject::Backup) => {
                bench.args(["--backup", &options.items]);
                "docs/benchmarks-backup.md"
            }
            None => "docs/explanation/performance.md",
        }
    };
    run_command(bench.arg("--out").arg(workspace_root().join(page)))
}

/// Builds the measured programs and the load generator, but not the Kubernetes parts of the workspace.
fn build() -> Result<()> {
    println!("building the release programs");
    run_command(&mut cargo(&[
        "build",
        "--release",
        "--locked",
        "--no-default-features",
        "--package=stator-storage-node",
        "--package=stator-dax-proxy",
        "--package=stator-tests",
        "--bin=storage-node",
        "--bin=dax-proxy",
        "--bin=bench",
    ]))
}
