//! UpdateItem. See [`mod@write`] for the rest of its path.

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::operations::UpdateItemRequest;

use super::service::Call;
use super::write;

pub(super) async fn run(call: Call<'_>) -> Result<Bytes, ApiError> {
    let write = call.authorized(UpdateItemRequest::parse(&call.body)?)?.validate()?;
    write::run(call, write).await
}
