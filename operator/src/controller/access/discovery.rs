//! Reads what the API server offers: our kinds and their objects, and the issuer of its tokens.

use serde_json::Value;

use crate::{
    controller::Context,
    crd::{Migration, Table, Trigger},
    plan::access::{wanted::Objects, workers::WorkerAccess},
};

#[derive(PartialEq)]
pub(super) struct Issuer {
    /// Its URL without `https://`.
    pub(super) name: String,
    /// A JSON Web Key Set.
    pub(super) keys: String,
}

pub(super) async fn issuer(context: &Context) -> Result<Issuer, String> {
    let failed = |error| format!("cannot read the API server's OIDC discovery: {error}");
    let configuration = get("/.well-known/openid-configuration", context).await.map_err(failed)?;
    let url = configuration.get("issuer").and_then(Value::as_str).unwrap_or_default();
    let name = url
        .strip_prefix("https://")
        .ok_or_else(|| format!("the API server's issuer {url:?} is no https URL"))?;
    let keys = get("/openid/v1/jwks", context).await.map_err(failed)?;
    Ok(Issuer { name: name.to_owned(), keys: keys.to_string() })
}

/// The plurals of the installed CRDs.
pub(in crate::controller) async fn installed(context: &Context) -> kube::Result<Vec<String>> {
    let group = get("/apis/stator.dev/v1alpha1", context).await?;
    let resources = group.get("resources").and_then(Value::as_array).into_iter().flatten();
    Ok(resources.filter_map(|resource| Some(resource.get("name")?.as_str()?.to_owned())).collect())
}

/// Returns the objects of a namespace, with the needs of its workers.
pub(super) async fn objects(
    namespace: &str,
    is_used: bool,
    context: &Context,
) -> kube::Result<Objects> {
    let Listed { mut objects, triggers, migrations } =
        list(namespace, is_used, &installed(context).await?, context).await?;
    let triggers = triggers.iter().filter_map(|it| WorkerAccess::of_trigger(it, &objects.tables));
    objects.workers =
        triggers.chain(migrations.iter().filter_map(WorkerAccess::of_migration)).collect();
    Ok(objects)
}

/// The objects of a namespace as the API server has them.
#[derive(Default)]
pub(super) struct Listed {
    /// Without workers.
    pub(super) objects: Objects,
    pub(super) triggers: Vec<Trigger>,
    migrations: Vec<Migration>,
}

/// Lists the Tables, and the kinds of `plurals`. A kind that an older ClusterRole hides is an error only if the namespace uses access
/// control.
pub(super) async fn list(
    namespace: &str,
    is_used: bool,
    plurals: &[String],
    context: &Context,
) -> kube::Result<Listed> {
    let kubernetes = &context.kubernetes;
    let mut all = Listed::default();
    let Listed { objects, triggers, migrations } = &mut all;
    objects.tables = kubernetes.list(namespace, None).await?;
    let is_used = is_used || objects.tables.iter().any(Table::uses_grants);
    for plural in plurals {
        let listed = match plural.as_str() {
            "roles" => kubernetes.list(namespace, None).await.map(|all| objects.roles = all),
            "policies" => kubernetes.list(namespace, None).await.map(|all| objects.policies = all),
            "accesskeys" => kubernetes.list(namespace, None).await.map(|all| objects.keys = all),
            "triggers" => kubernetes.list(namespace, None).await.map(|all| *triggers = all),
            "migrations" => kubernetes.list(namespace, None).await.map(|all| *migrations = all),
            _ => Ok(()),
        };
        match listed {
            Err(kube::Error::Api(status)) if status.code == 403 && !is_used => (),
            listed => listed?,
        }
    }
    Ok(all)
}

async fn get(path: &str, context: &Context) -> kube::Result<Value> {
    let request = http::Request::get(path).body(Vec::new()).map_err(kube::Error::HttpError)?;
    context.kubernetes.client().request(request).await
}
