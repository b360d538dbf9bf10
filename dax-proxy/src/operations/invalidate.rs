//! Invalidates a table or an item on request, after a change that has bypassed the cache.

use stator_dax_cache::item_key;
use stator_dax_cluster::CacheChange;
use stator_dax_codec::wire::{Members, parse_item};
use stator_dax_upstream::answer::Refusal;
use stator_model::{ApiError, ErrorCode};
use tokio::time::Instant;

use super::{Call, Proxy};

impl Proxy {
    /// Drops the item with the request's `Key`, or else all entries of its table. Returns when no node serves them any more.
    pub(crate) async fn invalidate(&self, call: &Call) -> Result<(), Refusal> {
        if self.mode.is_sidecar() {
            return Err(ApiError::validation(
                "A sidecar follows its cluster. Send the invalidation to a cache node.",
            )
            .into());
        }
        if call.sender.has_issued_key() {
            let denial = "Only an administrator may invalidate cached items.";
            let denial = ApiError::new(ErrorCode::AccessDeniedException, denial);
            return Err(self.auditor.refuse(&call.sender, "InvalidateCache", &denial));
        }
        let members = Members::parse(&call.body)?;
        let table = self.known_table(&members.table_name()?, Instant::now()).await?;
        let id = table.handle.id();
        let key = members.get("Key").map(|key| table.key_schema.key_from_map(&parse_item(key)?));
        let key = key.transpose()?.map(|key| item_key(id, &key));
        tracing::info!(table = table.name, is_whole = key.is_none(), "invalidating on request");
        let Some(cluster) = self.mode.cluster() else {
            match key {
                Some(key) => self.items.changed_elsewhere(&table.handle, key, Instant::now()),
                None => self.tables.forget_id(id),
            }
            return Ok(());
        };
        let change = key.map_or_else(
            || CacheChange::of_table(id),
            |key| CacheChange::Drop { key: key.as_bytes().to_vec() },
        );
        match cluster.settle(None, &[change]).await {
            true => Ok(()),
            false => Err(ApiError::unavailable(
                "The invalidation has not reached all cache nodes. Send it again.",
            )
            .into()),
        }
    }
}
