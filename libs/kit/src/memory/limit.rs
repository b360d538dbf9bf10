//! The memory limit of the process, and the budget that follows from it.

use std::path::Path;

use clap::Args;

/// A process without a limit is sized as one with this limit, that of the chart's storage nodes.
const ASSUMED_LIMIT_BYTES: usize = 2 << 30;

/// Below this the largest requests would use several times the budget.
const BUDGET_BYTES_MIN: usize = 32 << 20;

/// Version 1 of control groups writes "no limit" as a number near 2^63.
const UNLIMITED_FROM: u64 = 1 << 60;

/// The flag of the budget.
#[derive(Args, Clone, Copy, Debug)]
pub struct MemoryArgs {
    /// Bytes that requests and responses in flight may use. Further requests wait, and then get ThrottlingException. Default: up to
    /// a quarter of the cgroup's memory limit, or 512 MiB without a limit.
    #[arg(long, env = "STATOR_REQUEST_MEMORY_BYTES",
          value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(BUDGET_BYTES_MIN as u64..=1 << 40))]
    pub request_memory_bytes: Option<usize>,
}

/// The budget of a process with this limit, of which `other_bytes` are taken by caches and the program itself.
///
/// It is at most half of the rest: the allocator returns freed memory late, and the kernel counts the buffers of sockets.
#[must_use]
pub fn default_budget_bytes(limit_bytes: Option<usize>, other_bytes: usize) -> usize {
    let Some(limit_bytes) = limit_bytes else {
        return ASSUMED_LIMIT_BYTES / 4;
    };
    (limit_bytes / 4).min(limit_bytes.saturating_sub(other_bytes) / 2).max(BUDGET_BYTES_MIN)
}

/// The lowest memory limit of this process's control group and its ancestors, in version 1 or 2. `None` without one.
#[must_use]
pub fn cgroup_limit_bytes() -> Option<usize> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    limit_below(Path::new("/sys/fs/cgroup"), &groups)
}

/// `groups` is the text of `/proc/self/cgroup`. A container may have its own group mounted as the root while this text names the
/// path on the host, so folders that do not exist are skipped.
fn limit_below(root: &Path, groups: &str) -> Option<usize> {
    let of_line = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (mount, files): (_, &[&str]) = match controllers {
            // Above `memory.high`, which systemd's `MemoryHigh=` sets, the kernel throttles the process.
            "" => (root.to_owned(), &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                (root.join("memory"), &["memory.limit_in_bytes"])
            }
            _ => return None,
        };
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        let paths = groups.flat_map(|group| files.iter().map(|file| group.join(file)));
        let limits = paths.filter_map(|path| {
            let text = std::fs::read_to_string(mount.join(path)).ok()?;
            text.trim().parse::<u64>().ok().filter(|bytes| *bytes < UNLIMITED_FROM)
        });
        limits.min()
    };
    usize::try_from(groups.lines().filter_map(of_line).min()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(groups: &str, files: &[(&str, &str)], expected: Option<usize>) {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, format!("{text}\n")).unwrap();
        }
        assert_eq!(limit_below(root.path(), groups), expected, "{groups}");
    }

    #[test]
    fn the_lowest_limit_of_the_group_and_its_ancestors_counts() {
        check("0::/\n", &[("memory.max", "512")], Some(512));
        check("0::/\n", &[("memory.max", "max")], None);
        check("0::/\n", &[("memory.max", "512"), ("memory.high", "400")], Some(400));
        let nested = [("a/memory.max", "300"), ("a/b/memory.max", "max"), ("c/memory.max", "1")];
        check("0::/a/b\n", &nested, Some(300));
        let version_1 = "5:cpu:/x\n4:memory:/docker/1\n0::/\n";
        check(version_1, &[("memory/docker/1/memory.limit_in_bytes", "700")], Some(700));
        check(version_1, &[("memory/memory.limit_in_bytes", "800")], Some(800));
        check(version_1, &[("memory/memory.limit_in_bytes", "9223372036854771712")], None);
        check("nonsense", &[], None);
    }

    #[test]
    fn the_budget_is_a_quarter_of_the_limit_unless_caches_leave_less() {
        let mebibytes = |limit: Option<usize>, other: usize| {
            default_budget_bytes(limit.map(|limit| limit << 20), other << 20) >> 20
        };
        assert_eq!(mebibytes(None, 9_000), 512);
        assert_eq!(mebibytes(Some(2_048), 256), 512);
        assert_eq!(mebibytes(Some(512), 352), 80);
        assert_eq!(mebibytes(Some(128), 352), 32);
    }
}
