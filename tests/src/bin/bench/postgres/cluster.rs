//! A PostgreSQL primary and two standbys on loopback. A commit waits for the disk of the primary and of either standby.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use tokio::time::{Instant, sleep, timeout};

use crate::machine;
use crate::servers::START_LIMIT;

const PRIMARY: &str = "primary";
const STANDBYS: [&str; 2] = ["first", "second"];
/// All other settings keep their defaults. The buffers hold the data of every case.
const SETTINGS: &str = "
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
fsync = on
synchronous_commit = on
synchronous_standby_names = 'ANY 1 (\"first\", \"second\")'
shared_buffers = 512MB
max_wal_size = 4GB
";
/// Returns the WAL sender of each standby that is in the quorum and has replayed the log up to `lsn`.
const QUORUM: &str = "SELECT pid FROM pg_stat_replication
    WHERE state = 'streaming' AND sync_state = 'quorum' AND replay_lsn >= :'lsn' ORDER BY pid";
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The servers end when this is dropped.
pub(super) struct Cluster {
    programs: PathBuf,
    /// The user and group of the servers, if they are not those of this process.
    owner: Option<(u32, u32)>,
    /// The primary's.
    port: u16,
    /// Each postmaster with the name of its folder.
    servers: Vec<(&'static str, Child)>,
    /// The result of [`QUORUM`] at the start. A standby that connects again gets another sender.
    senders: String,
    folder: TempDir,
}

impl Cluster {
    pub(super) async fn start(programs: &Path) -> Result<Self> {
        let (folder, ports) = (
            tempfile::tempdir()?,
            Vec::from_iter((0..=STANDBYS.len()).map(|_| stator_launcher::free_port())),
        );
        // PostgreSQL refuses to run as root.
        let owner = (folder.path().metadata()?.uid() == 0).then(nobody).transpose()?;
        if let Some((user, group)) = owner {
            chown(folder.path(), Some(user), Some(group))?;
        }
        let (programs, servers, senders) = (std::path::absolute(programs)?, vec![], String::new());
        let mut cluster = Self { programs, owner, port: ports[0], servers, senders, folder };

        let mut initdb = cluster.as_owner("initdb", PRIMARY);
        initdb.args(["--auth=trust", "--username=postgres", "--locale=C", "--encoding=UTF8"]);
        let hint = if owner.is_some() { " as the user nobody" } else { "" };
        let created = Self::output(initdb, Duration::ZERO).await;
        created.with_context(|| format!("cannot create a database{hint}"))?;
        let settings = cluster.folder.path().join(PRIMARY).join("postgresql.conf");
        File::options().append(true).open(settings)?.write_all(SETTINGS.as_bytes())?;
        cluster.serve(PRIMARY, ports[0]).await?;
        for (name, port) in STANDBYS.into_iter().zip(&ports[1..]) {
            let mut backup = cluster.as_owner("pg_basebackup", name);
            backup.args(["--write-recovery-conf", "--checkpoint=fast", "--create-slot"]);
            backup.args(["--slot", name]);
            Self::output(backup, Duration::ZERO).await?;
            cluster.serve(name, *port).await?;
        }
        cluster.senders = cluster.await_standbys().await?;
        Ok(cluster)
    }

    /// Returns the processor time of all servers, once the standbys have replayed every commit.
    ///
    /// It fails if a standby has left the quorum since the start.
    pub(super) async fn processor_time(&self) -> Result<Duration> {
        ensure!(self.await_standbys().await? == self.senders, "a standby has lost its connection");
        self.servers.iter().map(|(_, server)| machine::family_processor_time(server.id())).sum()
    }

    /// Runs statements at the primary, and returns their rows. Each variable is `NAME=VALUE`.
    pub(super) async fn psql(&self, sql: &str, variables: &[String]) -> Result<String> {
        let mut psql = self.client("psql");
        psql.args([
            "--no-psqlrc",
            "--quiet",
            "--tuples-only",
            "--no-align",
            "--set=ON_ERROR_STOP=1",
        ]);
        psql.args(variables.iter().map(|variable| format!("--set={variable}")));
        psql.arg("--file").arg(self.write("psql", sql)?);
        Self::output(psql, Duration::ZERO).await
    }

