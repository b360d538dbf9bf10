//! `cargo xtask test`: all tests that a change must pass, and with `--long` those that take longer.
//!
//! Each phase runs in a process of its own, so that its output and its processor time can be told from those of the others.

mod disk;
mod junit;
mod long;
mod phase;
mod report;
mod schedule;
mod suites;

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum as _};

use self::phase::Phase;
use self::report::Stopwatch;
use crate::kubernetes::Target;
use crate::{local_kubernetes, process, setup};

const TARGET_VARIABLE: &str = "STATOR_TEST_ON";

/// Flags of `cargo xtask test`.
#[derive(Args)]
pub(crate) struct Options {
    /// Run the long tests instead: further faults, upgrades, many seeds, soaks, object stores, SDKs, cargo deny and cargo doc.
    #[arg(long)]
    long: bool,
    /// Run only these phases, of either run.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Phase>,
    /// How the phase `kubernetes` reaches its cluster.
    #[arg(long, value_enum, env = TARGET_VARIABLE, default_value = "kind")]
    on: Target,
    /// Run one phase in this process. The run starts its phases with this.
    #[arg(long, value_enum, hide = true)]
    phase: Option<Phase>,
}

/// Runs the phases, and prints their times and the slowest tests.
pub(crate) fn run(options: &Options) -> Result<()> {
    if let Some(phase) = options.phase {
        let _lock = junit::lock_for_phase(&process::target_directory())?;
        return phase.run(options.on);
    }
    export(options.on)?;
    let stopwatch = Stopwatch::start();
    let stages = schedule::select(options.long, &options.only);
    let phases = || stages.iter().flatten().flatten();
    ensure!(
        options.on == Target::Kind || phases().any(|phase| *phase == Phase::Kubernetes),
        "--on applies to the phase kubernetes, which is not part of this run: omit --on, and unset {TARGET_VARIABLE}"
    );
    setup::build_tools()?;
    if phases().any(|phase| phase.needs_a_cluster()) {
        // Checked before the build, which takes minutes.
        local_kubernetes::check_machine()?;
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

/// Puts `target` into the environment, which the phases inherit. `set_var` is unsafe, so this restarts the program if necessary.
fn export(target: Target) -> Result<()> {
    let value = target.to_possible_value().context("a cluster without a name")?;
    if std::env::var(TARGET_VARIABLE).as_deref().unwrap_or("kind") == value.get_name() {
        return Ok(());
    }
    let mut xtask = Command::new(std::env::current_exe()?);
    xtask.args(std::env::args_os().skip(1)).env(TARGET_VARIABLE, value.get_name());
    Err(xtask.exec()).context("cannot restart xtask")
}
