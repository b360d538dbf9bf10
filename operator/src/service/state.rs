//! The state table, in which workers keep their checkpoints and their status.

use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::{ServiceError, StateService, dynamodb::DynamoDbClient};
use crate::names::STATE_TABLE;

const NOT_FOUND: &str = "ResourceNotFoundException";

impl StateService for DynamoDbClient {
    fn entry<'a>(
        &'a self,
        consumer: &'a str,
        entry: &'a str,
    ) -> BoxFuture<'a, Result<Option<String>, ServiceError>> {
        Box::pin(async move {
            let key = json!({"consumer": {"S": consumer}, "entry": {"S": entry}});
            let request = json!({"TableName": STATE_TABLE, "Key": key, "ConsistentRead": true});
            let answer: Value = self.call("GetItem", request).await?;
            Ok(answer.pointer("/Item/json/S").and_then(Value::as_str).map(str::to_owned))
        })
    }

    fn create_table(&self) -> BoxFuture<'_, Result<(), ServiceError>> {
        Box::pin(async {
            match self.call::<Value>("DescribeTable", json!({"TableName": STATE_TABLE})).await {
                Err(error) if error.is(NOT_FOUND) => (),
                described => return described.map(drop),
            }
            let request = json!({
                "TableName": STATE_TABLE,
                "KeySchema": [
                    {"AttributeName": "consumer", "KeyType": "HASH"},
                    {"AttributeName": "entry", "KeyType": "RANGE"},
                ],
                "AttributeDefinitions": [
                    {"AttributeName": "consumer", "AttributeType": "S"},
                    {"AttributeName": "entry", "AttributeType": "S"},
                ],
                "BillingMode": "PAY_PER_REQUEST",
                "DeletionProtectionEnabled": true,
            });
            self.call::<Value>("CreateTable", request).await.map(drop)
        })
    }

    fn delete_some<'a>(&'a self, consumer: &'a str) -> BoxFuture<'a, Result<bool, ServiceError>> {
        Box::pin(async move {
            let request = json!({
                "TableName": STATE_TABLE,
                "ConsistentRead": true,
                "Limit": 100,
                "KeyConditionExpression": "#c = :c",
                "ProjectionExpression": "#c, #e",
                "ExpressionAttributeNames": {"#c": "consumer", "#e": "entry"},
                "ExpressionAttributeValues": {":c": {"S": consumer}},
            });
            let page: Value = match self.call("Query", request).await {
                Err(error) if error.is(NOT_FOUND) => return Ok(true),
                page => page?,
            };
            for key in page.get("Items").and_then(Value::as_array).into_iter().flatten().take(100) {
                let request = json!({"TableName": STATE_TABLE, "Key": key});
                self.call::<Value>("DeleteItem", request).await?;
            }
            Ok(page.get("LastEvaluatedKey").is_none_or(Value::is_null))
        })
    }
}
