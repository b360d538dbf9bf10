//! What requests say of tables and indexes, out of structures whose members have been checked.

use super::Given;
use crate::error::ApiError;
use crate::operations::control_wire::check_encryption;
use crate::table::{
    KeySchemaElement, OnDemandThroughput, Projection, ProjectionType, ProvisionedThroughput,
    SseSpecification,
};

impl Given {
    /// The provisioned units in that member.
    pub(in crate::operations) fn provisioned(&self, name: &str) -> Option<ProvisionedThroughput> {
        let given = self.structure(name)?;
        Some(ProvisionedThroughput {
            read_capacity_units: given.whole("ReadCapacityUnits")?,
            write_capacity_units: given.whole("WriteCapacityUnits")?,
        })
    }

    /// The upper limits in that member. An empty structure asks for nothing.
    pub(in crate::operations) fn limits(&self, name: &str) -> Option<OnDemandThroughput> {
        let given = self.structure(name)?;
        let limits = OnDemandThroughput {
            max_read_request_units: given.whole("MaxReadRequestUnits"),
            max_write_request_units: given.whole("MaxWriteRequestUnits"),
        };
        (limits != OnDemandThroughput::default()).then_some(limits)
    }

    /// The encryption in that member.
    ///
    /// # Errors
    /// A ValidationException for contradictory members.
    pub(in crate::operations) fn encryption(
        &self,
        name: &str,
    ) -> Result<Option<SseSpecification>, ApiError> {
        let Some(given) = self.structure(name) else {
            return Ok(None);
        };
        let (enabled, sse_type) = (given.flag("Enabled"), given.text("SSEType"));
        let kms_master_key_id = given.owned("KMSMasterKeyId");
        check_encryption(enabled, sse_type, kms_master_key_id.as_deref())?;
        Ok(Some(SseSpecification {
            enabled: enabled.unwrap_or_else(|| sse_type.is_some()),
            kms_master_key_id,
        }))
    }

    /// The `KeySchema` of an index.
    pub(in crate::operations) fn key_schema(&self) -> Vec<KeySchemaElement> {
        let elements = self.structures("KeySchema").unwrap_or_default();
        elements
            .iter()
            .filter_map(|element| {
                Some(KeySchemaElement {
                    attribute_name: element.owned("AttributeName")?,
                    key_type: element.word("KeyType")?,
                })
            })
            .collect()
    }

    /// The `Projection` of an index; `None` if no index can have it.
    pub(in crate::operations) fn projection(&self) -> Option<Projection> {
        let given = self.structure("Projection")?;
        match (given.word("ProjectionType")?, given.texts("NonKeyAttributes")) {
            (ProjectionType::All, None) => Some(Projection::All),
            (ProjectionType::KeysOnly, None) => Some(Projection::KeysOnly),
            (ProjectionType::Include, Some(names)) => Some(Projection::Include(names.to_vec())),
            _ => None,
        }
    }
}
