//! PutResourcePolicy, GetResourcePolicy and DeleteResourcePolicy.

use serde::Serialize;
use serde::de::MapAccess;

use crate::error::{ApiError, ErrorCode};
use crate::json::read::{Member, Members, read_request};
use crate::limits;
use crate::operations::constraints::Constraints;
use crate::operations::policy_document::{self, PolicyResource};
use crate::operations::resource_arn;

/// Longest id of a revision.
const REVISION_LENGTH_MAX: usize = 255;

/// Given instead of a revision, this means that the resource must not have a policy yet.
pub const NO_POLICY: &str = "NO_POLICY";

/// A request to set the policy of a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutResourcePolicyRequest {
    /// The ARN of the table or stream.
    pub resource_arn: String,
    /// The policy, JSON.
    pub policy: String,
    /// The revision that the current policy must have, or [`NO_POLICY`].
    pub expected_revision_id: Option<String>,
}

/// A request to read or to delete the policy of a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourcePolicyRequest {
    /// The ARN of the table or stream.
    pub resource_arn: String,
    /// The revision that the current policy must have to be deleted.
    pub expected_revision_id: Option<String>,
}

/// The answer to all three requests. Only a request to read the policy gets the policy itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ResourcePolicyResponse {
    /// The policy, JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// The revision of the policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision_id: Option<String>,
}

impl PutResourcePolicyRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<PutResourcePolicyRequest, ApiError> {
        let wire: Wire = read_request(body)?;
        let mut constraints = wire.constraints();
        constraints.require("policy", wire.policy.as_ref());
        constraints.finish()?;
        let resource_arn = wire.resource_arn.unwrap_or_default();
        let resource = resource_arn::check_has_policy(&resource_arn)?;
        let policy = wire.policy.unwrap_or_default();
        check_policy(&policy, resource)?;
        Ok(PutResourcePolicyRequest {
            resource_arn,
            policy,
            expected_revision_id: wire.expected_revision_id,
        })
    }
}

impl ResourcePolicyRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<ResourcePolicyRequest, ApiError> {
        let wire: Wire = read_request(body)?;
        wire.constraints().finish()?;
        let resource_arn = wire.resource_arn.unwrap_or_default();
        resource_arn::check_may_have_policy(&resource_arn)?;
        Ok(ResourcePolicyRequest { resource_arn, expected_revision_id: wire.expected_revision_id })
    }
}

impl ResourcePolicyResponse {
    /// Writes the body of the answer.
    pub fn to_json(&self) -> Vec<u8> {
        // Strings cannot fail to serialize.
        serde_json::to_vec(self).unwrap_or_default()
    }
}

/// The error for a resource that has no policy, or not the expected revision of it.
pub fn policy_not_found(resource_arn: &str) -> ApiError {
    ApiError::new(
        ErrorCode::PolicyNotFoundException,
        format!("Resource-based policy not found for the provided ResourceArn: {resource_arn}"),
    )
}

/// The error for a change that expects another revision than the current one, `held`, which is absent without a
/// policy. `resource` is `table T`, or `stream` and its ARN.
pub fn other_revision(expected: &str, held: Option<&str>, resource: &str) -> ApiError {
    let found = match held {
        Some(held) if expected == NO_POLICY => {
            return policy_not_found(&format!(
                "Requested policy update expecting none to be present for {resource}, but a policy exists with revision id {held}."
            ));
        }
        Some(held) => {
            format!("the policy associated to target {resource} has revision id {held}")
        }
        None => format!("{resource} has no associated policy"),
    };
    policy_not_found(&format!(
        "Requested update for policy with revision id {expected}, but {found}."
    ))
}

/// Checks the size and the document of a policy.
pub(super) fn check_policy(policy: &str, resource: PolicyResource) -> Result<(), ApiError> {
    if policy.len() > limits::RESOURCE_POLICY_BYTES_MAX {
        return Err(ApiError::invalid_parameter(format!(
            "Maximum policy size of {} bytes exceeded",
            limits::RESOURCE_POLICY_BYTES_MAX
        )));
    }
    policy_document::check(policy, resource)
}

#[derive(Default)]
struct Wire {
    resource_arn: Option<String>,
    policy: Option<String>,
    expected_revision_id: Option<String>,
}

impl Wire {
    fn constraints(&self) -> Constraints {
        let mut constraints = Constraints::default();
        resource_arn::constrain(self.resource_arn.as_ref(), &mut constraints);
        if let Some(revision) = &self.expected_revision_id {
            constraints.length("expectedRevisionId", revision, 1, REVISION_LENGTH_MAX);
        }
        constraints
    }
}

impl Members for Wire {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "ResourceArn" => self.resource_arn = value.text()?,
            "Policy" => self.policy = value.text()?,
            "ExpectedRevisionId" => self.expected_revision_id = value.text()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}
