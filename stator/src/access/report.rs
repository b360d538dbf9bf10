//! An explanation as text and as JSON.

use serde::Serialize;
use stator_policy::{Decision, Effect, Explanation, Layer, Outcome, StatementReport};

use crate::config::{ExplainOptions, PolicyFiles};
use crate::output::{grid, harmless};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Report<'a> {
    decision: &'static str,
    summary: String,
    decided_by: Option<Statement<'a>>,
    layers_without_allow: Vec<&'static str>,
    missing_context_keys: Vec<String>,
    statements: Vec<Statement<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Statement<'a> {
    layer: &'static str,
    file: String,
    /// Counts from 1.
    number: usize,
    sid: Option<&'a str>,
    effect: &'static str,
    outcome: &'static str,
    #[serde(skip)]
    outcome_text: &'static str,
    failed_conditions: Vec<Condition<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Condition<'a> {
    operator: &'a str,
    key: String,
    policy_values: &'a [String],
    request_values: &'a [&'a str],
}

impl<'a> Report<'a> {
    pub(super) fn new(explanation: &'a Explanation<'a>, options: &ExplainOptions) -> Self {
        let Explanation { decision, lacking, statements, missing_keys } = explanation;
        let shown = |report| Statement::new(report, &options.files);
        let decided_by = match decision {
            Decision::Allowed(Some(id)) | Decision::ExplicitDeny(id) => {
                statements.iter().find(|report| report.id == *id).map(shown)
            }
            Decision::Allowed(None) | Decision::ImplicitDeny(_) => None,
        };
        let summary = match (&decided_by, decision.is_allowed()) {
            (Some(by), true) => format!("Allowed by statement {} of {}", by.name(), by.file),
            (Some(by), false) => format!("Denied by statement {} of {}", by.name(), by.file),
            (None, true) => "Allowed: the root of an account needs no policy".to_owned(),
            (None, false) => {
                let layers: Vec<_> = lacking.iter().map(|layer| layer.description()).collect();
                format!("Denied: no {} allows this request", layers.join(" and no "))
            }
        };
        Self {
            decision: decision.as_str(),
            summary,
            decided_by,
            layers_without_allow: lacking.iter().copied().map(layer_name).collect(),
            missing_context_keys: missing_keys.iter().map(ToString::to_string).collect(),
            statements: statements.iter().map(shown).collect(),
        }
    }

    pub(super) fn text(&self) -> String {
        let rows = self.statements.iter().map(|row| {
            [row.layer, &row.file, &row.name(), row.effect, row.outcome_text].map(str::to_owned)
        });
        let table = grid(&["LAYER", "FILE", "STATEMENT", "EFFECT", "OUTCOME"], rows);
        let mut text = format!("{}\n\n{table}", harmless(&self.summary));
        let mut section = |heading: &str, lines: &[String]| {
            if !lines.is_empty() {
                text += &format!("\n{}\n", harmless(heading));
                text.extend(lines.iter().map(|line| format!("  {}\n", harmless(line))));
            }
        };
        for statement in &self.statements {
            let lines: Vec<_> = statement.failed_conditions.iter().map(Condition::text).collect();
            section(
                &format!(
                    "Failed conditions in statement {} of {}",
                    statement.name(),
                    statement.file
                ),
                &lines,
            );
        }
        section(
            "Keys that the request lacks (--context-key KEY=VALUE)",
            &self.missing_context_keys,
        );
        text
    }
}

impl<'a> Statement<'a> {
    fn new(report: &'a StatementReport<'a>, files: &PolicyFiles) -> Self {
        let StatementReport { id, sid, effect, outcome } = report;
        let file = match id.layer {
            Layer::Identity => files.identity_policy.get(id.policy),
            Layer::Resource => files.resource_policy.iter().chain(&files.trust_policy).next(),
            Layer::Boundary => files.boundary_policy.as_ref(),
            Layer::Session => files.session_policy.get(id.policy),
        };
        let failed =
            if let Outcome::ConditionsFail(failed) = outcome { failed.as_slice() } else { &[] };
        let failed = failed.iter().map(|condition| Condition {
            operator: condition.operator,
            key: condition.key.to_string(),
            policy_values: condition.policy_values,
            request_values: &condition.request_values,
        });
        let (outcome, outcome_text) = match outcome {
            Outcome::Applies => ("applies", "applies"),
            Outcome::Delegates => ("delegates", "delegates to the account's identity policies"),
            Outcome::OtherAction => ("otherAction", "the action does not match"),
            Outcome::OtherPrincipal => ("otherPrincipal", "the principal does not match"),
            Outcome::OtherResource => ("otherResource", "the resource does not match"),
            Outcome::ConditionsFail(_) => ("conditionsFail", "a condition fails"),
        };
        Self {
            layer: layer_name(id.layer),
            file: file.map(|file| file.display().to_string()).unwrap_or_default(),
            number: id.statement + 1,
            sid: *sid,
            effect: if *effect == Effect::Allow { "Allow" } else { "Deny" },
            outcome,
            outcome_text,
            failed_conditions: failed.collect(),
        }
    }

    fn name(&self) -> String {
        self.sid.map_or_else(|| self.number.to_string(), |sid| format!("{} ({sid})", self.number))
    }
}

impl Condition<'_> {
    fn text(&self) -> String {
        let Self { operator, key, policy_values, request_values } = self;
        let given = if request_values.is_empty() {
            "no value".to_owned()
        } else {
            format!("{request_values:?}")
        };
        format!("{key} {operator} {policy_values:?}: the request has {given}")
    }
}

fn layer_name(layer: Layer) -> &'static str {
    match layer {
        Layer::Identity => "identity",
        Layer::Resource => "resource",
        Layer::Boundary => "boundary",
        Layer::Session => "session",
    }
}
