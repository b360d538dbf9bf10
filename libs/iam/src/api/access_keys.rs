//! The access keys of users. Each secret has a row of its own.

use serde_json::{Value, json};

use super::{Run, shapes};
use crate::directory::{ACCESS_KEY_ROWS, Secret};
use crate::entity::{AccessKey, Entity, EntityKind};
use crate::error::{Result, check_quota, ensure, error};
use crate::time::iso;
use crate::{Change, Error, ids};

pub(super) fn create(run: &mut Run<'_>) -> Result<Value> {
    let (mut user, seed) = (run.edit()?, run.invocation.seed);
    check_quota("AccessKeysPerUser", user.access_keys.len() + 1, 2)?;
    let id = ids::key_id(seed, ids::USER_KEY_PREFIX);
    let is_taken =
        run.directory.all(EntityKind::User).any(|user| user.access_keys.contains_key(&id));
    ensure!(!is_taken, ServiceUnavailable, "The generated key id is in use. Try again.");
    let secret = Secret { created: run.now, secret: ids::secret(seed) };
    user.access_keys.insert(id.clone(), AccessKey { created: run.now, is_inactive: false });
    run.save(&user);
    run.changes.push(Change::put_secret(ACCESS_KEY_ROWS, &id, &secret));
    let key =
        shapes::merged(shape(&user, &id, run.now, true), json!({"SecretAccessKey": secret.secret}));
    Ok(json!({"AccessKey": key}))
}

pub(super) fn update(run: &mut Run<'_>) -> Result<Value> {
    let (mut user, id) = (run.edit()?, run.form.required("AccessKeyId")?);
    let key = user.access_keys.get_mut(id).ok_or_else(|| not_found(id))?;
    key.is_inactive = run.form.required("Status")? != "Active";
    ensure!(
        key.is_inactive || has_secret(run, id),
        InvalidInput,
        "The access key {id} was restored without its secret. Delete it and create a new one."
    );
    Ok(run.save(&user))
}

pub(super) fn delete(run: &mut Run<'_>) -> Result<Value> {
    let (mut user, id) = (run.edit()?, run.form.required("AccessKeyId")?);
    user.access_keys.remove(id).ok_or_else(|| not_found(id))?;
    run.changes.push(Change::delete(format!("{ACCESS_KEY_ROWS}{id}")));
    Ok(run.save(&user))
}

pub(super) fn list(run: &mut Run<'_>) -> Result<Value> {
    let user = run.target()?;
    let keys = user.access_keys.iter().map(|(id, key)| {
        (id.clone(), shape(user, id, key.created, !key.is_inactive && has_secret(run, id)))
    });
    run.list("AccessKeyMetadata", keys.collect())
}

fn has_secret(run: &Run<'_>, id: &str) -> bool {
    run.directory.secret(ACCESS_KEY_ROWS, id).is_some()
}

fn shape(user: &Entity, id: &str, created: u64, is_active: bool) -> Value {
    let status = if is_active { "Active" } else { "Inactive" };
    json!({"UserName": user.name, "AccessKeyId": id, "Status": status, "CreateDate": iso(created)})
}

fn not_found(id: &str) -> Error {
    error!(NoSuchEntity, "The Access Key with id {id} cannot be found.")
}
