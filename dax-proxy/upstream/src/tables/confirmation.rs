//! Confirms that a name still refers to the table whose entries the caches hold.
//!
//! Access rules are looked up by name. If a table is recreated, the new table's rules must not grant access to the old table's
//! entries. So rules apply to a table only if they name its id. Release 0.5 names none, so the upstream must then
//! return the id after the rules arrived.

use std::sync::Arc;

use stator_dax_cache::TableId;
use tokio::time::Instant;

use super::{Slot, Table, Tables};

impl Tables {
    /// Returns the table that had `name` at `since` or later. `ruled` is its id in the rules that arrived then.
    /// Asks the upstream if necessary, and forgets an earlier table of that name.
    ///
    /// `None`: there is no such table, or the upstream does not answer.
    pub async fn confirm(
        self: &Arc<Self>,
        name: &str,
        since: Instant,
        ruled: Option<TableId>,
    ) -> Option<Arc<Table>> {
        let table = self.get(name, Instant::now()).await.ok()?;
        if ruled == Some(table.handle.id()) {
            return Some(table);
        }
        drop(table);
        let slot = self.slot(name);
        // Check before locking: a refresh may hold the lock throughout an outage of the upstream, and hits must not wait for it.
        if let Some(table) = slot.confirmed_table(since) {
            return Some(table);
        }
        let asking = slot.asking.lock().await;
        if let Some(table) = slot.confirmed_table(since) {
            return Some(table);
        }
        let described = self.describe_at_upstream(&slot, name).await;
        drop(asking);
        if described.as_ref().is_err_and(super::TableError::says_there_is_none) {
            self.forget(name);
        }
        self.get_with_id(name, described.ok()?.id).await
    }

    /// Returns the table `name` if it has that `id`. A cached table with another id is forgotten first.
    pub async fn get_with_id(self: &Arc<Self>, name: &str, id: TableId) -> Option<Arc<Table>> {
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
        state
            .current
            .clone()
            .filter(|table| asked >= since && table.is_current() && table.handle.id() == id)
    }
}
