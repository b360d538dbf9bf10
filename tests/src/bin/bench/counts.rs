//! What the servers do for one request: system calls, context switches, allocations, messages. Unlike times, these repeat on a noisy
//! machine.

use std::fmt::Write as _;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};
use stator_tests::client::get;
use tokio::runtime::Runtime;

use crate::machine;

/// The header of the columns of [`Counts::cells`].
pub(crate) const COLUMNS: &str =
    "system calls | context switches | allocations | messages | syncs | writes in an entry";

/// The counters of a node's metrics page, in the order of [`Reading::metrics`].
const METRICS: [&str; 5] = [
    "allocations_total",
    "rpc_calls_total",
    "fsyncs_total",
    "applied_commands_total",
    "applied_entries_total",
];

/// The servers whose work is counted.
pub(crate) struct Counted<'a> {
    pub(crate) processes: &'a [u32],
    /// The URLs of their metrics pages, if they have any.
    pub(crate) pages: Vec<&'a str>,
}

/// The work of all servers for one request. `None` is a count that they do not offer.
#[derive(Default)]
pub(crate) struct Counts([Option<f64>; 6]);

struct Reading {
    switches: u64,
    metrics: [Option<u64>; METRICS.len()],
}

impl Counted<'_> {
    /// Counts while `work` runs, which returns its number of requests. Counting system calls needs `perf`, and slows the servers.
    pub(crate) fn during(
        &self,
        runtime: &Runtime,
        work: impl FnOnce() -> Result<u64>,
    ) -> Result<Counts> {
        let list: Vec<_> = self.processes.iter().map(u32::to_string).collect();
        // `perf` counts until `cat` ends, which is when its input closes.
        let perf = Command::new("perf")
            .args([
                "stat",
                "-x,",
                "-e",
                "raw_syscalls:sys_enter",
                "-p",
                &list.join(","),
                "--",
                "cat",
            ])
            .stdin(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        let before = self.read(runtime)?;
        let requests = work();
        let report =
            perf.and_then(std::process::Child::wait_with_output).map(|output| output.stderr);
        let (after, requests) = (self.read(runtime)?, requests? as f64);
        let report = String::from_utf8(report.unwrap_or_default())?;
        let calls = report.lines().find_map(|line| line.split(',').next()?.parse::<u64>().ok());
        let grown = |at: usize| Some(after.metrics[at]?.saturating_sub(before.metrics[at]?) as f64);
        let switches = after.switches.saturating_sub(before.switches) as f64;
        let totals =
            [calls.map(|calls| calls as f64), Some(switches), grown(0), grown(1), grown(2)];
        let [calls, switches, allocations, messages, syncs] =
            totals.map(|total| Some(total? / requests));
        let entries = grown(4).filter(|entries| *entries * 1_000.0 > requests);
        let shared = grown(3).zip(entries).map(|(commands, entries)| commands / entries);
        Ok(Counts([calls, switches, allocations, messages, syncs, shared]))
    }

    fn read(&self, runtime: &Runtime) -> Result<Reading> {
        let mut pages = String::new();
        for url in &self.pages {
            pages += &runtime.block_on(get(url)).context("no metrics")?.1;
        }
        let switches =
            self.processes.iter().copied().map(machine::context_switches).sum::<Result<_>>()?;
        Ok(Reading { switches, metrics: METRICS.map(|name| machine::counter(&pages, name)) })
    }
}

impl Counts {
    /// The cells of a row of a Markdown table.
    pub(crate) fn cells(&self) -> Result<String> {
        let mut cells = String::new();
        for count in self.0 {
            match count {
                Some(count) => write!(cells, " {count:.*} |", if count < 10.0 { 2 } else { 0 })?,
                None => cells.push_str(" |"),
            }
        }
        Ok(cells)
    }
}
