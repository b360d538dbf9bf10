//! Runs other programs.

use std::ffi::OsString;
use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

/// The root folder of the workspace.
pub(crate) fn workspace_root() -> PathBuf {
    Path::new(env!("STATOR_WORKSPACE")).components().collect()
}

/// The folder for downloads and builds that several clones share: `STATOR_CACHE`, else `XDG_CACHE_HOME/stator`, else
/// `~/.cache/stator`.
pub(crate) fn cache_directory() -> Result<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    if let Some(directory) = variable("STATOR_CACHE") {
        // The processes of one run have different working directories.
        return Ok(workspace_root().join(directory));
    }
    if let Some(directory) = variable("XDG_CACHE_HOME") {
        return Ok(PathBuf::from(directory).join("stator"));
    }
    let home = std::env::var_os("HOME").context("neither STATOR_CACHE nor HOME is set")?;
    Ok(PathBuf::from(home).join(".cache/stator"))
}

/// Waits until no other command of any clone has the lock with this name. Dropping the file releases it.
pub(crate) fn lock(name: &str) -> Result<File> {
    let folder = cache_directory()?.join("locks");
    std::fs::create_dir_all(&folder)
        .with_context(|| format!("cannot create {}; STATOR_CACHE moves it", folder.display()))?;
    let file = File::create(folder.join(name)).context("cannot create a lock")?;
    file.lock().with_context(|| format!("cannot lock {name}"))?;
    Ok(file)
}

/// Returns the folder of the cache with this name. Unless that was done before, `create` has to create and fill it.
pub(crate) fn cached(name: &str, create: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let (_lock, folder) = (lock(name)?, cache_directory()?.join(name));
    let complete = folder.join("complete");
    if !complete.is_file() {
        if folder.exists() {
            std::fs::remove_dir_all(&folder)
                .with_context(|| format!("cannot remove the incomplete {name}"))?;
        }
        create(&folder)?;
        std::fs::write(complete, "").with_context(|| format!("cannot mark {name} as complete"))?;
    }
    Ok(folder)
}

/// FNV-1a with 64 bits, which is the same on every machine and in every release.
pub(crate) fn fingerprint(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

/// Settings of jemalloc, rustc's allocator on Linux. Huge pages that stay mapped save most page faults, which are slow in a VM.
const RUSTC_ALLOCATOR: &str = "thp:always,metadata_thp:always,dirty_decay_ms:-1,narenas:1";

/// A command in the workspace root that runs the same cargo as this program.
pub(crate) fn cargo(arguments: &[&str]) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(workspace_root()).args(arguments);
    if cfg!(target_os = "linux") && std::env::var_os("MALLOC_CONF").is_none() {
        command.env("MALLOC_CONF", RUSTC_ALLOCATOR);
    }
    command
}

/// Runs a command to its end. An error names the command and its exit status.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let shown = format!("{command:?}");
    let status = command.status().with_context(|| format!("cannot start {shown}"))?;
    if !status.success() {
        bail!("{shown} ended with {status}");
    }
    Ok(())
}

/// Runs a command to its end, and returns its standard output.
pub(crate) fn output_of(command: &mut Command) -> Result<String> {
    let shown = format!("{command:?}");
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot start {shown}"))?;
    ensure!(output.status.success(), "{shown} ended with {}", output.status);
    String::from_utf8(output.stdout).with_context(|| format!("{shown} printed no text"))
}

/// Runs all commands, also after a failure. Returns the first error.
pub(crate) fn run_all<const N: usize>(commands: [&mut Command; N]) -> Result<()> {
    commands.map(run).into_iter().collect()
}

/// Whether a command starts and ends without an error. Its output is discarded.
pub(crate) fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

/// The programs that a user runs.
pub(crate) const PROGRAMS: [&str; 3] = ["storage-node", "dax-proxy", "operator"];

