//! The description of a table, which DescribeTable and other operations on tables answer.
//!
//! Source: public service model, `TableDescription`; developer guide, "Warm throughput", for the units that a table
//! serves without a warm-up unless a request asked for more.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    AttributeDefinition, BillingMode, GlobalSecondaryIndex, IndexStatus, KeySchemaElement,
    LocalSecondaryIndex, OnDemandThroughput, Projection, ProvisionedThroughput,
    StreamSpecification, TableClass, TableSettings, TableStatus, WarmThroughput,
};
use crate::limits;

/// The id of the account's default key for DynamoDB. The service always describes a key by its id and never by its
/// alias. There is no such key in KMS here.
const DEFAULT_KMS_KEY: &str = "00000000-0000-4000-8000-000000000000";

/// The description of a table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TableDescription {
    /// The types of the key attributes; DeleteTable's answer has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attribute_definitions: Vec<AttributeDefinition>,
    /// The name of the table.
    pub table_name: String,
    /// The primary key; DeleteTable's answer has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub key_schema: Vec<KeySchemaElement>,
    /// The state of the table.
    pub table_status: TableStatus,
    /// When the table was made: seconds since 1970 with a fraction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub creation_date_time: Option<f64>,
    /// The provisioned units. Always present, with zeros for an on-demand table.
    pub provisioned_throughput: ProvisionedThroughputDescription,
    /// Bytes of all items. The number may lag behind.
    #[serde(default)]
    pub table_size_bytes: u64,
    /// Number of items. The number may lag behind.
    #[serde(default)]
    pub item_count: u64,
    /// `arn:aws:dynamodb:<region>:<account>:table/<name>`.
    pub table_arn: String,
    /// A UUID. A new table of the same name gets a new one.
    #[serde(default)]
    pub table_id: String,
    /// The billing mode; present only if the table is or was on-demand.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub billing_mode_summary: Option<BillingModeSummary>,
    /// Local indexes; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub local_secondary_indexes: Vec<LocalSecondaryIndexDescription>,
    /// Global indexes; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub global_secondary_indexes: Vec<GlobalSecondaryIndexDescription>,
    /// The vector indexes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vector_indexes: Vec<super::VectorIndexDescription>,
    /// The stream's settings; absent while it is off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream_specification: Option<StreamSpecification>,
    /// When the newest stream was enabled, in the form that its ARN has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest_stream_label: Option<String>,
    /// The ARN of the newest stream, enabled or not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest_stream_arn: Option<String>,
    /// What the table is restored from; absent once it is active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_summary: Option<RestoreSummary>,
    /// Encryption under a key of KMS.
    #[serde(rename = "SSEDescription", default, skip_serializing_if = "Option::is_none")]
    pub sse_description: Option<SseDescription>,
    /// The storage class; present only if a request has ever set one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table_class_summary: Option<TableClassSummary>,
    /// Whether DeleteTable is refused.
    #[serde(default)]
    pub deletion_protection_enabled: bool,
    /// Upper limits of an on-demand table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_demand_throughput: Option<OnDemandThroughputDescription>,
    /// The units that the table serves without a warm-up; DeleteTable's answer has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warm_throughput: Option<TableWarmThroughputDescription>,
    /// Present while the table has replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub global_table_version: Option<String>,
    /// The other Regions. `None` for a table that was never global.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<Vec<super::ReplicaDescription>>,
    /// Whether `Disassociate` is refused for this replica. Only a table with replicas has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disassociation_protection_enabled: Option<bool>,
}

/// The description of provisioned units.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProvisionedThroughputDescription {
    /// When the units were last raised: seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_increase_date_time: Option<f64>,
    /// When the units were last lowered: seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_decrease_date_time: Option<f64>,
    /// How often the units were lowered since midnight UTC.
    pub number_of_decreases_today: i64,
    /// Read units a second.
    pub read_capacity_units: i64,
    /// Write units a second.
    pub write_capacity_units: i64,
}

impl From<Option<ProvisionedThroughput>> for ProvisionedThroughputDescription {
    fn from(units: Option<ProvisionedThroughput>) -> ProvisionedThroughputDescription {
        ProvisionedThroughputDescription {
            read_capacity_units: units.map_or(0, |units| units.read_capacity_units),
            write_capacity_units: units.map_or(0, |units| units.write_capacity_units),
            ..ProvisionedThroughputDescription::default()
        }
    }
}

