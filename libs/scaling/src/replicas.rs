//! UpdateTableReplicaAutoScaling and DescribeTableReplicaAutoScaling: DynamoDB's view of the same targets.
//!
//! Each Region keeps its own targets. The replicas share their write capacity, so write settings apply in all Regions.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{bounds, check_policy, from_json};
use crate::command::{Edit, Register};
use crate::error::require;
use crate::query::without_nulls;
use crate::target::Tracking;
use crate::{Account, Command, Dimension, Error, Kind, Resource, Targets};

/// The settings in an UpdateTableReplicaAutoScaling request.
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
    /// # Errors
    /// SerializationException.
    pub fn parse(body: &[u8]) -> Result<Self, Error> {
        from_json(body)
    }

    /// Returns the update that gives a new replica in `region` the settings of `source`, which is a result of [`describe_replica`].
    ///
    /// # Errors
    /// SerializationException.
    pub fn inherited(source: &Value, region: &str) -> Result<Self, Error> {
        let update = |owner: &Value, member: &str| {
            let settings = owner.get(member)?;
            Some(json!({
                "MinimumUnits": settings.get("MinimumUnits")?,
                "MaximumUnits": settings.get("MaximumUnits")?,
                "ScalingPolicyUpdate": list(settings, "ScalingPolicies").next(),
            }))
        };
        let indexes = Vec::from_iter(list(source, "GlobalSecondaryIndexes").map(|index| {
            json!({
                "IndexName": text(index, "IndexName"),
                "ProvisionedReadCapacityAutoScalingUpdate": update(index, "ProvisionedReadCapacityAutoScalingSettings"),
                "ProvisionedWriteCapacityAutoScalingUpdate": update(index, "ProvisionedWriteCapacityAutoScalingSettings"),
            })
        }));
        let body = json!({
            "ProvisionedWriteCapacityAutoScalingUpdate": update(source, "ReplicaProvisionedWriteCapacityAutoScalingSettings"),
            "GlobalSecondaryIndexUpdates": indexes,
            "ReplicaUpdates": [{
                "RegionName": region,
                "ReplicaProvisionedReadCapacityAutoScalingUpdate": update(source, "ReplicaProvisionedReadCapacityAutoScalingSettings"),
                "ReplicaGlobalSecondaryIndexUpdates": indexes,
            }],
        });
        Self::parse(body.to_string().as_bytes())
    }

    /// Returns those of the table's `regions` that the update changes.
    ///
    /// # Errors
    /// ValidationException for invalid settings of any Region, for an unknown Region, and for an empty update.
    pub fn changed<'r>(&self, table: &str, regions: &[&'r str]) -> Result<Vec<&'r str>, Error> {
        for RegionUpdate { region_name, .. } in self.replica_updates.iter().flatten() {
            let problem = format!("The table has no replica in {region_name}");
            require(regions.contains(&region_name.as_str()), &problem)?;
        }
        let mut changed = Vec::new();
        for region in regions {
            changed.extend(self.command(table, region)?.map(|_| *region));
        }
        require(!changed.is_empty(), "At least one auto scaling update must be specified")?;
        Ok(changed)
    }

    /// Returns the part of the replica in `region`: all write settings, and its own read settings.
    ///
    /// # Errors
    /// ValidationException.
    pub fn command(&self, table: &str, region: &str) -> Result<Option<Command>, Error> {
        let mut all =
            vec![(None, Kind::Write, &self.provisioned_write_capacity_auto_scaling_update)];
        for index in self.global_secondary_index_updates.iter().flatten() {
            let settings = &index.provisioned_write_capacity_auto_scaling_update;
            all.push((Some(&index.index_name), Kind::Write, settings));
        }
        let replicas = self.replica_updates.iter().flatten();
        for replica in replicas.filter(|replica| replica.region_name == region) {
            let settings = &replica.replica_provisioned_read_capacity_auto_scaling_update;
            all.push((None, Kind::Read, settings));
            for index in replica.replica_global_secondary_index_updates.iter().flatten() {
                let settings = &index.provisioned_read_capacity_auto_scaling_update;
                all.push((Some(&index.index_name), Kind::Read, settings));
            }
        }
        let mut edits = Vec::new();
        for (index, kind, settings) in all {
            let resource = Resource { table: table.to_owned(), index: index.cloned() };
            let dimension = resource.dimension(kind);
            let own = settings.as_ref().map(Settings::edits).transpose()?.unwrap_or_default();
            edits.extend(own.into_iter().map(|edit| (dimension.clone(), edit)));
        }
        Ok((!edits.is_empty()).then(|| Command::edits(edits)))
    }
}

