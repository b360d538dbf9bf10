//! What a cache may ask of the store, whatever policies say.

use stator_model::{ApiError, ErrorCode};

use crate::{Requester, Route};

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
        let message = format!("The caller is not authorized to perform: {action} because {reason}");
        Err(ApiError::new(ErrorCode::AccessDeniedException, message))
    }
}
