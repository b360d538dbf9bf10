//! Compares an existing table with its manifest and finds the next change. UpdateTable takes one kind of change at a time.

mod indexes;
mod security;
mod settings;
mod vectors;

use std::collections::BTreeMap;

use super::table_scaling::{ScalableTarget, ScalingChange};
use crate::crd::table::{
    AttributeDefinition, GlobalSecondaryIndex, KeySchemaElement, OnDemandThroughput,
    ProvisionedThroughput, TableSpec, WarmThroughput,
};
use crate::crd::vector_index::VectorIndex;

pub use indexes::ServiceIndex;
pub use security::{next_policy, renamed_key};
pub use settings::{RESTORE_TAG, ServiceRecovery, ServiceRestore, ServiceTimeToLive, tags, window};
pub use vectors::ServiceVectorIndex;

/// The parts of a table's description that are compared or reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceTable {
    /// UUID of the table.
    pub table_id: String,
    /// The `TableArn`, by which calls for tags and policies name the table.
    pub arn: String,
    /// Such as `ACTIVE`.
    pub status: String,
    /// The partition key, and the sort key if there is one.
    pub key_schema: Vec<KeySchemaElement>,
    /// Types of the key attributes.
    pub attribute_definitions: Vec<AttributeDefinition>,
    /// `PROVISIONED` or `PAY_PER_REQUEST`.
    pub billing_mode: String,
    /// Zeros for an on-demand table.
    pub provisioned_throughput: ProvisionedThroughput,
    /// Bounds of an on-demand table.
    pub on_demand_throughput: Option<OnDemandThroughput>,
    /// The throughput that is available at once.
    pub warm_throughput: WarmThroughput,
    /// `STANDARD` or `STANDARD_INFREQUENT_ACCESS`.
    pub table_class: String,
    /// Whether DeleteTable is refused.
    pub deletion_protection_enabled: bool,
    /// RFC 3339.
    pub creation_date_time: Option<String>,
    /// Number of items, approximately.
    pub item_count: i64,
    /// Size, approximately.
    pub size_bytes: i64,
    /// The global indexes, including those that are being created or deleted.
    pub global_secondary_indexes: Vec<ServiceIndex>,
    /// The local indexes, which cannot change after the table's creation.
    pub local_secondary_indexes: Vec<ServiceIndex>,
    /// The vector indexes.
    pub vector_indexes: Vec<ServiceVectorIndex>,
    /// Whether other Regions replicate it.
    pub has_replicas: bool,
    /// Absent while there is no stream.
    pub stream_view_type: Option<String>,
    /// The ARN of the latest stream, if the table has one.
    pub latest_stream_arn: Option<String>,
    /// The label of the latest stream, which is the time of its creation.
    pub latest_stream_label: Option<String>,
    /// Where the table comes from, while it is being restored.
    pub restore: Option<ServiceRestore>,
    /// Absent if the manifest does not manage it.
    pub time_to_live: Option<ServiceTimeToLive>,
    /// Absent if the manifest has neither tags nor a restore.
    pub tags: Option<BTreeMap<String, String>>,
    /// Absent if the manifest does not manage them.
    pub contributor_insights: Option<bool>,
    /// Absent if the endpoint does not know it.
    pub recovery: Option<ServiceRecovery>,
    /// Absent under the cluster's own key.
    pub key_arn: Option<String>,
    /// Absent if the manifest does not manage it, and empty if there is none.
    pub policy: Option<String>,
    /// The same for the stream.
    pub stream_policy: Option<String>,
    /// Read only for a provisioned table.
    pub scalable_targets: Vec<ScalableTarget>,
}

