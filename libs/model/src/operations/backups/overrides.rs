//! What a restored table takes from its source, and what from the request.
//!
//! It takes keys, indexes, billing, throughput and encryption. Stream, expiry, tags, resource policy, deletion
//! protection, storage class, warm throughput and point-in-time recovery begin anew (docs/internals/dynamodb.md, "Backups
//! and restores").

use serde::{Deserialize, Serialize};

use crate::error::ApiError;
use crate::json::write::Object;
use crate::operations::index_rules::check_indexes_together;
use crate::operations::job_errors::invalid_request;
use crate::operations::member_rules::Given;
use crate::table::VectorIndex;
use crate::table::{
    BillingMode, GlobalSecondaryIndex, IndexKeySchema, KeySchemaElement, LocalSecondaryIndex,
    NewGlobalSecondaryIndex, NewLocalSecondaryIndex, OnDemandThroughput, Projection,
    ProvisionedThroughput, SseSpecification, TableClass, TableSettings,
};

/// The settings in which a restored table differs from its source. An absent one is as in the source.
///
/// The admin API has the members in camelCase. The structures in them are spelled as in DynamoDB's API.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TableOverrides {
    /// Whether capacity is provisioned or on-demand.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub billing_mode_override: Option<BillingMode>,
    /// The provisioned units of the table, but not of its indexes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provisioned_throughput_override: Option<ProvisionedThroughput>,
    /// Upper limits of an on-demand table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_demand_throughput_override: Option<OnDemandThroughput>,
    /// Encryption under a key of KMS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sse_specification_override: Option<SseSpecification>,
    /// The global indexes to restore. They may have new names and another capacity, but must be those of the source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub global_secondary_index_override: Option<Vec<NewGlobalSecondaryIndex>>,
    /// The local indexes to restore. They may have new names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_secondary_index_override: Option<Vec<NewLocalSecondaryIndex>>,
    /// The vector indexes to restore; `None` for all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vector_index_override: Option<Vec<VectorIndex>>,
}

impl TableOverrides {
    /// The overrides in a request.
    pub(super) fn of(given: &Given) -> Result<TableOverrides, ApiError> {
        let global = given.structures("GlobalSecondaryIndexOverride");
        let local = given.structures("LocalSecondaryIndexOverride");
        Ok(TableOverrides {
            billing_mode_override: given.word("BillingModeOverride"),
            provisioned_throughput_override: given.provisioned("ProvisionedThroughputOverride"),
            on_demand_throughput_override: given.limits("OnDemandThroughputOverride"),
            sse_specification_override: given.encryption("SSESpecificationOverride")?,
            global_secondary_index_override: global
                .map(|indexes| indexes.iter().map(global_override).collect())
                .transpose()?,
            local_secondary_index_override: local
                .map(|indexes| indexes.iter().map(local_override).collect())
                .transpose()?,
            vector_index_override: given.vector_indexes("VectorIndexOverride")?,
        })
    }

    /// Writes the members as a client of DynamoDB's API sends them.
    pub(super) fn write(&self, object: &mut Object<'_>) {
        object.optional("BillingModeOverride", self.billing_mode_override.as_ref());
        let provisioned = self.provisioned_throughput_override.as_ref();
        object.optional("ProvisionedThroughputOverride", provisioned);
        object.optional("OnDemandThroughputOverride", self.on_demand_throughput_override.as_ref());
        object.optional("SSESpecificationOverride", self.sse_specification_override.as_ref());
        let global = self.global_secondary_index_override.as_ref();
        object.optional("GlobalSecondaryIndexOverride", global);
        let local = self.local_secondary_index_override.as_ref();
        object.optional("LocalSecondaryIndexOverride", local);
        object.optional("VectorIndexOverride", self.vector_index_override.as_ref());
    }

