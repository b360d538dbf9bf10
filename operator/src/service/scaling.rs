//! Application Auto Scaling, on the port of the DynamoDB API.

use bytes::Bytes;
use http::Method;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{ServiceError, signed::SignedClient};
use crate::{
    json::extend,
    plan::{
        table_changes::ServiceTable,
        table_scaling::{Capacity, Dimension, POLICY, ScalableTarget, ScalingCall, ScalingChange},
    },
};

/// A table has at most 42 targets, and a target has at most 200 scheduled actions.
const PAGES_MAX: usize = 50;

pub(super) struct ScalingClient {
    pub(super) client: SignedClient,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Target {
    resource_id: String,
    scalable_dimension: String,
    min_capacity: i32,
    max_capacity: i32,
}

impl ScalingClient {
    /// Empty if the endpoint has no auto scaling.
    pub(super) async fn targets(
        &self,
        name: &str,
        table: &ServiceTable,
    ) -> Result<Vec<ScalableTarget>, ServiceError> {
        let indexes = table.global_secondary_indexes.iter().map(|it| Some(it.index_name.as_str()));
        let indexes: Vec<Option<&str>> = indexes.chain([None]).collect();
        let ids: Vec<String> = indexes.iter().map(|index| resource_id(name, *index)).collect();
        let request = json!({"ServiceNamespace": "dynamodb", "ResourceIds": ids});
        let listed: Vec<Target> = match self.list("ScalableTargets", request).await {
            Err(ServiceError::Refused { .. }) => Vec::new(),
            listed => listed?,
        };
        let mut targets = Vec::new();
        for target in listed {
            let is_read = target.scalable_dimension.ends_with(":ReadCapacityUnits");
            let dimension = Dimension {
                index: target.resource_id.split('/').nth(3).map(str::to_owned),
                capacity: if is_read { Capacity::Read } else { Capacity::Write },
            };
            let request = address(name, &dimension);
            let policies: Vec<Value> = self.list("ScalingPolicies", request.clone()).await?;
            let actions: Vec<Value> = self.list("ScheduledActions", request).await?;
            let (own, others): (Vec<_>, Vec<_>) = policies
                .iter()
                .partition(|policy| policy.get("PolicyName").is_some_and(|name| name == POLICY));
            targets.push(ScalableTarget {
                dimension,
                bounds: (target.min_capacity, target.max_capacity),
                own_percent: own.first().map(|policy| percent(policy)),
                has_other_policies: !others.is_empty(),
                has_scheduled_actions: !actions.is_empty(),
            });
        }
        Ok(targets)
    }

    pub(super) async fn call(
        &self,
        operation: &str,
        request: &Value,
    ) -> Result<Bytes, ServiceError> {
        let target = format!("AnyScaleFrontendService.{operation}");
        let headers =
            [("x-amz-target", target.as_str()), ("content-type", "application/x-amz-json-1.1")];
        let body = Bytes::from(request.to_string());
        let answer = self.client.send_if_known(Method::POST, "/", &headers, body).await?;
        answer.ok_or_else(|| ServiceError::Refused {
            code: "UnknownOperationException".to_owned(),
            message: format!("the endpoint does not support {operation}"),
        })
    }

    /// All pages of the operation `Describe{member}`.
    async fn list<T: DeserializeOwned>(
        &self,
        member: &str,
        mut request: Value,
    ) -> Result<Vec<T>, ServiceError> {
        let operation = format!("Describe{member}");
        let unreadable =
            || ServiceError::Unreachable(format!("the answer to {operation} cannot be read"));
        let mut all = Vec::new();
        for _ in 0..PAGES_MAX {
            let body = self.call(&operation, &request).await?;
            let page: Value = serde_json::from_slice(&body).map_err(|_| unreadable())?;
            for entry in page.get(member).and_then(Value::as_array).into_iter().flatten() {
                all.push(T::deserialize(entry).map_err(|_| unreadable())?);
            }
            match page.get("NextToken").and_then(Value::as_str) {
                Some(token) => extend(&mut request, json!({"NextToken": token})),
                None => return Ok(all),
            }
        }
        Err(unreadable())
    }
}

/// The operation and its request.
pub(super) fn change_request(
    table: &str,
    (dimension, call): &ScalingChange,
) -> (&'static str, Value) {
    let metric = format!("DynamoDB{}CapacityUtilization", word(dimension.capacity));
    let (operation, members) = match call {
        ScalingCall::Register { minimum, maximum } => {
            ("RegisterScalableTarget", json!({"MinCapacity": minimum, "MaxCapacity": maximum}))
        }
        ScalingCall::PutPolicy { percent } => (
            "PutScalingPolicy",
            json!({
                "PolicyName": POLICY,
                "PolicyType": "TargetTrackingScaling",
                "TargetTrackingScalingPolicyConfiguration": {
                    "TargetValue": f64::from(*percent),
                    "PredefinedMetricSpecification": {"PredefinedMetricType": metric},
                },
            }),
        ),
        ScalingCall::DeletePolicy => ("DeleteScalingPolicy", json!({"PolicyName": POLICY})),
        ScalingCall::Deregister => ("DeregisterScalableTarget", json!({})),
    };
    let mut request = address(table, dimension);
    extend(&mut request, members);
    (operation, request)
}

/// 0 for a value that no manifest can have.
fn percent(policy: &Value) -> i32 {
    let value = policy.pointer("/TargetTrackingScalingPolicyConfiguration/TargetValue");
    let value = value.and_then(Value::as_f64);
    (1..=100).find(|percent| Some(f64::from(*percent)) == value).unwrap_or_default()
}

fn address(table: &str, dimension: &Dimension) -> Value {
    let of = if dimension.index.is_some() { "index" } else { "table" };
    json!({
        "ServiceNamespace": "dynamodb",
        "ResourceId": resource_id(table, dimension.index.as_deref()),
        "ScalableDimension": format!("dynamodb:{of}:{}CapacityUnits", word(dimension.capacity)),
    })
}

fn resource_id(table: &str, index: Option<&str>) -> String {
    match index {
        Some(index) => format!("table/{table}/index/{index}"),
        None => format!("table/{table}"),
    }
}

fn word(capacity: Capacity) -> &'static str {
    match capacity {
        Capacity::Read => "Read",
        Capacity::Write => "Write",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_names_its_index_and_metric_and_is_read_back() {
        let dimension = Dimension { index: Some("byDay".to_owned()), capacity: Capacity::Write };
        let (operation, request) =
            change_request("orders", &(dimension, ScalingCall::PutPolicy { percent: 70 }));
        assert_eq!(operation, "PutScalingPolicy");
        assert_eq!(request["ResourceId"], "table/orders/index/byDay");
        assert_eq!(request["ScalableDimension"], "dynamodb:index:WriteCapacityUnits");
        assert!(request.to_string().contains("DynamoDBWriteCapacityUtilization"));
        assert_eq!(percent(&request), 70);
    }
}