/// The folder of all that cargo builds.
pub(crate) fn target_directory() -> PathBuf {
    // Cargo runs in the workspace root, so a relative path begins there.
    workspace_root().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// The name of the folder in which cargo keeps what it builds with `profile`.
pub(crate) fn profile_folder(profile: &str) -> &str {
    if profile == "dev" { "debug" } else { profile }
}

/// Where `cargo build` puts programs of `profile` (`dev` or `release`).
pub(crate) fn program_path(profile: &str, name: &str) -> PathBuf {
    target_directory().join(profile_folder(profile)).join(name)
}

/// Whether a program of this name is on the `PATH`.
pub(crate) fn on_path(name: &str) -> bool {
    std::env::var_os("PATH")
        .is_some_and(|path| std::env::split_paths(&path).any(|folder| folder.join(name).is_file()))
}

/// Fails with the names of all `programs` that are not on the `PATH`.
pub(crate) fn require(programs: &[&str]) -> Result<()> {
    let missing: Vec<_> = programs.iter().copied().filter(|name| !on_path(name)).collect();
    ensure!(missing.is_empty(), "not on the PATH: {}", missing.join(", "));
    Ok(())
}

/// The `PATH` with this folder first.
pub(crate) fn path_with(folder: &Path) -> Result<OsString> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    Ok(std::env::join_paths([folder.to_owned()].into_iter().chain(std::env::split_paths(&path)))?)
}

/// Keeps this process alive through Ctrl-C. The returned function says whether that was pressed, and may wait three seconds.
pub(crate) fn catch_ctrl_c() -> Result<impl FnOnce() -> bool> {
    let (sender, pressed) = std::sync::mpsc::sync_channel(1);
    ctrlc::set_handler(move || sender.try_send(()).unwrap_or_default())
        .context("no signal handler")?;
    // The handler has a thread of its own, so a child can end by the same signal before the handler runs.
    Ok(move || pressed.recv_timeout(Duration::from_secs(3)).is_ok())
}

/// Lines of its log that are shown when a child has ended.
const LAST_LINES: usize = 5;

/// A child process. Dropping it stops the process, by SIGTERM and after `grace` by SIGKILL.
pub(crate) struct OwnedChild {
    name: &'static str,
    child: Child,
    grace: Duration,
    log: Option<PathBuf>,
}

impl OwnedChild {
    /// Starts the command in a process group of its own. So Ctrl-C does not reach it, and it gets only our SIGTERM.
    pub(crate) fn start(name: &'static str, command: &mut Command) -> Result<Self> {
        let child = command
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot start {name}: {}", command.get_program().display()))?;
        Ok(Self { name, child, grace: Duration::from_secs(10), log: None })
    }

    /// As [`OwnedChild::start`], and appends what the process prints to the file `log`.
    pub(crate) fn start_logged(
        name: &'static str,
        command: &mut Command,
        log: PathBuf,
    ) -> Result<Self> {
        let file = File::options().create(true).append(true).open(&log);
        let file = file.with_context(|| format!("cannot write {}", log.display()))?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        let mut started = Self::start(name, command)?;
        started.log = Some(log);
        Ok(started)
    }

    pub(crate) fn name(&self) -> &'static str {
        self.name
    }

    /// How the process has ended, or `None` while it runs.
    pub(crate) fn ended(&mut self) -> Result<Option<ExitStatus>> {
        self.child.try_wait().context("cannot wait for a child")
    }

    /// Returns an error if the process has ended.
    pub(crate) fn check_running(&mut self) -> Result<()> {
        let Some(status) = self.ended()? else {
            return Ok(());
        };
        let Some(log) = &self.log else {
            bail!("{} ended with {status}", self.name);
        };
        let text = std::fs::read_to_string(log).unwrap_or_default();
        let skipped = text.lines().count().saturating_sub(LAST_LINES);
        let last: Vec<_> = text.lines().skip(skipped).collect();
        bail!("{} ended with {status}; {} ends:\n{}", self.name, log.display(), last.join("\n"))
    }

    /// Ends the process with SIGKILL.
    pub(crate) fn kill(mut self) -> Result<()> {
        let killed = self.child.kill().and_then(|()| self.child.wait());
        killed.map(drop).with_context(|| format!("cannot kill {}", self.name))
    }
}

impl Drop for OwnedChild {
    fn drop(&mut self) {
        // The id of a process that has ended may be that of another by now.
        if matches!(self.child.try_wait(), Ok(Some(_))) {
            return;
        }
        let pid = self.child.id().to_string();
        let asked = Command::new("kill").args(["-TERM", &pid]).status();
        let until = Instant::now() + self.grace;
        while asked.is_ok() && Instant::now() < until {
            if !matches!(self.child.try_wait(), Ok(None)) {
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        if self.child.kill().is_ok() {
            self.child.wait().ok();
        }
    }
}
