//! The inline policies, attached policies and boundary of a user, group or role.

use serde_json::{Value, json};
use stator_policy::Kind;

use super::{Run, shapes};
use crate::document::Document;
use crate::entity::EntityKind;
use crate::error::{Result, check_quota, ensure, error};

/// The most managed policies that a role may have attached. AWS allows 20.
/// The operator needs this many to grant one role 2,500 tables with the longest names.
const ROLE_POLICIES_MAX: usize = 320;

pub(super) fn put_inline(run: &mut Run<'_>) -> Result<Value> {
    let document = Document::parse(run.form.required("PolicyDocument")?, Kind::Identity)?;
    let (mut entity, name) = (run.edit()?, run.form.required("PolicyName")?);
    entity.inline.retain(|other, _| !other.eq_ignore_ascii_case(name));
    entity.inline.insert(name.to_owned(), document);
    let size: usize = entity.inline.values().map(|document| document.policy().size()).sum();
    let size_max = match entity.kind {
        EntityKind::User => 2_048,
        EntityKind::Group => 5_120,
        _ => 10_240,
    };
    ensure!(
        size <= size_max,
        LimitExceeded,
        "Maximum policy size of {size_max} bytes exceeded for {} {}",
        entity.kind.word(),
        entity.name
    );
    Ok(run.save(&entity))
}

pub(super) fn get_inline(run: &mut Run<'_>) -> Result<Value> {
    let (name, document) = inline(run)?;
    let owner = json!({format!("{}Name", run.kind().title()): run.target()?.name});
    Ok(shapes::merged(owner, shapes::inline(name, document)))
}

pub(super) fn delete_inline(run: &mut Run<'_>) -> Result<Value> {
    let (mut entity, (name, _)) = (run.edit()?, inline(run)?);
    entity.inline.remove(name);
    Ok(run.save(&entity))
}

pub(super) fn list_inline(run: &mut Run<'_>) -> Result<Value> {
    let names = run.target()?.inline.keys();
    run.list("PolicyNames", names.map(|name| (name.clone(), json!(name))).collect())
}

pub(super) fn attach(run: &mut Run<'_>) -> Result<Value> {
    let (mut entity, arn) = (run.edit()?, run.form.required("PolicyArn")?);
    ensure!(
        run.directory.with_arn(EntityKind::Policy, arn).is_some(),
        NoSuchEntity,
        "Policy {arn} does not exist or is not attachable."
    );
    entity.attached.insert(arn.to_owned());
    let quota = match entity.kind {
        EntityKind::Group => 10,
        EntityKind::Role => ROLE_POLICIES_MAX,
        _ => 20,
    };
    check_quota(&format!("PoliciesPer{}", entity.kind.title()), entity.attached.len(), quota)?;
    Ok(run.save(&entity))
}

pub(super) fn detach(run: &mut Run<'_>) -> Result<Value> {
    let (mut entity, arn) = (run.edit()?, run.form.required("PolicyArn")?);
    ensure!(entity.attached.remove(arn), NoSuchEntity, "Policy {arn} was not found.");
    Ok(run.save(&entity))
}

pub(super) fn list_attached(run: &mut Run<'_>) -> Result<Value> {
    let policies = run
        .target()?
        .attached
        .iter()
        .filter_map(|arn| run.directory.with_arn(EntityKind::Policy, arn));
    Ok(run
        .entities(policies.collect())?
        .list("AttachedPolicies", |policy| shapes::attached(&run.directory.arn(policy))))
}

/// Without the parameter, it deletes the boundary.
pub(super) fn set_boundary(run: &mut Run<'_>) -> Result<Value> {
    let mut entity = run.edit()?;
    entity.boundary = requested_boundary(run)?;
    Ok(run.save(&entity))
}

pub(super) fn requested_boundary(run: &Run<'_>) -> Result<Option<String>> {
    let Some(arn) = run.form.get("PermissionsBoundary") else { return Ok(None) };
    ensure!(
        run.directory.with_arn(EntityKind::Policy, arn).is_some(),
        NoSuchEntity,
        "Scope ARN: {arn} does not exist or is not attachable."
    );
    Ok(Some(arn.to_owned()))
}

fn inline<'a>(run: &Run<'a>) -> Result<(&'a String, &'a Document)> {
    let name = run.form.required("PolicyName")?;
    let found = run.target()?.inline.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
    found.ok_or_else(|| {
        error!(NoSuchEntity, "The {} policy with name {name} cannot be found.", run.kind().word())
    })
}
