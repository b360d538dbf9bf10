//! UpdateItem. See [`mod@write`] for the rest of its path.

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::operations::UpdateItemRequest;

use super::call::Gate;
use super::write;

pub(super) async fn run(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let (call, request) = gate.authorize_items(UpdateItemRequest::parse(gate.body())?)?;
    let write = request.validate()?;
    write::run(call, write).await
}
