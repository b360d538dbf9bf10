//! Completes the routes of a `RestGateway` with the keys of its Tables.

use serde_json::{Value, json};

use super::problem;
use crate::{
    Health,
    crd::{
        Reason, Table, TableSpec,
        access::Role,
        condition::{READY, find},
        rest_gateway::{RestGatewaySpec, RestRoute},
        table::DEFAULT_STORAGE_CLUSTER,
    },
};

/// Returns the name of the storage cluster, and the configuration of `stator gateway`.
///
/// # Errors
///
/// The health that names the route at fault.
pub fn configure<'a>(
    spec: &RestGatewaySpec,
    tables: &'a [Table],
) -> Result<(&'a str, Value), Health> {
    let (mut cluster, mut routes) = (None, Vec::new());
    for route @ RestRoute { path, table: name, .. } in &spec.routes {
        let refuse = |reason, text: &str| problem(reason, format!("spec.routes: {path}: {text}"));
        let Some(Table { spec: table, .. }) =
            tables.iter().find(|table| table.metadata.name.as_ref() == Some(name))
        else {
            return Err(refuse(
                Reason::TableNotFound,
                &format!("there is no Table {name} in this namespace"),
            ));
        };
        if *cluster.get_or_insert_with(|| table.storage_cluster()) != table.storage_cluster() {
            return Err(refuse(
                Reason::InvalidRoute,
                "its Table is in another StorageCluster than that of the first route",
            ));
        }
        routes.push(completed(route, table).map_err(|text| refuse(Reason::InvalidRoute, text))?);
    }
    let config =
        json!({"roleArn": spec.role_arn, "allowedOrigins": spec.allowed_origins, "routes": routes});
    Ok((cluster.unwrap_or_default(), config))
}

/// Returns the ARN of the `Role` that `spec.role` names, for a gateway whose tables are in `cluster`.
///
/// # Errors
///
/// The health of a gateway that would refuse every token.
pub fn role_arn(name: &str, role: Option<&Role>, cluster: &str) -> Result<String, Health> {
    let refuse = |text: &str| problem(Reason::WaitingForRole, format!("spec.role: {text}"));
    let role = role.ok_or_else(|| refuse(&format!("there is no Role {name} in this namespace")))?;
    if role.spec.stator.storage_cluster.as_deref().unwrap_or(DEFAULT_STORAGE_CLUSTER) != cluster {
        return Err(refuse(&format!("Role {name} is in another StorageCluster than the tables")));
    }
    let status = role.status.clone().unwrap_or_default();
    let ready = find(&status.conditions, READY);
    match status.ack_resource_metadata.and_then(|it| it.arn) {
        Some(arn) if ready.is_some_and(|ready| ready.is_true()) => Ok(arn),
        _ => {
            let why = ready.and_then(|ready| ready.message.as_deref()).unwrap_or("it is new");
            let message = format!("spec.role: Role {name} is not ready: {why}");
            Err(Health::Progressing { available: false, reason: Reason::WaitingForRole, message })
        }
    }
}

fn completed(route: &RestRoute, table: &TableSpec) -> Result<Value, &'static str> {
    let global = table
        .global_secondary_indexes
        .iter()
        .flatten()
        .map(|index| (&index.index_name, &index.key_schema));
    let local = table
        .local_secondary_indexes
        .iter()
        .flatten()
        .map(|index| (&index.index_name, &index.key_schema));
    let key = match &route.index {
        Some(wanted) => {
            global
                .chain(local)
                .find(|(name, _)| *name == wanted)
                .ok_or("its Table has no such secondary index")?
                .1
        }
        None => &table.key_schema,
    };
    if key.len() > 2 || key.get(1).is_some_and(|second| second.key_type == "HASH") {
        return Err("keys of several attributes are not supported");
    }
    let mut types = route.types.clone();
    for defined in &table.attribute_definitions {
        if types
            .insert(defined.attribute_name.clone(), defined.attribute_type.clone())
            .is_some_and(|given| given != defined.attribute_type)
        {
            return Err("its types contradict the attributeDefinitions of its Table");
        }
    }
    let key = Vec::from_iter(key.iter().map(|element| &element.attribute_name));
    let RestRoute { path, index, methods, attributes, .. } = route;
    let attributes = attributes.clone().map(Option::unwrap_or_default);
    let is_shown = |name: &String| attributes.as_ref().is_none_or(|listed| listed.contains(name));
    types.retain(|name, _| key.contains(&name) || is_shown(name));
    let mut config = json!({"path": path, "table": table.table_name, "index": index, "key": key, "methods": methods, "types": types});
    // A gateway of release 0.4 refuses this member, even if it is null.
    if let (Some(config), Some(listed)) = (config.as_object_mut(), attributes) {
        config.insert("attributes".to_owned(), json!(listed));
    }
    Ok(config)
}
