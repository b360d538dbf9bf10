//! Answers the API server's reviews of changes to our custom resource definitions ([`crate::plan::schemas`]).

use kube::core::{
    DynamicObject,
    admission::{AdmissionRequest, AdmissionResponse, AdmissionReview},
};
use serde_json::json;

use crate::plan::schemas::keep_newer;

/// The path that the chart registers.
pub const PATH: &str = "/keep-schemas";

const WARNING: &str =
    "the definition stays that of the later release, so that no object loses a field";

/// Answers one `AdmissionReview`.
pub fn review(body: &[u8]) -> AdmissionReview<DynamicObject> {
    decide(body).unwrap_or_else(AdmissionResponse::invalid).into_review()
}

fn decide(body: &[u8]) -> Result<AdmissionResponse, Box<dyn std::error::Error>> {
    let review: AdmissionReview<DynamicObject> = serde_json::from_slice(body)?;
    let request: AdmissionRequest<DynamicObject> = review.try_into()?;
    let mut allowed = AdmissionResponse::from(&request);
    let Some(patch) = keep_newer(&json!(request.old_object), &json!(request.object)) else {
        return Ok(allowed);
    };
    allowed.warnings = Some(vec![format!("{}: {WARNING}", request.name)]);
    Ok(allowed.with_patch(serde_json::from_value(patch)?)?)
}
