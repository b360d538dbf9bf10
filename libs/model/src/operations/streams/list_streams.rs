//! ListStreams: answers the streams of one table or of all tables.

use serde::de::MapAccess;

use super::{STREAM_ARN_LENGTH, StreamArn, optional_length};
use crate::error::ApiError;
use crate::json::read::{Member, Members, read_request};
use crate::json::write::{Object, write_list};
use crate::operations::constraints::Constraints;
use crate::table::table_name_of;

/// Streams on one page.
const PAGE_MAX: usize = 100;

/// A request for a list of streams.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListStreamsRequest {
    /// Name or ARN of the table; absent for all tables.
    pub table_name: Option<String>,
    /// The most streams in the answer: 1 to 100; absent means 100.
    pub limit: Option<usize>,
    /// The stream after which the page begins.
    pub exclusive_start_stream_arn: Option<String>,
}

impl ListStreamsRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<ListStreamsRequest, ApiError> {
        let wire: RequestWire = read_request(body)?;
        let mut constraints = Constraints::default();
        constraints.name("tableName", wire.table_name.as_deref().map(table_name_of));
        constraints.range("limit", wire.limit, 1, i64::MAX);
        let start = wire.exclusive_start_stream_arn;
        optional_length(
            &mut constraints,
            "exclusiveStartStreamArn",
            start.as_deref(),
            STREAM_ARN_LENGTH,
        );
        constraints.finish()?;
        let limit = wire.limit.and_then(|limit| usize::try_from(limit).ok());
        if limit.is_some_and(|limit| limit > PAGE_MAX) {
            return Err(ApiError::invalid_parameter(format!(
                "Limit cannot be greater than the maximum allowed size: {PAGE_MAX}"
            )));
        }
        if let Some(start) = &start {
            StreamArn::parse(start)?;
        }
        Ok(ListStreamsRequest {
            table_name: wire.table_name,
            limit,
            exclusive_start_stream_arn: start,
        })
    }

    /// The most streams in the answer, with the default.
    pub fn page_length(&self) -> usize {
        self.limit.unwrap_or(PAGE_MAX)
    }
}

/// A stream in a list.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamSummary {
    /// ARN of the stream.
    pub stream_arn: String,
    /// Name of the table.
    pub table_name: String,
    /// When the stream was enabled, in the form that its ARN has.
    pub stream_label: String,
}

/// One page of streams.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListStreamsResponse {
    /// The streams in the order of their ARNs.
    pub streams: Vec<StreamSummary>,
    /// The ARN after which the next page begins; absent on the last page.
    pub last_evaluated_stream_arn: Option<String>,
}

impl ListStreamsResponse {
    /// Writes the body of the answer.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.streams.len() * 200 + 64);
        let mut object = Object::begin(&mut out);
        write_list(&self.streams, object.member("Streams"), |stream, out| {
            let mut object = Object::begin(out);
            object.text("StreamArn", &stream.stream_arn);
            object.text("TableName", &stream.table_name);
            object.text("StreamLabel", &stream.stream_label);
            object.end();
        });
        let last = self.last_evaluated_stream_arn.as_deref();
        object.optional_text("LastEvaluatedStreamArn", last);
        object.end();
        out
    }
}

#[derive(Default)]
struct RequestWire {
    table_name: Option<String>,
    limit: Option<i64>,
    exclusive_start_stream_arn: Option<String>,
}

impl Members for RequestWire {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "TableName" => self.table_name = value.text()?,
            "Limit" => self.limit = value.integer()?,
            "ExclusiveStartStreamArn" => self.exclusive_start_stream_arn = value.text()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}
