//! The `ResourceArn` member of the operations on tags and policies.

use crate::error::ApiError;
use crate::operations::constraints::Constraints;
use crate::operations::policy_document::PolicyResource;
use crate::wording;

/// Longest ARN of a resource.
const LENGTH_MAX: usize = 1_283;

/// The parts of a table's ARN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableArn<'a> {
    /// The Region.
    pub region: &'a str,
    /// The account: twelve digits.
    pub account_id: &'a str,
    /// The table's name.
    pub table_name: &'a str,
}

impl<'a> TableArn<'a> {
    /// Parses an ARN; `None` unless it is a table's.
    pub fn parse(arn: &'a str) -> Option<TableArn<'a>> {
        let rest = arn.strip_prefix("arn:aws:dynamodb:")?;
        let (region, rest) = rest.split_once(':')?;
        let (account_id, rest) = rest.split_once(':')?;
        let table_name = rest.strip_prefix("table/")?;
        let digits = !account_id.is_empty() && account_id.bytes().all(|b| b.is_ascii_digit());
        (!region.is_empty() && digits && crate::table::is_name(table_name)).then_some(TableArn {
            region,
            account_id,
            table_name,
        })
    }
}

/// The parts of the ARN of a table or of one of its streams, which can have tags and resource policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResourceArn<'a> {
    /// The table.
    pub table: TableArn<'a>,
    /// The label of the stream; empty for the table itself.
    pub stream_label: &'a str,
}

impl<'a> ResourceArn<'a> {
    /// Parses an ARN; `None` unless it is a table's or a stream's.
    pub fn parse(arn: &'a str) -> Option<ResourceArn<'a>> {
        let (table_arn, stream_label) = match arn.split_once("/stream/") {
            Some((_, "")) => return None,
            Some(parts) => parts,
            None => (arn, ""),
        };
        let table = TableArn::parse(table_arn)?;
        (!stream_label.contains('/')).then_some(ResourceArn { table, stream_label })
    }

    /// Parses the ARN of a table or stream in this Region and account.
    ///
    /// # Errors
    /// A ValidationException for anything else.
    pub fn own(arn: &'a str, region: &str, account_id: &str) -> Result<ResourceArn<'a>, ApiError> {
        let parts = ResourceArn::parse(arn)
            .filter(|parts| parts.table.region == region)
            .ok_or_else(|| ApiError::invalid_parameter(format!("Invalid resource Arn: {arn}")))?;
        if parts.table.account_id != account_id {
            return Err(ApiError::validation(
                "This action is only supported by accounts that match the resource owner\u{2019}s account.",
            ));
        }
        Ok(parts)
    }
}

/// Checks the `ResourceArn` of the operations on tags, which have their own texts for its errors.
pub(crate) fn tagged_resource(arn: Option<String>) -> Result<String, ApiError> {
    let arn = arn.ok_or_else(|| ApiError::validation("Invalid TableArn"))?;
    match ResourceArn::parse(&arn) {
        Some(_) => Ok(arn),
        None => Err(refused(&arn, &wording::ARN_OF_ANOTHER_SERVICE)),
    }
}

/// Checks a `ResourceArn` by the model's constraints.
pub(crate) fn constrain(arn: Option<&String>, constraints: &mut Constraints) {
    match arn {
        None => constraints.add_null("resourceArn"),
        Some(arn) => constraints.length("resourceArn", arn, 1, LENGTH_MAX),
    }
}

/// Finds out whether the ARN is a table's or a stream's.
pub(super) fn check_has_policy(arn: &str) -> Result<PolicyResource, ApiError> {
    match ResourceArn::parse(arn) {
        Some(arn) if arn.stream_label.is_empty() => Ok(PolicyResource::Table),
        Some(_) => Ok(PolicyResource::Stream),
        None => Err(refused(arn, &wording::ARN_OF_ANOTHER_SERVICE)),
    }
}

/// Checks the ARN of GetResourcePolicy and DeleteResourcePolicy.
pub(super) fn check_may_have_policy(arn: &str) -> Result<(), ApiError> {
    match ResourceArn::parse(arn) {
        Some(_) => Ok(()),
        None => Err(refused(arn, &wording::POLICY_OF_ANOTHER_SERVICE)),
    }
}

/// The error for an illegal ARN. Operations word an ARN of another service differently.
fn refused(arn: &str, of_another_service: &wording::Text) -> ApiError {
    let refused = if !arn.starts_with("arn:") {
        &wording::NOT_AN_ARN
    } else if !arn.starts_with("arn:aws:dynamodb:") {
        of_another_service
    } else {
        &wording::ARN_OF_NO_TABLE
    };
    ApiError::validation(refused.fill(&[("arn", arn)]))
}