/// One change that fits into one call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TableChange {
    /// Switch deletion protection.
    DeletionProtection(bool),
    /// Change the billing mode. `PROVISIONED` needs the throughput in the same call.
    BillingMode {
        /// `PROVISIONED` or `PAY_PER_REQUEST`.
        billing_mode: String,
        /// Only with `PROVISIONED`.
        provisioned_throughput: Option<ProvisionedThroughput>,
        /// Only with `PROVISIONED`: the throughput of each global index, by name.
        index_throughput: Vec<(String, ProvisionedThroughput)>,
    },
    /// Change the throughput.
    ProvisionedThroughput(ProvisionedThroughput),
    /// Change the upper bounds of an on-demand table.
    OnDemandThroughput(OnDemandThroughput),
    /// Raise the throughput that is available at once.
    WarmThroughput(WarmThroughput),
    /// Raise the throughput of a global index that is available at once.
    IndexWarmThroughput {
        /// The global index to change.
        index_name: String,
        /// Only the members that rise.
        warm_throughput: WarmThroughput,
    },
    /// Switch contributor insights.
    ContributorInsights(bool),
    /// Change the class.
    TableClass(String),
    /// Create a global index.
    CreateIndex {
        /// The index as the manifest declares it.
        index: Box<GlobalSecondaryIndex>,
        /// All definitions of the manifest, with those of the index's key.
        attribute_definitions: Vec<AttributeDefinition>,
    },
    /// Delete a global index.
    DeleteIndex(String),
    /// Creates a vector index.
    CreateVectorIndex {
        /// The index as the manifest has it.
        index: Box<VectorIndex>,
        /// The types of its search schema, among others.
        attribute_definitions: Vec<AttributeDefinition>,
    },
    /// Deletes the vector index with this name.
    DeleteVectorIndex(String),
    /// Change the throughput of a global index.
    IndexThroughput {
        /// The global index to change.
        index_name: String,
        /// Of a provisioned table.
        provisioned_throughput: Option<ProvisionedThroughput>,
        /// Of an on-demand table.
        on_demand_throughput: Option<OnDemandThroughput>,
    },
    /// Start a stream with this view.
    EnableStream(String),
    /// End the stream.
    DisableStream,
    /// Switch the expiry of items.
    TimeToLive {
        /// The attribute with an item's time of expiry.
        attribute_name: String,
        /// Whether items expire after the change.
        enabled: bool,
    },
    /// Switch point-in-time recovery, or change its period.
    Recovery {
        /// Whether recovery is on after the change.
        enabled: bool,
        /// How far back the table can be restored. `None` leaves it to the database.
        period_in_days: Option<i64>,
    },
    /// Set a resource policy. An empty one deletes it.
    Policy {
        /// The resource that the policy is attached to.
        arn: String,
        /// The policy document, in JSON.
        policy: String,
    },
    /// Switch to this key, or to the cluster's own.
    Key(Option<String>),
    /// Change a scalable target or its policy.
    Scaling(ScalingChange),
    /// Set tags.
    Tag {
        /// The ARN of the table.
        arn: String,
        /// The tags to add or overwrite, by key.
        tags: BTreeMap<String, String>,
    },
    /// Remove tags.
    Untag {
        /// The ARN of the table.
        arn: String,
        /// The keys of the tags to remove.
        keys: Vec<String>,
    },
}

impl TableChange {
    /// Whether the change can give the table or its indexes more capacity.
    pub fn may_raise_capacity(&self) -> bool {
        matches!(
            self,
            Self::BillingMode { .. }
                | Self::ProvisionedThroughput(_)
                | Self::OnDemandThroughput(_)
                | Self::CreateIndex { .. }
                | Self::IndexThroughput { .. }
                | Self::Scaling(_)
        )
    }

