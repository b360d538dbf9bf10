//! Turns the flags of `create-table` and `update-table` into requests.

use anyhow::{Result, bail};
use serde_json::{Value, json};
use stator_model::ScalarType;
use stator_model::table::AttributeDefinition;

use crate::config::{
    Capacity, CreateTableOptions, KeyArgument, Switch, TableSettingsOptions, UpdateTableOptions,
};
use crate::table::Description;

/// One request. The table must be active again before the next one.
pub(super) struct Step {
    pub(super) operation: &'static str,
    pub(super) request: Value,
    /// The message after it has succeeded.
    pub(super) done: String,
}

pub(super) fn create(options: &CreateTableOptions) -> Result<Vec<Step>> {
    let CreateTableOptions { table, partition_key, sort_key, local_index, settings } = options;
    let capacity = settings.capacity.unwrap_or(Capacity::OnDemand);
    let keys = || [partition_key].into_iter().chain(sort_key);
    let index_keys = settings
        .index
        .iter()
        .chain(local_index)
        .flat_map(|index| &index.keys)
        .chain(settings.vector_index.iter().flat_map(|index| &index.keys));
    let global = settings.index.iter().map(|new| index(&new.name, &new.keys, throughput(capacity)));
    let local = local_index
        .iter()
        .map(|new| index(&new.name, [partition_key].into_iter().chain(&new.keys), None));
    let request = json!({
        "KeySchema": key_schema(keys()),
        "AttributeDefinitions": definitions(keys().chain(index_keys), &[])?,
        "GlobalSecondaryIndexes": unless_empty(global),
        "LocalSecondaryIndexes": unless_empty(local),
        "VectorIndexes": unless_empty(settings.vector_index.iter().map(|new| json!(new.index))),
        "BillingMode": billing_mode(capacity),
        "ProvisionedThroughput": throughput(capacity),
        "StreamSpecification": settings.stream.as_deref().map(stream),
        "DeletionProtectionEnabled": settings.deletion_protection.map(|switch| switch == Switch::On),
    });
    let mut steps = vec![step("CreateTable", table, request, format!("table {table} created"))];
    steps.extend(ttl_and_recovery(table, settings, None));
    Ok(steps)
}

/// `ttl` is the table's present time-to-live attribute.
pub(super) fn update(
    options: &UpdateTableOptions,
    described: &Value,
    ttl: Option<&str>,
) -> Result<Vec<Step>> {
    let UpdateTableOptions { table, delete_index, settings, .. } = options;
    let description = Description::read(described)?;
    let mut steps = Vec::new();
    let mut push =
        |request, done: &str| steps.push(step("UpdateTable", table, request, done.to_owned()));
    for name in delete_index {
        let is_vector = description.vector_indexes.iter().any(|it| it.index.index_name == *name);
        let updates = if is_vector { "VectorIndexUpdates" } else { "GlobalSecondaryIndexUpdates" };
        let request = json!({updates: [{"Delete": {"IndexName": name}}]});
        push(request, &format!("index {name} deleted"));
    }
    let before = capacity_of(described);
    let capacity = settings.capacity.unwrap_or(before);
    let units = throughput(capacity);
    if capacity != before {
        let names = description.global_secondary_indexes.iter().map(|index| &index.index_name);
        let updates = names
            .filter(|name| before == Capacity::OnDemand && !delete_index.contains(name))
            .map(|name| json!({"Update": {"IndexName": name, "ProvisionedThroughput": units}}));
        let request = json!({
            "BillingMode": billing_mode(capacity),
            "ProvisionedThroughput": units,
            "GlobalSecondaryIndexUpdates": unless_empty(updates),
        });
        push(request, "capacity changed");
    }
    let keys = settings
        .index
        .iter()
        .flat_map(|index| &index.keys)
        .chain(settings.vector_index.iter().flat_map(|index| &index.keys));
    let kept = description.indexes().filter(|index| !delete_index.contains(&index.index_name));
    let vectors =
        description.vector_indexes.iter().filter(|it| !delete_index.contains(&it.index.index_name));
    let used = kept
        .flat_map(|index| &index.key_schema)
        .chain(&description.key_schema)
        .map(|key| key.attribute_name.as_str());
    let used: Vec<_> = used.chain(vectors.flat_map(|it| it.index.search_attributes())).collect();
    // An attribute may get another type if only deleted indexes use it.
    let mut known = description.attribute_definitions.clone();
    known.retain(|AttributeDefinition { attribute_name: name, .. }| {
        used.contains(&name.as_str())
            || !keys.clone().any(|key| key.name == *name && key.scalar_type.is_some())
    });
    let defined = definitions(keys, &known)?;
    for new in &settings.index {
        let request = json!({
            "AttributeDefinitions": definitions(&new.keys, &defined)?,
            "GlobalSecondaryIndexUpdates": [{"Create": index(&new.name, &new.keys, units.clone())}],
        });
        push(request, &format!("index {} created", new.name));
    }
    for new in &settings.vector_index {
        let defined = definitions(&new.keys, &defined)?;
        let request =
            json!({"AttributeDefinitions": defined, "VectorIndexUpdates": [{"Create": new.index}]});
        push(request, &format!("index {} created", new.index.index_name));
    }
    let present = described.get("StreamSpecification").cloned().unwrap_or_else(|| stream("off"));
    if let Some(wanted) = settings.stream.as_deref().map(stream).filter(|wanted| *wanted != present)
    {
        push(json!({"StreamSpecification": wanted}), "stream changed");
    }
    if let Some(switch) = settings.deletion_protection {
        push(
            json!({"DeletionProtectionEnabled": switch == Switch::On}),
            &switched("deletion protection", switch == Switch::On),
        );
    }
    steps.extend(ttl_and_recovery(table, settings, ttl));
    steps.extend(insights(options));
    Ok(steps)
}

