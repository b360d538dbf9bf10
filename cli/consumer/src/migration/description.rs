//! What follows from the answers to DescribeTable: identity, capacity, the request that creates the target, and refusals.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::Failure;
use super::item::KeyNames;

/// What a new on-demand table can serve each second.
const ON_DEMAND_READ_UNITS: u64 = 12_000;
const ON_DEMAND_WRITE_UNITS: u64 = 4_000;
/// The members that define an index of any kind.
const INDEX_MEMBERS: [&str; 7] = [
    "IndexName",
    "KeySchema",
    "Projection",
    "VectorAttribute",
    "Dimensions",
    "DistanceFunction",
    "SearchSchema",
];

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Description {
    pub(super) table_name: String,
    pub(super) table_status: String,
    pub(super) table_arn: Option<String>,
    pub(super) item_count: Option<u64>,
    pub(super) table_size_bytes: Option<u64>,
    key_schema: Vec<KeyElement>,
    attribute_definitions: Vec<Definition>,
    #[serde(flatten)]
    other: Value,
}

/// Differs between two tables that had the same name. Not every implementation has a `TableId`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Identity {
    arn: Option<String>,
    id: Option<String>,
    created: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct KeyElement {
    attribute_name: String,
    key_type: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Definition {
    attribute_name: String,
    attribute_type: String,
}

impl Description {
    pub(super) fn identity(&self) -> Identity {
        let id = self.text("/TableId").map(str::to_owned);
        let created = self.other.get("CreationDateTime").filter(|_| id.is_none());
        Identity { arn: self.table_arn.clone(), created: created.map(Value::to_string), id }
    }

    /// `None` unless the stream is enabled.
    pub(super) fn stream_arn(&self) -> Option<&str> {
        let is_enabled = self.other.pointer("/StreamSpecification/StreamEnabled")?.as_bool()?;
        self.text("/LatestStreamArn").filter(|_| is_enabled)
    }

    pub(super) fn key_names(&self) -> KeyNames {
        KeyNames(self.key_schema.iter().map(|key| key.attribute_name.clone()).collect())
    }

    /// The read units that the table can serve each second.
    pub(super) fn read_capacity(&self) -> u64 {
        self.provisioned("ReadCapacityUnits")
            .or_else(|| positive(&self.other, "/OnDemandThroughput/MaxReadRequestUnits"))
            .or_else(|| positive(&self.other, "/WarmThroughput/ReadUnitsPerSecond"))
            .unwrap_or(ON_DEMAND_READ_UNITS)
    }

    /// The write units that the table can serve each second.
    pub(super) fn write_capacity(&self) -> u64 {
        self.provisioned("WriteCapacityUnits")
            .or_else(|| positive(&self.other, "/OnDemandThroughput/MaxWriteRequestUnits"))
            .or_else(|| positive(&self.other, "/WarmThroughput/WriteUnitsPerSecond"))
            .unwrap_or(ON_DEMAND_WRITE_UNITS)
    }

    /// `None` for an on-demand table.
    pub(super) fn provisioned(&self, units: &str) -> Option<u64> {
        positive(&self.other, &format!("/ProvisionedThroughput/{units}"))
            .filter(|_| self.text("/BillingModeSummary/BillingMode") != Some("PAY_PER_REQUEST"))
    }

    /// CreateTable for a table like this one. TTL and point-in-time recovery are not part of it.
    pub(super) fn creation(&self, name: &str, tags: &[Value]) -> Value {
        let is_provisioned = self.provisioned("ReadCapacityUnits").is_some();
        let mut request = throughput(&self.other, is_provisioned);
        let mut used: BTreeSet<&str> =
            self.key_schema.iter().map(|key| key.attribute_name.as_str()).collect();
        for kind in ["GlobalSecondaryIndexes", "LocalSecondaryIndexes", "VectorIndexes"] {
            let mut indexes = Vec::new();
            for index in list(&self.other, kind) {
                if index.get("IndexStatus").and_then(Value::as_str) == Some("DELETING") {
                    continue;
                }
                let keys = list(index, "KeySchema").iter().chain(list(index, "SearchSchema"));
                used.extend(keys.filter_map(|key| key.get("AttributeName")?.as_str()));
                let mut wanted = members(index, &INDEX_MEMBERS);
                wanted.extend(throughput(index, is_provisioned));
                indexes.push(Value::Object(wanted));
            }
            if !indexes.is_empty() {
                request.insert(kind.to_owned(), indexes.into());
            }
        }
        let mut definitions = self.attribute_definitions.clone();
        definitions.retain(|definition| used.contains(definition.attribute_name.as_str()));
        let tags: Vec<&Value> = tags.iter().filter(|tag| !is_reserved(tag)).collect();
        let mode = if is_provisioned { "PROVISIONED" } else { "PAY_PER_REQUEST" };
        let settings = [
            ("TableName", Some(json!(name))),
            ("KeySchema", Some(json!(self.key_schema))),
            ("AttributeDefinitions", Some(json!(definitions))),
            ("BillingMode", Some(json!(mode))),
            ("Tags", (!tags.is_empty()).then(|| json!(tags))),
            ("TableClass", self.text("/TableClassSummary/TableClass").map(Value::from)),
            ("DeletionProtectionEnabled", self.other.get("DeletionProtectionEnabled").cloned()),
            (
                "StreamSpecification",
                self.stream_arn().and_then(|_| self.other.get("StreamSpecification").cloned()),
            ),
        ];
        request.extend(settings.into_iter().filter_map(|(name, set)| Some((name.into(), set?))));
        Value::Object(request)
    }

    pub(super) fn global_indexes(&self) -> impl Iterator<Item = &str> {
        self.indexes("GlobalSecondaryIndexes")
    }

    /// Names the settings that this table, which is in `region`, has and `target` lacks. Its stream counts if `with_stream`.
    pub(super) fn settings_beyond(
        &self,
        target: &Self,
        region: &str,
        with_stream: bool,
    ) -> Vec<String> {
        let found = target.settings(region, true);
        self.settings(region, with_stream).into_iter().filter(|it| !found.contains(it)).collect()
    }

    fn settings(&self, region: &str, with_stream: bool) -> Vec<String> {
        let is = |pointer, value: Value| self.other.pointer(pointer) == Some(&value);
        let units = |pointer| positive(&self.other, pointer).unwrap_or(0);
        let is_on_demand = self.provisioned("ReadCapacityUnits").is_none();
        let warm = (
            units("/WarmThroughput/ReadUnitsPerSecond"),
            units("/WarmThroughput/WriteUnitsPerSecond"),
        );
        let is_warmed = warm.0 > ON_DEMAND_READ_UNITS || warm.1 > ON_DEMAND_WRITE_UNITS;
        let view = self.text("/StreamSpecification/StreamViewType").unwrap_or_default();
        let class = self.text("/TableClassSummary/TableClass").unwrap_or("STANDARD");
        let settings = [
            (is("/SSEDescription/SSEType", "KMS".into()), "KMS key".to_owned()),
            (is("/DeletionProtectionEnabled", true.into()), "deletion protection".to_owned()),
            (with_stream && self.stream_arn().is_some(), format!("stream with {view}")),
            (class != "STANDARD", format!("table class {class}")),
            (is_on_demand, "on-demand capacity".to_owned()),
            (
                is_on_demand && !throughput(&self.other, false).is_empty(),
                "maximum throughput".to_owned(),
            ),
            (
                is_on_demand && is_warmed,
                format!("warm throughput of {} read and {} write units", warm.0, warm.1),
            ),
        ];
        let replicas = list(&self.other, "Replicas").iter();
        let regions = replicas.filter_map(|replica| replica.get("RegionName")?.as_str());
        let indexes = self
            .global_indexes()
            .chain(self.indexes("LocalSecondaryIndexes"))
            .chain(self.indexes("VectorIndexes"));
        let settings = settings.into_iter().filter_map(|(is_set, name)| is_set.then_some(name));
        settings
            .chain(indexes.map(|name| format!("index {name}")))
            .chain(regions.filter(|it| *it != region).map(|it| format!("replica in {it}")))
            .collect()
    }

    fn indexes(&self, kind: &str) -> impl Iterator<Item = &str> + use<'_> {
        let is_kept = |index: &&Value| index.get("IndexStatus").is_none_or(|it| it != "DELETING");
        list(&self.other, kind)
            .iter()
            .filter(is_kept)
            .filter_map(|it| it.get("IndexName")?.as_str())
    }

    /// Refuses a `target` that cannot take the items of this table, which is in `region`.
    pub(super) fn check_target(&self, target: &Self, region: &str) -> Result<(), Failure> {
        let name = &target.table_name;
        let is_here = |replica: &Value| replica.get("RegionName").is_some_and(|it| it == region);
        let is_replica =
            *name == self.table_name && list(&target.other, "Replicas").iter().any(is_here);
        let problem = if self.identity() == target.identity() {
            "is the source itself".to_owned()
        } else if is_replica {
            "is a replica of the source".to_owned()
        } else if self.keys() != target.keys() {
            format!("has the key {}, but the source has {}", target.keys(), self.keys())
        } else {
            return Ok(());
        };
        Err(Failure(format!("the target table {name} {problem}")))
    }

    fn keys(&self) -> String {
        let definitions = self.attribute_definitions.iter();
        let types: BTreeMap<_, _> =
            definitions.map(|it| (&it.attribute_name, it.attribute_type.as_str())).collect();
        let mut keys: Vec<&KeyElement> = self.key_schema.iter().collect();
        keys.sort_by_key(|key| key.key_type != "HASH");
        let shown = keys.iter().map(|KeyElement { attribute_name: name, .. }| {
            format!("{name:?} ({})", types.get(name).unwrap_or(&"?"))
        });
        shown.collect::<Vec<_>>().join(" and ")
    }

    fn text(&self, pointer: &str) -> Option<&str> {
        self.other.pointer(pointer)?.as_str()
    }
}

