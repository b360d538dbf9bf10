//! Whether a name still means the table whose entries the caches hold.
//!
//! Access rules are found by name. If a table is deleted and made again, the rules of the new one must not open the entries of the
//! old one. So rules apply to a table only if the store has named its id after the rules arrived.

use std::sync::Arc;

use tokio::time::Instant;

use super::{Slot, Table, Tables};
use crate::cache::TableId;

impl Tables {
    /// Whether the store has named the known table of that name, when it was asked at `since` or later.
    pub(crate) fn is_confirmed(&self, name: &str, since: Instant) -> bool {
        self.names.read().get(name).is_some_and(|slot| slot.confirmed_table(since).is_some())
    }

    /// The table that has had that name at `since` or later. It asks the store if necessary, and forgets an earlier table.
    ///
    /// `None`: there is no such table, or the store does not say.
    pub(crate) async fn confirm(
        self: &Arc<Self>,
        name: &str,
        since: Instant,
    ) -> Option<Arc<Table>> {
        self.get(name, Instant::now()).await.ok()?;
        let slot = self.slot(name);
        // A refresh may hold the lock for as long as the store is away, and hits must not wait for it.
        if let Some(table) = slot.confirmed_table(since) {
            return Some(table);
        }
        let asking = slot.asking.lock().await;
        if let Some(table) = slot.confirmed_table(since) {
            return Some(table);
        }
        let described = self.describe_at_store(&slot, name).await;
        drop(asking);
        if described.as_ref().is_err_and(super::TableError::says_there_is_none) {
            self.forget(name);
        }
        self.get_with_id(name, described.ok()?.id).await
    }

    /// The table of that name, if it has that id. A known table with another id is forgotten first.
    pub(crate) async fn get_with_id(
        self: &Arc<Self>,
        name: &str,
        id: TableId,
    ) -> Option<Arc<Table>> {
        if self.id_of(name).is_some_and(|known| known != id) {
            self.forget(name);
        }
        self.get(name, Instant::now()).await.ok().filter(|table| table.handle.id() == id)
    }
}

impl Slot {
    fn confirmed_table(&self, since: Instant) -> Option<Arc<Table>> {
        let state = self.state.lock();
        let (id, asked) = state.confirmed?;
        state.current.clone().filter(|table| asked >= since && table.handle.id() == id)
    }
}
