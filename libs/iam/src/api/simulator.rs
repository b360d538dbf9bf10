//! IAM's policy simulator. It sees only the resource policy and the request keys that the call gives.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};
use stator_policy::{
    ContextValues, Decision, Effect, Explanation, Invalid, Key, Kind, Layer, Outcome, Policy,
    Request,
};

use super::Run;
use super::form::Form;
use super::shapes::merged;
use crate::caller::{Profile, Source};
use crate::context::{Globals, Overlay};
use crate::document::Document;
use crate::entity::EntityKind;
use crate::error::{Result, ensure, error};
use crate::{Caller, Error, NoKeys};

const DECISIONS_MAX: usize = 1_000;

pub(super) fn simulate(run: &mut Run<'_>) -> Result<Value> {
    let (form, subject) = (run.form, subject(run)?);
    let resource_policy = form
        .get("ResourcePolicy")
        .map(|text| Policy::parse(text, Kind::Resource).map(Arc::new))
        .transpose()
        .map_err(|cause| {
            error!(InvalidInput, "The resource policy has invalid content: {cause}")
        })?;
    let (entries, globals) =
        (context_entries(form)?, Globals::new(&subject.profile, None, &NoKeys));
    let context = Overlay(&entries, &globals);
    let (actions, mut resources) = (form.list("ActionNames"), form.list("ResourceArns"));
    ensure!(
        actions.len() * resources.len() <= DECISIONS_MAX,
        InvalidInput,
        "A simulation takes at most {DECISIONS_MAX} pairs of action and resource."
    );
    let names_resources = !resources.is_empty();
    if !names_resources {
        resources.push("*");
    }
    let page = run.page(
        actions
            .into_iter()
            .enumerate()
            .map(|(index, action)| (format!("{index:04}"), action))
            .collect(),
    )?;
    let mut results = Vec::new();
    for action in &page.items {
        let mut decisions = Vec::new();
        for resource in &resources {
            let request = Request::new(&subject.principal, action, resource, &context)
                .map_err(invalid_input)?;
            let explanation = explanation(&subject, action, resource_policy.as_ref(), &request);
            decisions.push((explanation.decision, details(&subject, resource, &explanation)));
        }
        let each: Value = decisions
            .iter()
            .map(|(decision, details)| {
                merged(details.clone(), json!({"EvalResourceDecision": decision.as_str()}))
            })
            .collect();
        let strictest = decisions.into_iter().min_by_key(|(decision, _)| match decision {
            Decision::ExplicitDeny(_) => 0,
            Decision::ImplicitDeny(_) => 1,
            Decision::Allowed(_) => 2,
        });
        results.extend(strictest.map(|(decision, details)| {
            merged(
                details,
                json!({
                    "EvalActionName": action,
                    "EvalDecision": decision.as_str(),
                    "ResourceSpecificResults": names_resources.then_some(each),
                }),
            )
        }));
    }
    Ok(page.answer(json!({"EvaluationResults": results})))
}

pub(super) fn context_keys(run: &mut Run<'_>) -> Result<Value> {
    let names: BTreeSet<_> = subject(run)?.profile.keys().map(Key::to_string).collect();
    Ok(json!({"ContextKeyNames": names}))
}

/// The caller with the policies of `PolicySourceArn` and of the input lists.
pub(super) fn subject(run: &Run<'_>) -> Result<Caller> {
    let account = run.directory.account();
    let unnamed = EntityKind::User.arn(account, "/", "simulated:caller");
    let mut profile =
        match run.form.get("PolicySourceArn").map(|arn| (arn, run.directory.identity(arn))) {
            None => Profile { arn: unnamed, ..Profile::default() },
            Some((_, Some(group))) if group.kind == EntityKind::Group => {
                Profile { arn: unnamed, ..run.directory.profile(group) }
            }
            Some((_, Some(entity))) => run.directory.profile(entity),
            Some((arn, None)) => {
                let exists =
                    run.invocation.environment.administrators().iter().any(|known| known == arn);
                ensure!(exists, NoSuchEntity, "Unable to retrieve specified IAM entity.");
                let name = arn.strip_prefix(&EntityKind::User.arn(account, "/", ""));
                Caller::administrator(account, name.unwrap_or(arn)).profile
            }
        };
    if let Some(arn) = run.form.get("CallerArn") {
        arn.clone_into(&mut profile.arn);
    }
    profile.policies.extend(inputs(run.form, "PolicyInputList")?);
    profile.boundary =
        inputs(run.form, "PermissionsBoundaryPolicyInputList")?.pop().or(profile.boundary);
    Caller::new(profile)
        .ok_or_else(|| error!(InvalidInput, "CallerArn is not the ARN of a principal."))
}