    /// The manifest's field that asks for the change.
    pub fn field(&self) -> &'static str {
        match self {
            Self::DeletionProtection(_) => "deletionProtectionEnabled",
            Self::BillingMode { .. } => "billingMode",
            Self::ProvisionedThroughput(_) => "provisionedThroughput",
            Self::OnDemandThroughput(_) => "onDemandThroughput",
            Self::WarmThroughput(_) => "warmThroughput",
            Self::ContributorInsights(_) => "contributorInsights",
            Self::Policy { .. } => "resourcePolicy",
            Self::Scaling(_) => "autoScaling",
            Self::Key(_) => "sseSpecification",
            Self::TableClass(_) => "tableClass",
            Self::CreateIndex { .. }
            | Self::DeleteIndex(_)
            | Self::IndexThroughput { .. }
            | Self::IndexWarmThroughput { .. } => "globalSecondaryIndexes",
            Self::CreateVectorIndex { .. } | Self::DeleteVectorIndex(_) => "vectorIndexes",
            Self::EnableStream(_) | Self::DisableStream => "streamSpecification",
            Self::TimeToLive { .. } => "timeToLive",
            Self::Recovery { .. } => "continuousBackups",
            Self::Tag { .. } | Self::Untag { .. } => "tags",
        }
    }
}

/// Why no change can make this table match the manifest.
pub fn mismatch(spec: &TableSpec, table: &ServiceTable) -> Option<String> {
    if spec.key_schema != table.key_schema {
        return Some(format!(
            "spec.keySchema: the table {} exists with another key: {}",
            spec.table_name,
            key_text(&table.key_schema)
        ));
    }
    if let Some(problem) = indexes::mismatch(spec, table).or_else(|| vectors::mismatch(spec, table))
    {
        return Some(problem);
    }
    spec.attribute_definitions.iter().find_map(|wanted| {
        let real = table.attribute_definitions.iter().find(|real| {
            real.attribute_name == wanted.attribute_name
                && real.attribute_type != wanted.attribute_type
        })?;
        Some(format!(
            "spec.attributeDefinitions: {} has type {} in the table {}",
            real.attribute_name, real.attribute_type, spec.table_name
        ))
    })
}

fn key_text(key: &[KeySchemaElement]) -> String {
    let parts: Vec<String> = key
        .iter()
        .map(|element| format!("{} {}", element.attribute_name, element.key_type))
        .collect();
    parts.join(", ")
}

/// What the table is still busy with. Only policies can change before that is done.
pub fn busy(table: &ServiceTable) -> Option<String> {
    indexes::busy(table).or_else(|| vectors::busy(table))
}

/// The next change. The operator does not manage a field that the manifest leaves out, and never changes it.
pub fn next_change(spec: &TableSpec, table: &ServiceTable) -> Option<TableChange> {
    if let Some(wanted) = spec.deletion_protection_enabled
        && wanted != table.deletion_protection_enabled
    {
        return Some(TableChange::DeletionProtection(wanted));
    }
    if let Some(change) = security::next_change(spec, table) {
        return Some(change);
    }
    // First, because a table with a vector index cannot become provisioned.
    if let Some(change) = vectors::deletion(spec, table) {
        return Some(change);
    }
    if let Some(wanted) = &spec.billing_mode
        && *wanted != table.billing_mode
    {
        return Some(TableChange::BillingMode {
            billing_mode: wanted.clone(),
            provisioned_throughput: spec.provisioned_throughput.clone(),
            index_throughput: index_throughput(spec, table),
        });
    }
    if let Some(wanted) = &spec.provisioned_throughput
        && table.billing_mode == "PROVISIONED"
        && *wanted != table.provisioned_throughput
    {
        return Some(TableChange::ProvisionedThroughput(wanted.clone()));
    }
    if let Some(wanted) = &spec.on_demand_throughput
        && table.billing_mode == "PAY_PER_REQUEST"
        && bounds(Some(wanted)) != bounds(table.on_demand_throughput.as_ref())
    {
        return Some(TableChange::OnDemandThroughput(wanted.clone()));
    }
    if let Some(wanted) = &spec.table_class
        && *wanted != table.table_class
    {
        return Some(TableChange::TableClass(wanted.clone()));
    }
    if let Some(raised) = raised(spec.warm_throughput, table.warm_throughput) {
        return Some(TableChange::WarmThroughput(raised));
    }
    indexes::next_change(spec, table)
        .or_else(|| vectors::creation(spec, table))
        .or_else(|| settings::next_change(spec, table))
}

