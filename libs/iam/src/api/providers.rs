//! OpenID Connect providers.

use serde_json::{Value, json};

use super::validation::fits_principal;
use super::{Run, entities, shapes};
use crate::entity::Entity;
use crate::error::{Result, check_quota, error};
use crate::time::iso;

pub(super) fn name(url: &str) -> Result<&str> {
    url.strip_prefix("https://")
        .filter(|name| !name.is_empty() && !name.starts_with(['/', ':']))
        .filter(|name| fits_principal(name) && !name.contains(['#', '@', '{', '}', '\'', '\\']))
        .ok_or_else(|| {
            error!(
                InvalidInput,
                "The URL must begin with https:// and have only a host, a port and a path."
            )
        })
}

pub(super) fn create(run: &mut Run<'_>) -> Result<Value> {
    let mut provider = entities::new(run)?;
    provider.client_ids = run.form.list("ClientIDList").into_iter().map(str::to_owned).collect();
    provider.thumbprints = thumbprints(run);
    check_clients(&provider)?;
    run.save(&provider);
    Ok(json!({
        "OpenIDConnectProviderArn": run.directory.arn(&provider),
        "Tags": shapes::tags(&provider.tags),
    }))
}

pub(super) fn get(run: &mut Run<'_>) -> Result<Value> {
    let provider = run.target()?;
    Ok(json!({
        "Url": provider.name,
        "ClientIDList": provider.client_ids,
        "ThumbprintList": provider.thumbprints,
        "CreateDate": iso(provider.created),
        "Tags": shapes::tags(&provider.tags),
    }))
}

pub(super) fn list(run: &mut Run<'_>) -> Result<Value> {
    let providers: Value =
        run.directory.providers().map(|provider| json!({"Arn": provider.arn})).collect();
    Ok(json!({"OpenIDConnectProviderList": providers}))
}

pub(super) fn add_client(run: &mut Run<'_>) -> Result<Value> {
    let mut provider = run.edit()?;
    provider.client_ids.insert(run.form.required("ClientID")?.to_owned());
    check_clients(&provider)?;
    Ok(run.save(&provider))
}

pub(super) fn remove_client(run: &mut Run<'_>) -> Result<Value> {
    let mut provider = run.edit()?;
    provider.client_ids.remove(run.form.required("ClientID")?);
    Ok(run.save(&provider))
}

pub(super) fn set_thumbprints(run: &mut Run<'_>) -> Result<Value> {
    let provider = Entity { thumbprints: thumbprints(run), ..run.edit()? };
    Ok(run.save(&provider))
}

pub(super) fn put_keys(run: &mut Run<'_>) -> Result<Value> {
    run.changes = run.directory.put_provider_keys(run.reference()?, run.form.required("Keys")?)?;
    Ok(Value::Null)
}

fn thumbprints(run: &Run<'_>) -> Vec<String> {
    run.form.list("ThumbprintList").into_iter().map(str::to_owned).collect()
}

fn check_clients(provider: &Entity) -> Result<()> {
    check_quota("ClientIdsPerOpenIdConnectProvider", provider.client_ids.len(), 100)
}
