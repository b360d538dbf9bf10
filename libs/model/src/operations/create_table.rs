//! CreateTable: makes a table.

mod checks;
mod keys;

use serde::Serialize;

use self::checks::{
    Checked, check_billing, check_definitions_used, check_stream, check_warm, constrain,
};
use self::keys::{global_indexes, key_schema, local_indexes};
use crate::error::ApiError;
use crate::json::read::read_request;
use crate::limits;
use crate::operations::constraints::{Constraints, given_table_name};
use crate::operations::control_wire::{ControlWire, check_bounds, check_limits};
use crate::operations::describe_table::{description_body, parse_description};
use crate::operations::index_rules::check_indexes_together;
use crate::operations::policy_document::PolicyResource;
use crate::operations::resource_policy::check_policy;
use crate::operations::tag_rules::check_tags;
use crate::table::VectorIndex;
use crate::table::{
    AttributeDefinition, BillingMode, KeySchemaElement, NewGlobalSecondaryIndex,
    NewLocalSecondaryIndex, OnDemandThroughput, ProvisionedThroughput, SseSpecification,
    StreamSpecification, TableClass, TableDescription, TableSettings, Tag, WarmThroughput,
    table_name_of,
};

/// A request to make a table.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateTableRequest {
    /// The settings of the new table.
    pub settings: TableSettings,
    /// Whether the request has a storage class. Only then does the service describe the class of the table.
    pub names_class: bool,
    /// The tags of the new table.
    pub tags: Vec<Tag>,
    /// The resource policy of the new table, JSON.
    pub resource_policy: Option<String>,
}

/// The answer to CreateTable.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateTableResponse {
    /// The description of the table, whose status is CREATING.
    pub table_description: TableDescription,
}

impl From<TableSettings> for CreateTableRequest {
    fn from(settings: TableSettings) -> CreateTableRequest {
        CreateTableRequest { settings, names_class: true, tags: Vec::new(), resource_policy: None }
    }
}

