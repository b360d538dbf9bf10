//! The flags for copies of backups in a second store.

use std::ffi::OsStr;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::TypedValueParser;
use clap::error::ErrorKind;
use clap::{Arg, Args, Command};
use stator_backup_files::store::{StoreSettings, overlap, parse_option};

use super::ConfigError;

/// The second store.
#[derive(Debug, Clone)]
pub struct MirrorSettings {
    /// Where the second store is, and how to reach it.
    pub store: StoreSettings,
    /// How long a mirror stays after its backup was deleted.
    pub keep_deleted: Duration,
}

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Flags for the second store.
#[derive(Clone, Args)]
pub struct MirrorArgs {
    /// URL of a second store, which receives a copy of every completed backup. It has the same form as `--backup-store`, and the two
    /// must not overlap. All nodes of a cluster must use the same location.
    #[arg(long, env = "STATOR_BACKUP_COPY_STORE", value_name = "URL")]
    pub backup_copy_store: Option<String>,
    /// Like `--backup-option`, for the second store.
    #[arg(
        long = "backup-copy-option",
        env = "STATOR_BACKUP_COPY_OPTIONS",
        value_name = "KEY=VALUE",
        value_delimiter = ',',
        value_parser = OptionParser,
        hide_env_values = true
    )]
    pub backup_copy_options: Vec<(String, String)>,
    /// Like `--backup-secret`, for the second store.
    #[arg(long, env = "STATOR_BACKUP_COPY_SECRET", value_name = "DIR")]
    pub backup_copy_secret: Option<PathBuf>,
    /// Like `--backup-ca`, for the second store.
    #[arg(long, env = "STATOR_BACKUP_COPY_CA", value_name = "FILE")]
    pub backup_copy_ca: Option<PathBuf>,
    /// Days to retain a copy after its backup was deleted.
    #[arg(
        long,
        env = "STATOR_BACKUP_COPY_KEEP_DELETED_DAYS",
        value_name = "N",
        default_value_t = 7,
        value_parser = clap::value_parser!(u32).range(0..=3_650)
    )]
    pub backup_copy_keep_deleted_days: u32,
}

/// Parses an option of a store. Unlike a plain function, it keeps clap from quoting an invalid value, which may be a key.
#[derive(Clone)]
pub(super) struct OptionParser;

impl TypedValueParser for OptionParser {
    type Value = (String, String);

    fn parse_ref(
        &self,
        command: &Command,
        flag: Option<&Arg>,
        value: &OsStr,
    ) -> Result<Self::Value, clap::Error> {
        parse_option(&value.to_string_lossy()).map_err(|reason| {
            let flag = flag.and_then(Arg::get_long).unwrap_or_default();
            let message = format!("invalid value for --{flag}: {reason}\n");
            clap::Error::raw(ErrorKind::ValueValidation, message).with_cmd(command)
        })
    }
}

impl MirrorArgs {
    /// The second store, if one is named. An empty variable names none.
    #[must_use]
    pub fn mirror(&self) -> Option<MirrorSettings> {
        let url = self.backup_copy_store.clone().filter(|url| !url.is_empty())?;
        Some(MirrorSettings {
            store: StoreSettings {
                url,
                options: self.backup_copy_options.clone(),
                secret: self.backup_copy_secret.clone(),
                ca: self.backup_copy_ca.clone(),
            },
            keep_deleted: DAY * self.backup_copy_keep_deleted_days,
        })
    }

    /// Checks the second store against the first, if there is one.
    pub(super) fn check(&self, first: Option<&StoreSettings>) -> Result<(), ConfigError> {
        let mirror = self.mirror();
        match first.zip(mirror.as_ref()) {
            Some((first, mirror)) if overlap(&first.url, &mirror.store.url) => {
                Err(ConfigError::MirrorInStore(mirror.store.url.clone(), first.url.clone()))
            }
            _ => Ok(()),
        }
    }
}

/// Without the values of options, which may be keys.
impl fmt::Debug for MirrorArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.mirror(), f)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::config::{Cli, Command, DevArgs};

    fn dev(line: &str) -> DevArgs {
        let line = format!("storage-node dev {line}");
        match Cli::try_parse_from(line.split_whitespace()).unwrap().command {
            Command::Dev(args) => args,
            other => panic!("parsed as {other:?}"),
        }
    }

    #[test]
    fn the_second_store_has_options_of_its_own() {
        let args = dev(
            "--backup-store s3://a --backup-option aws_region=here --backup-copy-store s3://b \
             --backup-copy-option aws_region=there,aws_secret_access_key=hidden --backup-copy-keep-deleted-days 0",
        );
        let mirror = args.backups.mirror.mirror().unwrap();
        assert_eq!(mirror.store.url, "s3://b");
        assert_eq!(mirror.store.options[0], ("aws_region".to_owned(), "there".to_owned()));
        assert_eq!(mirror.keep_deleted, Duration::ZERO);
        assert!(!format!("{args:?}").contains("hidden"));
        let mirror = dev("--backup-copy-store s3://b").backups.mirror.mirror().unwrap();
        assert_eq!(mirror.keep_deleted, DAY * 7);
    }

    #[test]
    fn an_invalid_option_is_not_quoted() {
        for flag in ["--backup-option", "--backup-copy-option"] {
            let line = ["storage-node", "dev", flag, "aws_secret_access_key:hidden"];
            let error = Cli::try_parse_from(line).unwrap_err().to_string();
            assert!(error.contains(flag) && !error.contains("hidden"), "{error}");
        }
    }

    #[test]
    fn the_second_store_is_no_part_of_the_first_nor_around_it() {
        let check = |first: &str, second: &str, expected: bool| {
            let args = dev(&format!("--backup-store {first} --backup-copy-store {second}"));
            assert_eq!(args.validate().is_ok(), expected, "{first} and {second}");
        };
        check("s3://a/b", "s3://a/b/", false);
        check("s3://a", "s3://a/b", false);
        check("s3://a/b", "s3://a", false);
        check("file:///mnt/a", "file:///mnt/a/b", false);
        check("s3://a/b", "s3://a/bc", true);
        check("s3://a", "gs://a", true);
        check("file:///mnt/a", "file:///mnt/ab", true);
    }
}
