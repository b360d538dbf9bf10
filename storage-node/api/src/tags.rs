//! TagResource, UntagResource and ListTagsOfResource.

use bytes::Bytes;
use stator_access::Facts;
use stator_catalog::message::ControlOperation;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{
    ListTagsOfResourceRequest, ListTagsOfResourceResponse, Operation, TagResourceRequest,
    UntagResourceRequest, tagged_resource_not_found, tells_that_tags_have_no_table,
};
use stator_tables::settings_plan::listed_tags;

use super::call::Gate;
use super::resource::table_of;

pub(super) async fn tag(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = TagResourceRequest::parse(gate.body())?;
    let facts = Facts { added_tags: &request.tags, ..Facts::default() };
    let call =
        gate.authorize_with(Operation::TagResource.action(), &request.resource_arn, facts)?;
    call.control(ControlOperation::TagResource).await
}

pub(super) async fn untag(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = UntagResourceRequest::parse(gate.body())?;
    let facts = Facts { removed_tags: &request.tag_keys, ..Facts::default() };
    let call =
        gate.authorize_with(Operation::UntagResource.action(), &request.resource_arn, facts)?;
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
                "User: {} is not authorized to perform: {action} on resource: {}",
                call.requester.identity.caller(gate.account_id()).arn(),
                request.resource_arn
            ),
        )
    })?;
    Ok(ListTagsOfResourceResponse { tags: listed_tags(&table, stream_label) }.to_json().into())
}
