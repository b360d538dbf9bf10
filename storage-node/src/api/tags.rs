//! TagResource, UntagResource and ListTagsOfResource.

use bytes::Bytes;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{
    ListTagsOfResourceRequest, ListTagsOfResourceResponse, Operation, TagResourceRequest,
    UntagResourceRequest, tagged_resource_not_found, tells_that_tags_have_no_table,
};

use super::call::Gate;
use super::resource::table_of;
use crate::cluster::message::ControlOperation;

pub(super) async fn tag(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = TagResourceRequest::parse(gate.body())?;
    let call = gate.authorize(Operation::TagResource.action(), &request.resource_arn)?;
    call.control(ControlOperation::TagResource).await
}

pub(super) async fn untag(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = UntagResourceRequest::parse(gate.body())?;
    let call = gate.authorize(Operation::UntagResource.action(), &request.resource_arn)?;
    call.control(ControlOperation::UntagResource).await
}

/// Answers all tags on one page, because a resource has 50 at most.
pub(super) async fn list(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = ListTagsOfResourceRequest::parse(gate.body())?;
    let action = Operation::ListTagsOfResource.action();
    let call = gate.authorize(action, &request.resource_arn)?;
    let found = table_of(&call, &request.resource_arn).await?;
    let (table, stream_label) = found.ok_or_else(|| {
        if tells_that_tags_have_no_table() || request.resource_arn.contains("/stream/") {
            return tagged_resource_not_found(&request.resource_arn);
        }
        // The service does not tell callers whether a table of another account exists.
        ApiError::new(
            ErrorCode::AccessDeniedException,
            format!(
                "User: arn:aws:iam::{}:user/{} is not authorized to perform: {action} on resource: {}",
                call.database.cluster.account_id(),
                call.principal.name(),
                request.resource_arn
            ),
        )
    })?;
    Ok(ListTagsOfResourceResponse { tags: table.tags(stream_label) }.to_json().into())
}
