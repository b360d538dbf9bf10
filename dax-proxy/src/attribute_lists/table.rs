//! Attribute lists as items of a table of the upstream (`--list-table`, ADR 0097).
//!
//! The key `id` is the list's id, and `names` has its names. The key has no name in it, because keys stay readable on
//! encrypted volumes. An item never changes, and several caches may share the table.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};
use stator_dax_codec::native::{AttributeList, ListId};
use stator_dax_upstream::Upstream;
use stator_model::{ApiError, ErrorCode, Operation};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::SAME_ID;

/// Lists that are written at once. A page may bring hundreds.
const PUTS_AT_ONCE: usize = 16;
/// How long a client waits for a new table. A storage node needs milliseconds.
const CREATION_WAIT: Duration = Duration::from_secs(3);
const CREATION_POLL: Duration = Duration::from_millis(50);

pub(crate) struct ListTable {
    upstream: Arc<Upstream>,
    name: String,
}

impl ListTable {
    pub(crate) fn new(upstream: Arc<Upstream>, name: String) -> Self {
        Self { upstream, name }
    }

    /// Returns the list with this id. An item whose names have another id counts as missing, because users can write the table.
    pub(super) async fn get(&self, id: ListId) -> Result<Option<AttributeList>, ApiError> {
        let body = json!({"TableName": self.name, "Key": {"id": {"N": id.to_string()}}, "ConsistentRead": true});
        let answer = match self.call(Operation::GetItem, &body).await {
            Err(refusal) if refusal.code == ErrorCode::ResourceNotFoundException => {
                return Ok(None);
            }
            answer => answer.map_err(|refusal| self.unavailable(&refusal))?,
        };
        let names = answer.pointer("/Item/names/S").and_then(Value::as_str);
        let list = names.and_then(|names| serde_json::from_str(names).ok()).map(AttributeList::new);
        Ok(list.filter(|list| list.id == id))
    }

    /// Writes the lists that the table lacks, and creates it if it is missing.
    pub(super) async fn put(&self, lists: &[AttributeList]) -> Result<(), ApiError> {
        let puts: Vec<_> = lists.iter().map(|list| self.put_one(list)).collect();
        stream::iter(puts).buffer_unordered(PUTS_AT_ONCE).try_collect().await
    }

    async fn put_one(&self, list: &AttributeList) -> Result<(), ApiError> {
        let names = json!({"S": json!(&*list.names).to_string()});
        let body = json!({
            "TableName": self.name,
            "Item": {"id": {"N": list.id.to_string()}, "names": names},
            "ConditionExpression": "attribute_not_exists(id) OR #names = :names",
            "ExpressionAttributeNames": {"#names": "names"},
            "ExpressionAttributeValues": {":names": names},
        });
        let deadline = Instant::now() + CREATION_WAIT;
        loop {
            let Err(refusal) = self.call(Operation::PutItem, &body).await else { return Ok(()) };
            match refusal.code {
                ErrorCode::ConditionalCheckFailedException => {
                    return Err(ApiError::internal(SAME_ID));
                }
                ErrorCode::ResourceNotFoundException if Instant::now() < deadline => {
                    self.create().await?
                }
                _ => return Err(self.unavailable(&refusal)),
            }
            sleep(CREATION_POLL).await;
        }
    }

    async fn create(&self) -> Result<(), ApiError> {
        let body = json!({
            "TableName": self.name,
            "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "N"}],
            "BillingMode": "PAY_PER_REQUEST",
        });
        match self.call(Operation::CreateTable, &body).await {
            Ok(_) => info!(table = self.name, "created the table for attribute lists"),
            Err(refusal) if refusal.code == ErrorCode::ResourceInUseException => {}
            Err(refusal) => return Err(self.unavailable(&refusal)),
        }
        Ok(())
    }

    async fn call(&self, operation: Operation, body: &Value) -> Result<Value, ApiError> {
        let answer = self.upstream.call_for_itself(operation, body.to_string().into()).await?;
        if !answer.is_success() {
            return Err(ApiError::from_json_body(answer.status.as_u16(), &answer.body));
        }
        serde_json::from_slice(&answer.body).map_err(|error| ApiError::internal(error.to_string()))
    }

    /// The client must not take the upstream's refusal for one of its own request. 500, because a write may have preceded this.
    fn unavailable(&self, refusal: &ApiError) -> ApiError {
        warn!(table = self.name, %refusal, "cannot use the table for attribute lists");
        ApiError::internal(format!(
            "The cache cannot use the table {} for its attribute lists: {refusal}",
            self.name
        ))
    }
}
