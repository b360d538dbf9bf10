//! Stator beside etcd, with the servers' processor time for each request.
//!
//! The sides take turns. Each turn starts its servers on empty volumes and ends them, so no idle server loads the machine.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use stator_tests::load::Load;
use tokio::runtime::Runtime;

use crate::counts::{self, Counts};
use crate::sides::{Deployment, Operation, Side};
use crate::{Options, machine, median};

/// Each side runs the cases in this order. Reads come before writes, which leave background work behind.
const CASES: [Case; 9] = [
    Case::Idle,
    Case::Busy(Operation::Get, 32),
    Case::Lone(Operation::StrongRead),
    Case::Busy(Operation::StrongRead, 32),
    Case::Lone(Operation::Write),
    WRITES,
    Case::Busy(Operation::Transaction, 32),
    Case::Busy(Operation::Write, 256),
    Case::Busy(Operation::Batch, 32),
];
const WRITES: Case = Case::Busy(Operation::Write, 32);
/// Linux counts processor time in steps of 10 ms, so an idle row is measured this many times as long as others.
const IDLE_FACTOR: u32 = 3;
/// Counts are taken once, in a pass of their own, because counting system calls slows the servers.
const COUNT_FOR: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq)]
enum Case {
    Idle,
    Lone(Operation),
    /// With this many connections.
    Busy(Operation, usize),
}

struct Row {
    case: Case,
    side: Side,
    rounds: Vec<Sample>,
    counts: Option<Counts>,
}

struct Sample {
    /// In the unit of the case.
    figure: f64,
    /// Of all servers, and of the busiest one.
    processor_us: Option<[f64; 2]>,
}

pub(crate) fn run(runtime: &Runtime, options: &Options, etcd: &Path) -> Result<()> {
    let mut rows: Vec<_> = CASES
        .into_iter()
        .flat_map(|case| {
            case.sides().iter().map(move |&side| Row {
                case,
                side,
                rounds: Vec::new(),
                counts: None,
            })
        })
        .filter(|row| row.side != Side::Baseline || options.baseline_dir.is_some())
        .filter(|row| options.selects(&row.name()))
        .collect();
    ensure!(!rows.is_empty(), "no row matches; a row has a name such as `write x32, plain`");
    let mut sides: Vec<_> = rows.iter().map(|row| row.side).collect();
    sides.sort_unstable();
    sides.dedup();
    for round in 1..=options.rounds {
        for &side in &sides {
            let started = runtime.block_on(Deployment::start(side, options, etcd));
            let mut deployment = started.context(side.name())?;
            for row in rows.iter_mut().filter(|row| row.side == side) {
                eprintln!("round {round}: {}; processes {:?}", row.name(), deployment.processes);
                let sample = row.case.measure(&mut deployment, options.seconds);
                row.rounds.push(sample.with_context(|| row.name())?);
                if round == 1 {
                    row.counts = row.case.count(runtime, &mut deployment)?;
                }
            }
        }
        sides.reverse();
    }
    report(&rows, options);
    report_counts(&rows)
}

impl Case {
    fn sides(self) -> &'static [Side] {
        use Side::{Baseline, Etcd, Full, Guarded, Nine, Plain, TenTables, Tls};
        match self {
            Self::Idle => &[Etcd, Plain],
            Self::Lone(_) => &[Etcd, Plain, Baseline],
            WRITES => &[Etcd, Plain, Baseline, TenTables, Nine, Tls, Guarded, Full],
            Self::Busy(Operation::Write, _) => &[Etcd, Plain, Baseline, Nine],
            Self::Busy(Operation::StrongRead, _) => &[Etcd, Plain, Baseline, Tls, Guarded],
            Self::Busy(Operation::Get | Operation::Transaction | Operation::Batch, _) => {
                &[Plain, Baseline]
            }
        }
    }

    fn weight(self) -> u32 {
        match self {
            Self::Busy(operation, _) | Self::Lone(operation) => operation.weight(),
            Self::Idle => 1,
        }
    }

    /// The loads of this case. Those of one inner list run together.
    fn runs(self, deployment: &mut Deployment, duration: Duration) -> Result<Vec<Vec<Load>>> {
        Ok(match self {
            Self::Idle => Vec::new(),
            Self::Lone(operation) => {
                let nodes = deployment.nodes();
                let loads = deployment.loads(operation, nodes, duration / u32::try_from(nodes)?)?;
                loads.into_iter().map(|load| vec![load]).collect()
            }
            Self::Busy(operation, connections) => {
                vec![deployment.loads(operation, connections, duration)?]
            }
        })
    }

    fn count(self, runtime: &Runtime, deployment: &mut Deployment) -> Result<Option<Counts>> {
        let runs = self.runs(deployment, COUNT_FOR)?;
        let answers = |loads| Ok(Load::run_together(loads)?.answers * u64::from(self.weight()));
        let count = || deployment.counted().during(runtime, || runs.into_iter().map(answers).sum());
        (self != Self::Idle).then(count).transpose()
    }

    fn measure(self, deployment: &mut Deployment, duration: Duration) -> Result<Sample> {
        let nodes = u32::try_from(deployment.nodes())?;
        if self == Self::Idle {
            std::thread::sleep(duration);
            let before = deployment.processor_time()?;
            std::thread::sleep(duration * IDLE_FACTOR);
            let used = (deployment.processor_time()? - before) / nodes;
            let figure = 100.0 * used.div_duration_f64(duration * IDLE_FACTOR);
            return Ok(Sample { figure, processor_us: None });
        }
        let runs = self.runs(deployment, duration)?;
        let (before, mut answers, mut figure) = (deployment.processor_times()?, 0, 0.0);
        for loads in runs {
            let measured = Load::run_together(loads)?;
            ensure!(
                measured.failures == 0,
                "{} failed, first {:?}",
                measured.failures,
                measured.first_failure
            );
            ensure!(measured.successes > 0, "no request was measured; raise --seconds");
            answers += measured.answers * u64::from(self.weight());
            figure += match self {
                Self::Lone(_) => {
                    measured.latency.value_at_quantile(0.5) as f64 / 1e3 / f64::from(nodes)
                }
                _ => measured.rate * f64::from(self.weight()),
            };
        }
        let after = deployment.processor_times()?;
        let each = after.into_iter().zip(before).map(|(after, before)| after - before);
        let used = [each.clone().sum(), each.max().unwrap_or_default()];
        let processor_us = used.map(|used: Duration| used.as_secs_f64() * 1e6 / answers as f64);
        Ok(Sample { figure, processor_us: Some(processor_us) })
    }
}

