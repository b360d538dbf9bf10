//! Gives the servers one processor and the clients another, so that retries take no processor time from the servers.

use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};

/// The numbers of two processors that this program may use.
pub(crate) struct Processors {
    servers: u32,
    clients: u32,
}

impl Processors {
    pub(crate) fn choose() -> Result<Self> {
        let status = std::fs::read_to_string("/proc/self/status").context("no /proc")?;
        let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
        let mut all = Vec::new();
        for range in list.context("no list of processors")?.trim().split(',') {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            all.extend(first.parse::<u32>()?..=last.parse()?);
        }
        let [servers, clients, ..] = all[..] else {
            bail!("servers and clients need a processor each");
        };
        Ok(Self { servers, clients })
    }

    /// Starts servers on their processor, and then moves this program to the other one.
    pub(crate) async fn start<T>(&self, servers: impl Future<Output = Result<T>>) -> Result<T> {
        // A child inherits the processors of its parent.
        pin(self.servers)?;
        let started = servers.await;
        pin(self.clients)?;
        started
    }
}

fn pin(processor: u32) -> Result<()> {
    let mut taskset = Command::new("taskset");
    taskset.args(["--all-tasks", "--pid", "--cpu-list"]);
    taskset.args([processor, std::process::id()].map(|number| number.to_string()));
    let status = taskset.stdout(Stdio::null()).status().context("cannot start taskset")?;
    ensure!(status.success(), "taskset has failed");
    Ok(())
}