/// The members of warm throughput that the manifest wants higher. The service raises them by itself, too, and never lowers them.
fn raised(wanted: Option<WarmThroughput>, real: WarmThroughput) -> Option<WarmThroughput> {
    let wanted = wanted?;
    let higher =
        |wanted: Option<i64>, real: Option<i64>| wanted.filter(|units| Some(*units) > real);
    let raised = WarmThroughput {
        read_units_per_second: higher(wanted.read_units_per_second, real.read_units_per_second),
        write_units_per_second: higher(wanted.write_units_per_second, real.write_units_per_second),
    };
    (raised != WarmThroughput::default()).then_some(raised)
}

/// The throughput of the table's existing indexes, for a change to `PROVISIONED`.
fn index_throughput(
    spec: &TableSpec,
    table: &ServiceTable,
) -> Vec<(String, ProvisionedThroughput)> {
    let has = |name: &str| {
        let mut real = table.global_secondary_indexes.iter();
        real.any(|index| index.index_name == name)
    };
    spec.global_secondary_indexes
        .iter()
        .flatten()
        .filter(|index| has(&index.index_name))
        .filter_map(|index| {
            let units = index.provisioned_throughput.clone()?;
            Some((index.index_name.clone(), units))
        })
        .collect()
}

/// Absent and -1 both mean that there is no bound.
fn bounds(throughput: Option<&OnDemandThroughput>) -> (Option<i64>, Option<i64>) {
    let bound = |units: Option<i64>| units.filter(|units| *units >= 0);
    throughput.map_or((None, None), |throughput| {
        (bound(throughput.max_read_request_units), bound(throughput.max_write_request_units))
    })
}

/// The name of the stream's policy among the [`managed_fields`].
pub const STREAM_POLICY_FIELD: &str = "streamSpecification.resourcePolicy";

