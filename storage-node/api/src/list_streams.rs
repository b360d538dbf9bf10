//! ListStreams, from the newest catalog.

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::operations::{ListStreamsRequest, ListStreamsResponse, Operation, StreamSummary};

use super::call::Gate;
use super::request::newest_catalog;
use super::streams::stream_arn;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = ListStreamsRequest::parse(gate.body())?;
    let table = request.table_name.as_deref().map(|given| gate.table_name(given)).transpose()?;
    let action = Operation::ListStreams.action();
    let (call, starts) = match table {
        Some(name) => {
            let call = gate.authorize_listing(action, &format!("table/{name}/stream/*"))?;
            (call, vec![name.to_owned()])
        }
        None => gate.authorize_names(action, "/stream/*")?,
    };
    newest_catalog(&call).await?;
    let mut streams: Vec<StreamSummary> = call
        .database
        .streams
        .streams(table)
        .iter()
        .filter(|source| starts.iter().any(|start| source.table_name.starts_with(start)))
        .map(|source| StreamSummary {
            stream_arn: stream_arn(&call, source),
            table_name: source.table_name.clone(),
            stream_label: source.label(),
        })
        .collect();
    streams.sort();
    if let Some(start) = &request.exclusive_start_stream_arn {
        streams.retain(|stream| stream.stream_arn > *start);
    }
    let is_cut = streams.len() > request.page_length();
    streams.truncate(request.page_length());
    let last = streams.last().map(|stream| stream.stream_arn.clone());
    let response =
        ListStreamsResponse { last_evaluated_stream_arn: last.filter(|_| is_cut), streams };
    Ok(response.to_json().into())
}
