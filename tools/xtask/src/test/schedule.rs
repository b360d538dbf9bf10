//! Which phases run side by side, and the processes that run them.
//!
//! Stages run one after another. The lanes of a stage run side by side, because most tests wait for timeouts, disks and each other.
//! The phases of a lane run one after another. Only a failure of the preparation ends the run early.

use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use clap::ValueEnum as _;

use super::junit;
use super::phase::Phase::{self, *};
use super::progress::Progress;
use super::report::{Outcome, Times};
use crate::kubernetes::Target;
use crate::test_build;
use crate::tier::Tier;

type Lane = Vec<Phase>;
type Stage = Vec<Lane>;

type Plan = &'static [&'static [&'static [Phase]]];

const BUILD: Plan = &[&[&[Build], &[Downloads]]];
const SETUP: Plan = &[&[&[Setup]]];

const DEFAULT: Plan = &[&[&[Rust], &[Clusters, Clients], &[Conformance]]];
/// `Kind` and `RustExtended` share a lane: each keeps two cores busy at times, and together they make requests time out.
/// `ConformanceCluster` comes before them for the same reason. Its clients do not retry, and a starting kind cluster can starve
/// its storage nodes of processor time for seconds.
const EXTENDED: Plan =
    &[&[&[ConformanceCluster], &[Lint]], &[&[Kind, RustExtended], &[Tools], &[DaxClients]]];
/// `Engine` needs the disk, and the other phases of its lane need both cores, so they run beside a phase that only waits.
/// A low priority does not yield to pods, because they have control groups of their own.
///
/// `Sdks` and `Soaks` share a lane, because they install the same clients. `Endurance` and `Remainder` share one, because both have
/// tests that fill two cores. The phases that need a result of [`COMPUTING`] are last in their lanes.
///
/// `Shipped` and `LocalKubernetes` have a stage of their own, for their clusters. `Demo` runs alone:
/// its build fills both cores, and at a low priority its programs would time out.
const LONG: Plan = &[
    &[&[Engine, FullNode, LargeCache, Kubernetes, KubernetesSoak], &[IncrementalExports]],
    &[
        COMPUTING,
        &[Stores, TriggerTargets],
        &[Unrest, Endurance, Remainder, Upgrade],
        &[Regions, Soaks, Sdks],
    ],
    &[&[Shipped], &[LocalKubernetes]],
    &[&[Demo]],
];
/// These phases have no timeouts in real time. They run with a low priority, on the processor time that the others leave.
const COMPUTING: &[Phase] = &[Deny, Releases, RustSdk, Seeds, Doc];

/// Returns the phases of a tier, with their preparation.
pub(super) fn phases_of(tier: Tier) -> Vec<Phase> {
    let plans: &[Plan] = match tier {
        Tier::Default => &[BUILD, DEFAULT],
        Tier::Extended => &[BUILD, SETUP, EXTENDED],
        Tier::Long => &[BUILD, SETUP, LONG],
    };
    plans.concat().concat().concat()
}

/// Returns the stages that have exactly these phases.
fn stages(phases: &[Phase]) -> Vec<Stage> {
    let is_chosen = |phase: &Phase| phases.contains(phase);
    let stage = |lanes: &[&[Phase]]| -> Stage {
        let lanes = lanes.iter().map(|lane| lane.iter().copied().filter(is_chosen).collect());
        lanes.filter(|lane: &Lane| !lane.is_empty()).collect()
    };
    let all = [BUILD, SETUP, DEFAULT, EXTENDED, LONG].concat();
    all.into_iter().map(stage).filter(|stage| !stage.is_empty()).collect()
}

/// Returns the outcome of each phase that ran. Records each in `progress` as soon as the phase ends.
pub(super) fn run(
    phases: &[Phase],
    on: Target,
    progress: Option<&Progress>,
) -> Result<Vec<Outcome>> {
    let on = on.to_possible_value().expect("every target has a name");
    let mut flags = vec![format!("--on={}", on.get_name())];
    flags.extend(phases.iter().map(|phase| format!("--only={}", phase.name())));
    let mut outcomes: Vec<Outcome> = Vec::new();
    for stage in stages(phases) {
        let is_built = outcomes.iter().any(|outcome| outcome.phase == Build);
        let run_one = |phase: &Phase| {
            let outcome = run_phase(*phase, &flags, stage.len() == 1 || *phase == Build, is_built)?;
            if let Some(progress) = progress {
                progress.record(*phase, outcome.has_passed)?;
            }
            Ok(outcome)
        };
        let run_lane = |lane: &Lane| -> Result<Vec<Outcome>> { lane.iter().map(run_one).collect() };
        let lanes: Vec<_> = std::thread::scope(|scope| {
            let lanes: Vec<_> = stage.iter().map(|lane| scope.spawn(|| run_lane(lane))).collect();
            lanes.into_iter().map(|lane| lane.join()).collect()
        });
        for lane in lanes {
            outcomes.extend(lane.map_err(|_| anyhow!("a lane panicked"))??);
        }
        if outcomes.iter().any(ends_the_run) {
            break;
        }
    }
    Ok(outcomes)
}

fn ends_the_run(outcome: &Outcome) -> bool {
    !outcome.has_passed && outcome.phase.is_preparation()
}

/// Runs its arguments, and then writes the processor time of all descendants to the file `$0`.
const TIMED: &str = r#""$@"; status=$?; times > "$0"; exit $status"#;

/// A phase that `is_live` prints as it goes. Any other one prints to a log, which is shown when the phase has ended.
fn run_phase(phase: Phase, flags: &[String], is_live: bool, is_built: bool) -> Result<Outcome> {
    let name = phase.name();
    let file = |ending| junit::folder().join(format!("{name}.{ending}"));
    let (log, times) = (file("log"), file("times"));
    let mut command = Command::new("sh");
    command.args(["-c", TIMED]).arg(&times);
    if COMPUTING.contains(&phase) {
        // Below the threads that compress backups, which would else starve.
        command.args(["nice", "-n", "19"]);
    }
    command
        .arg(junit::folder().join(junit::PROGRAM))
        .args(["test", "--phase", &name])
        .args(flags)
        // Many containers set this variable. With it, every start of the AWS CLI or boto3 compiles their modules again.
        .env_remove("PYTHONDONTWRITEBYTECODE")
        .stdin(Stdio::null());
    if is_built {
        command.env(test_build::IS_BUILT, "1");
    }
    if is_live {
        println!("==> {name}");
    } else {
        println!("==> {name} has begun; its log is {}", log.display());
        let output = File::create(&log).context("cannot create a log")?;
        command.stdout(output.try_clone()?).stderr(output);
    }
    let start = Instant::now();
    let has_passed = command.status().context("cannot start sh")?.success();
    let wall = start.elapsed();
    let processor = fs::read_to_string(&times).ok().and_then(|text| time_of_children(&text));
    let said = if is_live { Vec::new() } else { fs::read(&log).context("cannot read a log")? };
    let verdict = if has_passed { "passed" } else { "FAILED" };
    println!("{}==> {name} {verdict}", String::from_utf8_lossy(&said));
    Ok(Outcome { phase, has_passed, times: Times { wall, processor } })
}

/// Reads what the shell's `times` prints: user and system time of the shell, then those of its children.
fn time_of_children(text: &str) -> Option<Duration> {
    let seconds = |time: &str| {
        let (minutes, seconds) = time.strip_suffix('s')?.split_once('m')?;
        // Some shells print the decimal mark of the locale.
        Some(minutes.parse::<f64>().ok()? * 60.0 + seconds.replace(',', ".").parse::<f64>().ok()?)
    };
    let all: Option<f64> = text.lines().nth(1)?.split_whitespace().map(seconds).sum();
    Duration::try_from_secs_f64(all?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_phase_with_tests_is_in_exactly_one_tier() {
        let all = Tier::ALL.map(phases_of).concat();
        for phase in Phase::value_variants().iter().filter(|phase| !phase.is_preparation()) {
            assert_eq!(all.iter().filter(|other| *other == phase).count(), 1, "{phase:?}");
        }
    }

    #[test]
    fn the_jobs_of_the_workflow_cover_the_extended_tier() {
        let workflow = include_str!("../../../../.github/workflows/test.yaml");
        let lists = workflow.lines().filter_map(|line| line.split_once("cargo xtask test --only "));
        let named: Vec<_> = lists.flat_map(|(_, list)| list.split(',')).collect();
        for phase in phases_of(Tier::Extended) {
            assert!(named.contains(&phase.name().as_str()), "no job runs {phase:?}");
        }
    }

    #[test]
    fn only_the_named_phases_run_and_the_build_comes_first() {
        assert_eq!(stages(&[Doc, Rust, Build]), [[[Build]], [[Rust]], [[Doc]]]);
    }

    #[test]
    fn a_failed_build_ends_the_run_and_a_failed_test_does_not() {
        let times = Times { wall: Duration::ZERO, processor: None };
        let ends = |phase, has_passed| ends_the_run(&Outcome { phase, has_passed, times });
        assert!(ends(Build, false) && ends(Setup, false));
        assert!(!ends(Build, true) && !ends(KubernetesSoak, false));
    }

    #[test]
    fn the_shell_reports_the_status_and_the_processor_time_of_its_child() {
        let folder = tempfile::tempdir().unwrap();
        let times = folder.path().join("times");
        let mut shell = Command::new("sh");
        shell.args(["-c", TIMED]).arg(&times).args(["sh", "-c", "exit 3"]);
        assert_eq!(shell.status().unwrap().code(), Some(3));
        assert!(time_of_children(&fs::read_to_string(times).unwrap()).is_some());
        let read = time_of_children("0m0.00s 0m0.01s\n2m1.50s 0m3,50s\n");
        assert_eq!(read, Some(Duration::from_secs(125)));
        assert_eq!(time_of_children("0m0.00s 0m0.01s\n"), None);
    }
}
