//! What a cache may ask of the store, whatever policies say.

use std::sync::Arc;

use stator_kit::access::{KeyKind, Principal};
use stator_model::operations::CreateTableRequest;
use stator_model::table::{BillingMode, TableClass, TableSettings};
use stator_model::{ApiError, ErrorCode};

use crate::{Authorizer, Identity, Permission, Requester, Route, TableRules};

/// The start of the names of the tables in which caches keep their attribute lists and leases.
const OWN_TABLE_PREFIX: &str = "stator-cache";
/// The actions with which a cache writes such a table.
const OWN_WRITES: [&str; 2] = ["dynamodb:CreateTable", "dynamodb:PutItem"];

/// The actions with which a cache fetches the items that it stores.
const FILLS: [&str; 2] = ["GetItem", "BatchGetItem"];
/// The further actions with which a cache follows tables and their streams.
const WATCHES: [&str; 8] = [
    "DescribeEndpoints",
    "DescribeStream",
    "DescribeTable",
    "DescribeTimeToLive",
    "GetRecords",
    "GetShardIterator",
    "ListStreams",
    "ListTables",
];
/// The actions on items, as DAX names them.
const ON_ITEMS: [&str; 13] = [
    "dax:GetItem",
    "dax:Query",
    "dax:PutItem",
    "dax:UpdateItem",
    "dax:DeleteItem",
    "dax:BatchGetItem",
    "dax:BatchWriteItem",
    "dax:Scan",
    "dax:ConditionCheckItem",
    "dax:PartiQLSelect",
    "dax:PartiQLInsert",
    "dax:PartiQLUpdate",
    "dax:PartiQLDelete",
];

/// Returns the action of DAX for an action of DynamoDB on items.
pub(crate) fn dax_action(action: &str) -> Option<&'static str> {
    let name = action.strip_prefix("dynamodb:");
    ON_ITEMS.into_iter().find(|dax| dax.strip_prefix("dax:") == name)
}

impl Requester {
    /// Checks `action` against the limits of a fill, and of a cache's key.
    ///
    /// # Errors
    /// AccessDeniedException.
    pub fn check_limits(&self, action: &str) -> Result<(), ApiError> {
        let is_among = |names: &[&str]| {
            action.strip_prefix("dynamodb:").is_some_and(|name| names.contains(&name))
        };
        let reason = match self.route {
            Route::Fill if is_among(&FILLS) => return Ok(()),
            Route::Fill => "a fill of a cache can only read items",
            _ if !self.identity.is_cache() || is_among(&FILLS) || is_among(&WATCHES) => {
                return Ok(());
            }
            Route::Forwarded if dax_action(action).is_some() => return Ok(()),
            Route::Forwarded => {
                "the cache signs with a key of kind cache, and the store does not know the caller's key as an administrator's"
            }
            Route::Direct | Route::Component => "the key is of kind cache",
        };
        Err(denial(action, reason))
    }

    /// Checks that a cache's key creates only a plain table. Tags and a resource policy are actions of their own, which it lacks.
    ///
    /// # Errors
    /// AccessDeniedException.
    pub fn check_new_table(&self, request: &CreateTableRequest) -> Result<(), ApiError> {
        if !self.identity.is_cache() || is_plain(&request.settings) {
            return Ok(());
        }
        let reason =
            "a key of kind cache can create only an on-demand table with no settings but its key";
        Err(denial("dynamodb:CreateTable", reason))
    }
}

impl Authorizer<'_> {
    /// As [`Self::on_table`], for the store. There a cache's key may also write the caches' own tables, as an administrator's may.
    ///
    /// # Errors
    /// Those of [`Self::on_table`].
    pub fn on_table_in_store(
        &self,
        permission: &Permission<'_>,
        table: Option<&TableRules>,
    ) -> Result<(), ApiError> {
        let is_own_write = self.requester.identity.is_cache()
            && matches!(self.requester.route, Route::Direct | Route::Component)
            && OWN_WRITES.contains(&permission.action)
            && permission.table.starts_with(OWN_TABLE_PREFIX);
        match &self.requester.identity {
            Identity::Administrator(principal) if is_own_write => {
                let principal = Principal::clone(principal).with_kind(KeyKind::Administrator, None);
                let identity = Identity::Administrator(Arc::new(principal));
                let requester = &Requester { identity, ..self.requester.clone() };
                Authorizer { requester, ..*self }.on_table(permission, table)
            }
            _ => self.on_table(permission, table),
        }
    }
}

/// Whether the table takes no capacity, key or space beyond its items, and an administrator can simply delete it.
fn is_plain(settings: &TableSettings) -> bool {
    let plain = TableSettings {
        table_name: settings.table_name.clone(),
        key_schema: settings.key_schema.clone(),
        attribute_definitions: settings.attribute_definitions.clone(),
        billing_mode: BillingMode::PayPerRequest,
        provisioned_throughput: None,
        on_demand_throughput: None,
        warm_throughput: None,
        local_secondary_indexes: Vec::new(),
        global_secondary_indexes: Vec::new(),
        vector_indexes: Vec::new(),
        stream_view_type: None,
        sse_specification: None,
        table_class: TableClass::default(),
        deletion_protection_enabled: false,
    };
    *settings == plain
}