/// The description of the billing mode.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BillingModeSummary {
    /// Whether capacity is provisioned or on-demand.
    pub billing_mode: BillingMode,
    /// When the table last became on-demand: seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_update_to_pay_per_request_date_time: Option<f64>,
}

/// The description of the storage class.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TableClassSummary {
    /// The storage class.
    pub table_class: TableClass,
    /// When the class last changed: seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_update_date_time: Option<f64>,
}

/// What a table is restored from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RestoreSummary {
    /// ARN of the backup; absent for a restore to a point in time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_backup_arn: Option<String>,
    /// ARN of the table that the backup was made of, or that returns to a point in time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_table_arn: Option<String>,
    /// The time to which the table returns: seconds since 1970. For a backup, when it was requested.
    pub restore_date_time: f64,
    /// Whether items are still being restored.
    pub restore_in_progress: bool,
}

/// The description of encryption under a key of KMS.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SseDescription {
    /// `ENABLED`, or `UPDATING` until the encryption is in force.
    #[serde(rename = "Status")]
    pub status: String,
    /// `KMS`; absent until the encryption is in force.
    #[serde(rename = "SSEType", default, skip_serializing_if = "Option::is_none")]
    pub sse_type: Option<String>,
    /// The ARN of the key.
    #[serde(rename = "KMSMasterKeyArn", default, skip_serializing_if = "Option::is_none")]
    pub kms_master_key_arn: Option<String>,
}

/// The description of upper limits. An absent member means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct OnDemandThroughputDescription {
    /// Most read units a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_read_request_units: Option<i64>,
    /// Most write units a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_write_request_units: Option<i64>,
}

impl From<OnDemandThroughput> for OnDemandThroughputDescription {
    fn from(limits: OnDemandThroughput) -> OnDemandThroughputDescription {
        OnDemandThroughputDescription {
            max_read_request_units: limits.max_read_request_units,
            max_write_request_units: limits.max_write_request_units,
        }
    }
}

/// The description of the units that a table serves without a warm-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TableWarmThroughputDescription {
    /// Read units a second.
    pub read_units_per_second: i64,
    /// Write units a second.
    pub write_units_per_second: i64,
    /// `ACTIVE`, or `UPDATING` while the units are being raised.
    pub status: TableStatus,
}

/// The description of the units that a global index serves without a warm-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct IndexWarmThroughputDescription {
    /// Read units a second.
    pub read_units_per_second: i64,
    /// Write units a second.
    pub write_units_per_second: i64,
    /// `ACTIVE`, or `UPDATING` while the units are being raised.
    pub status: IndexStatus,
}

/// The description of a local index. It has no status, because it exists as long as its table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct LocalSecondaryIndexDescription {
    /// The name of the index.
    pub index_name: String,
    /// The key of the index.
    pub key_schema: Vec<KeySchemaElement>,
    /// The attributes that the index holds.
    pub projection: Projection,
    /// Bytes of all entries. The number may lag behind.
    #[serde(default)]
    pub index_size_bytes: u64,
    /// Number of entries. The number may lag behind.
    #[serde(default)]
    pub item_count: u64,
    /// `<table ARN>/index/<name>`.
    pub index_arn: String,
}

/// The description of a global index.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GlobalSecondaryIndexDescription {
    /// The name of the index.
    pub index_name: String,
    /// The key of the index.
    pub key_schema: Vec<KeySchemaElement>,
    /// The attributes that the index holds.
    pub projection: Projection,
    /// The state of the index.
    pub index_status: IndexStatus,
    /// Whether the table's items are being copied into the index; present only while the index is being made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backfilling: Option<bool>,
    /// The provisioned units. Always present, with zeros for an on-demand table.
    pub provisioned_throughput: ProvisionedThroughputDescription,
    /// Bytes of all entries. The number may lag behind.
    #[serde(default)]
    pub index_size_bytes: u64,
    /// Number of entries. The number may lag behind.
    #[serde(default)]
    pub item_count: u64,
    /// `<table ARN>/index/<name>`.
    pub index_arn: String,
    /// Upper limits of an on-demand index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_demand_throughput: Option<OnDemandThroughputDescription>,
    /// The units that the index serves without a warm-up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warm_throughput: Option<IndexWarmThroughputDescription>,
}

