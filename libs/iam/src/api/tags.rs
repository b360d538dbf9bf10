//! Tags. Their keys ignore case, as condition keys do.

use serde_json::Value;

use super::form::Form;
use super::{Run, shapes};
use crate::entity::Tags;
use crate::error::{Result, check_quota, ensure};

pub(super) fn is_same_key(first: &str, second: &str) -> bool {
    first.to_lowercase() == second.to_lowercase()
}

pub(super) fn requested(form: &Form) -> Result<Tags> {
    let mut tags = Tags::new();
    for member in form.members("Tags") {
        let key = form.required(&format!("{member}.Key"))?;
        ensure!(
            !key.to_lowercase().starts_with("aws:"),
            InvalidInput,
            "Tag keys beginning with aws: are reserved for system use."
        );
        ensure!(
            !tags.keys().any(|other| is_same_key(key, other)),
            InvalidInput,
            "Duplicate tag keys found. Please note that Tag keys are case insensitive."
        );
        tags.insert(key.to_owned(), form.required(&format!("{member}.Value"))?.to_owned());
    }
    Ok(tags)
}

pub(super) fn tag(run: &mut Run<'_>) -> Result<Value> {
    let (mut entity, new) = (run.edit()?, requested(run.form)?);
    entity.tags.retain(|key, _| !new.keys().any(|other| is_same_key(key, other)));
    entity.tags.extend(new);
    check_quota("TagsPerEntity", entity.tags.len(), 50)?;
    Ok(run.save(&entity))
}

pub(super) fn untag(run: &mut Run<'_>) -> Result<Value> {
    let (mut entity, keys) = (run.edit()?, run.form.list("TagKeys"));
    entity.tags.retain(|key, _| !keys.iter().any(|other| is_same_key(key, other)));
    Ok(run.save(&entity))
}

pub(super) fn list(run: &mut Run<'_>) -> Result<Value> {
    let tags = run.target()?.tags.iter();
    run.list("Tags", tags.map(|(key, value)| (key.clone(), shapes::tag(key, value))).collect())
}
