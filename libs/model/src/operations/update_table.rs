//! UpdateTable: changes a table's settings.

use serde::Serialize;

use crate::error::{ApiError, ErrorCode};
use crate::json::read::read_request;
use crate::limits;
use crate::operations::constraints::{Constraints, given_table_name};
use crate::operations::control_wire::{
    ControlWire, IndexShape, IndexUpdateShape, check_bounds, check_limits, constrain_definitions,
    definitions,
};
use crate::operations::create_table::CreateTableResponse;
use crate::operations::index_rules::{check_defined_once, new_global_index};
use crate::table::VectorIndexUpdate;
use crate::table::{
    AttributeDefinition, BillingMode, GlobalSecondaryIndexUpdate, IndexCapacityUpdate, IndexName,
    OnDemandThroughput, ProvisionedThroughput, SseSpecification, StreamSpecification, TableClass,
    WarmThroughput,
};
use crate::wording;

mod apply;
mod concerns;
mod replicas;

pub use replicas::{ReplicaAction, ReplicaRegion, ReplicaUpdate, replica_exists};

/// A request to change the settings of a table. An absent member changes nothing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UpdateTableRequest {
    /// Name or ARN of the table.
    pub table_name: String,
    /// The types of the key attributes of a new index; `None` if the member is absent.
    pub attribute_definitions: Option<Vec<AttributeDefinition>>,
    /// Whether capacity is provisioned or on-demand.
    pub billing_mode: Option<BillingMode>,
    /// The provisioned units.
    pub provisioned_throughput: Option<ProvisionedThroughput>,
    /// Upper limits; -1 removes one.
    pub on_demand_throughput: Option<OnDemandThroughput>,
    /// The units that the table shall serve without a warm-up.
    pub warm_throughput: Option<WarmThroughput>,
    /// The changes of global indexes, in order. At most one of them makes or removes an index.
    pub global_secondary_index_updates: Vec<GlobalSecondaryIndexUpdate>,
    /// The one element that `VectorIndexUpdates` may have.
    pub vector_index_update: Option<VectorIndexUpdate>,
    /// Whether the table has a stream, and with which images.
    pub stream_specification: Option<StreamSpecification>,
    /// Whether the table is encrypted under a key of KMS.
    pub sse_specification: Option<SseSpecification>,
    /// The storage class.
    pub table_class: Option<TableClass>,
    /// Whether DeleteTable is refused.
    pub deletion_protection_enabled: Option<bool>,
    /// Whether `Disassociate` is refused for the local replica of a global table.
    pub disassociation_protection_enabled: Option<bool>,
    /// The changes of replicas in other Regions: see [`UpdateTableRequest::check_replicas`].
    pub replica_updates: Vec<ReplicaUpdate>,
}

/// The answer to UpdateTable.
pub type UpdateTableResponse = CreateTableResponse;

impl UpdateTableRequest {
    /// Reads a request and makes the checks that need no table.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words. Members that this version does not
    /// support are a ValidationException, too.
    pub fn parse(body: &[u8]) -> Result<UpdateTableRequest, ApiError> {
        let mut wire: ControlWire = read_request(body)?;
        let mut constraints = Constraints::default();
        let table_name = given_table_name(wire.table_name.take())?;
        let table_name = constraints.table_name(Some(table_name), limits::TABLE_NAME_LENGTH_MIN);
        let given = wire.attribute_definitions.as_deref();
        constrain_definitions(given.unwrap_or_default(), &mut constraints);
        let common = wire.common(&mut constraints);
        let updates: Vec<IndexUpdateShape> = wire
            .global_secondary_index_updates
            .iter()
            .flatten()
            .enumerate()
            .map(|(at, update)| update.constrain(at + 1, &mut constraints))
            .collect();
        let replica_updates = wire.replica_updates.take().unwrap_or_default();
        for (at, update) in replica_updates.iter().enumerate() {
            update.constrain(at + 1, &mut constraints);
        }
        wire.vectors.constrain(&mut constraints);
        constraints.finish()?;
        let mut request = UpdateTableRequest {
            table_name,
            attribute_definitions: given.map(definitions),
            billing_mode: common.billing_mode,
            provisioned_throughput: common.provisioned_throughput,
            on_demand_throughput: common.on_demand_throughput,
            warm_throughput: common.warm_throughput,
            global_secondary_index_updates: Vec::new(),
            vector_index_update: wire.vectors.update()?,
            stream_specification: common.stream_specification,
            sse_specification: common.sse_specification,
            table_class: wire.table_class()?,
            deletion_protection_enabled: wire.deletion_protection_enabled,
            disassociation_protection_enabled: wire.disassociation_protection_enabled.take(),
            replica_updates,
        };
        check_defined_once(given.map(definitions).as_deref().unwrap_or_default())?;
        if updates.is_empty() && request.changes_nothing() && wire.not_supported.is_empty() {
            return Err(ApiError::validation(wording::UPDATE_TABLE_OF_NOTHING.fill(&[])));
        }
        if !request.changes_nothing() && given_but_empty(&wire) {
            return Err(ApiError::invalid_parameter(
                "List of GlobalSecondaryIndexUpdates is empty",
            ));
        }
        for update in updates.iter().filter_map(|update| update.update.as_ref()) {
            check_warm_given(update)?;
        }
        concerns::check(&request, &updates)?;
        request.check_disassociation_protection(!updates.is_empty())?;
        request.check_billing()?;
        check_bounds(request.provisioned_throughput, None)?;
        check_limits(request.on_demand_throughput, true, None)?;
        wire.check_sse()?;
        request.global_secondary_index_updates = index_updates(updates)?;
        if request.online_indexes().count() > 1 {
            return Err(one_online_index_at_a_time());
        }
        check_stream_update(request.stream_specification)?;
        wire.check_supported()?;
        Ok(request)
    }