impl Settings {
    fn edits(&self) -> Result<Vec<Edit>, Error> {
        let (min, max) = bounds(self.minimum_units, self.maximum_units)?;
        if self.auto_scaling_disabled == Some(true) {
            require(
                min.is_none() && max.is_none() && self.scaling_policy_update.is_none(),
                "AutoScalingDisabled cannot be combined with other settings",
            )?;
            return Ok(vec![Edit::Disable]);
        }
        let mut edits = vec![Edit::Register(Register { min, max, ..Register::default() })];
        if let Some(policy) = &self.scaling_policy_update {
            let tracking = policy.target_tracking_scaling_policy_configuration;
            check_policy(policy.policy_name.as_deref().unwrap_or("default"), tracking)?;
            edits.push(Edit::ReplacePolicy(policy.policy_name.clone(), tracking));
        }
        Ok(edits)
    }
}

/// One element of `Replicas` in the response of both calls. `described` is the table as DescribeTable has it.
pub fn describe_replica(described: &Value, targets: &Targets, account: Account<'_>) -> Value {
    let table = text(described, "TableName");
    let settings = |index: Option<&str>, kind| {
        let resource = Resource { table: table.to_owned(), index: index.map(str::to_owned) };
        describe(&resource.dimension(kind), targets, account)
    };
    let indexes = list(described, "GlobalSecondaryIndexes").map(|index| {
        let name = text(index, "IndexName");
        json!({
            "IndexName": name,
            "IndexStatus": text(index, "IndexStatus"),
            "ProvisionedReadCapacityAutoScalingSettings": settings(Some(name), Kind::Read),
            "ProvisionedWriteCapacityAutoScalingSettings": settings(Some(name), Kind::Write),
        })
    });
    json!({
        "RegionName": account.region,
        "ReplicaStatus": text(described, "TableStatus"),
        "GlobalSecondaryIndexes": indexes.collect::<Vec<_>>(),
        "ReplicaProvisionedReadCapacityAutoScalingSettings": settings(None, Kind::Read),
        "ReplicaProvisionedWriteCapacityAutoScalingSettings": settings(None, Kind::Write),
    })
}

/// The response of both calls. A Region that is missing from `replicas` has not answered, and appears without settings.
pub fn describe_replicas(described: &Value, mut replicas: Vec<Value>) -> Value {
    for replica in list(described, "Replicas") {
        let region = text(replica, "RegionName");
        if replicas.iter().all(|known| text(known, "RegionName") != region) {
            let status = text(replica, "ReplicaStatus");
            replicas.push(json!({"RegionName": region, "ReplicaStatus": status}));
        }
    }
    let (table, status) = (text(described, "TableName"), text(described, "TableStatus"));
    json!({"TableAutoScalingDescription": {"TableName": table, "TableStatus": status, "Replicas": replicas}})
}

fn text<'v>(object: &'v Value, member: &str) -> &'v str {
    object.get(member).and_then(Value::as_str).unwrap_or_default()
}

fn list<'v>(object: &'v Value, member: &str) -> impl Iterator<Item = &'v Value> + use<'v> {
    object.get(member).and_then(Value::as_array).into_iter().flatten()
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
