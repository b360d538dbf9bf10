//! A memory limit from the kernel, for programs that a test starts.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use stator_tests::node_processes::program;

pub(super) const LIMIT_BYTES: u64 = 512 << 20;

/// The mount of the memory controller and its files, in version 1 and version 2 of control groups. Swap is optional.
const HIERARCHIES: [(&str, &str, &str, u64); 2] = [
    ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.memsw.limit_in_bytes", LIMIT_BYTES),
    ("/sys/fs/cgroup", "memory.max", "memory.swap.max", 0),
];

/// A control group with [`LIMIT_BYTES`], where the machine allows one. Drop it after its process has ended.
pub(super) struct Limit {
    group: Option<PathBuf>,
    name: String,
}

impl Limit {
    pub(super) fn new(name: &str) -> Self {
        let name = format!("stator-memory-{}-{name}", std::process::id());
        let group = HIERARCHIES.iter().find_map(|(mount, limit, swap, swap_bytes)| {
            let group = Path::new(mount).join(&name);
            fs::create_dir(&group).ok()?;
            if !group.join(limit).exists() {
                fs::remove_dir(&group).ok();
                return None;
            }
            fs::write(group.join(limit), LIMIT_BYTES.to_string()).unwrap();
            fs::write(group.join(swap), swap_bytes.to_string()).ok();
            Some(group)
        });
        if group.is_none() {
            println!("this machine allows no control group: only the peak memory is checked");
        }
        Self { group, name }
    }

    /// A script that runs a program of the workspace under the limit. Without a control group, the program gets the budget that it
    /// would have derived.
    pub(super) fn script(&self, folder: &Path, name: &str, budget_bytes: u64) -> PathBuf {
        let enter = match &self.group {
            Some(group) => format!("echo $$ > '{}/cgroup.procs'", group.display()),
            None => format!("export STATOR_REQUEST_MEMORY_BYTES={budget_bytes}"),
        };
        let (script, program) = (folder.join(&self.name), program(name).unwrap());
        let text = format!("#!/bin/sh\nset -e\n{enter}\nexec '{}' \"$@\"\n", program.display());
        fs::write(&script, text).unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
        script
    }
}

impl Drop for Limit {
    fn drop(&mut self) {
        if let Some(group) = &self.group {
            fs::remove_dir(group).ok();
        }
    }
}

/// The most resident memory that a process has had. `None` if it has ended.
pub(super) fn peak_bytes(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    Some(line.trim().trim_end_matches(" kB").parse::<u64>().ok()? << 10)
}
