//! What is recorded, and where.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

/// The flags of the audit log.
#[derive(Args, Clone, Debug, Default)]
pub struct AuditArgs {
    /// Write an audit log to `stdout`, to a directory, or to `store`, the backup store of a storage node.
    #[arg(long, env = "STATOR_AUDIT_LOG", value_name = "DESTINATION", value_parser = parse_destination)]
    pub audit_log: Option<Destination>,

    /// Operations on items to record. Management events and refusals are always recorded.
    #[arg(long, env = "STATOR_AUDIT_DATA_EVENTS", default_value = "none")]
    pub audit_data_events: DataEvents,

    /// Record data events only for these tables.
    #[arg(long, env = "STATOR_AUDIT_TABLES", value_name = "NAMES", value_delimiter = ',', value_parser = parse_table)]
    pub audit_tables: Vec<String>,
}

/// The default records nothing.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct AuditOptions {
    /// Where the log goes. `None` turns it off.
    pub destination: Option<Destination>,
    /// Which operations on items are recorded.
    pub data_events: DataEvents,
    /// Empty selects every table.
    pub tables: Vec<String>,
}

/// Where the audit log is written.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Destination {
    /// The standard output of the process.
    Stdout,
    /// Files below this directory.
    Directory(PathBuf),
    /// Objects in the backup store of a storage node.
    Store,
}

/// Which operations on items the log records. It records refused ones in any case.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, ValueEnum)]
pub enum DataEvents {
    /// No operations on items, except refused ones.
    #[default]
    None,
    /// Operations that write items, and all PartiQL statements.
    Writes,
    /// Reads and writes of items, and reads of streams.
    All,
}

impl AuditArgs {
    /// Returns the options that the flags ask for. It drops empty table names, so that an empty variable selects every table.
    pub fn options(&self) -> AuditOptions {
        AuditOptions {
            destination: self.audit_log.clone(),
            data_events: self.audit_data_events,
            tables: self.audit_tables.iter().filter(|name| !name.is_empty()).cloned().collect(),
        }
    }
}

impl AuditOptions {
    /// A call whose tables are unknown is selected.
    pub(crate) fn selects(&self, resources: &[String]) -> bool {
        let mut names = resources.iter().filter_map(|arn| arn.split('/').nth(1)).peekable();
        self.tables.is_empty()
            || names.peek().is_none()
            || names.any(|name| self.tables.iter().any(|table| table == name))
    }
}

fn parse_destination(text: &str) -> Result<Destination, &'static str> {
    match text {
        "stdout" => Ok(Destination::Stdout),
        "store" => Ok(Destination::Store),
        _ if text.is_empty() || text.contains("://") => {
            Err("expected stdout, store or a directory")
        }
        _ => Ok(Destination::Directory(text.into())),
    }
}

fn parse_table(text: &str) -> Result<String, &'static str> {
    let name = text.trim();
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte));
    is_name.then(|| name.to_owned()).ok_or("expected a table name, not an ARN or a pattern")
}