/// The members of a description that do not follow from the settings.
#[derive(Clone, Debug)]
pub struct TableFacts {
    /// The state of the table.
    pub table_status: TableStatus,
    /// When the table was made: seconds since 1970.
    pub creation_date_time: f64,
    /// A UUID.
    pub table_id: String,
    /// See [`super::table_arn`].
    pub table_arn: String,
    /// Bytes of all items.
    pub table_size_bytes: u64,
    /// Number of items.
    pub item_count: u64,
    /// The label of the newest stream, enabled or not.
    pub latest_stream_label: Option<String>,
    /// The same for each index, by its name. An index without an entry is active and empty.
    pub indexes: BTreeMap<String, IndexFacts>,
}

/// The members of an index's description that do not follow from the settings.
#[derive(Clone, Copy, Debug)]
pub struct IndexFacts {
    /// The state of the index.
    pub index_status: IndexStatus,
    /// Whether the table's items are being copied into the index; present only while the index is being made.
    pub backfilling: Option<bool>,
    /// Bytes of all entries.
    pub index_size_bytes: u64,
    /// Number of entries.
    pub item_count: u64,
}

impl Default for IndexFacts {
    fn default() -> IndexFacts {
        IndexFacts {
            index_status: IndexStatus::Active,
            backfilling: None,
            index_size_bytes: 0,
            item_count: 0,
        }
    }
}

impl TableSettings {
    /// Builds the description that the API answers.
    pub fn describe(&self, facts: TableFacts) -> TableDescription {
        let on_demand = self.billing_mode == BillingMode::PayPerRequest;
        let warm = warm_units(self.billing_mode, self.provisioned_throughput, self.warm_throughput);
        let mut attribute_definitions = self.attribute_definitions.clone();
        attribute_definitions.sort_by(|a, b| a.attribute_name.cmp(&b.attribute_name));
        TableDescription {
            attribute_definitions,
            global_table_version: None,
            replicas: None,
            disassociation_protection_enabled: None,
            table_name: self.table_name.clone(),
            key_schema: self.key_schema.elements(),
            table_status: facts.table_status,
            creation_date_time: Some(facts.creation_date_time),
            provisioned_throughput: self.provisioned_throughput.into(),
            table_size_bytes: facts.table_size_bytes,
            item_count: facts.item_count,
            billing_mode_summary: on_demand.then_some(BillingModeSummary {
                billing_mode: self.billing_mode,
                last_update_to_pay_per_request_date_time: Some(facts.creation_date_time),
            }),
            local_secondary_indexes: self
                .local_secondary_indexes
                .iter()
                .map(|index| describe_local(index, &facts))
                .collect(),
            global_secondary_indexes: self
                .global_secondary_indexes
                .iter()
                .map(|index| describe_global(index, self.billing_mode, &facts))
                .collect(),
            vector_indexes: self
                .vector_indexes
                .iter()
                .map(|index| index.describe(&facts))
                .collect(),
            stream_specification: self.stream_view_type.map(StreamSpecification::enabled),
            latest_stream_arn: facts
                .latest_stream_label
                .as_ref()
                .map(|label| format!("{}/stream/{label}", facts.table_arn)),
            latest_stream_label: facts.latest_stream_label,
            restore_summary: None,
            sse_description: self.describe_encryption(&facts.table_arn),
            table_class_summary: (self.table_class != TableClass::Standard).then_some(
                TableClassSummary { table_class: self.table_class, last_update_date_time: None },
            ),
            deletion_protection_enabled: self.deletion_protection_enabled,
            on_demand_throughput: self.on_demand_throughput.map(Into::into),
            warm_throughput: Some(TableWarmThroughputDescription {
                read_units_per_second: warm.0,
                write_units_per_second: warm.1,
                status: TableStatus::Active,
            }),
            table_arn: facts.table_arn,
            table_id: facts.table_id,
        }
    }

    fn describe_encryption(&self, table_arn: &str) -> Option<SseDescription> {
        let specification = self.sse_specification.as_ref()?;
        let key = specification.kms_master_key_id.as_deref();
        Some(SseDescription {
            status: "ENABLED".to_owned(),
            sse_type: Some("KMS".to_owned()),
            kms_master_key_arn: Some(kms_key_arn(table_arn, key)),
        })
    }
}

