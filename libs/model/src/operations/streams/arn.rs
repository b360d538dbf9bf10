//! The ARNs of streams.

use crate::error::ApiError;

/// The parts of a stream's ARN:
/// `arn:aws:dynamodb:<region>:<account>:table/<table>/stream/<label>`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamArn<'a> {
    /// The Region.
    pub region: &'a str,
    /// The account: twelve digits.
    pub account_id: &'a str,
    /// Name of the table.
    pub table_name: &'a str,
    /// The label, which says when the stream was enabled: see [`crate::operations::stream_label()`].
    pub label: &'a str,
}

impl<'a> StreamArn<'a> {
    /// Parses an ARN.
    ///
    /// # Errors
    /// A ValidationException for text that is not a stream's ARN.
    pub fn parse(arn: &'a str) -> Result<StreamArn<'a>, ApiError> {
        Self::split(arn).ok_or_else(|| ApiError::validation("Invalid StreamArn"))
    }

    fn split(arn: &'a str) -> Option<StreamArn<'a>> {
        let rest = arn.strip_prefix("arn:aws:dynamodb:")?;
        let (region, rest) = rest.split_once(':')?;
        let (account_id, rest) = rest.split_once(':')?;
        let (table_name, label) = rest.strip_prefix("table/")?.split_once("/stream/")?;
        let is_whole = !table_name.is_empty() && !label.is_empty();
        is_whole.then_some(StreamArn { region, account_id, table_name, label })
    }
}
