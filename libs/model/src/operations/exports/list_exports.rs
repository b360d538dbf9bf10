//! ListExports: answers the exports of one table or of all tables, those with the greatest ARN first.

use serde::{Deserialize, Serialize};

use super::{ExportDescription, ExportStatus, ExportType};
use crate::error::ApiError;
use crate::operations::bodies::{answers, requests};
use crate::operations::job_arn::TableJob;
use crate::operations::member_rules::Given;
use crate::operations::name::Operation;
use crate::operations::next_token;
use crate::table::table_name_of;

/// Exports on one page, unless the request has a number.
const PAGE_LENGTH: usize = 10;

/// A request for a list of exports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListExportsRequest {
    /// Name or ARN of the table; absent for all tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table_arn: Option<String>,
    /// The most exports in the answer: 1 to 25; absent means 10.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_results: Option<usize>,
    /// The place where the page begins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_token: Option<String>,
}

/// An export in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ExportSummary {
    /// ARN of the export.
    pub export_arn: String,
    /// The state of the export.
    pub export_status: ExportStatus,
    /// Whether the export has all items.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub export_type: Option<ExportType>,
}

/// One page of exports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListExportsResponse {
    /// The exports.
    pub export_summaries: Vec<ExportSummary>,
    /// The place where the next page begins; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_token: Option<String>,
}

requests!(ListExportsRequest);
answers!(ListExportsResponse);

impl From<&ExportDescription> for ExportSummary {
    fn from(export: &ExportDescription) -> ExportSummary {
        ExportSummary {
            export_arn: export.export_arn.clone(),
            export_status: export.export_status,
            export_type: export.export_type,
        }
    }
}

impl ListExportsRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<ListExportsRequest, ApiError> {
        let given = Given::parse(Operation::ListExports, body)?;
        let request = ListExportsRequest {
            table_arn: given.owned("TableArn"),
            max_results: given.count("MaxResults"),
            next_token: given.owned("NextToken"),
        };
        request.after().map(|_| request)
    }

    /// Picks the page that the request asks for out of all exports.
    ///
    /// # Errors
    /// A ValidationException for a token that is not of this list. [`ListExportsRequest::parse`] refuses it, too.
    pub fn page(
        &self,
        exports: impl IntoIterator<Item = ExportSummary>,
    ) -> Result<ListExportsResponse, ApiError> {
        let is_of_table = |export: &ExportSummary| {
            let table =
                TableJob::Export.parse(&export.export_arn).map(|(table, _)| table.table_name);
            self.table_arn.as_deref().is_none_or(|given| table == Some(table_name_of(given)))
        };
        let (export_summaries, next_token) = next_token::page(
            exports.into_iter().filter(is_of_table),
            self.after()?.as_deref(),
            self.max_results.unwrap_or(PAGE_LENGTH),
            |export| &export.export_arn,
            str::to_owned,
        );
        Ok(ListExportsResponse { export_summaries, next_token })
    }

    /// The export after which the page begins.
    fn after(&self) -> Result<Option<String>, ApiError> {
        let is_export = |arn: &str| TableJob::Export.parse(arn).is_some();
        self.next_token.as_deref().map(|token| next_token::check(token, is_export)).transpose()
    }
}