impl TableDescription {
    /// Shortens the description to what DeleteTable answers.
    #[must_use]
    pub fn for_delete(mut self) -> TableDescription {
        self.table_status = TableStatus::Deleting;
        self.creation_date_time = None;
        self.attribute_definitions = Vec::new();
        self.key_schema = Vec::new();
        self.local_secondary_indexes = Vec::new();
        self.global_secondary_indexes = Vec::new();
        self.vector_indexes = Vec::new();
        self.warm_throughput = None;
        self
    }
}

/// The read and write units that a table or index serves without a warm-up: those that a request asked for, but at
/// least the provisioned units or the initial units of an on-demand table.
pub(crate) fn warm_units(
    billing_mode: BillingMode,
    provisioned: Option<ProvisionedThroughput>,
    asked: Option<WarmThroughput>,
) -> (i64, i64) {
    let (read, write) = match billing_mode {
        BillingMode::PayPerRequest => {
            (limits::ON_DEMAND_READ_UNITS_INITIAL, limits::ON_DEMAND_WRITE_UNITS_INITIAL)
        }
        BillingMode::Provisioned => provisioned
            .map_or((0, 0), |units| (units.read_capacity_units, units.write_capacity_units)),
    };
    let asked = asked.unwrap_or_default();
    (
        read.max(asked.read_units_per_second.unwrap_or(0)),
        write.max(asked.write_units_per_second.unwrap_or(0)),
    )
}

fn describe_local(
    index: &LocalSecondaryIndex,
    facts: &TableFacts,
) -> LocalSecondaryIndexDescription {
    let of_index = facts.indexes.get(&index.index_name);
    LocalSecondaryIndexDescription {
        index_name: index.index_name.clone(),
        key_schema: index.key_schema.elements(),
        projection: index.projection.described(),
        index_size_bytes: of_index.map_or(0, |facts| facts.index_size_bytes),
        item_count: of_index.map_or(0, |facts| facts.item_count),
        index_arn: index_arn(&facts.table_arn, &index.index_name),
    }
}

fn describe_global(
    index: &GlobalSecondaryIndex,
    billing_mode: BillingMode,
    facts: &TableFacts,
) -> GlobalSecondaryIndexDescription {
    let of_index = facts.indexes.get(&index.index_name).copied().unwrap_or_default();
    let warm = warm_units(billing_mode, index.provisioned_throughput, index.warm_throughput);
    GlobalSecondaryIndexDescription {
        index_name: index.index_name.clone(),
        key_schema: index.key_schema.elements(),
        projection: index.projection.described(),
        index_status: of_index.index_status,
        backfilling: of_index.backfilling,
        provisioned_throughput: index.provisioned_throughput.into(),
        index_size_bytes: of_index.index_size_bytes,
        item_count: of_index.item_count,
        index_arn: index_arn(&facts.table_arn, &index.index_name),
        on_demand_throughput: index.on_demand_throughput.map(Into::into),
        warm_throughput: Some(IndexWarmThroughputDescription {
            read_units_per_second: warm.0,
            write_units_per_second: warm.1,
            status: match of_index.index_status {
                IndexStatus::Creating => IndexStatus::Updating,
                _ => IndexStatus::Active,
            },
        }),
    }
}

/// The ARN of an index.
pub fn index_arn(table_arn: &str, index_name: &str) -> String {
    format!("{table_arn}/index/{index_name}")
}

/// The ARN of a KMS key that is given by id, alias or ARN, in the Region and account of the table. Without a key, the
/// ARN of [`DEFAULT_KMS_KEY`].
fn kms_key_arn(table_arn: &str, key: Option<&str>) -> String {
    let key = key.unwrap_or(DEFAULT_KMS_KEY);
    if key.starts_with("arn:") {
        return key.to_owned();
    }
    let mut parts = table_arn.split(':').skip(3);
    let region = parts.next().unwrap_or_default();
    let account = parts.next().unwrap_or_default();
    let kind = if key.starts_with("alias/") { "" } else { "key/" };
    format!("arn:aws:kms:{region}:{account}:{kind}{key}")
}
