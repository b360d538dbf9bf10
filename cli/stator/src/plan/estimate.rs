//! The arithmetic of `plan`. Capacity units are exact; nodes are an estimate from a few measurements.

use anyhow::{Result, bail};
use serde::Serialize;
use stator_model::capacity::{read_units, write_units};
use stator_model::limits::{ITEM_SIZE_BYTES_MAX, PROVISIONED_UNITS_MAX};

use crate::config::{PlanOptions, StreamView};
use crate::output::size;

/// The rates of three nodes at 32 connections in docs/internals/benchmarks.md, rounded down. A test compares them.
///
/// Eventually consistent reads have the rate from disk, because most tables exceed the memory. The rate of strongly consistent
/// reads from disk is calculated: each takes the time of a read from disk, plus the extra time of a strong read in memory.
const MEASURED: Measured =
    Measured { processors: 2.0, writes: 9_000.0, eventual_reads: 17_000.0, strong_reads: 15_000.0 };
/// At the peak, nodes are this busy.
const BUSY_SHARE: f64 = 0.5;
const COPIES: f64 = 3.0;
const MIB: f64 = 1024.0 * 1024.0;
const GIB: f64 = 1024.0 * MIB;
/// What a compacted item takes beyond its size (docs/internals/benchmarks.md), rounded up.
const ITEM_OVERHEAD_BYTES: f64 = 50.0;
/// What a stream record takes beside its images: its position, its time and a short key.
const RECORD_OVERHEAD_BYTES: f64 = 100.0;
const STREAM_RETENTION_SECONDS: f64 = 86_400.0;
/// The engine rewrites its files in the background, by compaction.
const REWRITE_FACTOR: f64 = 2.0;
/// The log and the reserve at their largest (docs/reference/limits.md, docs/explanation/guarantees.md).
const FIXED_DISK_BYTES: f64 = 3.0 * GIB;
const FIXED_MEMORY_BYTES: f64 = 512.0 * MIB;
/// The top-level indexes of table files stay in memory. The cache needs space for the filters that they lead to.
const MEMORY_PER_DISK: f64 = 1.0 / 256.0;

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Plan {
    pub(super) capacity_units: Units,
    pub(super) cluster: Cluster,
    pub(super) warnings: Vec<String>,
    pub(super) assumptions: Vec<String>,
    measured: Measured,
}

/// What to provision if all requests are of one kind.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Units {
    pub(super) write: u64,
    pub(super) transactional_write: u64,
    /// Of one index.
    pub(super) index_write: u64,
    pub(super) eventual_read: u64,
    pub(super) strong_read: u64,
    pub(super) transactional_read: u64,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Cluster {
    /// A multiple of three.
    pub(super) nodes: u64,
    pub(super) decided_by: &'static str,
    pub(super) node_processors: u8,
    pub(super) node_memory_bytes: u64,
    pub(super) node_disk_bytes: u64,
}

/// Requests each second with items of 1 KB, of a cluster whose nodes have `processors` together.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Measured {
    processors: f64,
    writes: f64,
    eventual_reads: f64,
    strong_reads: f64,
}

impl Plan {
    pub(super) fn of(options: &PlanOptions) -> Result<Self> {
        let item_bytes = within_item_limit(options.item_size)?;
        let entry_bytes = within_item_limit(options.index_entry_size.unwrap_or(options.item_size))?;
        if options.node_disk < 2.0 * FIXED_DISK_BYTES {
            bail!("--node-disk must be at least {} GiB", 2.0 * FIXED_DISK_BYTES / GIB);
        }
        let write = options.writes * write_units(0, item_bytes);
        let index_write = match options.indexes {
            0 => 0.0,
            _ => options.writes * write_units(0, entry_bytes),
        };
        let strong_read = options.reads * read_units(item_bytes, true);
        let capacity_units = Units {
            write: whole(write),
            transactional_write: whole(2.0 * write),
            index_write: whole(index_write),
            eventual_read: whole(options.reads * read_units(item_bytes, false)),
            strong_read: whole(strong_read),
            transactional_read: whole(2.0 * strong_read),
        };
        let reads =
            if options.consistent { MEASURED.strong_reads } else { MEASURED.eventual_reads };
        let all_writes = write + f64::from(options.indexes) * index_write;
        let busy = MEASURED.processors * (all_writes / MEASURED.writes + strong_read / reads);
        let cluster = cluster(options, busy);
        Ok(Self {
            warnings: warnings(&capacity_units, &cluster, options),
            assumptions: assumptions(options, reads),
            capacity_units,
            cluster,
            measured: MEASURED,
        })
    }
}