impl Row {
    fn name(&self) -> String {
        let side = self.side.name();
        match self.case {
            Case::Idle => format!("idle, {side}"),
            Case::Lone(operation) => format!("lone {}, {side}", operation.name()),
            Case::Busy(operation, connections) => {
                format!("{} x{connections}, {side}", operation.name())
            }
        }
    }

    fn figures(&self) -> impl Iterator<Item = f64> {
        self.rounds.iter().map(|sample| sample.figure)
    }

    fn ratio(&self, rows: &[Self]) -> Option<String> {
        let reference = match (self.case, self.side) {
            (Case::Idle, _) | (_, Side::Etcd) => return None,
            (Case::Busy(Operation::Transaction | Operation::Batch, _), Side::Plain) => {
                (WRITES, Side::Plain)
            }
            (case, Side::Plain) => (case, Side::Etcd),
            (case, _) => (case, Side::Plain),
        };
        let other = rows.iter().find(|row| (row.case, row.side) == reference)?;
        let ratio = median(self.figures().zip(other.figures()).map(|(own, other)| own / other));
        Some(format!("{ratio:.2} to {}", other.name()))
    }

    /// Returns the medians of [`Sample::processor_us`].
    fn processor_us(&self) -> [f64; 2] {
        [0, 1].map(|at| median(self.rounds.iter().filter_map(|it| Some(it.processor_us?[at]))))
    }
}

fn report(rows: &[Row], Options { rounds, seconds, .. }: &Options) {
    println!(
        "# Stator and etcd\n\n\
         Medians of {rounds} rounds of {seconds:?}, with the range in brackets, on {}.\n\
         Values have 1 KB. Requests to Stator are signed. x32 means 32 connections, spread over all nodes.\n\
         etcd, plain, TLS and guarded have three nodes. TLS is between nodes, and guarded adds ten policies and encryption.\n\
         A lone row asks each node in turn, and shows the mean of their medians. A transaction has two puts and no token.\n\
         A batch has 25 items of 100 bytes. Full has three nodes, and a table with a global index, a stream and recovery.\n\n\
         | row | figure | processor us per request: all servers; the busiest | ratio |\n|---|---|---|---|",
        machine::describe()
    );
    for row in rows {
        let (unit, digits) = match row.case {
            Case::Idle => ("% of a core per node", 2),
            Case::Lone(_) => ("us", 0),
            Case::Busy(..) => ("per s", 0),
        };
        let [all_us, busiest_us] = row.processor_us();
        println!(
            "| {} | {:.digits$} {unit} [{:.digits$}–{:.digits$}] | {} | {} |",
            row.name(),
            median(row.figures()),
            row.figures().fold(f64::INFINITY, f64::min),
            row.figures().fold(0.0, f64::max),
            if row.case == Case::Idle {
                String::new()
            } else {
                format!("{all_us:.1}; {busiest_us:.1}")
            },
            row.ratio(rows).unwrap_or_default(),
        );
    }
}

fn report_counts(rows: &[Row]) -> Result<()> {
    println!(
        "\nThe work of all servers for one request. A message is a call between two nodes, with its answer.\n\n\
         | row | {} |\n|---|---|---|---|---|---|---|",
        counts::COLUMNS
    );
    for row in rows {
        if let Some(counts) = &row.counts {
            println!("| {} |{}", row.name(), counts.cells()?);
        }
    }
    Ok(())
}
