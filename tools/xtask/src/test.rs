//! `cargo xtask test`: all tests that a change must pass, and with `--long` those that take longer.
//!
//! Each phase runs in a process of its own, so that its output and its processor time can be told from those of the others.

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
use crate::{kind, process, setup};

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
    /// The cluster of the phase `kubernetes`.
    #[arg(long, value_enum, env = TARGET_VARIABLE, default_value = "local")]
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
    let mut stages = schedule::select(options.long, &options.only);
    ensure!(
        options.on == Target::Local
            || stages.iter().flatten().flatten().any(|phase| *phase == Phase::Kubernetes),
        "--on applies to the phase kubernetes, which is not part of this run: omit --on, and unset {TARGET_VARIABLE}"
    );
    if options.on == Target::Kind {
        kind::check_tools()?;
        // The tests of faults enter the nodes with it.
        process::require(&["docker"])?;
        stages.retain(|stage| *stage != [[Phase::Setup]]);
    }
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

/// Puts `target` into the environment, which the phases inherit. `set_var` is unsafe, so this restarts the program if necessary.
fn export(target: Target) -> Result<()> {
    let value = target.to_possible_value().context("a cluster without a name")?;
    if std::env::var(TARGET_VARIABLE).as_deref().unwrap_or("local") == value.get_name() {
        return Ok(());
    }
    let mut xtask = Command::new(std::env::current_exe()?);
    xtask.args(std::env::args_os().skip(1)).env(TARGET_VARIABLE, value.get_name());
    Err(xtask.exec()).context("cannot restart xtask")
}