    /// The settings of a new table that is restored from one with the settings `source`.
    ///
    /// # Errors
    /// A ValidationException: the overrides contradict each other or the source.
    pub fn restore(
        &self,
        source: &TableSettings,
        target_table_name: &str,
    ) -> Result<TableSettings, ApiError> {
        let billing = Billing {
            mode: self.billing_mode_override.unwrap_or(source.billing_mode),
            is_override: self.billing_mode_override.is_some(),
        };
        let (units, limits) =
            (self.provisioned_throughput_override, self.on_demand_throughput_override);
        billing.check(units, limits, None)?;
        if self.billing_mode_override == Some(BillingMode::Provisioned) && units.is_none() {
            return Err(invalid_request(
                "Must override ProvisionedThroughput if BillingMode is overridden to PROVISIONED",
            ));
        }
        let mut restored = TableSettings {
            table_name: target_table_name.to_owned(),
            billing_mode: billing.mode,
            provisioned_throughput: billing.units(units.or(source.provisioned_throughput)),
            on_demand_throughput: billing.limits(limits.or(source.on_demand_throughput)),
            warm_throughput: None,
            local_secondary_indexes: self.local_indexes(source)?,
            global_secondary_indexes: self.global_indexes(source, billing)?,
            vector_indexes: self.vector_indexes(source)?,
            stream_view_type: None,
            sse_specification: match &self.sse_specification_override {
                Some(sse) => Some(sse.clone()).filter(|sse| sse.enabled),
                None => source.sse_specification.clone(),
            },
            table_class: TableClass::Standard,
            deletion_protection_enabled: false,
            ..source.clone()
        };
        check_indexes_together(&restored)?;
        let mut definitions = source.attribute_definitions.clone();
        definitions.retain(|defined| {
            restored.key_attribute_names().any(|name| name == defined.attribute_name)
        });
        restored.attribute_definitions = definitions;
        Ok(restored)
    }

    fn local_indexes(&self, source: &TableSettings) -> Result<Vec<LocalSecondaryIndex>, ApiError> {
        let mut left = source.local_secondary_indexes.clone();
        let Some(wanted) = &self.local_secondary_index_override else {
            return Ok(left);
        };
        let restore = |index: &NewLocalSecondaryIndex| -> Result<_, ApiError> {
            let held = take(&mut left, &index.index_name, |held| {
                is_same(&held.key_schema, &index.key_schema, &held.projection, &index.projection)
            })?;
            Ok(LocalSecondaryIndex { index_name: index.index_name.clone(), ..held })
        };
        wanted.iter().map(restore).collect()
    }

    fn vector_indexes(&self, source: &TableSettings) -> Result<Vec<VectorIndex>, ApiError> {
        let mut left = source.vector_indexes.clone();
        let Some(wanted) = &self.vector_index_override else {
            return Ok(left);
        };
        let restore = |index: &VectorIndex| {
            take(&mut left, &index.index_name, |held| held.normalized() == index.normalized())
        };
        wanted.iter().map(restore).collect()
    }

    fn global_indexes(
        &self,
        source: &TableSettings,
        billing: Billing,
    ) -> Result<Vec<GlobalSecondaryIndex>, ApiError> {
        let mut left = source.global_secondary_indexes.clone();
        let indexes: Vec<_> = match &self.global_secondary_index_override {
            None => left
                .into_iter()
                .map(|held| GlobalSecondaryIndex {
                    provisioned_throughput: billing.units(held.provisioned_throughput),
                    on_demand_throughput: billing.limits(held.on_demand_throughput),
                    warm_throughput: None,
                    ..held
                })
                .collect(),
            Some(wanted) => {
                let restore = |index: &NewGlobalSecondaryIndex| -> Result<_, ApiError> {
                    let name = &index.index_name;
                    let held = take(&mut left, name, |held| {
                        let (key, projection) = (&held.key_schema, &held.projection);
                        is_same(key, &index.key_schema, projection, &index.projection)
                    })?;
                    let (units, limits) =
                        (index.provisioned_throughput, index.on_demand_throughput);
                    billing.check(units, limits, Some(name))?;
                    Ok(GlobalSecondaryIndex {
                        index_name: name.clone(),
                        provisioned_throughput: units,
                        on_demand_throughput: limits,
                        warm_throughput: None,
                        ..held
                    })
                };
                wanted.iter().map(restore).collect::<Result<Vec<_>, ApiError>>()?
            }
        };
        let without_units = |index: &&GlobalSecondaryIndex| {
            billing.mode == BillingMode::Provisioned && index.provisioned_throughput.is_none()
        };
        match indexes.iter().find(without_units) {
            Some(index) => Err(invalid_request(format_args!(
                "Must specify provisioned throughput for index {}",
                index.index_name
            ))),
            None => Ok(indexes),
        }
    }
}