impl CreateTableRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words. Members that this version does not
    /// support are a ValidationException, too.
    pub fn parse(body: &[u8]) -> Result<CreateTableRequest, ApiError> {
        CreateTableRequest::of(read_request(body)?)
    }

    /// Checks the members of a request, or those that ImportTable has for its new table.
    pub(super) fn of(mut wire: ControlWire) -> Result<CreateTableRequest, ApiError> {
        let table_name = check_table_name(wire.table_name.take())?;
        let Checked { common, definitions, key, local, global } = constrain(&wire)?;
        let billing_mode = check_billing(&common)?;
        check_bounds(common.provisioned_throughput, None)?;
        check_limits(common.on_demand_throughput, false, None)?;
        wire.check_sse()?;
        let key_schema = key_schema(&key, &definitions)?;
        let local_secondary_indexes = local_indexes(local, &key_schema, &definitions)?;
        let global_secondary_indexes = global_indexes(global, billing_mode, &definitions)?;
        let settings = TableSettings {
            table_name,
            key_schema,
            attribute_definitions: definitions,
            billing_mode,
            provisioned_throughput: common.provisioned_throughput,
            on_demand_throughput: common.on_demand_throughput,
            warm_throughput: common.warm_throughput,
            local_secondary_indexes,
            global_secondary_indexes,
            vector_indexes: wire.vectors.0.vector_indexes("VectorIndexes")?.unwrap_or_default(),
            stream_view_type: check_stream(common.stream_specification)?,
            sse_specification: common.sse_specification.filter(|sse| sse.enabled),
            table_class: wire.table_class()?.unwrap_or_default(),
            deletion_protection_enabled: wire.deletion_protection_enabled.unwrap_or_default(),
        };
        check_indexes_together(&settings)?;
        check_definitions_used(&settings)?;
        check_warm(&settings)?;
        let tags = wire.tags()?;
        check_tags(&tags)?;
        if let Some(policy) = &wire.resource_policy {
            check_policy(policy, PolicyResource::Table)?;
        }
        wire.check_supported()?;
        Ok(CreateTableRequest {
            settings,
            names_class: wire.table_class()?.is_some(),
            tags,
            resource_policy: wire.resource_policy,
        })
    }

    /// Writes the request as a client sends it.
    pub fn to_json(&self) -> Vec<u8> {
        #[derive(Serialize)]
        #[serde(rename_all = "PascalCase")]
        struct Body<'a> {
            table_name: &'a str,
            attribute_definitions: &'a [AttributeDefinition],
            key_schema: Vec<KeySchemaElement>,
            #[serde(skip_serializing_if = "Vec::is_empty")]
            local_secondary_indexes: Vec<NewLocalSecondaryIndex>,
            #[serde(skip_serializing_if = "Vec::is_empty")]
            global_secondary_indexes: Vec<NewGlobalSecondaryIndex>,
            #[serde(skip_serializing_if = "<[VectorIndex]>::is_empty")]
            vector_indexes: &'a [VectorIndex],
            billing_mode: BillingMode,
            #[serde(skip_serializing_if = "Option::is_none")]
            provisioned_throughput: Option<ProvisionedThroughput>,
            #[serde(skip_serializing_if = "Option::is_none")]
            on_demand_throughput: Option<OnDemandThroughput>,
            #[serde(skip_serializing_if = "Option::is_none")]
            warm_throughput: Option<WarmThroughput>,
            #[serde(skip_serializing_if = "Option::is_none")]
            stream_specification: Option<StreamSpecification>,
            #[serde(rename = "SSESpecification", skip_serializing_if = "Option::is_none")]
            sse_specification: Option<&'a SseSpecification>,
            #[serde(skip_serializing_if = "<[Tag]>::is_empty")]
            tags: &'a [Tag],
            #[serde(skip_serializing_if = "Option::is_none")]
            table_class: Option<TableClass>,
            deletion_protection_enabled: bool,
            #[serde(skip_serializing_if = "Option::is_none")]
            resource_policy: Option<&'a str>,
        }
        let settings = &self.settings;
        let body = Body {
            table_name: &settings.table_name,
            attribute_definitions: &settings.attribute_definitions,
            key_schema: settings.key_schema.elements(),
            local_secondary_indexes: settings
                .local_secondary_indexes
                .iter()
                .map(NewLocalSecondaryIndex::from)
                .collect(),
            global_secondary_indexes: settings
                .global_secondary_indexes
                .iter()
                .map(NewGlobalSecondaryIndex::from)
                .collect(),
            vector_indexes: &settings.vector_indexes,
            billing_mode: settings.billing_mode,
            provisioned_throughput: settings.provisioned_throughput,
            on_demand_throughput: settings.on_demand_throughput,
            warm_throughput: settings.warm_throughput,
            stream_specification: settings.stream_view_type.map(StreamSpecification::enabled),
            sse_specification: settings.sse_specification.as_ref(),
            tags: &self.tags,
            table_class: self.names_class.then_some(settings.table_class),
            deletion_protection_enabled: settings.deletion_protection_enabled,
            resource_policy: self.resource_policy.as_deref(),
        };
        // Strings, numbers and flags cannot fail to serialize.
        serde_json::to_vec(&body).unwrap_or_default()
    }
}

impl CreateTableResponse {
    /// Writes the body of the answer.
    pub fn to_json(&self) -> Vec<u8> {
        description_body("TableDescription", &self.table_description)
    }

    /// Reads an answer, for clients.
    ///
    /// # Errors
    /// The body is not an answer of this kind.
    pub fn parse(body: &[u8]) -> Result<CreateTableResponse, ApiError> {
        parse_description("TableDescription", body)
            .map(|table_description| CreateTableResponse { table_description })
    }
}

/// Checks the table's name. CreateTable has its own texts for a missing name and a wrong length.
fn check_table_name(value: Option<String>) -> Result<String, ApiError> {
    let value = given_table_name(value)?;
    let name = table_name_of(&value);
    if !(limits::TABLE_NAME_LENGTH_MIN..=limits::TABLE_NAME_LENGTH_MAX)
        .contains(&name.chars().count())
    {
        return Err(ApiError::validation(
            "TableName must be at least 3 characters long and at most 255 characters long",
        ));
    }
    let name = name.to_owned();
    let mut constraints = Constraints::default();
    constraints.table_name(Some(value), limits::TABLE_NAME_LENGTH_MIN);
    constraints.finish().map(|()| name)
}
