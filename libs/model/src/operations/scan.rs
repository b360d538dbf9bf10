//! Scan: reads a whole table, or one of several segments of it.

use crate::error::ApiError;
use crate::json::write::Object;
use crate::limits;
use crate::operations::constraints::{Constraints, attributes_to_get};
use crate::operations::data_wire::DataWire;
use crate::operations::expressions::Expressions;
use crate::operations::legacy::checked;
use crate::operations::page::{
    ConstrainedPage, FilterAndProjection, PAGE_MEMBERS, PageKind, PageOptions, PageResponse,
    ValidatedPage,
};
use crate::operations::stages::Authorized;

/// A parsed Scan request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScanRequest {
    /// Name or ARN of the table.
    pub table_name: String,
    /// Which of the evaluated items to answer, and which of their attributes.
    pub selection: FilterAndProjection,
    /// Where the page begins and ends, and what the answer reports.
    pub options: PageOptions,
    /// Which segment to read, from 0; given together with `total_segments`.
    pub segment: Option<u32>,
    /// Into how many segments the table is divided.
    pub total_segments: Option<u32>,
}

/// A Scan request that only lacks its table: see [`ValidatedPage`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ValidatedScan {
    /// Which segment to read, from 0.
    pub segment: u32,
    /// Into how many segments the table is divided; 1 for a Scan of the whole table.
    pub total_segments: u32,
    /// What a Query has, too.
    pub page: ValidatedPage,
}

/// The answer to a Scan request.
pub type ScanResponse = PageResponse;

const MEMBERS: &[&str] = &["ScanFilter", "TotalSegments", "Segment"];

impl ScanRequest {
    /// Reads a request and makes the checks that come before authorisation.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<ScanRequest, ApiError> {
        let mut wire = DataWire::read(body, &[MEMBERS, PAGE_MEMBERS])?;
        let mut constraints = Constraints::default();
        let table_name = constraints.item_table(&mut wire);
        let select = constraints.parameter("select", wire.select.as_deref());
        constraints.range("limit", wire.limit, 1, i64::MAX);
        let segments_max = i64::from(limits::SCAN_SEGMENTS_MAX);
        constraints.range("totalSegments", wire.total_segments, 1, segments_max);
        constraints.range("segment", wire.segment, 0, segments_max - 1);
        let mut page = ConstrainedPage::new(select, &wire, &mut constraints);
        attributes_to_get("attributesToGet", wire.attributes_to_get.as_deref(), &mut constraints);
        page.legacy_filter = checked("scanFilter", wire.scan_filter.take(), &mut constraints);
        constraints.name("indexName", wire.index_name.as_deref());
        constraints.finish()?;
        let (options, selection) = page.finish(&mut wire)?;
        let whole = |value: Option<i64>| value.and_then(|value| u32::try_from(value).ok());
        Ok(ScanRequest {
            table_name,
            selection,
            options,
            segment: whole(wire.segment),
            total_segments: whole(wire.total_segments),
        })
    }

    /// Takes the expressions out; legacy parameters become expressions.
    ///
    /// # Errors
    /// A ValidationException about legacy parameters.
    pub(crate) fn take_expressions(&mut self) -> Result<Expressions, ApiError> {
        self.selection.take_expressions(PageKind::Scan)
    }

    /// Checks `Select` against the rest of the request, whose expressions must still be in it.
    ///
    /// # Errors
    /// A ValidationException.
    pub(crate) fn check_select(&self) -> Result<(), ApiError> {
        self.selection.check_select(&self.options, PageKind::Scan)
    }

    /// Checks `Segment` and `TotalSegments` against each other.
    ///
    /// # Errors
    /// A ValidationException.
    pub(crate) fn check_segments(&self) -> Result<(), ApiError> {
        match (self.segment, self.total_segments) {
            (Some(_), None) => Err(ApiError::validation(
                "The TotalSegments parameter is required but was not present in the request when \
                 Segment parameter is present",
            )),
            (None, Some(_)) => Err(ApiError::validation(
                "The Segment parameter is required but was not present in the request when \
                 parameter TotalSegments is present",
            )),
            (Some(segment), Some(total)) if segment >= total => Err(ApiError::validation(format!(
                "The Segment parameter is zero-based and must be less than parameter \
                     TotalSegments: Segment: {segment} is not less than TotalSegments: {total}"
            ))),
            _ => Ok(()),
        }
    }

    /// Writes the request as a client sends it.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(512);
        let mut object = Object::begin(&mut out);
        object.text("TableName", &self.table_name);
        for (name, value) in [("Segment", self.segment), ("TotalSegments", self.total_segments)] {
            if let Some(value) = value {
                object.whole(name, u64::from(value));
            }
        }
        self.selection.write("ScanFilter", &mut object);
        self.options.write(&mut object);
        object.end();
        out
    }
}

impl Authorized<ScanRequest> {
    /// Parses the expressions and makes the checks that come before the table is looked up.
    ///
    /// # Errors
    /// A ValidationException in the service's words.
    pub fn validate(self) -> Result<ValidatedScan, ApiError> {
        let mut request = self.into_request();
        // Reported only after the expressions, which it needs in their places.
        let selected = request.check_select();
        let texts = request.take_expressions()?;
        let context = texts.context().without_lengths();
        let filter = texts.parse_filter(&context)?;
        let projection = texts.parse_projection(&context)?;
        selected?;
        request.check_segments()?;
        context.finish()?;
        drop(context);
        let ScanRequest { table_name, options, segment, total_segments, .. } = request;
        Ok(ValidatedScan {
            segment: segment.unwrap_or(0),
            total_segments: total_segments.unwrap_or(1),
            page: ValidatedPage { table_name, options, filter, projection, texts },
        })
    }
}
