//! `cargo xtask test`: all tests that a change must pass, and with `--long` those that take longer.
//!
//! Each phase runs in a process of its own, so that its output and its processor time can be told from those of the others.

mod junit;
mod long;
mod phase;
mod report;
mod schedule;
mod suites;

use anyhow::{Result, ensure};
use clap::Args;

use self::phase::Phase;
use self::report::Stopwatch;
use crate::setup;

/// Flags of `cargo xtask test`.
#[derive(Args)]
pub(crate) struct Options {
    /// Run the long tests instead: upgrades, many seeds, soaks, object stores, SDKs, cargo deny and cargo doc.
    #[arg(long)]
    long: bool,
    /// Run only these phases, of either run.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Phase>,
    /// Run one phase in this process. The run starts its phases with this.
    #[arg(long, value_enum, hide = true)]
    phase: Option<Phase>,
}

/// Runs the phases, and prints their times and the slowest tests.
pub(crate) fn run(options: &Options) -> Result<()> {
    if let Some(phase) = options.phase {
        return phase.run();
    }
    let stopwatch = Stopwatch::start();
    let stages = schedule::select(options.long, &options.only);
    setup::build_tools()?;
    if stages.iter().flatten().flatten().any(|phase| *phase == Phase::Setup) {
        // Checked before the build, which takes minutes.
        setup::for_local_kubernetes()?;
    }
    let _lock = junit::clear()?;
    let outcomes = schedule::run(&stages)?;
    println!("{}", report::text(&outcomes, stopwatch.stop(), &junit::read()?));
    let failed = outcomes.iter().filter(|outcome| !outcome.has_passed);
    let failed: Vec<_> = failed.map(|outcome| outcome.phase.name()).collect();
    ensure!(
        failed.is_empty(),
        "failed: {}; the output is above, and reports are in {}",
        failed.join(", "),
        junit::folder().display()
    );
    Ok(())
}