/// The capacity of a table or an index. A local index has none.
fn throughput(described: &Value, is_provisioned: bool) -> Map<String, Value> {
    let (member, names) = if is_provisioned {
        ("ProvisionedThroughput", ["ReadCapacityUnits", "WriteCapacityUnits"])
    } else {
        ("OnDemandThroughput", ["MaxReadRequestUnits", "MaxWriteRequestUnits"])
    };
    let units = |name: &str| {
        Some((name.to_owned(), positive(described, &format!("/{member}/{name}"))?.into()))
    };
    let units: Map<String, Value> = names.into_iter().filter_map(units).collect();
    (!units.is_empty()).then(|| (member.to_owned(), units.into())).into_iter().collect()
}

fn members(object: &Value, names: &[&str]) -> Map<String, Value> {
    names.iter().filter_map(|name| Some(((*name).to_owned(), object.get(name)?.clone()))).collect()
}

/// Whether only Amazon may set the tag.
pub(super) fn is_reserved(tag: &Value) -> bool {
    tag.get("Key").and_then(Value::as_str).is_some_and(|key| key.starts_with("aws:"))
}

pub(super) fn list<'v>(object: &'v Value, name: &str) -> &'v [Value] {
    object.get(name).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn positive(object: &Value, pointer: &str) -> Option<u64> {
    object.pointer(pointer)?.as_u64().filter(|units| *units > 0)
}

#[cfg(test)]
pub(super) mod tests;