    /// Returns the name of each index that the request creates or deletes, and whether it deletes it.
    pub fn online_indexes(&self) -> impl Iterator<Item = (&str, bool)> {
        let global = self.global_secondary_index_updates.iter().filter_map(|update| match update {
            GlobalSecondaryIndexUpdate::Create(new) => Some((new.index_name.as_str(), false)),
            GlobalSecondaryIndexUpdate::Delete(old) => Some((old.index_name.as_str(), true)),
            GlobalSecondaryIndexUpdate::Update(_) => None,
        });
        global.chain(self.vector_index_update.iter().map(|update| match update {
            VectorIndexUpdate::Create(new) => (new.index_name.as_str(), false),
            VectorIndexUpdate::Delete(old) => (old.index_name.as_str(), true),
        }))
    }

    /// Whether the request has no setting.
    fn changes_nothing(&self) -> bool {
        *self
            == UpdateTableRequest {
                table_name: self.table_name.clone(),
                attribute_definitions: self.attribute_definitions.clone(),
                ..UpdateTableRequest::default()
            }
    }

    fn check_disassociation_protection(&self, changes_indexes: bool) -> Result<(), ApiError> {
        let rest = Self { disassociation_protection_enabled: None, ..self.clone() };
        if rest != *self && (changes_indexes || !rest.changes_nothing()) {
            return Err(ApiError::invalid_parameter(
                "DisassociationProtection modification must be the only operation in the request",
            ));
        }
        Ok(())
    }

    fn check_billing(&self) -> Result<(), ApiError> {
        match (self.billing_mode, self.provisioned_throughput) {
            (Some(BillingMode::PayPerRequest), Some(_)) => Err(ApiError::invalid_parameter(
                "ProvisionedThroughput cannot be specified when BillingMode is PAY_PER_REQUEST",
            )),
            (Some(BillingMode::Provisioned), None) => Err(ApiError::invalid_parameter(
                "ProvisionedThroughput must be specified when BillingMode is PROVISIONED",
            )),
            _ => Ok(()),
        }
    }

    /// Writes the request as a client sends it.
    pub fn to_json(&self) -> Vec<u8> {
        #[derive(Serialize)]
        #[serde(rename_all = "PascalCase")]
        struct Body<'a> {
            table_name: &'a str,
            #[serde(skip_serializing_if = "Option::is_none")]
            attribute_definitions: Option<&'a [AttributeDefinition]>,
            #[serde(skip_serializing_if = "Option::is_none")]
            billing_mode: Option<BillingMode>,
            #[serde(skip_serializing_if = "Option::is_none")]
            provisioned_throughput: Option<ProvisionedThroughput>,
            #[serde(skip_serializing_if = "Option::is_none")]
            on_demand_throughput: Option<OnDemandThroughput>,
            #[serde(skip_serializing_if = "Option::is_none")]
            warm_throughput: Option<WarmThroughput>,
            #[serde(skip_serializing_if = "<[GlobalSecondaryIndexUpdate]>::is_empty")]
            global_secondary_index_updates: &'a [GlobalSecondaryIndexUpdate],
            #[serde(skip_serializing_if = "<[VectorIndexUpdate]>::is_empty")]
            vector_index_updates: &'a [VectorIndexUpdate],
            #[serde(skip_serializing_if = "Option::is_none")]
            stream_specification: Option<StreamSpecification>,
            #[serde(rename = "SSESpecification", skip_serializing_if = "Option::is_none")]
            sse_specification: Option<&'a SseSpecification>,
            #[serde(skip_serializing_if = "Option::is_none")]
            table_class: Option<TableClass>,
            #[serde(skip_serializing_if = "Option::is_none")]
            deletion_protection_enabled: Option<bool>,
            #[serde(skip_serializing_if = "Option::is_none")]
            disassociation_protection_enabled: Option<bool>,
            #[serde(skip_serializing_if = "<[ReplicaUpdate]>::is_empty")]
            replica_updates: &'a [ReplicaUpdate],
        }
        let body = Body {
            table_name: &self.table_name,
            attribute_definitions: self.attribute_definitions.as_deref(),
            billing_mode: self.billing_mode,
            provisioned_throughput: self.provisioned_throughput,
            on_demand_throughput: self.on_demand_throughput,
            warm_throughput: self.warm_throughput,
            global_secondary_index_updates: &self.global_secondary_index_updates,
            vector_index_updates: self.vector_index_update.as_slice(),
            stream_specification: self.stream_specification,
            sse_specification: self.sse_specification.as_ref(),
            table_class: self.table_class,
            deletion_protection_enabled: self.deletion_protection_enabled,
            disassociation_protection_enabled: self.disassociation_protection_enabled,
            replica_updates: &self.replica_updates,
        };
        // Strings, numbers and flags cannot fail to serialize.
        serde_json::to_vec(&body).unwrap_or_default()
    }
}

