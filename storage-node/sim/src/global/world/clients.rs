//! What clients and administrators do in the Regions of a [`World`], beyond plain writes.

use std::sync::Arc;

use serde_json::{Value, json};
use stator_admin_api::LocalReplicaState;
use stator_catalog::message::ControlOperation;
use stator_database::Database;
use stator_global::soon;
use stator_model::error::ApiError;
use stator_model::operations::UpdateTableRequest;
use stator_model::value::AttributeValue;
use stator_table::WriteAction;

use super::{TABLE, World, holds_soon};
use crate::backups::versions::{back_up, restore};
use stator_harness::write;

impl World {
    /// Creates the table, also in a Region whose first processes have ended.
    pub(crate) async fn create_table(&self, at: usize) {
        let body = json!({
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
        });
        self.control(at, ControlOperation::CreateTable, body).await;
    }

    /// Puts an item whose TTL attribute `until` has this value.
    pub(crate) async fn put_until(
        &self,
        at: usize,
        key: &str,
        until_seconds: i64,
    ) -> Result<(), ApiError> {
        let (node, table) = self.table(at).await.ok_or_else(ApiError::not_found)?;
        let mut put = write(&table, key, Some(&[("v", "v")]));
        let WriteAction::Put(item) = &mut put.operation.action else { unreachable!() };
        item.insert("until".to_owned(), AttributeValue::N(until_seconds.into()));
        node.items.write(&put, soon()).await.map(drop)
    }

    /// Returns the time of a Region's clock in an hour, in seconds.
    pub(crate) async fn in_an_hour(&self, at: usize) -> i64 {
        i64::try_from(self.node(at).await.cluster.now_millis() / 1_000 + 3_600).unwrap()
    }

    /// Sends an UpdateItem without an expression. It keeps an item's attributes, or creates the item from its key.
    pub(crate) async fn update_item(&self, at: usize, key: &str) -> Result<(), ApiError> {
        let (node, table) = self.table(at).await.unwrap();
        let mut update = write(&table, key, Some(&[]));
        let WriteAction::Put(key) = update.operation.action else { unreachable!() };
        update.operation.action = WriteAction::Update { key, expression: None };
        node.items.write(&update, soon()).await.map(drop)
    }

    pub(crate) async fn set_ttl(&self, at: usize, is_enabled: bool) {
        let body =
            json!({"TimeToLiveSpecification": {"AttributeName": "until", "Enabled": is_enabled}});
        self.control(at, ControlOperation::UpdateTimeToLive, body).await;
    }

    /// Sets all clocks of a Region so far ahead, and waits until its nodes follow them.
    pub(crate) async fn set_clock(&self, at: usize, ahead_millis: i64) {
        let region = self.region(at);
        for name in ["node-1", "node-2", "node-3"] {
            region.set_clock(name, ahead_millis);
        }
        let follows =
            |node: &Arc<Database>| node.cluster.now_millis() == node.cluster.clock.wall_millis();
        assert!(holds_soon(async || region.running().iter().all(follows)).await);
    }

    /// Returns the `Table` of DescribeTable, or null.
    pub(crate) async fn described(&self, at: usize) -> Value {
        self.table(at)
            .await
            .map_or(Value::Null, |(node, table)| json!(node.tables.describe(&table)))
    }

    /// Sends an UpdateTable request about replicas.
    pub(crate) async fn update_replicas(&self, at: usize, mut body: Value) -> Result<(), ApiError> {
        body["TableName"] = TABLE.into();
        let request = UpdateTableRequest::parse(body.to_string().as_bytes())?;
        self.node(at).await.global.update_replicas(&request).await.map(drop)
    }

    pub(crate) async fn delete_table(&self, at: usize) -> Result<(), ApiError> {
        let body = json!({"TableName": TABLE}).to_string().into();
        self.node(at)
            .await
            .cluster
            .control(ControlOperation::DeleteTable, body, soon())
            .await
            .map(drop)
    }

    /// Returns the ARN of a new backup.
    pub(crate) async fn back_up(&self, at: usize) -> String {
        back_up(&self.region(at), TABLE).await
    }

    /// Gives up the Region's table with its unsent writes, and restores a backup under its name.
    pub(crate) async fn restore(&self, at: usize, arn: &str) {
        if self.table(at).await.is_some() {
            self.change(at, stator_admin_api::ReplicationChange::Detach).await;
            assert!(holds_soon(async || self.delete_table(at).await.is_ok()).await);
        }
        assert!(holds_soon(async || self.described(at).await.is_null()).await);
        restore(&self.region(at), json!({"BackupArn": arn, "TargetTableName": TABLE})).await;
        assert!(
            holds_soon(async || self.table(at).await.is_some_and(|(_, table)| table.is_active()))
                .await
        );
    }

    pub(crate) async fn await_state(&self, at: usize, state: LocalReplicaState) {
        let has_it = async || self.status(at).await.state == state;
        assert!(holds_soon(has_it).await, "{state:?}: {:#?}", self.statuses().await);
    }

    /// Waits until the value at `pointer` in the Region's description of the table is `expected`.
    pub(crate) async fn await_described(&self, at: usize, pointer: &str, expected: Value) {
        let has_it =
            async || self.described(at).await.pointer(pointer).unwrap_or(&Value::Null) == &expected;
        assert!(
            holds_soon(has_it).await,
            "{pointer} is not {expected}: {:#} {:#?}",
            self.described(at).await,
            self.statuses().await
        );
    }
}
