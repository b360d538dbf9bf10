//! UpdateTableReplicaAutoScaling and DescribeTableReplicaAutoScaling: DynamoDB's view of the same targets.
//!
//! Each Region keeps its own targets. The replicas share their write capacity, so the write target of one Region scales all.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{check_policy, from_json, units};
use crate::command::{Edit, Register};
use crate::error::require;
use crate::query::without_nulls;
use crate::target::Tracking;
use crate::{Account, Command, Dimension, Error, Kind, Resource, Targets};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ReplicaUpdate {
    provisioned_write_capacity_auto_scaling_update: Option<Settings>,
    global_secondary_index_updates: Option<Vec<IndexUpdate>>,
    replica_updates: Option<Vec<RegionUpdate>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RegionUpdate {
    region_name: String,
    replica_provisioned_read_capacity_auto_scaling_update: Option<Settings>,
    replica_global_secondary_index_updates: Option<Vec<IndexUpdate>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct IndexUpdate {
    index_name: String,
    provisioned_read_capacity_auto_scaling_update: Option<Settings>,
    provisioned_write_capacity_auto_scaling_update: Option<Settings>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Settings {
    minimum_units: Option<i32>,
    maximum_units: Option<i32>,
    auto_scaling_disabled: Option<bool>,
    scaling_policy_update: Option<PolicyUpdate>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PolicyUpdate {
    policy_name: Option<String>,
    target_tracking_scaling_policy_configuration: Tracking,
}

impl ReplicaUpdate {
    /// The command for the replica of `table` in `region`.
    ///
    /// # Errors
    /// ValidationException, also for the settings of another Region.
    pub fn command(body: &[u8], table: &str, region: &str) -> Result<Command, Error> {
        let update: Self = from_json(body)?;
        let mut all =
            vec![(None, Kind::Write, update.provisioned_write_capacity_auto_scaling_update)];
        for index in update.global_secondary_index_updates.into_iter().flatten() {
            let settings = index.provisioned_write_capacity_auto_scaling_update;
            all.push((Some(index.index_name), Kind::Write, settings));
        }
        for replica in update.replica_updates.into_iter().flatten() {
            require(
                replica.region_name == region,
                &format!(
                    "This endpoint changes only the replica in {region}. Send the settings of each other replica to its own Region."
                ),
            )?;
            all.push((
                None,
                Kind::Read,
                replica.replica_provisioned_read_capacity_auto_scaling_update,
            ));
            for index in replica.replica_global_secondary_index_updates.into_iter().flatten() {
                let settings = index.provisioned_read_capacity_auto_scaling_update;
                all.push((Some(index.index_name), Kind::Read, settings));
            }
        }
        let mut edits = Vec::new();
        for (index, kind, settings) in all {
            let dimension = Resource { table: table.to_owned(), index }.dimension(kind);
            let own = settings.map(Settings::edits).transpose()?.unwrap_or_default();
            edits.extend(own.into_iter().map(|edit| (dimension.clone(), edit)));
        }
        require(!edits.is_empty(), "At least one auto scaling update must be specified")?;
        Ok(Command::edits(edits))
    }
}

impl Settings {
    fn edits(self) -> Result<Vec<Edit>, Error> {
        let (min, max) = (units(self.minimum_units)?, units(self.maximum_units)?);
        if self.auto_scaling_disabled == Some(true) {
            require(
                min.is_none() && max.is_none() && self.scaling_policy_update.is_none(),
                "AutoScalingDisabled cannot be combined with other settings",
            )?;
            return Ok(vec![Edit::Disable]);
        }
        let mut edits = vec![Edit::Register(Register { min, max, ..Register::default() })];
        if let Some(policy) = self.scaling_policy_update {
            let tracking = policy.target_tracking_scaling_policy_configuration;
            check_policy(policy.policy_name.as_deref().unwrap_or("default"), tracking)?;
            edits.push(Edit::ReplacePolicy(policy.policy_name, tracking));
        }
        Ok(edits)
    }
}

/// The response of both calls. `described` is the table as DescribeTable has it. Other Regions appear without their settings.
pub fn describe_replicas(described: &Value, targets: &Targets, account: Account<'_>) -> Value {
    let text = |object: &Value, member: &str| {
        object.get(member).and_then(Value::as_str).unwrap_or_default().to_owned()
    };
    let list = |member: &str| described.get(member).and_then(Value::as_array).into_iter().flatten();
    let (table, status) = (text(described, "TableName"), text(described, "TableStatus"));
    let settings = |index: Option<String>, kind| {
        describe(&Resource { table: table.clone(), index }.dimension(kind), targets, account)
    };
    let indexes = list("GlobalSecondaryIndexes").map(|index| {
        let name = text(index, "IndexName");
        json!({
            "IndexName": name,
            "IndexStatus": text(index, "IndexStatus"),
            "ProvisionedReadCapacityAutoScalingSettings": settings(Some(name.clone()), Kind::Read),
            "ProvisionedWriteCapacityAutoScalingSettings": settings(Some(name), Kind::Write),
        })
    });
    let mut replicas = vec![json!({
        "RegionName": account.region,
        "ReplicaStatus": status,
        "GlobalSecondaryIndexes": indexes.collect::<Vec<_>>(),
        "ReplicaProvisionedReadCapacityAutoScalingSettings": settings(None, Kind::Read),
        "ReplicaProvisionedWriteCapacityAutoScalingSettings": settings(None, Kind::Write),
    })];
    let others = list("Replicas").filter(|replica| text(replica, "RegionName") != account.region);
    replicas.extend(others.map(|replica| {
        json!({"RegionName": text(replica, "RegionName"), "ReplicaStatus": text(replica, "ReplicaStatus")})
    }));
    json!({"TableAutoScalingDescription": {"TableName": table, "TableStatus": status, "Replicas": replicas}})
}

fn describe(dimension: &Dimension, targets: &Targets, account: Account<'_>) -> Value {
    let Some(target) = targets.get(&dimension.id()) else {
        return json!({"AutoScalingDisabled": true, "ScalingPolicies": []});
    };
    let policies = target.policy.iter().map(|policy| {
        let tracking = without_nulls(json!(policy.tracking));
        json!({"PolicyName": policy.name, "TargetTrackingScalingPolicyConfiguration": tracking})
    });
    json!({
        "MinimumUnits": target.min,
        "MaximumUnits": target.max,
        "AutoScalingRoleArn": account.role_arn(),
        "ScalingPolicies": policies.collect::<Vec<_>>(),
    })
}