pub(super) fn capacity_of(described: &Value) -> Capacity {
    let units = |kind: &str| {
        let units = described.pointer(&format!("/ProvisionedThroughput/{kind}CapacityUnits"));
        units.and_then(Value::as_u64).unwrap_or(0)
    };
    match (units("Read"), units("Write")) {
        (0, 0) => Capacity::OnDemand,
        (read, write) => Capacity::Provisioned { read, write },
    }
}

fn ttl_and_recovery(table: &str, settings: &TableSettingsOptions, ttl: Option<&str>) -> Vec<Step> {
    let mut steps = Vec::new();
    let wanted = settings.ttl.as_deref().map_or(ttl, |name| (name != "off").then_some(name));
    if wanted != ttl {
        let specification = json!({"Enabled": wanted.is_some(), "AttributeName": wanted.or(ttl)});
        let request = json!({"TimeToLiveSpecification": specification});
        steps.push(step(
            "UpdateTimeToLive",
            table,
            request,
            switched("time to live", wanted.is_some()),
        ));
    }
    if let Some(is_on) = settings.pitr.map(|switch| switch == Switch::On) {
        let specification = json!({"PointInTimeRecoveryEnabled": is_on});
        let request = json!({"PointInTimeRecoverySpecification": specification});
        steps.push(step(
            "UpdateContinuousBackups",
            table,
            request,
            switched("point-in-time recovery", is_on),
        ));
    }
    steps
}

fn insights(options: &UpdateTableOptions) -> Option<Step> {
    let (action, mode, done) = match options.insights.as_deref()? {
        "off" => ("DISABLE", None, "off"),
        "throttled" => ("ENABLE", Some("THROTTLED_KEYS"), "on for throttled keys"),
        _ => ("ENABLE", Some("ACCESSED_AND_THROTTLED_KEYS"), "on"),
    };
    let request = json!({
        "IndexName": options.insights_index,
        "ContributorInsightsAction": action,
        "ContributorInsightsMode": mode,
    });
    let done = format!("contributor insights are {done}");
    Some(step("UpdateContributorInsights", &options.table, request, done))
}

fn switched(setting: &str, is_on: bool) -> String {
    format!("{setting} is {}", if is_on { "on" } else { "off" })
}

fn step(operation: &'static str, table: &str, mut request: Value, done: String) -> Step {
    if let Some(members) = request.as_object_mut() {
        members.insert("TableName".to_owned(), json!(table));
    }
    Step { operation, request, done }
}

/// One definition for each attribute of `keys`.
fn definitions<'k>(
    keys: impl IntoIterator<Item = &'k KeyArgument>,
    known: &[AttributeDefinition],
) -> Result<Vec<AttributeDefinition>> {
    let keys: Vec<_> = keys.into_iter().collect();
    let mut definitions = Vec::new();
    for KeyArgument { name, .. } in &keys {
        let given = keys.iter().filter(|key| key.name == *name).filter_map(|key| key.scalar_type);
        let known = known.iter().filter(|known| known.attribute_name == *name);
        let mut types = known.map(|known| known.attribute_type).chain(given);
        let attribute_type = types.next().unwrap_or(ScalarType::S);
        if let Some(other) = types.find(|other| *other != attribute_type) {
            bail!(
                "{name} cannot have both the types {} and {}",
                attribute_type.as_str(),
                other.as_str()
            );
        }
        let definition = AttributeDefinition { attribute_name: name.clone(), attribute_type };
        if !definitions.contains(&definition) {
            definitions.push(definition);
        }
    }
    Ok(definitions)
}

fn key_schema<'k>(keys: impl IntoIterator<Item = &'k KeyArgument>) -> Value {
    let roles = ["HASH"].into_iter().chain(std::iter::repeat("RANGE"));
    roles.zip(keys).map(|(role, key)| json!({"AttributeName": key.name, "KeyType": role})).collect()
}

fn index<'k>(
    name: &str,
    keys: impl IntoIterator<Item = &'k KeyArgument>,
    throughput: Option<Value>,
) -> Value {
    let members = [
        ("IndexName", json!(name)),
        ("KeySchema", key_schema(keys)),
        ("Projection", json!({"ProjectionType": "ALL"})),
    ];
    members.into_iter().chain(throughput.map(|units| ("ProvisionedThroughput", units))).collect()
}

fn billing_mode(capacity: Capacity) -> &'static str {
    if capacity == Capacity::OnDemand { "PAY_PER_REQUEST" } else { "PROVISIONED" }
}

fn throughput(capacity: Capacity) -> Option<Value> {
    let Capacity::Provisioned { read, write } = capacity else { return None };
    Some(json!({"ReadCapacityUnits": read, "WriteCapacityUnits": write}))
}

fn stream(view: &str) -> Value {
    if view == "off" {
        return json!({"StreamEnabled": false});
    }
    json!({"StreamEnabled": true, "StreamViewType": view.to_ascii_uppercase().replace('-', "_")})
}

/// The API refuses an empty list, and takes `null` for an absent member.
fn unless_empty(values: impl Iterator<Item = Value>) -> Option<Vec<Value>> {
    Some(values.collect::<Vec<_>>()).filter(|values| !values.is_empty())
}
