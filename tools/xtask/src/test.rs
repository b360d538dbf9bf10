//! `cargo xtask test`: runs one tier of tests, or single phases.
//!
//! Each phase runs in a process of its own, so that its output and its processor time can be told from those of the others.

mod disk;
mod junit;
mod libtest;
mod lint;
mod long;
mod needs;
mod phase;
mod progress;
mod report;
mod schedule;
mod suites;

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use clap::Args;

use self::phase::Phase;
use self::progress::Progress;
use self::report::Stopwatch;
use crate::kubernetes::Target;
use crate::process::{target_directory, workspace_root};
use crate::tier::Tier;
use crate::{python, setup};

const TARGET_VARIABLE: &str = "STATOR_TEST_ON";

/// Flags of `cargo xtask test`.
#[derive(Args)]
pub(crate) struct Options {
    /// Run the second tier instead: linters, further faults, other clients, the browser, and a kind cluster.
    #[arg(long, conflicts_with = "long")]
    extended: bool,
    /// Run the third tier instead: upgrades, many seeds, soaks, object stores and SDKs. Skips phases that have passed on this commit.
    #[arg(long)]
    long: bool,
    /// With --long, also run the phases that have passed on this commit.
    #[arg(long, requires = "long")]
    again: bool,
    /// Run only these phases, of any tier.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Phase>,
    /// How the phase `kubernetes` reaches its cluster.
    #[arg(long, value_enum, env = TARGET_VARIABLE, default_value = "kind")]
    on: Target,
    /// Run one phase in this process. The run starts its phases with this, and lists all of them in `--only`.
    #[arg(long, value_enum, hide = true)]
    phase: Option<Phase>,
}

impl Options {
    fn tier(&self) -> Tier {
        match (self.extended, self.long) {
            (_, true) => Tier::Long,
            (true, _) => Tier::Extended,
            _ => Tier::Default,
        }
    }
}

/// Runs the phases. Prints their times, the slowest tests, and what the run has left out.
pub(crate) fn run(options: &Options) -> Result<()> {
    if let Some(phase) = options.phase {
        let _lock = junit::lock_for_phase(&target_directory())?;
        return phase.run(options.on, &options.only);
    }
    let stopwatch = Stopwatch::start();
    let is_whole_tier = options.only.is_empty();
    let mut phases =
        if is_whole_tier { schedule::phases_of(options.tier()) } else { options.only.clone() };
    ensure!(
        options.on == Target::Kind
            || phases.iter().any(|phase| matches!(phase, Phase::Kind | Phase::Kubernetes)),
        "--on applies to the phase kubernetes or kind, and this run has neither: omit --on, and unset {TARGET_VARIABLE}"
    );
    setup::build_tools()?;
    let progress = progress(&phases);
    let mut left_out = Vec::new();
    if options.long && is_whole_tier && !options.again {
        left_out.extend(remove_passed(&mut phases, progress.as_ref()));
    }
    let unmet = remove_unmet(&mut phases);
    let may_leave_out = is_whole_tier && !needs::is_ci();
    ensure!(
        may_leave_out || unmet.is_empty(),
        "this machine cannot run\n  {}\n\
         docs/internals/testing.md lists what each phase needs; without --only and the variable CI, a run leaves such phases out",
        unmet.join("\n  ")
    );
    disk::check(&phases)?;
    let _lock = junit::clear()?;
    left_out.iter().chain(&unmet).try_for_each(|what| needs::note_left_out(what))?;
    if !unmet.is_empty() {
        println!("docs/internals/testing.md lists what each phase needs");
    }
    if phases.contains(&Phase::Downloads) {
        // Before the build, because only pip knows whether this Python has all packages.
        python::environment(python::TESTS)?;
    }

    let outcomes = schedule::run(&phases, options.on, progress.as_ref())?;
    println!("{}", report::text(&outcomes, stopwatch.stop(), &junit::read()?));
    let ran: Vec<_> = outcomes.iter().map(|outcome| outcome.phase).collect();
    println!("{}", report::left_out(&ran, &needs::left_out()));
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

/// Returns `None` if the results would not hold for the commit: the programs may be stale, or a variable selects tests.
fn progress(phases: &[Phase]) -> Option<Progress> {
    let is_altered =
        ["PYTEST_ADDOPTS", "STATOR_BIN_DIR"].iter().any(|name| std::env::var_os(name).is_some());
    if is_altered || !phases.contains(&Phase::Build) {
        return None;
    }
    Progress::of(&workspace_root(), target_directory().join("test-progress"))
}

/// Removes the phases that have passed on this commit. Returns a line that names them.
fn remove_passed(phases: &mut Vec<Phase>, progress: Option<&Progress>) -> Option<String> {
    let Some(progress) = progress else {
        println!(
            "this run cannot be resumed: that needs git, no uncommitted changes, and neither PYTEST_ADDOPTS nor STATOR_BIN_DIR"
        );
        return None;
    };
    let passed =
        phases.extract_if(.., |phase| !phase.is_preparation() && progress.has_passed(*phase));
    let names = passed.map(Phase::name).collect::<Vec<_>>().join(", ");
    (!names.is_empty())
        .then(|| format!("{names}: passed on commit {:.8}; --again repeats them", progress.commit))
}

/// Removes the phases that this machine cannot run. Returns a line for each unmet need.
fn remove_unmet(phases: &mut Vec<Phase>) -> Vec<String> {
    let mut by_need = BTreeMap::<_, Vec<_>>::new();
    phases.retain(|phase| {
        let unmet = needs::unmet(*phase);
        for need in &unmet {
            by_need.entry(need.clone()).or_default().push(phase.name());
        }
        unmet.is_empty()
    });
    by_need.iter().map(|(need, phases)| format!("{}: {need}", phases.join(", "))).collect()
}
