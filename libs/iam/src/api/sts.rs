//! The calls of STS. A missing role and a role that does not trust the caller give the same answer.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use stator_policy::{Decision, KeyKind, Kind, Policies, Principal, Request};

use super::{Run, shapes, tags};
use crate::caller::Profile;
use crate::context::{Globals, Overlay};
use crate::document::Document;
use crate::entity::{Entity, EntityKind};
use crate::error::{Result, ensure, error};
use crate::time::{HOUR, iso};
use crate::token::{self, Token};
use crate::{Caller, Denied, ids, jwt};

pub(super) fn caller_identity(run: &mut Run<'_>) -> Result<Value> {
    let caller = run.caller()?;
    Ok(json!({"Arn": caller.arn(), "UserId": caller.principal_id(), "Account": caller.account()}))
}

pub(super) fn assume_role(run: &mut Run<'_>) -> Result<Value> {
    let (caller, arn) = (run.caller()?, run.form.required("RoleArn")?);
    let mut token = requested(run)?;
    let mut keys = run.keys(run.directory.with_arn(EntityKind::Role, arn))?;
    inherit(&mut token, caller)?;
    keys.add(KeyKind::RequestedSourceIdentity, token.source_identity.as_deref());
    // The trust policy's conditions on tags also apply to inherited tags.
    let mut inherited = token.tags.clone();
    inherited.retain(|key, _| caller.profile.transitive.contains(key));
    keys.add_tags(KeyKind::RequestTag, &inherited);
    keys.add(KeyKind::TagKeys, inherited.keys().map(String::as_str));

    let role = run.directory.with_arn(EntityKind::Role, arn).ok_or_else(|| Denied {
        caller: caller.arn().to_owned(),
        action: "sts:AssumeRole".to_owned(),
        resource: arn.to_owned(),
        ending: String::new(),
    })?;
    let trust = role.trust.as_ref().map(Document::trust_policy);
    for (action, is_needed) in [
        ("sts:AssumeRole", true),
        ("sts:TagSession", !token.tags.is_empty()),
        ("sts:SetSourceIdentity", token.source_identity.is_some()),
    ] {
        if is_needed {
            caller.authorize(action, arn, trust, run.invocation.circumstances, &keys)?;
        }
    }
    ensure!(
        caller.session().is_none() || token.expires - token.issued <= HOUR,
        ValidationError,
        "The requested DurationSeconds exceeds the 1 hour session limit for roles assumed by role chaining."
    );
    issue(run, role, token)
}

pub(super) fn assume_role_with_web_identity(run: &mut Run<'_>) -> Result<Value> {
    const ACTION: &str = "sts:AssumeRoleWithWebIdentity";
    let denied = || error!(AccessDenied, "Not authorized to perform {ACTION}");
    let (token, arn) = (requested(run)?, run.form.required("RoleArn")?);
    let identities = jwt::verify(run.directory, run.form.required("WebIdentityToken")?, run.now)?;
    let role = run.directory.with_arn(EntityKind::Role, arn).ok_or_else(denied)?;
    let policies = Policies {
        resource: role.trust.as_ref().map(Document::trust_policy),
        ..Policies::default()
    };
    let (nobody, keys) = (Profile::default(), run.keys(Some(role))?);
    let globals = Globals::new(&nobody, Some(run.invocation.circumstances), &keys);
    // One audience must be allowed, and none denied.
    let mut allowed = None;
    for identity in &identities {
        let (principal, context) =
            (Principal::federated(&identity.provider), Overlay(identity, &globals));
        match policies
            .decide(&Request::new(&principal, ACTION, arn, &context).map_err(|_| denied())?)
        {
            Decision::Allowed(_) => allowed = allowed.or(Some(identity)),
            Decision::ExplicitDeny(_) => return Err(denied()),
            Decision::ImplicitDeny(_) => {}
        }
    }
    let identity = allowed.ok_or_else(denied)?;
    let session = issue(run, role, Token { web_identity: Some(identity.clone()), ..token })?;
    Ok(shapes::merged(
        session,
        json!({
            "SubjectFromWebIdentityToken": identity.subject,
            "Provider": identity.provider,
            "Audience": identity.audience,
        }),
    ))
}

/// The part of a token that depends only on the request.
fn requested(run: &Run<'_>) -> Result<Token> {
    let form = run.form;
    let tags = tags::requested(form)?;
    let mut transitive = BTreeSet::new();
    for name in form.list("TransitiveTagKeys") {
        let key = tags.keys().find(|key| tags::is_same_key(key, name)).ok_or_else(|| {
            error!(
                ValidationError,
                "The specified transitive tag key must be included in the requested tags."
            )
        })?;
        transitive.insert(key.clone());
    }
    Ok(Token {
        name: form.required("RoleSessionName")?.to_owned(),
        issued: run.now,
        expires: run.now + form.number("DurationSeconds").unwrap_or(HOUR),
        tags,
        transitive,
        policy: form.get("Policy").map(|text| Document::parse(text, Kind::Session)).transpose()?,
        source_identity: form.get("SourceIdentity").map(str::to_owned),
        ..Token::default()
    })
}

/// Transitive tags and the source identity pass along a chain of roles, and cannot be changed.
fn inherit(token: &mut Token, caller: &Caller) -> Result<()> {
    for key in &caller.profile.transitive {
        ensure!(
            !token.tags.keys().any(|other| tags::is_same_key(key, other)),
            ValidationError,
            "The tag {key} conflicts with a transitive tag of the calling session."
        );
        let value = caller.profile.tags.get(&key.to_lowercase());
        token.tags.extend(value.map(|value| (key.clone(), value.clone())));
        token.transitive.insert(key.clone());
    }
    if let Some(inherited) = caller.session().and_then(|session| session.source_identity.as_ref()) {
        let requested = token.source_identity.replace(inherited.clone());
        ensure!(
            requested.is_none_or(|requested| requested == *inherited),
            ValidationError,
            "The source identity is already set for this assume role session."
        );
    }
    Ok(())
}

fn issue(run: &Run<'_>, role: &Entity, mut token: Token) -> Result<Value> {
    ensure!(
        token.expires - token.issued <= role.session_seconds_max.unwrap_or(HOUR),
        ValidationError,
        "The requested DurationSeconds exceeds the MaxSessionDuration set for this role."
    );
    for member in run.form.members("PolicyArns") {
        let arn = run.form.required(&format!("{member}.arn"))?;
        let policy = run.directory.with_arn(EntityKind::Policy, arn).ok_or_else(|| {
            error!(MalformedPolicyDocument, "Policy {arn} does not exist or is not attachable.")
        })?;
        token.policy_ids.push(policy.id.clone());
    }
    let seed = run.invocation.seed;
    token.role_id.clone_from(&role.id);
    token.secret = ids::secret(seed);
    let id = ids::key_id(seed, ids::SESSION_KEY_PREFIX);
    let sealed = token.seal(run.directory, &id, seed)?;
    let profile = run.directory.session_profile(role, &token);
    let is_packed = !profile.session_policies.is_empty() || !token.tags.is_empty();
    Ok(json!({
        "Credentials": {
            "AccessKeyId": id,
            "SecretAccessKey": token.secret,
            "SessionToken": sealed,
            "Expiration": iso(token.expires),
        },
        "AssumedRoleUser": {"Arn": profile.arn, "AssumedRoleId": profile.id},
        "PackedPolicySize": is_packed.then(|| token::packed_percent(&sealed)),
        "SourceIdentity": token.source_identity,
    }))
}
