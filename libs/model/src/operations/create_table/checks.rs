//! The checks of CreateTable that are not about keys and indexes.

use std::collections::BTreeSet;

use crate::error::ApiError;
use crate::limits;
use crate::operations::constraints::Constraints;
use crate::operations::control_wire::{
    CommonSettings, ControlWire, IndexShape, constrain_definitions, constrain_key_schema,
    definitions,
};
use crate::operations::index_rules::{check_defined_once, names};
use crate::operations::warm_rules::Owner;
use crate::table::{
    AttributeDefinition, BillingMode, KeySchemaElement, OnDemandThroughput, StreamSpecification,
    StreamViewType, TableSettings,
};

/// The members of a request, each of which has a legal value.
pub(super) struct Checked {
    pub(super) common: CommonSettings,
    pub(super) definitions: Vec<AttributeDefinition>,
    pub(super) key: Vec<KeySchemaElement>,
    /// `None` if the member is absent. An empty list is an error.
    pub(super) local: Option<Vec<IndexShape>>,
    pub(super) global: Option<Vec<IndexShape>>,
}

/// Checks the model's constraints.
pub(super) fn constrain(wire: &ControlWire) -> Result<Checked, ApiError> {
    let mut constraints = Constraints::default();
    constraints.require("attributeDefinitions", wire.attribute_definitions.as_ref());
    let given = wire.attribute_definitions.as_deref().unwrap_or_default();
    constrain_definitions(given, &mut constraints);
    let key = constrain_key_schema("keySchema", wire.key_schema.as_deref(), 2, &mut constraints);
    let common = wire.common(&mut constraints);
    let local = wire.local_secondary_indexes.as_ref().map(|indexes| {
        let indexes = indexes.iter().enumerate();
        indexes
            .map(|(at, index)| {
                let path = format!("localSecondaryIndexes.{}.member", at + 1);
                index.constrain(&path, 2, &mut constraints)
            })
            .collect()
    });
    let global = wire.global_secondary_indexes.as_ref().map(|indexes| {
        let indexes = indexes.iter().enumerate();
        indexes
            .map(|(at, index)| {
                let path = format!("globalSecondaryIndexes.{}.member", at + 1);
                let key_length_max = 2 * limits::INDEX_KEY_ATTRIBUTES_MAX;
                index.constrain(&path, key_length_max, &mut constraints)
            })
            .collect()
    });
    wire.vectors.constrain(&mut constraints);
    constraints.finish()?;
    Ok(Checked { common, definitions: definitions(given), key, local, global })
}

/// Checks the billing mode against the throughput.
pub(super) fn check_billing(common: &CommonSettings) -> Result<BillingMode, ApiError> {
    let billing_mode = common.billing_mode.unwrap_or_default();
    match (billing_mode, common.provisioned_throughput, common.on_demand_throughput) {
        (BillingMode::PayPerRequest, Some(_), _) => Err(ApiError::invalid_parameter(
            "Neither ReadCapacityUnits nor WriteCapacityUnits can be specified when BillingMode is \
             PAY_PER_REQUEST",
        )),
        (BillingMode::Provisioned, None, _) => Err(ApiError::invalid_parameter(
            "ReadCapacityUnits and WriteCapacityUnits must both be specified when BillingMode is \
             PROVISIONED",
        )),
        (BillingMode::Provisioned, _, Some(limits)) => Err(limits_of_provisioned(limits, None)),
        _ => Ok(billing_mode),
    }
}

/// The error for upper limits of a provisioned table. UpdateTable words it differently.
pub(super) fn limits_of_provisioned(
    limits: OnDemandThroughput,
    index_name: Option<&str>,
) -> ApiError {
    let member = match limits.max_read_request_units {
        Some(_) => "MaxReadRequestUnits",
        None => "MaxWriteRequestUnits",
    };
    let of_index = index_name.map_or(String::new(), |name| format!(" for index: {name}"));
    ApiError::invalid_parameter(format!(
        "{member} for OnDemandThroughput{of_index} cannot be specified when table BillingMode is \
         PROVISIONED."
    ))
}

/// The images that the stream records; `None` if the request has no stream.
pub(super) fn check_stream(
    specification: Option<StreamSpecification>,
) -> Result<Option<StreamViewType>, ApiError> {
    match specification {
        None | Some(StreamSpecification { stream_enabled: false, stream_view_type: None }) => {
            Ok(None)
        }
        Some(StreamSpecification { stream_enabled: true, stream_view_type: None }) => {
            Err(ApiError::invalid_parameter(
                "Table is being created with a stream enabled, UpdateViewType is required",
            ))
        }
        Some(StreamSpecification { stream_enabled: false, stream_view_type: Some(_) }) => {
            Err(ApiError::invalid_parameter(
                "Table is being created with a stream disabled, UpdateViewType should not be specified",
            ))
        }
        Some(StreamSpecification { stream_enabled: true, stream_view_type }) => {
            Ok(stream_view_type)
        }
    }
}

/// Refuses definitions that no key of the table or an index uses.
pub(super) fn check_definitions_used(settings: &TableSettings) -> Result<(), ApiError> {
    let definitions = &settings.attribute_definitions;
    check_defined_once(definitions)?;
    let used: BTreeSet<&str> = settings.key_attribute_names().collect();
    let all_used =
        definitions.iter().all(|definition| used.contains(definition.attribute_name.as_str()));
    if all_used && definitions.len() == used.len() {
        return Ok(());
    }
    let without_indexes = settings.index_names().next().is_none();
    Err(ApiError::invalid_parameter(if without_indexes {
        "Number of attributes in KeySchema does not exactly match number of attributes defined in \
         AttributeDefinitions"
            .to_owned()
    } else {
        let used: Vec<&str> = used.into_iter().collect();
        format!(
            "Some AttributeDefinitions are not used. AttributeDefinitions: [{}], keys used: [{}]",
            names(definitions),
            used.join(", ")
        )
    }))
}

/// Checks the warm throughput of the table and its indexes.
pub(super) fn check_warm(settings: &TableSettings) -> Result<(), ApiError> {
    let billing_mode = settings.billing_mode;
    let table =
        Owner { index_name: None, billing_mode, provisioned: settings.provisioned_throughput };
    table.check_new(settings.warm_throughput)?;
    settings.global_secondary_indexes.iter().try_for_each(|index| {
        let owner = Owner {
            index_name: Some(&index.index_name),
            billing_mode,
            provisioned: index.provisioned_throughput,
        };
        owner.check_new(index.warm_throughput)
    })
}