/// The billing mode of a restored table.
#[derive(Clone, Copy)]
struct Billing {
    mode: BillingMode,
    /// Whether the mode comes from the request and not from the source.
    is_override: bool,
}

impl Billing {
    /// The provisioned units, if the table has them.
    fn units(self, units: Option<ProvisionedThroughput>) -> Option<ProvisionedThroughput> {
        units.filter(|_| self.mode == BillingMode::Provisioned)
    }

    /// The upper limits, if the table has them.
    fn limits(self, limits: Option<OnDemandThroughput>) -> Option<OnDemandThroughput> {
        limits.filter(|_| self.mode == BillingMode::PayPerRequest)
    }

    /// Refuses the capacity of a table or an index if it belongs to the other mode or is out of range.
    fn check(
        self,
        units: Option<ProvisionedThroughput>,
        limits: Option<OnDemandThroughput>,
        index_name: Option<&str>,
    ) -> Result<(), ApiError> {
        let of_index = index_name.map(|name| format!(" for index {name}")).unwrap_or_default();
        let limits = limits.unwrap_or_default();
        for (member, limit) in [
            ("MaxReadRequestUnits", limits.max_read_request_units),
            ("MaxWriteRequestUnits", limits.max_write_request_units),
        ] {
            let Some(limit) = limit else { continue };
            if self.mode == BillingMode::Provisioned {
                return Err(invalid_request(format_args!(
                    "Cannot override {member} for OnDemandThroughput unless BillingModeOverride is \
                     PAY_PER_REQUEST{of_index}"
                )));
            }
            if limit < 1 {
                return Err(invalid_request(format_args!(
                    "Requested {member} for OnDemandThroughput is outside of valid range{of_index}"
                )));
            }
        }
        if units.is_none() || self.mode == BillingMode::Provisioned {
            return Ok(());
        }
        let reason = match self.is_override {
            true => "if BillingMode is overridden to PAY_PER_REQUEST",
            false => "unless BillingMode is PROVISIONED",
        };
        Err(invalid_request(format_args!(
            "Cannot override ProvisionedThroughput {reason}{of_index}"
        )))
    }
}

/// Takes an index with the wanted key and projection out of those of the source. Its name need not be the same.
fn take<I>(
    left: &mut Vec<I>,
    index_name: &str,
    is_wanted: impl Fn(&I) -> bool,
) -> Result<I, ApiError> {
    let at = left.iter().position(is_wanted).ok_or_else(|| not_in_source(index_name))?;
    Ok(left.remove(at))
}

fn is_same(
    held_key: &IndexKeySchema,
    key: &[KeySchemaElement],
    held_projection: &Projection,
    projection: &Projection,
) -> bool {
    held_key.elements() == key && held_projection.described() == projection.described()
}

fn not_in_source(index_name: &str) -> ApiError {
    invalid_request(format_args!(
        "Index {index_name} does not match a secondary index that existed in the source table and \
         cannot be created during the restore operation"
    ))
}

fn global_override(given: &Given) -> Result<NewGlobalSecondaryIndex, ApiError> {
    let index_name = given.required_text("IndexName");
    if given.structure("WarmThroughput").is_some() {
        // The service refuses it as well, in words that are not known.
        return Err(ApiError::invalid_parameter(format_args!(
            "WarmThroughput cannot be specified for index {index_name} of a restored table"
        )));
    }
    Ok(NewGlobalSecondaryIndex {
        key_schema: given.key_schema(),
        // No index of the source has a projection that is wrong in itself.
        projection: given.projection().ok_or_else(|| not_in_source(&index_name))?,
        provisioned_throughput: given.provisioned("ProvisionedThroughput"),
        on_demand_throughput: given.limits("OnDemandThroughput"),
        warm_throughput: None,
        index_name,
    })
}

fn local_override(given: &Given) -> Result<NewLocalSecondaryIndex, ApiError> {
    let index_name = given.required_text("IndexName");
    Ok(NewLocalSecondaryIndex {
        key_schema: given.key_schema(),
        projection: given.projection().ok_or_else(|| not_in_source(&index_name))?,
        index_name,
    })
}
