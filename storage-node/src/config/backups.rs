//! The flags for backups, which `dev` and `serve` share.

use std::fmt;
use std::path::PathBuf;

use clap::Args;
use stator_backup_files::store::StoreSettings;
use stator_backups::schedule::{BackupSchedule, Retention, Timetable};

use super::mirrors::{MirrorArgs, OptionParser};

/// Flags for backups and recovery.
#[derive(Clone, Args)]
pub struct BackupArgs {
    /// Where backups and archives go: `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix` or `file:///folder`. All nodes of
    /// a cluster must use the same location. Without it, `serve` refuses backups, and `dev` uses the folder `backups` in its data
    /// directory.
    #[arg(long, env = "STATOR_BACKUP_STORE", value_name = "URL")]
    pub backup_store: Option<String>,
    /// An option of the store, such as `aws_endpoint` or `aws_region`: a name that the crate object_store knows. Repeatable, or
    /// separated by commas.
    #[arg(
        long = "backup-option",
        env = "STATOR_BACKUP_OPTIONS",
        value_name = "KEY=VALUE",
        value_delimiter = ',',
        value_parser = OptionParser,
        hide_env_values = true
    )]
    pub backup_options: Vec<(String, String)>,
    /// Folder with a file for each further option, such as a mounted Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. Read
    /// again when it changes. Without it, the node uses the identity of its machine or pod.
    #[arg(long, env = "STATOR_BACKUP_SECRET", value_name = "DIR")]
    pub backup_secret: Option<PathBuf>,
    /// PEM file with the CA certificate of the store.
    #[arg(long, env = "STATOR_BACKUP_CA", value_name = "FILE")]
    pub backup_ca: Option<PathBuf>,
    /// Days of point-in-time recovery for tables that have never configured it.
    #[arg(
        long,
        env = "STATOR_RECOVERY_DAYS",
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=35)
    )]
    pub recovery_days: Option<u32>,
    /// When to back up all tables, in UTC: five cron fields such as `0 2 * * *`, six with seconds first, or `@hourly`, `@daily`
    /// or `@weekly`. Use the same on all nodes.
    #[arg(long, env = "STATOR_BACKUP_SCHEDULE", value_name = "CRON")]
    pub backup_schedule: Option<Timetable>,
    /// Number of scheduled backups to keep of each table. Use the same on all nodes.
    #[arg(long, env = "STATOR_BACKUP_KEEP_NEWEST", value_name = "N", default_value_t = 7, value_parser = clap::value_parser!(u32).range(1..))]
    pub backup_keep_newest: u32,
    /// Also keep all scheduled backups of this many days. Use the same on all nodes.
    #[arg(long, env = "STATOR_BACKUP_KEEP_DAYS", value_name = "N", default_value_t = 0)]
    pub backup_keep_days: u32,
    /// Flags for the second store.
    #[command(flatten)]
    pub mirror: MirrorArgs,
}

impl BackupArgs {
    /// Returns the schedule with its retention. `None` without `--backup-schedule`.
    #[must_use]
    pub fn schedule(&self) -> Option<BackupSchedule> {
        let keep = Retention { newest: self.backup_keep_newest, days: self.backup_keep_days };
        Some(BackupSchedule { timetable: self.backup_schedule.clone()?, keep })
    }

    /// The store, if one is named. An empty variable names none.
    #[must_use]
    pub fn store(&self) -> Option<StoreSettings> {
        let url = self.backup_store.clone().filter(|url| !url.is_empty())?;
        Some(StoreSettings {
            url,
            options: self.backup_options.clone(),
            secret: self.backup_secret.clone(),
            ca: self.backup_ca.clone(),
        })
    }
}

/// Without the values of options, which may be keys.
impl fmt::Debug for BackupArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupArgs")
            .field("store", &self.store())
            .field("recovery_days", &self.recovery_days)
            .field("schedule", &self.schedule())
            .field("mirror", &self.mirror)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use crate::config::{Cli, Command};

    #[test]
    fn options_may_be_repeated_or_separated() {
        let line = "storage-node dev --backup-store s3://b/p --backup-option aws_region=r,a=b=c --backup-option x=";
        let cli = Cli::try_parse_from(line.split(' ')).unwrap();
        let Command::Dev(args) = cli.command else { panic!("parsed as another command") };
        let store = args.backups.store().unwrap();
        let options: Vec<String> =
            store.options.iter().map(|(name, value)| format!("{name}:{value}")).collect();
        assert_eq!(options, ["aws_region:r", "a:b=c", "x:"]);
        assert!(!format!("{args:?}").contains("b=c"));
        let wrong = ["storage-node", "dev", "--recovery-days", "36"];
        assert!(Cli::try_parse_from(wrong).is_err());
    }
}
