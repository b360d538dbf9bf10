//! The page docs/internals/benchmarks.md: the figures of one run, above those of the other benchmarks.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::rows::{Counter, LARGE_ITEMS, Row, Section};
use crate::{Options, machine, median};

/// The first heading that a run does not write.
const TAIL: &str = "\n## As SDKs see it\n";

pub(crate) fn page(
    options: &Options,
    hardware: &str,
    rows: &[Row<'_>],
    fsync: Duration,
    tables: &machine::Tables,
) -> Result<String> {
    let (rounds, seconds) = (options.rounds, options.seconds.as_secs_f64());
    let build = if options.bin_dir.ends_with("dist") { " --release" } else { "" };
    Ok(format!(
        "# Benchmarks\n\n\
         The clients and all servers shared one machine: {hardware}.\n\
         A write of 4 KB with fdatasync took {} µs. [Method](#method) describes the build, and how far runs differ.\n\n\
         `cargo xtask bench{build}` writes this page down to \"One node, idle\".\n\
         Items have 1 KB, requests are signed, and PutItem is durable before it is acknowledged.\n\
         Each figure is the median of {rounds} rounds of {seconds} s, with the slowest and the fastest round in brackets.\n\
         {}{}",
        fsync.as_micros(),
        figures(rows)?,
        idle_node(tables),
    ))
}

/// Writes `head` into `file`, and keeps what the file has from [`TAIL`] on.
pub(crate) fn replace_head(file: &Path, head: &str) -> Result<()> {
    let old = match std::fs::read_to_string(file) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
        read => read.context("cannot read the page")?,
    };
    let tail = old.find(TAIL).map_or("", |at| old.split_at(at).1);
    std::fs::write(file, [head, tail].concat()).context("cannot write the page")
}

/// Returns each section that has rows.
pub(crate) fn figures(rows: &[Row<'_>]) -> Result<String> {
    let mut page = String::new();
    for section in [Section::ThreeNodes, Section::Cache, Section::OneNode, Section::Redis] {
        let rows = Vec::from_iter(rows.iter().filter(|row| row.section == section));
        if !rows.is_empty() {
            writeln!(page, "\n{}\n", introduction(section))?;
            table(&mut page, &rows)?;
            notes(&mut page, &rows)?;
        }
    }
    Ok(page)
}

fn introduction(section: Section) -> String {
    match section {
        Section::ThreeNodes => "## Three nodes\n\n\
            The nodes have default settings, and no TLS. The connections are spread over all nodes, and the table fits into memory."
            .to_owned(),
        Section::Cache => format!(
            "## The cache, against three nodes that read from disk\n\n\
             GetItem reads a table of {} thousand items. The cache holds all of them, and the nodes' page cache holds none.",
            LARGE_ITEMS / 1000
        ),
        Section::OneNode => "## One node".to_owned(),
        Section::Redis => "## Redis\n\n\
            Redis is the baseline for this machine, and keeps its data in memory only."
            .to_owned(),
    }
}

fn table(page: &mut String, rows: &[&Row<'_>]) -> Result<()> {
    writeln!(page, "| operation | connections | requests/s | p50/p99, µs |")?;
    writeln!(page, "|---|---|---|---|")?;
    for row in rows {
        let rates = row.rates();
        writeln!(
            page,
            "| {} | {} | {:.0} [{:.0}–{:.0}] | {:.0}/{:.0} |",
            row.operation,
            row.connections,
            median(rates.iter().copied()),
            rates.first().context("no round")?,
            rates.last().context("no round")?,
            row.latency_us(0.5),
            row.latency_us(0.99),
        )?;
    }
    Ok(())
}

/// Writes what the servers have counted, and each failure.
fn notes(page: &mut String, rows: &[&Row<'_>]) -> Result<()> {
    for row in rows {
        let connections = row.connections;
        match row.counter.filter(|_| connections > 1) {
            Some(Counter::Fsyncs) => {
                // Every node syncs every write.
                let writes = row.endpoints() as f64 / row.counted_per_answer();
                writeln!(
                    page,
                    "\nAt {connections} connections, {writes:.1} writes shared an fsync."
                )?;
            }
            Some(Counter::DiskBytes) => {
                let kib = row.counted_per_answer() / 1024.0;
                writeln!(page, "\nWithout the cache, a GetItem read {kib:.1} KiB from the disk.")?;
            }
            Some(Counter::Misses) | None => {}
        }
        for round in &row.rounds {
            if let Some(failure) = &round.first_failure {
                let (operation, count) = (row.operation, round.failures);
                writeln!(page, "\n{operation} failed {count} times, first with `{failure}`.")?;
            }
        }
    }
    Ok(())
}

fn idle_node(tables: &machine::Tables) -> String {
    let machine::Tables { start_ms, count, create_ms, before_mib, after_mib } = tables;
    format!(
        "\n## One node, idle\n\n\
         On an empty volume, a node answers {start_ms:.0} ms after its start (median of {}).\n\
         A new table is `ACTIVE` after {create_ms:.1} ms (median of {count}).\n\
         Resident memory grows from {before_mib:.1} MiB to {after_mib:.1} MiB with these tables: {:.1} KiB per idle table.\n",
        machine::STARTS,
        tables.kib_per_table(),
    )
}
