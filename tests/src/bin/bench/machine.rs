//! The machine and its fsync, on which all figures depend, and the cost of an idle node and of its tables.

use std::io::{Seek as _, Write as _};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use serde_json::json;
use tokio::time::Instant;

use crate::servers::{Endpoint, Servers, table};

/// How many tables are made to find the cost of one.
const TABLES: usize = 500;

/// How often a node is started on an empty volume to find the time of a start.
pub(crate) const STARTS: usize = 5;

/// Cost of a node and of its tables.
pub(crate) struct Tables {
    pub(crate) start_ms: f64,
    pub(crate) count: usize,
    pub(crate) create_ms: f64,
    pub(crate) before_mib: f64,
    pub(crate) after_mib: f64,
}

impl Tables {
    pub(crate) fn kib_per_table(&self) -> f64 {
        #[expect(clippy::cast_precision_loss, reason = "a few hundred")]
        let count = self.count as f64;
        (self.after_mib - self.before_mib) * 1024.0 / count
    }
}

/// Starts nodes, makes tables one after another on one of them and looks at its memory before and after.
pub(crate) async fn tables(servers: &Servers) -> Result<Tables> {
    let mut starts = Vec::with_capacity(STARTS);
    let mut fresh = None;
    for _ in 0..STARTS {
        let start = Instant::now();
        fresh = Some(servers.dev_node().await?);
        starts.push(start.elapsed().as_secs_f64() * 1000.0);
    }
    starts.sort_by(f64::total_cmp);
    let endpoint = fresh.context("no node was started")?;
    let client = endpoint.client();
    let before_mib = endpoint.resident_mib()?;
    let mut times = Vec::with_capacity(TABLES);
    for number in 0..TABLES {
        let name = format!("table-{number:05}");
        let start = Instant::now();
        client.call_until_ok("CreateTable", &table(&name), Duration::from_secs(10)).await?;
        loop {
            let describe = json!({"TableName": name});
            let answer =
                client.call_until_ok("DescribeTable", &describe, Duration::from_secs(10)).await?;
            if answer["Table"]["TableStatus"] == "ACTIVE" {
                break;
            }
        }
        times.push(start.elapsed().as_secs_f64() * 1000.0);
    }
    times.sort_by(f64::total_cmp);
    Ok(Tables {
        start_ms: starts.get(STARTS / 2).copied().unwrap_or(0.0),
        count: TABLES,
        create_ms: times.get(TABLES / 2).copied().unwrap_or(0.0),
        before_mib,
        after_mib: endpoint.resident_mib()?,
    })
}

/// Median time of a 4 KB write and fdatasync into a preallocated file.
pub(crate) fn fsync_time(folder: &Path) -> Result<Duration> {
    let mut file = std::fs::File::create(folder.join("fsync")).context("cannot make a file")?;
    file.write_all(&vec![0; 1 << 20]).context("cannot preallocate")?;
    file.sync_all().context("cannot sync")?;
    let mut times = Vec::new();
    for round in 0..200_u64 {
        file.seek(std::io::SeekFrom::Start(round * 4096)).context("cannot seek")?;
        let start = Instant::now();
        file.write_all(&[1; 4096]).context("cannot write")?;
        file.sync_data().context("cannot sync")?;
        times.push(start.elapsed());
    }
    times.sort_unstable();
    Ok(times.get(times.len() / 2).copied().unwrap_or_default())
}

/// The processor time that a process has used, in steps of 10 ms.
pub(crate) fn processor_time(process: u32) -> Result<Duration> {
    Ok(ProcessStat::read(process)?.own)
}

/// Waits for a second in which the nodes together use under a tenth of a processor. Their compactions have then ended.
pub(crate) async fn wait_until_idle(nodes: &[Endpoint]) -> Result<()> {
    const STEP: Duration = Duration::from_secs(1);
    let used = || nodes.iter().map(|node| processor_time(node.process)).sum::<Result<Duration>>();
    for _ in 0..600 {
        let before = used()?;
        tokio::time::sleep(STEP).await;
        if used()? - before < STEP / 10 {
            return Ok(());
        }
    }
    bail!("the nodes are still busy after ten minutes")
}

