//! The page docs/internals/benchmarks.md: the figures of one run, above those of the other benchmarks.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::servers::{CACHED, DEV, REDIS, SINGLE, THREE};
use crate::{Options, Row, machine};

/// The first heading that a run does not write.
const TAIL: &str = "\n## Where the time goes\n";

/// The label, heading and introduction of each deployment, in the order of the page.
const SECTIONS: [(&str, &str, &str); 5] = [
    (
        THREE,
        "Three nodes",
        "Three nodes run `storage-node serve` and verify signatures, without TLS or read leases.\n\
         The client sends every request to the first node.",
    ),
    (SINGLE, "One node", "One node runs `storage-node serve` and verifies signatures."),
    (
        CACHED,
        "A cache in front of one node",
        "Reads are cache hits, and writes go through to the node.",
    ),
    (DEV, "One node in dev mode", "`storage-node dev` verifies no signatures."),
    (REDIS, "Redis", "Redis is the baseline for this machine, and keeps its data in memory only."),
];

pub(crate) fn page(
    options: &Options,
    hardware: &str,
    rows: &[Row],
    fsync: Duration,
    tables: &machine::Tables,
) -> Result<String> {
    let (rounds, seconds) = (options.rounds, options.seconds.as_secs_f64());
    let build = if options.bin_dir.ends_with("dist") { " --release" } else { "" };
    Ok(format!(
        "# Benchmarks\n\n\
         `cargo xtask bench{build} --rounds {rounds} --seconds {seconds}` measured everything down to \"One node, idle\" in one run, \
         and wrote this page.\n\
         The load generator and all servers shared one machine: {hardware}.\n\
         A write of 4 KB with fdatasync took {} µs (median).\n\n\
         Items have 1 KB, and PutItem is durable before it is acknowledged.\n\
         Each figure is the median of the rounds, with the slowest and fastest round in brackets.\n\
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

/// A section for each deployment that has rows.
pub(crate) fn figures(rows: &[Row]) -> Result<String> {
    let mut page = String::new();
    for (label, heading, introduction) in SECTIONS {
        let suffix = format!(", {label}");
        let rows: Vec<_> =
            rows.iter().filter_map(|row| Some((row.name.strip_suffix(&suffix)?, row))).collect();
        if !rows.is_empty() {
            writeln!(page, "\n## {heading}\n\n{introduction}\n")?;
            section(&mut page, &rows)?;
        }
    }
    Ok(page)
}

/// Writes the rows of one deployment, each with the name of its operation.
fn section(page: &mut String, rows: &[(&str, &Row)]) -> Result<()> {
    writeln!(page, "| operation | connections | requests/s | p50/p99, µs |")?;
    writeln!(page, "|---|---|---|---|")?;
    let mut rows = rows.to_vec();
    rows.sort_by_key(|(_, row)| std::cmp::Reverse(row.connections));
    for (operation, row) in &rows {
        let rates = row.rates();
        writeln!(
            page,
            "| {operation} | {} | {:.0} [{:.0}–{:.0}] | {}/{} |",
            row.connections,
            row.rate(),
            rates.first().copied().unwrap_or(0.0),
            rates.last().copied().unwrap_or(0.0),
            row.latency_us(0.5),
            row.latency_us(0.99),
        )?;
    }
    for (operation, row) in &rows {
        let connections = row.connections;
        if let Some(writes) = row.writes_per_fsync().filter(|_| connections > 1) {
            writeln!(page, "\nAt {connections} connections, {writes:.1} writes shared an fsync.")?;
        }
        for round in &row.rounds {
            if let Some(failure) = &round.first_failure {
                let count = round.failures;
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
