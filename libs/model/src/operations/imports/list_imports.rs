//! ListImports: answers the imports into one table or into all tables, the newest first.

use serde::{Deserialize, Serialize};

use super::{ImportStatus, ImportTableDescription, InputFormat};
use crate::error::ApiError;
use crate::operations::bodies::{answers, requests};
use crate::operations::job_arn::TableJob;
use crate::operations::member_rules::Given;
use crate::operations::name::Operation;
use crate::operations::next_token;
use crate::operations::s3::S3BucketSource;
use crate::table::table_name_of;

/// Imports on one page, unless the request has a number.
const PAGE_LENGTH: usize = 10;

/// A request for a list of imports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListImportsRequest {
    /// Name or ARN of the table; absent for all tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table_arn: Option<String>,
    /// The most imports in the answer: 1 to 25; absent means 10.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub page_size: Option<usize>,
    /// The place where the page begins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_token: Option<String>,
}

/// An import in a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ImportSummary {
    /// ARN of the import.
    pub import_arn: String,
    /// The state of the import.
    pub import_status: ImportStatus,
    /// ARN of the table.
    pub table_arn: String,
    /// The files.
    pub s3_bucket_source: S3BucketSource,
    /// Where the items that were left out are listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cloud_watch_log_group_arn: Option<String>,
    /// The format of the files.
    pub input_format: InputFormat,
    /// When the import was requested: seconds since 1970.
    pub start_time: f64,
    /// When the import ended: seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_time: Option<f64>,
}

/// One page of imports.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListImportsResponse {
    /// The imports.
    pub import_summary_list: Vec<ImportSummary>,
    /// The place where the next page begins; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_token: Option<String>,
}

requests!(ListImportsRequest);
answers!(ListImportsResponse);

impl From<&ImportTableDescription> for ImportSummary {
    fn from(import: &ImportTableDescription) -> ImportSummary {
        ImportSummary {
            import_arn: import.import_arn.clone(),
            import_status: import.import_status,
            table_arn: import.table_arn.clone(),
            s3_bucket_source: import.s3_bucket_source.clone(),
            cloud_watch_log_group_arn: import.cloud_watch_log_group_arn.clone(),
            input_format: import.input_format,
            start_time: import.start_time,
            end_time: import.end_time,
        }
    }
}

impl ListImportsRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<ListImportsRequest, ApiError> {
        let given = Given::parse(Operation::ListImports, body)?;
        let request = ListImportsRequest {
            table_arn: given.owned("TableArn"),
            page_size: given.count("PageSize"),
            next_token: given.owned("NextToken"),
        };
        request.after().map(|_| request)
    }

    /// Picks the page that the request asks for out of all imports.
    ///
    /// # Errors
    /// A ValidationException for a token that is not of this list. [`ListImportsRequest::parse`] refuses it, too.
    pub fn page(
        &self,
        imports: impl IntoIterator<Item = ImportSummary>,
    ) -> Result<ListImportsResponse, ApiError> {
        let is_of_table = |import: &ImportSummary| {
            let table = table_name_of(&import.table_arn);
            self.table_arn.as_deref().is_none_or(|given| table == table_name_of(given))
        };
        let (import_summary_list, next_token) = next_token::page(
            imports.into_iter().filter(is_of_table),
            self.after()?.as_deref(),
            self.page_size.unwrap_or(PAGE_LENGTH),
            |import| &import.import_arn,
            |arn| (TableJob::Import.parse(arn).map(|(_, id)| id), arn.to_owned()),
        );
        Ok(ListImportsResponse { import_summary_list, next_token })
    }

    /// The import after which the page begins.
    fn after(&self) -> Result<Option<String>, ApiError> {
        let is_import = |arn: &str| TableJob::Import.parse(arn).is_some();
        self.next_token.as_deref().map(|token| next_token::check(token, is_import)).transpose()
    }
}