fn cluster(options: &PlanOptions, busy_processors: f64) -> Cluster {
    let indexes = f64::from(options.indexes);
    let entry_size = options.index_entry_size.unwrap_or(options.item_size);
    let rows = COPIES * options.items * (1.0 + indexes);
    let data = COPIES * options.items * (options.item_size + indexes * entry_size);
    let disk =
        REWRITE_FACTOR * (data + rows * ITEM_OVERHEAD_BYTES + COPIES * stream_bytes(options));
    let for_load = whole(busy_processors / BUSY_SHARE / f64::from(options.node_processors)) + 1;
    let for_data = whole(disk / (options.node_disk - FIXED_DISK_BYTES));
    let nodes = for_load.max(for_data).next_multiple_of(3);
    let decided_by = match nodes {
        3 => "the need for three replicas",
        _ if for_load >= for_data => "the load",
        _ => "the size of the data",
    };
    let rounded = |bytes: f64, step: f64| whole(bytes / step).saturating_mul(whole(step));
    let memory = FIXED_MEMORY_BYTES + disk / nodes as f64 * MEMORY_PER_DISK;
    let disk = rounded(FIXED_DISK_BYTES + disk / nodes as f64, GIB).min(whole(options.node_disk));
    Cluster {
        nodes,
        decided_by,
        node_processors: options.node_processors,
        node_memory_bytes: rounded(memory, 256.0 * MIB),
        node_disk_bytes: disk,
    }
}

/// Returns the bytes of one replica of the stream, if the peak rate of writes lasts all day.
fn stream_bytes(options: &PlanOptions) -> f64 {
    let images = match options.stream {
        None => return 0.0,
        Some(StreamView::KeysOnly) => 0.0,
        Some(StreamView::NewImage | StreamView::OldImage) => 1.0,
        Some(StreamView::NewAndOldImages) => 2.0,
    };
    options.writes * STREAM_RETENTION_SECONDS * (images * options.item_size + RECORD_OVERHEAD_BYTES)
}

fn warnings(units: &Units, cluster: &Cluster, options: &PlanOptions) -> Vec<String> {
    let mut warnings = Vec::new();
    let read = if options.consistent { units.strong_read } else { units.eventual_read };
    if units.write.max(units.index_write).max(read) > PROVISIONED_UNITS_MAX.unsigned_abs() {
        warnings.push(format!(
            "By default a table can provision at most {PROVISIONED_UNITS_MAX} units of each kind. Raise --quota-table-units on the nodes, or make the table on demand."
        ));
    }
    if cluster.nodes > 3 {
        warnings.push(format!(
            "No cluster of this size was measured on separate machines. Run a load test before you order {} machines.",
            cluster.nodes
        ));
        warnings.push(
            "A new table has four partitions, which split under load. Set its WarmThroughput to spread it ahead of time."
                .to_owned(),
        );
    }
    warnings
}

fn assumptions(options: &PlanOptions, reads: f64) -> Vec<String> {
    let kind = if options.consistent { "strongly" } else { "eventually" };
    let Measured { processors, writes, .. } = MEASURED;
    vec![
        format!(
            "Measured: three nodes that shared {processors} processors and a fast disk served over {writes} writes or {reads} {kind} consistent reads a second, with items of 1 KB."
        ),
        "Not measured: the load scales with capacity units, and throughput with processors.".to_owned(),
        format!(
            "At the peak the nodes are {} % busy, with one node down. No cache takes reads off them.",
            BUSY_SHARE * 100.0
        ),
        "The keys spread the load evenly. Each write changes one entry of each index, and no key of it.".to_owned(),
        format!(
            "An item has {COPIES} replicas. Each takes {REWRITE_FACTOR} × (its size + {ITEM_OVERHEAD_BYTES} bytes) of disk. Backups come on top."
        ),
        match options.stream {
            Some(_) => format!(
                "The stream keeps 24 hours of writes at the peak rate: {} for each replica.",
                size(whole(stream_bytes(options)))
            ),
            None => "The table has no stream. One can take more disk than the items; add --stream.".to_owned(),
        },
        format!(
            "A node gets {} MiB of memory, and 1/{} of its disk space for its cache.",
            FIXED_MEMORY_BYTES / MIB,
            MEMORY_PER_DISK.recip()
        ),
    ]
}

