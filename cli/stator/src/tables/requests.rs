//! Turns the flags of `create-table` and `update-table` into requests.

use anyhow::{Result, bail};
use serde_json::{Value, json};
use stator_model::ScalarType;
use stator_model::table::AttributeDefinition;

use crate::config::{
    Capacity, CreateTableOptions, IndexArgument, KeyArgument, MaxUnits, Switch,
    TableSettingsOptions, UpdateTableOptions,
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
    let global = settings.index.iter().map(|new| index(new, None, throughput(capacity)));
    let local = local_index.iter().map(|new| index(new, Some(partition_key), None));
    let request = json!({
        "KeySchema": key_schema(keys(), 1),
        "AttributeDefinitions": definitions(keys().chain(index_keys), &[])?,
        "GlobalSecondaryIndexes": unless_empty(global),
        "LocalSecondaryIndexes": unless_empty(local),
        "VectorIndexes": unless_empty(settings.vector_index.iter().map(|new| json!(new.index))),
        "BillingMode": billing_mode(capacity),
        "ProvisionedThroughput": throughput(capacity),
        "OnDemandThroughput": settings.max_units.filter(|most| most.0.is_some()).map(max_units),
        "SSESpecification": settings.encryption.as_deref().map(encryption),
        "TableClass": settings.table_class.as_deref().map(table_class),
        "Tags": tags(settings),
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
    let defined = definitions_after(options, &description)?;
    for new in &settings.index {
        let request = json!({
            "AttributeDefinitions": definitions(&new.keys, &defined)?,
            "GlobalSecondaryIndexUpdates": [{"Create": index(new, None, units.clone())}],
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
    if let Some(most) = settings.max_units {
        push(json!({"OnDemandThroughput": max_units(most)}), "maximum units changed");
    }
    // The service refuses a change to the master key if the table has it already.
    let has_other_key = described.get("SSEDescription").is_some();
    if let Some(key) =
        settings.encryption.as_deref().filter(|key| *key != "master" || has_other_key)
    {
        push(json!({"SSESpecification": encryption(key)}), "encryption key changed");
    }
    if let Some(class) = settings.table_class.as_deref().map(table_class) {
        push(json!({"TableClass": class}), "table class changed");
    }
    if let Some(tags) = tags(settings) {
        let request = json!({"ResourceArn": described.get("TableArn"), "Tags": tags});
        steps.push(Step { operation: "TagResource", request, done: "tags set".to_owned() });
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

/// The first `partition_keys` of `keys` are the partition key.
fn key_schema<'k>(keys: impl IntoIterator<Item = &'k KeyArgument>, partition_keys: usize) -> Value {
    let roles = std::iter::repeat_n("HASH", partition_keys).chain(std::iter::repeat("RANGE"));
    roles.zip(keys).map(|(role, key)| json!({"AttributeName": key.name, "KeyType": role})).collect()
}

/// `table_key` is the table's partition key for a local index, and `None` for a global one.
fn index(new: &IndexArgument, table_key: Option<&KeyArgument>, throughput: Option<Value>) -> Value {
    let members = [
        ("IndexName", json!(new.name)),
        ("KeySchema", key_schema(table_key.into_iter().chain(&new.keys), new.partition_keys)),
        ("Projection", json!(new.projection)),
    ];
    members.into_iter().chain(throughput.map(|units| ("ProvisionedThroughput", units))).collect()
}

/// Returns the attribute definitions that the table has once the indexes of `options` are deleted and created.
fn definitions_after(
    options: &UpdateTableOptions,
    description: &Description,
) -> Result<Vec<AttributeDefinition>> {
    let UpdateTableOptions { delete_index, settings, .. } = options;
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
    definitions(keys, &known)
}

/// -1 removes a limit.
fn max_units(MaxUnits(most): MaxUnits) -> Value {
    let (read, write) =
        most.map_or_else(|| (json!(-1), json!(-1)), |(read, write)| (json!(read), json!(write)));
    json!({"MaxReadRequestUnits": read, "MaxWriteRequestUnits": write})
}

fn encryption(key: &str) -> Value {
    match key {
        "master" => json!({"Enabled": false}),
        "managed" => json!({"Enabled": true, "SSEType": "KMS"}),
        own => json!({"Enabled": true, "SSEType": "KMS", "KMSMasterKeyId": own}),
    }
}

fn table_class(name: &str) -> &'static str {
    if name == "standard" { "STANDARD" } else { "STANDARD_INFREQUENT_ACCESS" }
}

fn tags(settings: &TableSettingsOptions) -> Option<Vec<Value>> {
    unless_empty(settings.tag.iter().map(|(key, value)| json!({"Key": key, "Value": value})))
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
