//! What a run prints at its end: the slowest tests, the time of each phase, how many tests passed, and what did not run.

use std::time::{Duration, Instant};

use super::junit::{Test, Verdict};
use super::phase::Phase;
use super::schedule;
use crate::tier::Tier;

const SLOWEST: usize = 20;

pub(super) struct Outcome {
    pub(super) phase: Phase,
    pub(super) has_passed: bool,
    pub(super) times: Times,
}

#[derive(Clone, Copy)]
pub(super) struct Times {
    pub(super) wall: Duration,
    /// `None` if the system does not report it.
    pub(super) processor: Option<Duration>,
}

/// Measures the processor time of the whole machine. No phase counts its kind cluster, whose processes belong to Docker.
pub(super) struct Stopwatch {
    start: Instant,
    busy: Option<Duration>,
}

impl Stopwatch {
    pub(super) fn start() -> Self {
        Self { start: Instant::now(), busy: busy_time() }
    }

    pub(super) fn stop(self) -> Times {
        let processor = busy_time().zip(self.busy).map(|(now, then)| now.saturating_sub(then));
        Times { wall: self.start.elapsed(), processor }
    }
}

/// Since the machine's start, on Linux.
fn busy_time() -> Option<Duration> {
    let text = std::fs::read_to_string("/proc/stat").ok()?;
    let ticks = text.split_whitespace().skip(1).map_while(|ticks| ticks.parse::<u64>().ok());
    let &[user, nice, system, _idle, _io_wait, irq, soft_irq, ..] = &*ticks.collect::<Vec<_>>()
    else {
        return None;
    };
    Some(Duration::from_millis((user + nice + system + irq + soft_irq) * 10))
}

pub(super) fn text(outcomes: &[Outcome], all: Times, tests: &[Test]) -> String {
    let mut lines = Vec::new();
    let mut slowest: Vec<_> = tests.iter().filter(|test| test.seconds > 0.0).collect();
    slowest.sort_by(|one, other| other.seconds.total_cmp(&one.seconds));
    if !slowest.is_empty() {
        lines.push("\nthe slowest tests".to_owned());
    }
    let slow = |test: &&Test| format!("{:6.1} s  {}", test.seconds, test.name);
    lines.extend(slowest.iter().take(SLOWEST).map(slow));
    lines.push(format!("\n{:<22}{:>6}{:>11}", "minutes", "wall", "processor"));
    for Outcome { phase, has_passed, times } in outcomes {
        lines.push(row(&phase.name(), *times) + if *has_passed { "" } else { "  FAILED" });
    }
    lines.push(row("all (whole machine)", all));
    if !tests.is_empty() {
        let [passed, failed, skipped] = [Verdict::Passed, Verdict::Failed, Verdict::Skipped]
            .map(|verdict| tests.iter().filter(|test| test.verdict == verdict).count());
        lines.push(format!("\n{passed} passed, {failed} failed, {skipped} skipped"));
    }
    lines.join("\n")
}

/// Names the tiers and phases that are not among those that `ran`, and then gives the `reasons`.
pub(super) fn left_out(ran: &[Phase], reasons: &[String]) -> String {
    let mut lines = vec!["\nleft out".to_owned()];
    for tier in Tier::ALL {
        let tests = schedule::phases_of(tier).into_iter().filter(|phase| !phase.is_preparation());
        let (done, others): (Vec<_>, Vec<_>) = tests.partition(|phase| ran.contains(phase));
        let names = others.into_iter().map(Phase::name).collect::<Vec<_>>().join(", ");
        if done.is_empty() {
            lines.push(format!("all of `{}`: {}", tier.command(), tier.contents()));
        } else if !names.is_empty() {
            lines.push(format!("of `{}`: {names}", tier.command()));
        }
    }
    lines.extend_from_slice(reasons);
    lines.join("\n  ")
}

fn row(name: &str, times: Times) -> String {
    let minutes = |time: Duration| format!("{:.1}", time.as_secs_f64() / 60.0);
    let processor = times.processor.map_or_else(|| "unknown".to_owned(), minutes);
    format!("{name:<22}{:>6}{processor:>11}", minutes(times.wall))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_has_the_slowest_test_first_and_names_what_failed() {
        let test = |name: &str, seconds, verdict| Test { name: name.to_owned(), seconds, verdict };
        let tests = [test("quick", 1.0, Verdict::Failed), test("slow", 30.0, Verdict::Passed)];
        let wall = Duration::from_secs(90);
        let times = Times { wall, processor: Some(wall * 2) };
        let outcomes = [Outcome { phase: Phase::Rust, has_passed: false, times }];
        let expected = "
the slowest tests
  30.0 s  slow
   1.0 s  quick

minutes                 wall  processor
rust                     1.5        3.0  FAILED
all (whole machine)      1.5    unknown

1 passed, 1 failed, 0 skipped";
        assert_eq!(text(&outcomes, Times { wall, processor: None }, &tests), expected);
    }
}
