//! Group membership. The user's row records it.

use serde_json::Value;

use super::Run;
use super::shapes::{Shapes, merged};
use crate::Directory;
use crate::entity::{Entity, EntityKind};
use crate::error::{Result, check_quota};

pub(super) fn members<'a>(directory: &'a Directory, group: &Entity) -> Vec<&'a Entity> {
    directory.all(EntityKind::User).filter(|user| user.group_ids.contains(&group.id)).collect()
}

pub(super) fn get(run: &mut Run<'_>) -> Result<Value> {
    let (group, shapes) = (run.target()?, Shapes::new(run.directory));
    let users = run.entities(members(run.directory, group))?;
    Ok(merged(shapes.result(group), users.list("Users", |user| shapes.summary(user))))
}

pub(super) fn add_user(run: &mut Run<'_>) -> Result<Value> {
    let (group, mut user) = (run.target()?, user(run)?);
    user.group_ids.insert(group.id.clone());
    check_quota("GroupsPerUser", user.group_ids.len(), 10)?;
    Ok(run.save(&user))
}

pub(super) fn remove_user(run: &mut Run<'_>) -> Result<Value> {
    let (group, mut user) = (run.target()?, user(run)?);
    user.group_ids.remove(&group.id);
    Ok(run.save(&user))
}

pub(super) fn list_for_user(run: &mut Run<'_>) -> Result<Value> {
    let (user, shapes) = (run.target()?, Shapes::new(run.directory));
    let groups =
        run.directory.all(EntityKind::Group).filter(|group| user.group_ids.contains(&group.id));
    Ok(run.entities(groups.collect())?.list("Groups", |group| shapes.summary(group)))
}

fn user(run: &Run<'_>) -> Result<Entity> {
    run.directory.existing(EntityKind::User, run.form.required("UserName")?).cloned()
}