pub(super) fn context_entries(form: &Form) -> Result<ContextValues> {
    let mut context = ContextValues::default();
    for entry in form.members("ContextEntries") {
        let key: Key =
            form.required(&format!("{entry}.ContextKeyName"))?.parse().map_err(invalid_input)?;
        for value in form.list(&format!("{entry}.ContextKeyValues")) {
            context.add(key.clone(), value).map_err(invalid_input)?;
        }
    }
    Ok(context)
}

/// Decides as [`Caller::authorize`] does.
pub(super) fn explanation<'a>(
    subject: &'a Caller,
    action: &str,
    resource_policy: Option<&'a Arc<Policy>>,
    request: &Request<'a>,
) -> Explanation<'a> {
    let mut explanation = subject.policies(resource_policy).explain(request);
    if subject.overrules(action, explanation.decision) {
        explanation.decision = Decision::Allowed(None);
        explanation.lacking.clear();
    }
    explanation
}

pub(super) fn invalid_input(cause: Invalid) -> Error {
    error!(InvalidInput, "{cause}")
}

fn inputs(form: &Form, list: &str) -> Result<Vec<Source>> {
    let sources = form.list(list).into_iter().zip(1..).map(|(text, number)| {
        let document =
            Document::parse(text, Kind::Identity).map_err(|Error { message, .. }| {
                error!(
                    InvalidInput,
                    "Policy input list item {number} has invalid content: {message}"
                )
            })?;
        Ok(Source::new(&format!("{list}.{number}"), "IAM Policy", document))
    });
    sources.collect()
}

fn details(subject: &Caller, resource: &str, explanation: &Explanation<'_>) -> Value {
    /// Bounds the answer, which repeats both lists for each decision.
    const LISTED_MAX: usize = 20;
    let applying =
        || explanation.statements.iter().filter(|report| report.outcome == Outcome::Applies);
    let matched = applying().filter(|report| match explanation.decision {
        Decision::Allowed(_) => {
            report.effect == Effect::Allow && report.id.layer != Layer::Boundary
        }
        Decision::ExplicitDeny(_) => report.effect == Effect::Deny,
        Decision::ImplicitDeny(_) => false,
    });
    let matched = matched.take(LISTED_MAX).map(|report| match subject.source(report.id) {
        Some(source) => json!({"SourcePolicyId": source.id, "SourcePolicyType": source.kind}),
        None => json!({"SourcePolicyId": "ResourcePolicy", "SourcePolicyType": "resource"}),
    });
    let missing = explanation
        .missing_keys
        .iter()
        .take(LISTED_MAX)
        .map(|key| format!("{:.256}", key.to_string()));
    let boundary_has = |effect| {
        applying().any(|report| report.id.layer == Layer::Boundary && report.effect == effect)
    };
    let is_within = boundary_has(Effect::Allow) && !boundary_has(Effect::Deny);
    let boundary = subject
        .profile
        .boundary
        .as_ref()
        .map(|_| json!({"AllowedByPermissionsBoundary": is_within}));
    json!({
        "EvalResourceName": resource,
        "MatchedStatements": matched.collect::<Value>(),
        "MissingContextValues": missing.collect::<Value>(),
        "PermissionsBoundaryDecisionDetail": boundary,
    })
}