/// Returns the bytes that a process has read from a disk. Reads that the page cache answers do not count.
pub(crate) fn disk_bytes_read(process: u32) -> Result<u64> {
    let counts = std::fs::read_to_string(format!("/proc/{process}/io")).context("no I/O counts")?;
    let bytes = counts.lines().find_map(|line| line.strip_prefix("read_bytes: "));
    Ok(bytes.context("no read_bytes")?.parse()?)
}

/// The processor time of a process and of all its children, including those that have ended.
pub(crate) fn family_processor_time(parent: u32) -> Result<Duration> {
    // When the parent reaps a child, the child's time moves to the parent. A pass that overlaps with that could miss it.
    for _ in 0..100 {
        let before = ProcessStat::read(parent)?;
        let living: Duration = std::fs::read_dir("/proc")?
            .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
            .filter_map(|process| ProcessStat::read(process).ok())
            .filter(|stat| stat.parent == parent)
            .map(|stat| stat.own + stat.reaped)
            .sum();
        if ProcessStat::read(parent)?.reaped == before.reaped {
            return Ok(before.own + before.reaped + living);
        }
    }
    bail!("the children of process {parent} keep ending")
}

/// A part of `/proc/PID/stat`.
struct ProcessStat {
    parent: u32,
    own: Duration,
    /// The processor time of the children that the process has waited for.
    reaped: Duration,
}

impl ProcessStat {
    fn read(process: u32) -> Result<Self> {
        /// The step of the clock in which Linux counts processor time (`USER_HZ`).
        const TICK: Duration = Duration::from_millis(10);
        let stat = std::fs::read_to_string(format!("/proc/{process}/stat"))
            .context("the process is gone")?;
        // The name is the second field. It is in parentheses and may contain spaces.
        let (_, rest) = stat.rsplit_once(')').context("no name")?;
        // Counts from 1, as proc(5) does.
        let field = |number: usize| {
            let text = rest.split_ascii_whitespace().nth(number - 3).context("too few fields")?;
            text.parse::<u32>().context("not a number")
        };
        let (own, reaped) = (field(14)? + field(15)?, field(16)? + field(17)?);
        Ok(Self { parent: field(4)?, own: TICK * own, reaped: TICK * reaped })
    }
}

/// How often the threads that a process has now have left a processor.
pub(crate) fn context_switches(process: u32) -> Result<u64> {
    let mut switches = 0;
    for thread in
        std::fs::read_dir(format!("/proc/{process}/task")).context("the process is gone")?
    {
        let status = std::fs::read_to_string(thread?.path().join("status")).unwrap_or_default();
        let counts = status.lines().filter_map(|line| line.split_once("ctxt_switches:"));
        switches += counts.filter_map(|(_, count)| count.trim().parse::<u64>().ok()).sum::<u64>();
    }
    Ok(switches)
}

/// The time, summed over all processors, for which a hypervisor has run something else since the machine started.
pub(crate) fn stolen_time() -> Result<Duration> {
    let stat = std::fs::read_to_string("/proc/stat")?;
    let ticks: u64 = stat.split_ascii_whitespace().nth(8).context("no steal time")?.parse()?;
    Ok(Duration::from_millis(10 * ticks))
}

/// Processors, memory and kernel.
pub(crate) fn describe() -> String {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let field = |text: &str, name: &str| {
        text.lines()
            .find(|line| line.starts_with(name))
            .and_then(|line| line.split_once(':'))
            .map_or_else(|| "unknown".to_owned(), |(_, value)| value.trim().to_owned())
    };
    format!(
        "{} processors ({}, family {} model {}), {} memory, Linux {}",
        std::thread::available_parallelism().map_or(0, usize::from),
        field(&read("/proc/cpuinfo"), "model name"),
        field(&read("/proc/cpuinfo"), "cpu family"),
        field(&read("/proc/cpuinfo"), "model\t"),
        field(&read("/proc/meminfo"), "MemTotal"),
        read("/proc/sys/kernel/osrelease").trim(),
    )
}

/// The value of a counter in a metrics page, summed over its labels; its name may have a prefix.
pub(crate) fn counter(text: &str, name: &str) -> Option<u64> {
    let mut found = None;
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let (series, value) = line.rsplit_once(' ')?;
        let series = series.split('{').next()?;
        if series.ends_with(name) {
            found = Some(found.unwrap_or(0) + value.parse::<u64>().ok()?);
        }
    }
    found
}