/// The optional fields that the manifest has.
pub fn managed_fields(spec: &TableSpec) -> Vec<String> {
    [
        ("billingMode", spec.billing_mode.is_some()),
        ("continuousBackups", spec.continuous_backups.is_some()),
        ("contributorInsights", spec.contributor_insights.is_some()),
        ("deletionProtectionEnabled", spec.deletion_protection_enabled.is_some()),
        ("globalSecondaryIndexes", spec.global_secondary_indexes.is_some()),
        ("onDemandThroughput", spec.on_demand_throughput.is_some()),
        ("provisionedThroughput", spec.provisioned_throughput.is_some()),
        ("resourcePolicy", spec.resource_policy.is_some()),
        ("sseSpecification", spec.sse_specification.is_some()),
        ("streamSpecification", spec.stream_specification.is_some()),
        (STREAM_POLICY_FIELD, spec.stream_policy().is_some()),
        ("tableClass", spec.table_class.is_some()),
        ("tableReplicas", spec.table_replicas.is_some()),
        ("tags", spec.tags.is_some()),
        ("timeToLive", spec.time_to_live.is_some()),
        ("vectorIndexes", spec.vector_indexes.is_some()),
        ("warmThroughput", spec.warm_throughput.is_some()),
    ]
    .into_iter()
    .filter(|(_, present)| *present)
    .map(|(field, _)| field.to_owned())
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{orders, orders_in_service};

    fn check(
        change: impl FnOnce(&mut TableSpec, &mut ServiceTable),
        expected: Option<TableChange>,
    ) {
        let (mut spec, mut table) = (orders(), orders_in_service());
        change(&mut spec, &mut table);
        assert_eq!(next_change(&spec, &table), expected);
    }

    const ONE: ProvisionedThroughput =
        ProvisionedThroughput { read_capacity_units: 1, write_capacity_units: 1 };

    #[test]
    fn equal_means_no_change() {
        check(|_, _| (), None);
    }

    #[test]
    fn absent_means_unmanaged() {
        check(
            |spec, table| {
                spec.billing_mode = None;
                table.deletion_protection_enabled = true;
                table.table_class = "STANDARD_INFREQUENT_ACCESS".to_owned();
            },
            None,
        );
    }

    #[test]
    fn a_new_billing_mode_brings_its_throughput() {
        check(
            |spec, _| {
                spec.billing_mode = Some("PROVISIONED".to_owned());
                spec.provisioned_throughput = Some(ONE);
            },
            Some(TableChange::BillingMode {
                billing_mode: "PROVISIONED".to_owned(),
                provisioned_throughput: Some(ONE),
                index_throughput: Vec::new(),
            }),
        );
    }

    #[test]
    fn changes_come_one_at_a_time() {
        let (mut spec, mut table) = (orders(), orders_in_service());
        spec.deletion_protection_enabled = Some(true);
        spec.table_class = Some("STANDARD_INFREQUENT_ACCESS".to_owned());
        assert_eq!(next_change(&spec, &table), Some(TableChange::DeletionProtection(true)));
        table.deletion_protection_enabled = true;
        assert_eq!(
            next_change(&spec, &table),
            Some(TableChange::TableClass("STANDARD_INFREQUENT_ACCESS".to_owned()))
        );
    }

    #[test]
    fn minus_one_is_no_bound() {
        check(
            |spec, _| {
                spec.on_demand_throughput = Some(OnDemandThroughput {
                    max_read_request_units: Some(-1),
                    max_write_request_units: None,
                });
            },
            None,
        );
    }

    #[test]
    fn warm_throughput_is_raised_and_never_lowered() {
        let warm = |read, write| WarmThroughput {
            read_units_per_second: read,
            write_units_per_second: write,
        };
        let raise = |wanted, expected: Option<WarmThroughput>| {
            check(
                |spec, table| {
                    spec.warm_throughput = Some(wanted);
                    table.warm_throughput = warm(Some(12_000), Some(4_000));
                },
                expected.map(TableChange::WarmThroughput),
            );
        };
        raise(warm(Some(13_000), Some(4_000)), Some(warm(Some(13_000), None)));
        raise(warm(None, Some(5_000)), Some(warm(None, Some(5_000))));
        raise(warm(Some(1_000), None), None);
    }

    #[test]
    fn a_vector_index_is_deleted_only_by_a_list_that_lacks_it() {
        let (mut spec, mut table) = (orders(), orders_in_service());
        let index = VectorIndex { index_name: "similar".to_owned(), ..VectorIndex::default() };
        table.vector_indexes =
            vec![ServiceVectorIndex { index: index.clone(), status: "ACTIVE".to_owned() }];
        assert_eq!(next_change(&spec, &table), None);
        spec.vector_indexes = Some(vec![VectorIndex { dimensions: 3, ..index }]);
        assert!(mismatch(&spec, &table).unwrap().contains("similar exists with other settings"));
        spec.vector_indexes = Some(Vec::new());
        assert_eq!(
            next_change(&spec, &table),
            Some(TableChange::DeleteVectorIndex("similar".to_owned()))
        );
    }

    #[test]
    fn another_key_is_a_mismatch() {
        let (spec, mut table) = (orders(), orders_in_service());
        assert_eq!(mismatch(&spec, &table), None);
        table.attribute_definitions[0].attribute_type = "N".to_owned();
        assert!(
            mismatch(&spec, &table)
                .unwrap()
                .starts_with("spec.attributeDefinitions: customerId has type N")
        );
        table.key_schema.pop();
        assert!(mismatch(&spec, &table).unwrap().starts_with("spec.keySchema"));
    }
}
