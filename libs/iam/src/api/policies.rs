//! Managed policies and their versions.

use serde_json::{Value, json};
use stator_policy::Kind;

use super::shapes::{self, Shapes, Usage};
use super::{Run, entities};
use crate::document::Document;
use crate::entity::{EntityKind, Version};
use crate::error::{Result, check_quota, ensure, error};

pub(super) fn create(run: &mut Run<'_>) -> Result<Value> {
    let mut policy = entities::new(run)?;
    policy.add_version(document(run)?, run.now, true);
    Ok(entities::save_and_describe(run, &policy))
}

pub(super) fn list(run: &mut Run<'_>) -> Result<Value> {
    let (shapes, usage) = (Shapes::new(run.directory), run.form.get("PolicyUsageFilter"));
    let lists_unused = usage.is_none() && !run.form.is_true("OnlyAttached");
    let policies = run.directory.all(EntityKind::Policy).filter(|policy| {
        let other_scope = if policy.is_built_in { "Local" } else { "AWS" };
        run.form.get("Scope") != Some(other_scope)
            && (lists_unused || shapes.usage(policy).is_used(usage))
    });
    Ok(run.entities(policies.collect())?.list("Policies", |policy| shapes.summary(policy)))
}

pub(super) fn list_entities(run: &mut Run<'_>) -> Result<Value> {
    let arn = run.directory.arn(run.target()?);
    let kinds = EntityKind::IDENTITIES
        .into_iter()
        .filter(|kind| run.form.get("EntityFilter").is_none_or(|filter| filter == kind.title()));
    let entities = kinds.flat_map(|kind| run.directory.all(kind)).filter(|entity| {
        let usage = Usage {
            attachments: entity.attached.contains(&arn).into(),
            boundaries: (entity.boundary.as_ref() == Some(&arn)).into(),
        };
        usage.is_used(run.form.get("PolicyUsageFilter"))
    });
    let page = run.entities(entities.collect())?;
    let lists = EntityKind::IDENTITIES.into_iter().map(|kind| {
        let entities = page.items.iter().copied().filter(|entity| entity.kind == kind);
        (format!("Policy{}s", kind.title()), entities.map(shapes::name_and_id).collect::<Value>())
    });
    Ok(page.answer(lists.collect()))
}

pub(super) fn create_version(run: &mut Run<'_>) -> Result<Value> {
    let mut policy = run.edit()?;
    let version = policy.add_version(document(run)?, run.now, run.form.is_true("SetAsDefault"));
    check_quota("VersionsPerPolicy", policy.versions.len(), 5)?;
    run.save(&policy);
    Ok(json!({"PolicyVersion": shapes::version(&policy, &version, false)}))
}

pub(super) fn get_version(run: &mut Run<'_>) -> Result<Value> {
    Ok(json!({"PolicyVersion": shapes::version(run.target()?, version(run)?, true)}))
}

pub(super) fn delete_version(run: &mut Run<'_>) -> Result<Value> {
    let (mut policy, number) = (run.edit()?, version(run)?.number);
    ensure!(
        number != policy.default_version,
        DeleteConflict,
        "Cannot delete the default version of a policy."
    );
    policy.versions.retain(|version| version.number != number);
    Ok(run.save(&policy))
}

pub(super) fn set_default_version(run: &mut Run<'_>) -> Result<Value> {
    let mut policy = run.edit()?;
    policy.default_version = version(run)?.number;
    Ok(run.save(&policy))
}

pub(super) fn list_versions(run: &mut Run<'_>) -> Result<Value> {
    let policy = run.target()?;
    let newest_first = |version: &Version| format!("{:016x}", !version.number);
    let versions = policy
        .versions
        .iter()
        .map(|version| (newest_first(version), shapes::version(policy, version, false)));
    run.list("Versions", versions.collect())
}

fn document(run: &Run<'_>) -> Result<Document> {
    Document::parse(run.form.required("PolicyDocument")?, Kind::Managed)
}

fn version<'a>(run: &Run<'a>) -> Result<&'a Version> {
    let (arn, id) = (run.reference()?, run.form.required("VersionId")?);
    let found = run.target()?.versions.iter().find(|version| format!("v{}", version.number) == id);
    found.ok_or_else(|| {
        error!(NoSuchEntity, "Policy {arn} version {id} does not exist or is not attachable.")
    })
}
