//! `ReplicaUpdates` of UpdateTable.

use serde::Serialize;
use serde::de::MapAccess;

use super::UpdateTableRequest;
use crate::error::ApiError;
use crate::json::read::{Member, Members};
use crate::operations::constraints::Constraints;
use crate::table::{OnDemandThroughput, ReadUnitsOverride, ReplicaIndex, TableClass};

/// One change of the replicas, which must have exactly one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ReplicaUpdate {
    /// The Region in which to make a replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub create: Option<ReplicaRegion>,
    /// The Region of the replica to change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub update: Option<ReplicaRegion>,
    /// The Region of the replica to remove.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delete: Option<ReplicaRegion>,
    /// The local Region, whose replica becomes an ordinary table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disassociate: Option<ReplicaRegion>,
}

/// The Region of a replica, and the settings in which it differs from the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ReplicaRegion {
    /// The Region's name.
    pub region_name: Option<String>,
    /// Counts while the table is provisioned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provisioned_throughput_override: Option<ReadUnitsOverride>,
    /// Only its limit for reads counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_demand_throughput_override: Option<OnDemandThroughput>,
    /// The name of a [`TableClass`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table_class_override: Option<String>,
    /// Indexes of the table, with the read capacity that they have in this Region. A replica also has the indexes that are not named.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub global_secondary_indexes: Vec<ReplicaIndex>,
    #[serde(skip_serializing_if = "Option::is_none")]
    disassociation_mode: Option<String>,
    #[serde(skip)]
    not_supported: Option<&'static str>,
}

/// Which member a [`ReplicaUpdate`] has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaAction {
    /// Creates the table in the Region.
    Create,
    /// Changes its overrides.
    Update,
    /// Deletes the table in the Region.
    Delete,
    /// Makes the local replica an ordinary table.
    Disassociate,
}

impl ReplicaRegion {
    /// Parsing has checked that the name is present.
    pub fn region(&self) -> &str {
        self.region_name.as_deref().unwrap_or_default()
    }

    /// From `ProvisionedThroughputOverride`.
    pub fn read_units(&self) -> Option<i64> {
        self.provisioned_throughput_override?.read_capacity_units
    }

    /// From `OnDemandThroughputOverride`. -1 removes the limit.
    pub fn read_limit(&self) -> Option<i64> {
        self.on_demand_throughput_override?.max_read_request_units
    }

    /// From `TableClassOverride`.
    pub fn class(&self) -> Option<TableClass> {
        TableClass::from_name(self.table_class_override.as_deref()?)
    }

    fn check(&self) -> Result<(), ApiError> {
        if self.table_class_override.is_some() && self.class().is_none() {
            return Err(ApiError::invalid_parameter(
                "TableClassOverride must be STANDARD or STANDARD_INFREQUENT_ACCESS",
            ));
        }
        let indexes = self.global_secondary_indexes.iter();
        let mut reads = indexes
            .map(|index| (index.read_units(), index.read_limit()))
            .chain([(self.read_units(), self.read_limit())]);
        if reads.any(|(units, limit)| {
            units.is_some_and(|units| units < 1)
                || limit.is_some_and(|limit| limit < 1 && limit != -1)
        }) {
            return Err(ApiError::invalid_parameter(
                "The read units of a replica must be at least 1",
            ));
        }
        self.not_supported.map_or(Ok(()), |member| Err(ApiError::not_supported(member)))
    }
}

impl ReplicaUpdate {
    /// Checks the model's constraints on an element; `at` is its position, counted from 1.
    pub(super) fn constrain(&self, at: usize, constraints: &mut Constraints) {
        for (kind, replica) in [
            ("create", &self.create),
            ("update", &self.update),
            ("delete", &self.delete),
            ("disassociate", &self.disassociate),
        ] {
            if let Some(replica) = replica {
                let path = format!("replicaUpdates.{at}.member.{kind}");
                constraints.require(&format!("{path}.regionName"), replica.region_name.as_ref());
                for (at, index) in (1..).zip(&replica.global_secondary_indexes) {
                    let path = format!("{path}.globalSecondaryIndexes.{at}.member.indexName");
                    constraints.require(&path, index.index_name.as_ref());
                }
            }
        }
        if let Some(ReplicaRegion { disassociation_mode: mode, .. }) = &self.disassociate {
            let path = format!("replicaUpdates.{at}.member.disassociate.disassociationMode");
            constraints.require(&path, mode.as_ref());
            let is_known = |word: &str| (word == "WAIT_FOR_REPLICATION").then_some(());
            constraints.word(&path, mode.as_deref(), "[WAIT_FOR_REPLICATION]", is_known);
        }
    }
}

