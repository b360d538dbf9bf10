//! The JSON document that `ExplainAccess` returns in its element `Explanation`.

use serde::{Deserialize, Serialize};
use stator_policy::{Decision, Effect, Explanation, Layer, Outcome, StatementId, StatementReport};

/// Each failed condition repeats the values of the request, so the report cuts them off at this many characters.
const REQUEST_VALUES_LENGTH_MAX: usize = 512;

/// The decision about one request, with the outcome of every statement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// The ARN of the principal whose request is explained.
    pub principal: String,
    /// The action, with the prefix of its service.
    pub action: String,
    /// The resource that the request is for.
    pub resource: String,
    /// `allowed`, `explicitDeny` or `implicitDeny`.
    pub decision: String,
    /// The decision and its reason in one sentence, for people.
    pub summary: String,
    /// The statement that allows or denies. `None` for an implicit deny, and for a principal that needs no policy.
    pub decided_by: Option<Statement>,
    /// For an implicit deny, every layer that lacks an Allow, named as in [`Statement::layer`].
    pub layers_without_allow: Vec<String>,
    /// Condition keys that the request lacks, and that a statement which otherwise matches uses.
    pub missing_context_keys: Vec<String>,
    /// Every statement of every policy that was evaluated.
    pub statements: Vec<Statement>,
    /// Values are left out, because the caller may not read the policy or tags of the resource.
    pub is_redacted: bool,
}

/// One statement of a policy, and whether it applies to the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Statement {
    /// `identity`, `resource`, `boundary` or `session`.
    pub layer: String,
    /// The ARN of a managed policy or of the resource, or `user_NAME_POLICY` and the like for an inline policy.
    pub policy: String,
    /// Counts from 1.
    pub number: usize,
    /// The statement's `Sid`, if it has one.
    pub sid: Option<String>,
    /// `Allow` or `Deny`.
    pub effect: String,
    /// A variant of [`Outcome`], in camel case.
    pub outcome: String,
    /// Empty unless the outcome is `conditionsFail`.
    pub failed_conditions: Vec<Condition>,
}

/// A condition that does not hold for the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// The operator, such as `StringEquals`.
    pub operator: String,
    /// The condition key, such as `aws:SourceIp`.
    pub key: String,
    /// The values as the policy has them, with their variables.
    pub policy_values: Vec<String>,
    /// Ends with `…` if the values are too long.
    pub request_values: Vec<String>,
}

impl Report {
    /// `name` names the policy of a statement.
    pub fn new(
        principal: &str,
        action: &str,
        resource: &str,
        explanation: &Explanation<'_>,
        name: &dyn Fn(StatementId) -> String,
    ) -> Self {
        let statement = |report: &StatementReport<'_>| Statement::new(report, name(report.id));
        let decided_by = match explanation.decision {
            Decision::Allowed(Some(id)) | Decision::ExplicitDeny(id) => {
                explanation.statements.iter().find(|report| report.id == id).map(statement)
            }
            Decision::Allowed(None) | Decision::ImplicitDeny(_) => None,
        };
        let summary = match (&decided_by, explanation.decision.is_allowed()) {
            (Some(by), true) => format!("Allowed by statement {} of {}", by.name(), by.policy),
            (Some(by), false) => format!("Denied by statement {} of {}", by.name(), by.policy),
            (None, true) => "Allowed: this principal needs no policy".to_owned(),
            (None, false) => {
                let layers: Vec<_> =
                    explanation.lacking.iter().map(|layer| layer.description()).collect();
                format!("Denied: no {} allows this request", layers.join(" and no "))
            }
        };
        Self {
            principal: principal.to_owned(),
            action: action.to_owned(),
            resource: resource.to_owned(),
            decision: explanation.decision.as_str().to_owned(),
            summary,
            decided_by,
            layers_without_allow: explanation
                .lacking
                .iter()
                .map(|lacking| layer(*lacking).to_owned())
                .collect(),
            missing_context_keys: explanation
                .missing_keys
                .iter()
                .map(ToString::to_string)
                .collect(),
            statements: explanation.statements.iter().map(statement).collect(),
            is_redacted: false,
        }
    }
}

impl Statement {
    /// Its number and `Sid`.
    #[must_use]
    pub fn name(&self) -> String {
        self.sid
            .as_ref()
            .map_or_else(|| self.number.to_string(), |sid| format!("{} ({sid})", self.number))
    }

    fn new(report: &StatementReport<'_>, policy: String) -> Self {
        let (outcome, failed): (_, &[_]) = match &report.outcome {
            Outcome::Applies => ("applies", &[]),
            Outcome::Delegates => ("delegates", &[]),
            Outcome::OtherAction => ("otherAction", &[]),
            Outcome::OtherPrincipal => ("otherPrincipal", &[]),
            Outcome::OtherResource => ("otherResource", &[]),
            Outcome::ConditionsFail(failed) => ("conditionsFail", failed),
        };
        let failed = failed.iter().map(|condition| Condition {
            operator: condition.operator.to_owned(),
            key: condition.key.to_string(),
            policy_values: condition.policy_values.to_vec(),
            request_values: shortened(&condition.request_values),
        });
        Self {
            layer: layer(report.id.layer).to_owned(),
            policy,
            number: report.id.statement + 1,
            sid: report.sid.map(str::to_owned),
            effect: if report.effect == Effect::Allow { "Allow" } else { "Deny" }.to_owned(),
            outcome: outcome.to_owned(),
            failed_conditions: failed.collect(),
        }
    }
}

fn shortened(values: &[&str]) -> Vec<String> {
    let (mut shown, mut left) = (Vec::new(), REQUEST_VALUES_LENGTH_MAX);
    for value in values {
        let Some(rest) = left.checked_sub(value.chars().count()) else {
            shown.push(format!("{value:.left$}…"));
            break;
        };
        shown.push((*value).to_owned());
        left = rest;
    }
    shown
}

fn layer(layer: Layer) -> &'static str {
    match layer {
        Layer::Identity => "identity",
        Layer::Resource => "resource",
        Layer::Boundary => "boundary",
        Layer::Session => "session",
    }
}
