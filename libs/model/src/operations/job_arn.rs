//! The ids and ARNs of backups, exports, imports and bulk operations.

use std::fmt;

use super::resource_arn::TableArn;
use crate::error::ApiError;

/// The id of a backup, an export, an import or a bulk operation: `01489602797149-73d8d5bc`. Their order is that of
/// time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct JobId {
    /// When it was requested: milliseconds since 1970, in 14 digits.
    pub millis: u64,
    /// Tells apart what was requested in the same millisecond: eight hexadecimal digits. A backup that is made of a
    /// deleted table has 0.
    pub random: u32,
}

impl JobId {
    /// Parses an id. Only the spelling that [`fmt::Display`] writes is one.
    pub fn parse(text: &str) -> Option<JobId> {
        let (millis, random) = text.split_once('-')?;
        let id =
            JobId { millis: millis.parse().ok()?, random: u32::from_str_radix(random, 16).ok()? };
        (id.to_string() == text).then_some(id)
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:014}-{:08x}", self.millis, self.random)
    }
}

/// What has an ARN below that of its table: `arn:aws:dynamodb:<region>:<account>:table/<table>/backup/<id>`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableJob {
    /// A backup.
    Backup,
    /// An export to files.
    Export,
    /// An import of files. Its table does not exist yet when it begins.
    Import,
}

impl TableJob {
    fn name(self) -> &'static str {
        match self {
            TableJob::Backup => "Backup",
            TableJob::Export => "Export",
            TableJob::Import => "Import",
        }
    }

    /// Makes an ARN.
    pub fn arn(self, table_arn: &str, id: JobId) -> String {
        format!("{table_arn}/{}/{id}", self.name().to_ascii_lowercase())
    }

    /// The table and the id in an ARN; `None` for any other text.
    pub fn parse(self, arn: &str) -> Option<(TableArn<'_>, JobId)> {
        let (rest, id) = arn.rsplit_once('/')?;
        let (table_arn, kind) = rest.rsplit_once('/')?;
        let is_this = kind == self.name().to_ascii_lowercase();
        is_this.then_some((TableArn::parse(table_arn)?, JobId::parse(id)?))
    }

    /// Refuses text that is no such ARN.
    ///
    /// # Errors
    /// A ValidationException.
    pub(super) fn check(self, arn: String) -> Result<String, ApiError> {
        match self.parse(&arn) {
            Some(_) => Ok(arn),
            None => Err(ApiError::validation(format!("Invalid {} ARN", self.name()))),
        }
    }
}

/// The parts of a bulk operation's ARN, which does not name the table:
/// `arn:aws:dynamodb:<region>:<account>:bulk-operation/<id>`. The form of the id is not documented; here it is that of a
/// backup's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BulkOperationArn<'a> {
    /// The Region.
    pub region: &'a str,
    /// The account: twelve digits.
    pub account_id: &'a str,
    /// The id.
    pub id: JobId,
}

impl<'a> BulkOperationArn<'a> {
    /// Parses an ARN; `None` unless it is a bulk operation's.
    pub fn parse(arn: &'a str) -> Option<BulkOperationArn<'a>> {
        let rest = arn.strip_prefix("arn:aws:dynamodb:")?;
        let (region, rest) = rest.split_once(':')?;
        let (account_id, rest) = rest.split_once(':')?;
        let id = JobId::parse(rest.strip_prefix("bulk-operation/")?)?;
        let is_whole = !region.is_empty() && !account_id.is_empty();
        is_whole.then_some(BulkOperationArn { region, account_id, id })
    }
}

impl fmt::Display for BulkOperationArn<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let BulkOperationArn { region, account_id, id } = self;
        write!(formatter, "arn:aws:dynamodb:{region}:{account_id}:bulk-operation/{id}")
    }
}
