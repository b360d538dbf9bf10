//! Finds what a cluster has left behind on the machine.
//!
//! Other clusters may come and go on the same machine, so only what surely belongs to this one counts.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// What there is on the machine: what should end with the namespaces of the cluster, and what does not end with them.
#[derive(Debug)]
pub(crate) struct Residue {
    state: PathBuf,
    control_group: String,
    network: BTreeSet<String>,
    kernel_settings: Option<String>,
    directories: Vec<&'static str>,
}

impl Residue {
    /// Looks at the machine before the start of the cluster whose files will be in `state`.
    pub(crate) fn before(state: &Path, control_group: String) -> Self {
        Self {
            state: state.to_owned(),
            control_group,
            network: network(),
            kernel_settings: kernel_settings(),
            directories: directories(),
        }
    }

    /// Notes the namespaces of the running cluster, so that they are known after its end.
    pub(crate) fn running(&self) -> Running {
        let processes = self.processes();
        let namespaces = processes.iter().flat_map(|pid| namespaces(pid)).collect();
        let own = namespaces_of_this_process();
        let namespaces: BTreeSet<String> = namespaces;
        let namespaces: BTreeSet<_> = namespaces.difference(&own).cloned().collect();
        assert!(
            processes.len() > 20
                && namespaces.len() > 10
                && !control_groups(&self.control_group).is_empty(),
            "the look at a running cluster sees too little: {processes:?} {namespaces:?}"
        );
        assert_eq!(kernel_settings(), self.kernel_settings);
        Running { namespaces }
    }

    /// Waits a little, since the kernel frees a namespace only some time after its last process has ended.
    #[track_caller]
    pub(crate) fn assert_nothing_of(&self, running: &Running) {
        let until = Instant::now() + Duration::from_secs(10);
        loop {
            let left = self.left(running);
            if left.is_empty() {
                return;
            }
            assert!(Instant::now() < until, "left behind:\n{}", left.join("\n"));
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn left(&self, running: &Running) -> Vec<String> {
        let mut left: Vec<_> = self.processes().iter().map(|pid| describe(pid)).collect();
        for pid in pids() {
            let kept = namespaces(&pid);
            left.extend(
                kept.intersection(&running.namespaces)
                    .map(|namespace| format!("{namespace} of {}", describe(&pid))),
            );
        }
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        let state = self.state.to_str().unwrap();
        let ours = |mount: &&str| {
            mount.contains(state) || running.namespaces.iter().any(|id| mount.contains(id))
        };
        left.extend(mounts.lines().filter(ours).map(str::to_owned));
        left.extend(control_groups(&self.control_group));
        left.extend(network().difference(&self.network).cloned());
        let new = directories().into_iter().filter(|path| !self.directories.contains(path));
        left.extend(new.map(str::to_owned));
        left
    }

    /// Processes whose command names the state directory. Those in containers are in its control group instead.
    fn processes(&self) -> BTreeSet<String> {
        let state = self.state.to_str().unwrap();
        pids()
            .into_iter()
            .filter(|pid| {
                command_line(pid).contains(state)
                    || fs::read_to_string(format!("/proc/{pid}/cgroup"))
                        .is_ok_and(|groups| groups.contains(&self.control_group))
            })
            .collect()
    }
}

/// The namespaces of a running cluster.
#[derive(Debug)]
pub(crate) struct Running {
    namespaces: BTreeSet<String>,
}

fn pids() -> Vec<String> {
    fs::read_dir("/proc")
        .unwrap()
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
        .filter(|name| name.bytes().all(|byte| byte.is_ascii_digit()))
        .collect()
}

/// The command line of a process. It is empty for one that has ended and was not waited for yet.
fn command_line(pid: &str) -> String {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    String::from_utf8_lossy(&line).replace('\0', " ")
}

fn describe(pid: &str) -> String {
    format!("process {pid}: {}", command_line(pid))
}

/// The namespaces of a process, such as `net:[4026532281]`. There are none if it has ended meanwhile.
fn namespaces(pid: &str) -> BTreeSet<String> {
    ["net", "mnt", "pid"]
        .into_iter()
        .filter_map(|kind| fs::read_link(format!("/proc/{pid}/ns/{kind}")).ok())
        .map(|link| link.display().to_string())
        .collect()
}

/// The machine's own namespaces. An `nsenter` stays in them while it waits for what it has started inside the cluster.
fn namespaces_of_this_process() -> BTreeSet<String> {
    namespaces("self")
}

fn control_groups(name: &str) -> Vec<String> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    mounts
        .lines()
        .filter_map(|line| {
            let mut fields = line.split(' ').skip(1);
            let (path, kind) = (fields.next()?, fields.next()?);
            kind.starts_with("cgroup").then(|| Path::new(path).join(name))
        })
        .filter(|path| path.exists())
        .map(|path| path.display().to_string())
        .collect()
}

/// Links, routes and packet filter rules in the machine's own network that have a name or address of a cluster.
fn network() -> BTreeSet<String> {
    let looks: [(&str, &[&str]); 3] = [
        ("ip", &["-oneline", "link"]),
        ("ip", &["route", "show", "table", "all"]),
        ("iptables-save", &[]),
    ];
    let marks =
        ["172.17.", "172.18.", "10.244.", "10.96.", "KUBE-", "DOCKER", " docker0", " br-", " veth"];
    let mut found = BTreeSet::new();
    for (program, arguments) in looks {
        // A machine without iptables has no rules to show.
        let Ok(output) = Command::new(program).args(arguments).output() else { continue };
        let text = String::from_utf8_lossy(&output.stdout);
        let ours = |line: &&str| marks.iter().any(|mark| line.contains(mark));
        found.extend(text.lines().filter(ours).map(str::to_owned));
    }
    found
}

fn kernel_settings() -> Option<String> {
    let names = [
        "vm/overcommit_memory",
        "vm/panic_on_oom",
        "kernel/panic",
        "kernel/panic_on_oops",
        "net/ipv4/ip_forward",
    ];
    names
        .map(|name| fs::read_to_string(Path::new("/proc/sys").join(name)).ok())
        .into_iter()
        .collect()
}

/// Folders in which other installations of containerd and kubelet keep their files.
fn directories() -> Vec<&'static str> {
    ["/var/lib/docker", "/var/lib/cni", "/var/lib/kubelet", "/opt/containerd", "/etc/cni"]
        .into_iter()
        .filter(|path| Path::new(path).exists())
        .collect()
}