fn denial(action: &str, reason: &str) -> ApiError {
    let message = format!("The caller is not authorized to perform: {action} because {reason}");
    ApiError::new(ErrorCode::AccessDeniedException, message)
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use serde_json::{Value, json};
    use stator_kit::http::Peer;

    use super::*;
    use crate::{Facts, ResourceRules};

    const LISTS: &str = "stator-cache-lists";

    fn requester(kind: KeyKind, route: Route) -> Requester {
        let principal = Arc::new(Principal::new("dax").with_kind(kind, None));
        let identity = Identity::Administrator(principal);
        Requester { identity, peer: Peer::default(), user_agent: None, route, signer: None }
    }

    fn allows(route: Route, action: &'static str, table: &str, rules: Option<&TableRules>) -> bool {
        let requester = &requester(KeyKind::Cache, route);
        let now = SystemTime::UNIX_EPOCH;
        let authorizer =
            Authorizer { requester, region: "us-east-1", account_id: "000000000000", now };
        let permission = Permission { action, table, index: None, facts: Facts::default() };
        authorizer.on_table_in_store(&permission, rules).is_ok()
    }

    #[test]
    fn a_cache_creates_and_puts_only_in_its_own_tables() {
        for route in [Route::Direct, Route::Component] {
            for action in OWN_WRITES {
                for table in [LISTS, "stator-cache"] {
                    assert!(allows(route, action, table, None), "{route:?} {action} {table}");
                }
                for table in ["orders", "stator-consumers", "my-stator-cache", "Stator-cache"] {
                    assert!(!allows(route, action, table, None), "{route:?} {action} {table}");
                }
            }
            for action in [
                "dynamodb:DeleteItem",
                "dynamodb:UpdateItem",
                "dynamodb:BatchWriteItem",
                "dynamodb:Scan",
                "dynamodb:UpdateTable",
                "dynamodb:DeleteTable",
                "dynamodb:TagResource",
                "dynamodb:PutResourcePolicy",
                "dynamodb:ImportTable",
            ] {
                assert!(!allows(route, action, LISTS, None), "{route:?} {action}");
            }
        }
        assert!(!allows(Route::Fill, "dynamodb:PutItem", LISTS, None));
        assert!(!allows(Route::Forwarded, "dynamodb:CreateTable", LISTS, None));
    }

    #[test]
    fn the_policy_of_its_own_table_binds_a_direct_call() {
        let deny = json!({"Statement": {"Effect": "Deny", "Principal": "*", "Action": "*", "Resource": "*"}});
        let rules = TableRules {
            arn: format!("arn:aws:dynamodb:us-east-1:000000000000:table/{LISTS}"),
            own: ResourceRules {
                policy: Some(deny.to_string().into()),
                ..ResourceRules::default()
            },
            ..TableRules::default()
        };
        assert!(!allows(Route::Direct, "dynamodb:PutItem", LISTS, Some(&rules)));
        assert!(allows(Route::Component, "dynamodb:PutItem", LISTS, Some(&rules)));
    }

    #[test]
    fn a_cache_creates_only_a_plain_table() {
        let key = json!([{"AttributeName": "pk", "KeyType": "HASH"}]);
        let may_create = |kind, more: &Value| {
            let mut body = json!({
                "TableName": LISTS, "KeySchema": key, "BillingMode": "PAY_PER_REQUEST",
                "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            });
            body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            let request = CreateTableRequest::parse(body.to_string().as_bytes()).unwrap();
            requester(kind, Route::Component).check_new_table(&request).is_ok()
        };
        assert!(may_create(KeyKind::Cache, &json!({})));
        let index = json!({"IndexName": "again", "KeySchema": key, "Projection": {"ProjectionType": "ALL"}});
        for more in [
            json!({"BillingMode": "PROVISIONED", "ProvisionedThroughput": {"ReadCapacityUnits": 9, "WriteCapacityUnits": 9}}),
            json!({"WarmThroughput": {"ReadUnitsPerSecond": 20_000, "WriteUnitsPerSecond": 20_000}}),
            json!({"GlobalSecondaryIndexes": [index]}),
            json!({"StreamSpecification": {"StreamEnabled": true, "StreamViewType": "NEW_IMAGE"}}),
            json!({"SSESpecification": {"Enabled": true, "SSEType": "KMS", "KMSMasterKeyId": "alias/other"}}),
            json!({"DeletionProtectionEnabled": true}),
        ] {
            assert!(!may_create(KeyKind::Cache, &more), "{more}");
            assert!(may_create(KeyKind::Administrator, &more), "{more}");
        }
    }
}
