//! Running, finding and ending processes.

#![expect(
    clippy::disallowed_types,
    reason = "real processes take real time: nothing here is simulated"
)]

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

/// A process id as it is seen outside of all namespaces.
pub(super) type Pid = u32;

/// Runs a command to its end. The error has what the command wrote to its standard error.
pub(super) fn run(command: &mut Command) -> Result<()> {
    output_of(command).map(drop)
}

/// As [`run`], and returns the command's output.
pub(super) fn output_of(command: &mut Command) -> Result<String> {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let shown = words.map(OsStr::to_string_lossy).collect::<Vec<_>>().join(" ");
    let output = command.output().with_context(|| format!("cannot start {shown}"))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        bail!("{shown} ended with {}: {}", output.status, said.trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

pub(super) fn on_path(name: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|folder| folder.join(name).is_file())
}

/// Returns a command that runs `program` in a network namespace. With `resolver`, it sees that file as `/etc/resolv.conf`.
pub(super) fn in_network(
    network: &Path,
    resolver: Option<&Path>,
    program: impl AsRef<OsStr>,
) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={}", network.display())).arg("--");
    if let Some(resolver) = resolver {
        let script = r#"mount --bind "$0" /etc/resolv.conf && exec "$@""#;
        command.args(["unshare", "--mount", "sh", "-c", script]).arg(resolver);
    }
    command.arg(program);
    command
}

/// Waits until `condition` holds. If it takes too long, the error shows the end of `log`.
pub(super) fn wait_for(
    what: &str,
    limit: Duration,
    log: &Path,
    mut condition: impl FnMut() -> Result<bool>,
) -> Result<()> {
    let until = Instant::now() + limit;
    while !condition()? {
        if Instant::now() > until {
            bail!(
                "waited {} s for {what}; the end of {}:\n{}",
                limit.as_secs(),
                log.display(),
                tail(log, 10)
            );
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

fn tail(file: &Path, lines: usize) -> String {
    let text = fs::read(file).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let mut last: Vec<_> = text.lines().rev().take(lines).collect();
    last.reverse();
    last.join("\n")
}

/// The process that runs `script` and is the first one of its PID namespace.
pub(super) fn first_of_namespace(script: &Path) -> Result<Option<Pid>> {
    let found = shells_first_in_their_namespaces()?;
    Ok(found.into_iter().find_map(|(pid, running)| (running == script).then_some(pid)))
}

fn shells_first_in_their_namespaces() -> Result<Vec<(Pid, PathBuf)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc").context("/proc")? {
        let Ok(entry) = entry else { continue };
        let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else {
            continue;
        };
        // A process may end meanwhile, which is no error.
        let Ok(arguments) = fs::read(entry.path().join("cmdline")) else {
            continue;
        };
        let mut arguments = arguments.split(|byte| *byte == 0);
        let (Some(b"sh"), Some(script)) = (arguments.next(), arguments.next()) else {
            continue;
        };
        if is_first(&entry.path()) {
            found.push((pid, PathBuf::from(OsStr::from_bytes(script))));
        }
    }
    Ok(found)
}

fn is_first(process: &Path) -> bool {
    fs::read_to_string(process.join("status")).is_ok_and(|status| {
        status
            .lines()
            .find_map(|line| line.strip_prefix("NSpid:"))
            .and_then(|ids| ids.split_whitespace().last())
            == Some("1")
    })
}

/// Kills the first process of a PID namespace, whereupon the kernel kills all others in it. Waits until all have ended: the
/// first one is the last to go.
pub(super) fn kill_namespace(pid: Pid, script: &Path) -> Result<()> {
    run(Command::new("kill").args(["-KILL", &pid.to_string()]))?;
    wait_for(&format!("process {pid} to end"), Duration::from_secs(60), script, || {
        Ok(first_of_namespace(script)?.is_none())
    })
}
