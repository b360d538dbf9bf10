//! The control plane of the DynamoDB API, as far as the planner uses it.

use bytes::Bytes;
use futures::future::BoxFuture;
use http::Method;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};

mod backups;
mod description;
mod requests;

pub(super) use self::description::timestamp;
use self::description::{
    Changed, Described, DescribedExpiry, DescribedInsights, DescribedRecovery, TagPage,
};
use self::requests::{change_request, create_request};
use super::{ServiceError, TableService, scaling::ScalingClient, signed::SignedClient};
use crate::{
    crd::TableSpec,
    plan::table_changes::{ServiceTable, TableChange},
};

/// At 100 names a page, this is more than the largest quota of tables.
const NAME_PAGES_MAX: usize = 200;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NamePage {
    table_names: Vec<String>,
    last_evaluated_table_name: Option<String>,
}

pub(super) struct DynamoDbClient {
    pub(super) client: SignedClient,
    pub(super) scaling: ScalingClient,
}

impl DynamoDbClient {
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        operation: &str,
        request: Value,
    ) -> Result<T, ServiceError> {
        let target = format!("DynamoDB_20120810.{operation}");
        let headers =
            [("x-amz-target", target.as_str()), ("content-type", "application/x-amz-json-1.0")];
        let body =
            self.client.send(Method::POST, "/", &headers, Bytes::from(request.to_string())).await?;
        // The answer to TagResource and UntagResource is empty.
        let text: &[u8] = if body.is_empty() { b"{}" } else { &body };
        serde_json::from_slice(text).map_err(|error| {
            ServiceError::Unreachable(format!("the answer to {operation} cannot be read: {error}"))
        })
    }

    /// Empty if the resource has none.
    async fn policy(&self, arn: &str) -> Result<String, ServiceError> {
        match self.call::<Value>("GetResourcePolicy", json!({"ResourceArn": arn})).await {
            Ok(answer) => {
                Ok(answer.get("Policy").and_then(Value::as_str).unwrap_or_default().to_owned())
            }
            Err(error) if error.is("PolicyNotFoundException") => Ok(String::new()),
            Err(error) => Err(error),
        }
    }

    /// Reads the settings that DescribeTable does not show, if the manifest manages them, and the span of recovery.
    async fn describe_settings(
        &self,
        spec: &TableSpec,
        table: &mut ServiceTable,
    ) -> Result<(), ServiceError> {
        if table.billing_mode == "PROVISIONED" {
            table.scalable_targets = self.scaling.targets(&spec.table_name, table).await?;
        }
        if spec.resource_policy.is_some() {
            table.policy = Some(self.policy(&table.arn).await?);
        }
        if spec.stream_policy().is_some()
            && table.stream_view_type.is_some()
            && let Some(arn) = &table.latest_stream_arn
        {
            table.stream_policy = Some(self.policy(arn).await?);
        }
        if spec.time_to_live.is_some() {
            let request = json!({"TableName": spec.table_name});
            let answer: DescribedExpiry = self.call("DescribeTimeToLive", request).await?;
            table.time_to_live = Some(answer.into());
        }
        if spec.contributor_insights.is_some() {
            let request = json!({"TableName": spec.table_name});
            let answer: DescribedInsights =
                self.call("DescribeContributorInsights", request).await?;
            table.contributor_insights = Some(answer.is_enabled());
        }
        let request = json!({"TableName": spec.table_name});
        match self.call::<DescribedRecovery>("DescribeContinuousBackups", request).await {
            Ok(answer) => table.recovery = Some(answer.into()),
            // `operator apply` also speaks to endpoints that do not know this.
            Err(ServiceError::Refused { .. }) if spec.continuous_backups.is_none() => (),
            Err(error) => return Err(error),
        }
        if spec.tags.is_some() || spec.stator.as_ref().is_some_and(|it| it.restore.is_some()) {
            let mut tags = std::collections::BTreeMap::new();
            let mut request = json!({"ResourceArn": table.arn});
            loop {
                let page: TagPage = self.call("ListTagsOfResource", request).await?;
                tags.extend(page.tags.into_iter().map(|tag| (tag.key, tag.value)));
                match page.next_token {
                    Some(token) => {
                        request = json!({"ResourceArn": table.arn, "NextToken": token});
                    }
                    None => break,
                }
            }
            table.tags = Some(tags);
        }
        Ok(())
    }
}

impl TableService for DynamoDbClient {
    fn describe<'a>(
        &'a self,
        spec: &'a TableSpec,
    ) -> BoxFuture<'a, Result<Option<ServiceTable>, ServiceError>> {
        Box::pin(async move {
            match self
                .call::<Described>("DescribeTable", json!({"TableName": spec.table_name}))
                .await
            {
                Ok(answer) => {
                    let mut table = ServiceTable::from(answer.table);
                    if matches!(table.status.as_str(), "ACTIVE" | "UPDATING") {
                        self.describe_settings(spec, &mut table).await?;
                    }
                    Ok(Some(table))
                }
                Err(error) if error.is("ResourceNotFoundException") => Ok(None),
                Err(error) => Err(error),
            }
        })
    }

    fn names(&self) -> BoxFuture<'_, Result<Vec<String>, ServiceError>> {
        Box::pin(async move {
            let (mut names, mut request) = (Vec::new(), json!({}));
            for _ in 0..NAME_PAGES_MAX {
                let page: NamePage = self.call("ListTables", request).await?;
                names.extend(page.table_names);
                let Some(last) = page.last_evaluated_table_name else { return Ok(names) };
                request = json!({"ExclusiveStartTableName": last});
            }
            Err(ServiceError::Unreachable("ListTables has no last page".to_owned()))
        })
    }

    fn create<'a>(
        &'a self,
        spec: &'a TableSpec,
    ) -> BoxFuture<'a, Result<ServiceTable, ServiceError>> {
        Box::pin(async move {
            let answer: Changed = self.call("CreateTable", create_request(spec)).await?;
            Ok(answer.table_description.into())
        })
    }

    fn update<'a>(
        &'a self,
        table: &'a str,
        change: &'a TableChange,
    ) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            let (operation, request) = change_request(table, change);
            if let TableChange::Scaling(_) = change {
                return self.scaling.call(operation, &request).await.map(drop);
            }
            let _: Value = self.call(operation, request).await?;
            Ok(())
        })
    }

    fn delete<'a>(&'a self, table: &'a str) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            let _: Changed = self.call("DeleteTable", json!({"TableName": table})).await?;
            Ok(())
        })
    }
}