fn within_item_limit(bytes: f64) -> Result<usize> {
    match usize::try_from(whole(bytes)) {
        Ok(bytes) if bytes <= ITEM_SIZE_BYTES_MAX => Ok(bytes),
        _ => bail!(
            "an item has at most {} KB. Keep larger values in an object store, and their names in the item",
            ITEM_SIZE_BYTES_MAX / 1024
        ),
    }
}

/// Rounds up, but not for the error of floating point: 0.1 times 30 is 3.
#[expect(clippy::cast_possible_truncation, reason = "the flags keep all amounts far below 2^64")]
fn whole(amount: f64) -> u64 {
    (amount - 1e-9).ceil() as u64
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::config::{Cli, Command};

    fn plan(flags: &str) -> Result<Plan> {
        let cli = Cli::parse_from(["stator", "plan"].into_iter().chain(flags.split(' ')));
        let Command::Plan(options) = cli.command else { unreachable!() };
        Plan::of(&options)
    }

    fn nodes(flags: &str) -> (u64, &'static str) {
        let cluster = plan(flags).unwrap().cluster;
        (cluster.nodes, cluster.decided_by)
    }

    #[test]
    fn units_are_rounded_up_for_each_item_and_then_once_more() {
        let units = plan("--item-size 2.5KB --writes 10 --reads 10").unwrap().capacity_units;
        assert_eq!((units.write, units.strong_read, units.eventual_read), (30, 10, 5));
        assert_eq!((units.transactional_write, units.transactional_read), (60, 20));
        let units = plan("--item-size 30KB --writes 0.1 --reads 1/day").unwrap().capacity_units;
        assert_eq!((units.write, units.eventual_read, units.index_write), (3, 1, 0));
    }

    #[test]
    fn the_load_or_the_data_decides_on_the_nodes() {
        assert_eq!(nodes("--item-size 1KB --writes 9000").0, 3);
        assert_eq!(nodes("--item-size 1KB --writes 9001"), (6, "the load"));
        assert_eq!(nodes("--item-size 1KB --writes 9001 --node-processors 4").0, 3);
        assert_eq!(nodes("--item-size 1KB --writes 4600 --indexes 1").0, 6);
        assert_eq!(nodes("--item-size 1KB --reads 16k").0, 3);
        assert_eq!(nodes("--item-size 1KB --reads 16k --consistent").0, 6);
        assert_eq!(nodes("--item-size 1KB --items 1G"), (6, "the size of the data"));
    }

    #[test]
    fn a_stream_takes_the_disk_space_of_a_day_of_writes() {
        let disk_gib = |stream: &str| {
            let flags = format!("--item-size 1KB --writes 60 {stream}");
            plan(flags.trim()).unwrap().cluster.node_disk_bytes >> 30
        };
        let streams = ["", "--stream keys-only", "--stream new-and-old-images"];
        assert_eq!(streams.map(disk_gib), [3, 4, 24]);
    }

    #[test]
    fn the_page_on_scale_has_the_plan_for_its_example() {
        let page = std::fs::read_to_string(concat!(
            env!("STATOR_WORKSPACE"),
            "/docs/explanation/scale.md"
        ))
        .unwrap();
        let flags = page.lines().find_map(|line| line.strip_prefix("stator plan ")).unwrap();
        let Cluster { nodes, node_processors, node_memory_bytes, node_disk_bytes, .. } =
            plan(flags).unwrap().cluster;
        let (memory, disk) = (node_memory_bytes.div_ceil(1 << 30), node_disk_bytes >> 30);
        let text = format!(
            "{nodes} nodes with {node_processors} processors, {memory} GiB of memory and {disk} GiB of disk"
        );
        assert!(page.contains(&text), "{text}");
    }

    #[test]
    fn what_no_table_can_do_is_said() {
        assert!(plan("--item-size 400KB").unwrap().warnings.is_empty());
        assert!(plan("--item-size 401KB").is_err());
        let warnings = plan("--item-size 1KB --writes 50k").unwrap().warnings.join(" ");
        assert!(warnings.contains("40000") && warnings.contains("WarmThroughput"), "{warnings}");
        assert!(plan("--item-size 400KB --writes 1e12 --items 1e12 --indexes 20").is_ok());
    }
}
