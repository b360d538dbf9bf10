//! A failed condition may show that an entry is outdated. Its readers would then fail the same condition until it expires.

use std::collections::BTreeMap;

use stator_dax_cache::{CachedItem, item_key};
use stator_dax_codec::wire::{Members, parse_item, parse_item_bytes};
use stator_dax_upstream::Table;
use stator_model::expression::{ConditionExpression, ExpressionContext, ExpressionKind};
use stator_model::operations::TransactWriteItem;
use stator_model::value::items_data_equal;
use stator_model::{Item, PrimaryKey};
use tokio::time::Instant;

use super::Proxy;

/// What the upstream's refusal says about an item. The default says only that it has failed some condition.
#[derive(Default)]
pub(super) struct FailedCondition {
    /// `None` for legacy parameters and for PartiQL.
    condition: Option<ConditionExpression>,
    /// The item, if the upstream has returned it.
    item: Option<Item>,
}

impl FailedCondition {
    /// For the body of a PutItem, UpdateItem or DeleteItem.
    pub(super) fn of_write(body: &[u8], item: Option<Item>) -> Self {
        let condition = || {
            let members = Members::parse(body).ok()?;
            let names = members.get("ExpressionAttributeNames").map(serde_json::from_str);
            let values = members.get("ExpressionAttributeValues").map(parse_item);
            let (names, values) = (names.transpose().ok()?, values.transpose().ok()?);
            parse(&members.text("ConditionExpression").ok()??, names.as_ref(), values.as_ref())
        };
        Self { condition: condition(), item }
    }

    /// For one action of a transaction.
    pub(super) fn of_action(action: &TransactWriteItem, item: Option<Item>) -> Self {
        let names = action.expression_attribute_names.as_ref();
        let values = action.expression_attribute_values.as_ref();
        let text = action.condition_expression.as_deref();
        Self { condition: text.and_then(|text| parse(text, names, values)), item }
    }

    /// Whether the upstream would have answered the same for the cached item.
    fn is_explained_by(&self, held: &CachedItem) -> bool {
        let Ok(held) = held.item_json().map(|json| parse_item_bytes(&json)).transpose() else {
            return false;
        };
        match (&self.item, &self.condition) {
            (Some(stored), _) => held.is_some_and(|held| items_data_equal(&held, stored)),
            (None, Some(condition)) => !condition.evaluate(held.as_ref()),
            (None, None) => false,
        }
    }
}

impl Proxy {
    /// Drops the item on all nodes, unless this node's entry explains the failure. The other nodes then get that entry,
    /// because theirs may be older. Nothing was written, so no page ends then.
    pub(super) fn note_failed_condition(
        &self,
        table: &Table,
        key: &PrimaryKey,
        failed: &FailedCondition,
    ) {
        let (table, now) = (&table.handle, Instant::now());
        let key = item_key(table.id(), key);
        if self.items.held(table, &key, now).is_some_and(|held| failed.is_explained_by(&held)) {
            self.mode.cluster().iter().for_each(|cluster| cluster.tell_held(&key));
        } else {
            self.items.changed_elsewhere(table, key, now);
        }
    }

    /// Waits until the replicas have applied what [`Self::note_failed_condition`] has decided, so that the client's next read
    /// gets the current item. The answer does not depend on it, because nothing was written.
    pub(super) async fn wait_for_replicas(&self) {
        if let Some(cluster) = self.mode.cluster() {
            cluster.sessions.carried_out().await;
        }
    }
}

fn parse(
    text: &str,
    names: Option<&BTreeMap<String, String>>,
    values: Option<&Item>,
) -> Option<ConditionExpression> {
    let context = ExpressionContext::new(names, values);
    ConditionExpression::parse(ExpressionKind::Condition, text, &context).ok()
}