/// Refuses a change of an index's warm throughput without any units.
fn check_warm_given(update: &IndexShape) -> Result<(), ApiError> {
    if update.warm_throughput == Some(WarmThroughput::default()) {
        return Err(ApiError::invalid_parameter(format!(
            "WarmThroughput must have at least one of ReadUnitsPerSecond or WriteUnitsPerSecond \
             specified for index: {}",
            update.index_name
        )));
    }
    Ok(())
}

fn given_but_empty(wire: &ControlWire) -> bool {
    let updates = wire.global_secondary_index_updates.as_deref();
    updates.is_some_and(<[_]>::is_empty)
}

/// Checks that a request has a view type when it enables a stream, and none when it disables one.
fn check_stream_update(specification: Option<StreamSpecification>) -> Result<(), ApiError> {
    let Some(specification) = specification else {
        return Ok(());
    };
    match (specification.stream_enabled, specification.stream_view_type.is_some()) {
        (true, false) => Err(ApiError::invalid_parameter(
            "If stream is being enabled then UpdateViewType is required",
        )),
        (false, true) => Err(ApiError::invalid_parameter(
            "If stream is being disabled, then UpdateViewType must not be specified",
        )),
        _ => Ok(()),
    }
}

/// Checks the changes of indexes one by one.
fn index_updates(
    shapes: Vec<IndexUpdateShape>,
) -> Result<Vec<GlobalSecondaryIndexUpdate>, ApiError> {
    let updates: Vec<GlobalSecondaryIndexUpdate> =
        shapes.into_iter().map(index_update).collect::<Result<_, _>>()?;
    for (at, update) in updates.iter().enumerate() {
        let name = update.index_name();
        if updates.iter().take(at).any(|other| other.index_name() == name) {
            return Err(ApiError::invalid_parameter(format!(
                "Only one global secondary index update per index is allowed simultaneously. Index: \
                 {name}"
            )));
        }
    }
    Ok(updates)
}

fn index_update(shape: IndexUpdateShape) -> Result<GlobalSecondaryIndexUpdate, ApiError> {
    match (shape.create, shape.update, shape.delete) {
        (Some(create), None, None) => {
            new_global_index(create, true).map(GlobalSecondaryIndexUpdate::Create)
        }
        (None, Some(update), None) => {
            check_bounds(update.provisioned_throughput, Some(&update.index_name))?;
            check_limits(update.on_demand_throughput, true, Some(&update.index_name))?;
            Ok(GlobalSecondaryIndexUpdate::Update(IndexCapacityUpdate {
                index_name: update.index_name,
                provisioned_throughput: update.provisioned_throughput,
                on_demand_throughput: update.on_demand_throughput,
                warm_throughput: update.warm_throughput,
            }))
        }
        (None, None, Some(index_name)) => {
            Ok(GlobalSecondaryIndexUpdate::Delete(IndexName { index_name }))
        }
        (None, None, None) => Err(ApiError::invalid_parameter(
            "One of GlobalSecondaryIndexUpdate.Update, GlobalSecondaryIndexUpdate.Create, \
             GlobalSecondaryIndexUpdate.Delete must not be null",
        )),
        _ => Err(ApiError::invalid_parameter(
            "Only one global secondary index action is allowed per GlobalSecondaryIndexUpdate object",
        )),
    }
}

/// The error when another index is being made or removed.
pub fn one_online_index_at_a_time() -> ApiError {
    ApiError::new(
        ErrorCode::LimitExceededException,
        "Subscriber limit exceeded: Only 1 online index can be created or deleted simultaneously \
         per table",
    )
}

/// The error for provisioned units of an on-demand table.
fn units_of_an_on_demand_table() -> ApiError {
    ApiError::invalid_parameter(
        "Neither ReadCapacityUnits nor WriteCapacityUnits can be specified when BillingMode is \
         PAY_PER_REQUEST",
    )
}