impl UpdateTableRequest {
    /// Validates and returns the changes to the replicas of a table in the Region `local`.
    ///
    /// # Errors
    /// A ValidationException.
    pub fn check_replicas(
        &self,
        local: &str,
        has_replica: impl Fn(&str) -> bool,
    ) -> Result<Vec<(ReplicaAction, &ReplicaRegion)>, ApiError> {
        let mut changes: Vec<(ReplicaAction, &ReplicaRegion)> = Vec::new();
        for update in &self.replica_updates {
            let (action, replica) = match (
                &update.create,
                &update.update,
                &update.delete,
                &update.disassociate,
            ) {
                (Some(replica), None, None, None) => (ReplicaAction::Create, replica),
                (None, Some(replica), None, None) => (ReplicaAction::Update, replica),
                (None, None, Some(replica), None) => (ReplicaAction::Delete, replica),
                (None, None, None, Some(replica)) => (ReplicaAction::Disassociate, replica),
                _ => {
                    return Err(ApiError::invalid_parameter(
                        "Each replica update must have exactly one of Create, Update, Delete and Disassociate",
                    ));
                }
            };
            let region = replica.region();
            if action == ReplicaAction::Disassociate
                && (region != local || self.replica_updates.len() > 1)
            {
                return Err(ApiError::invalid_parameter(format!(
                    "Disassociate must be the only replica update, and must name the local Region, {local}"
                )));
            }
            if region == local && matches!(action, ReplicaAction::Create | ReplicaAction::Delete) {
                return Err(ApiError::validation(
                    "Cannot add or delete the local region through ReplicaUpdates. Use CreateTable, \
                     DeleteTable, or UpdateTable as required.",
                ));
            }
            if action != ReplicaAction::Create && !has_replica(region) {
                return Err(ApiError::validation(
                    "Replica specified in the Replica Update or Replica Delete action of the request \
                     was not found.",
                ));
            }
            if changes.iter().any(|(_, earlier)| earlier.region() == region) {
                return Err(ApiError::invalid_parameter(format!(
                    "Only one replica update is allowed for Region {region}"
                )));
            }
            replica.check()?;
            changes.push((action, replica));
        }
        if !changes.is_empty()
            && !(Self { replica_updates: Vec::new(), ..self.clone() }).changes_nothing()
        {
            return Err(ApiError::invalid_parameter(
                "Replica modification must be the only operation in the request",
            ));
        }
        Ok(changes)
    }
}

/// The error for a new replica in a Region that has the table already. The grammar is the service's.
pub fn replica_exists(table: &str) -> ApiError {
    ApiError::validation(format!(
        "Failed to create a the new replica of table with name: ‘{table}’ because one or more replicas \
         already existed as tables."
    ))
}

impl Members for ReadUnitsOverride {
    const CLASS: &'static str = "ProvisionedThroughputOverride";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "ReadCapacityUnits" => self.read_capacity_units = value.long()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}

impl Members for OnDemandThroughput {
    const CLASS: &'static str = "OnDemandThroughputOverride";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "MaxReadRequestUnits" => self.max_read_request_units = value.long()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}

impl Members for ReplicaUpdate {
    const CLASS: &'static str = "ReplicationGroupUpdate";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        let slot = match name {
            "Create" => &mut self.create,
            "Update" => &mut self.update,
            "Delete" => &mut self.delete,
            "Disassociate" => &mut self.disassociate,
            _ => return value.ignore(),
        };
        *slot = value.new_structure()?;
        Ok(())
    }
}

impl Members for ReplicaRegion {
    const CLASS: &'static str = "ReplicationGroupMemberAction";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "RegionName" => self.region_name = value.text()?,
            "ProvisionedThroughputOverride" => {
                self.provisioned_throughput_override = value.new_structure()?
            }
            "OnDemandThroughputOverride" => {
                self.on_demand_throughput_override = value.new_structure()?
            }
            "TableClassOverride" => self.table_class_override = value.text()?,
            "GlobalSecondaryIndexes" => {
                self.global_secondary_indexes = value.structures()?.unwrap_or_default()
            }
            "DisassociationMode" => self.disassociation_mode = value.text()?,
            _ => {
                if value.skip_present()? && name == "KMSMasterKeyId" {
                    self.not_supported = Some("KMSMasterKeyId of a replica");
                }
            }
        }
        Ok(())
    }
}

impl Members for ReplicaIndex {
    const CLASS: &'static str = "ReplicaGlobalSecondaryIndex";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "IndexName" => self.index_name = value.text()?,
            "ProvisionedThroughputOverride" => {
                self.provisioned_throughput_override = value.new_structure()?
            }
            "OnDemandThroughputOverride" => {
                self.on_demand_throughput_override = value.new_structure()?
            }
            _ => value.ignore()?,
        }
        Ok(())
    }
}