    /// Writes SQL to a file, and returns the path under which a [`Self::client`] finds it.
    pub(super) fn write(&self, name: &str, sql: &str) -> Result<String> {
        let file = format!("{name}.sql");
        std::fs::write(self.folder.path().join(&file), sql)?;
        Ok(file)
    }

    /// Returns a command that connects to the primary, whatever the environment says.
    pub(super) fn client(&self, program: &str) -> Command {
        let mut command = Command::new(self.programs.join(program));
        command.current_dir(self.folder.path()).stdin(Stdio::null()).env_clear();
        command.env("PGHOST", "127.0.0.1").env("PGPORT", self.port.to_string());
        command.env("PGUSER", "postgres");
        command
    }

    /// Runs a command that should take about `duration`, and returns its standard output.
    pub(super) async fn output(command: Command, duration: Duration) -> Result<String> {
        let program = Path::new(command.get_program()).display().to_string();
        let mut command = tokio::process::Command::from(command);
        let output = timeout(duration + 2 * START_LIMIT, command.kill_on_drop(true).output())
            .await
            .with_context(|| format!("{program} does not end"))?
            .with_context(|| format!("cannot start {program}"))?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{program} failed with {}: {errors}", output.status);
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Returns a command that works on the folder of a server.
    fn as_owner(&self, program: &str, server: &str) -> Command {
        let mut command = self.client(program);
        command.args(["-D", server]);
        if let Some((user, group)) = self.owner {
            command.uid(user).gid(group);
        }
        command
    }

    async fn serve(&mut self, name: &'static str, port: u16) -> Result<()> {
        let (log, port) = (self.folder.path().join(format!("{name}.log")), port.to_string());
        let mut postgres = self.as_owner("postgres", name);
        // The primary knows a standby by its `cluster_name`.
        postgres.args(["-p", &port, "-c", &format!("cluster_name={name}")]);
        postgres.stdout(Stdio::null()).stderr(File::create(&log)?);
        self.servers.push((name, postgres.spawn().context("cannot start postgres")?));
        let deadline = Instant::now() + START_LIMIT;
        loop {
            sleep(POLL_INTERVAL).await;
            let mut is_ready = self.client("pg_isready");
            is_ready.env("PGPORT", &port);
            if Self::output(is_ready, Duration::ZERO).await.is_ok() {
                return Ok(());
            }
            let log = std::fs::read_to_string(&log)?;
            ensure!(Instant::now() < deadline, "the server {name} does not start: {log}");
        }
    }

    /// Waits until both standbys are in the quorum and have caught up. Returns their senders.
    async fn await_standbys(&self) -> Result<String> {
        let lsn = [format!("lsn={}", self.psql("SELECT pg_current_wal_flush_lsn()", &[]).await?)];
        let deadline = Instant::now() + START_LIMIT;
        loop {
            let senders = self.psql(QUORUM, &lsn).await?;
            let count = senders.lines().count();
            if count == STANDBYS.len() {
                return Ok(senders);
            }
            ensure!(Instant::now() < deadline, "{count} of 2 standbys are current in the quorum");
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for (name, mut server) in std::mem::take(&mut self.servers) {
            // A kill alone would leave the server's children and its shared memory behind.
            self.as_owner("pg_ctl", name).args(["stop", "--mode=immediate"]).output().ok();
            server.kill().ok();
            server.wait().ok();
        }
    }
}

/// Returns the version of the programs in a folder, such as `18.6`.
pub(super) async fn version(programs: &Path) -> Result<String> {
    let mut postgres = Command::new(programs.join("postgres"));
    postgres.arg("--version");
    let line = Cluster::output(postgres, Duration::ZERO).await?;
    Ok(line.split(' ').nth(2).with_context(|| format!("no version in {line}"))?.to_owned())
}

/// Returns the user and group ids of `nobody`.
fn nobody() -> Result<(u32, u32)> {
    let users = std::fs::read_to_string("/etc/passwd")?;
    let entry = users.lines().find_map(|line| line.strip_prefix("nobody:"));
    let mut ids = entry.context("there is no user nobody")?.split(':').skip(1);
    let mut id = || anyhow::Ok(ids.next().context("the user nobody has no id")?.parse()?);
    Ok((id()?, id()?))
}
