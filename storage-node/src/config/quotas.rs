//! The flags for the limits of tables and of the account.

use clap::builder::RangedU64ValueParser;
use clap::{Args, value_parser};
use stator_model::limits::Quotas;

/// The quotas of a cluster. Those of the node that leads the catalog apply.
#[derive(Debug, Clone, Copy, Args)]
pub struct QuotaArgs {
    /// The most tables, up to 10,000. Use the same on all nodes.
    #[arg(long, env = "STATOR_QUOTA_TABLES", default_value_t = Quotas::DEFAULT.tables, value_parser = RangedU64ValueParser::<usize>::new().range(1..=10_000))]
    pub quota_tables: usize,
    /// The most read units, and the most write units, that a table or global index may set. Use the same on all nodes.
    #[arg(long, env = "STATOR_QUOTA_TABLE_UNITS", default_value_t = Quotas::DEFAULT.table_units, value_parser = value_parser!(i64).range(1..=1_000_000_000))]
    pub quota_table_units: i64,
    /// The most provisioned read units, and the most write units, of all tables and global indexes together. Default: no limit. Use the
    /// same on all nodes.
    #[arg(long, env = "STATOR_QUOTA_ACCOUNT_UNITS", value_parser = value_parser!(i64).range(1..=1_000_000_000))]
    pub quota_account_units: Option<i64>,
}

impl From<QuotaArgs> for Quotas {
    fn from(args: QuotaArgs) -> Self {
        Self {
            tables: args.quota_tables,
            table_units: args.quota_table_units,
            account_units: args.quota_account_units,
        }
    }
}
