//! Whether the caches may serve a sender: see [`crate::access`].

use std::sync::Arc;

use stator_dax_cache::TableId;
use stator_dax_codec::read::{Few, ReadRequest};
use stator_dax_codec::wire::Members;
use stator_dax_upstream::answer::Refusal;
use stator_dax_upstream::{Sender, Table};
use stator_model::{ApiError, ErrorCode, Operation};
use stator_policy::KeyKind;
use tokio::time::Instant;

use super::{Call, Proxy, handling};
use crate::access::{Access, Clearances, Decider, Grant, View};
use crate::sidecar::Read;

impl Proxy {
    /// Every read asks this or [`Self::admit_at_once`] before it looks into a cache or joins a fill. After `false`, it is passed on.
    pub(super) async fn admits(&self, call: &Call, request: &ReadRequest<'_>) -> bool {
        self.exempts(&call.sender, &request.table_names())
            || Box::pin(self.authorizes(call, request)).await
    }

    /// As [`Self::admits`], by earlier decisions. Returns the tables of the request. It never waits, so `None` is not final.
    pub(super) fn admit_at_once(
        &self,
        sender: &Sender,
        clearances: &mut Clearances,
        request: &ReadRequest<'_>,
        now: Instant,
    ) -> Option<Few<Arc<Table>>> {
        let (operation, names, index) = (request.operation, request.table_names(), request.index());
        let requester = match (sender, self.mode.feed_reader()) {
            (Sender::Client(requester), _) => requester,
            (Sender::Pod { key, .. }, Some(feed)) => {
                let read = Read { key, operation, tables: &names, index };
                let tables = self.known_tables(&names, now)?;
                return (feed.permits.exempt(key)
                    || feed.permits.cover_tables(&read, &self.tables))
                .then_some(tables);
            }
            (Sender::Pod { .. }, None) => return None,
            (Sender::Itself, _) => return self.known_tables(&names, now),
        };
        let mut admit = |name: &str| {
            if let Some(table) = clearances.table(operation, name, index) {
                return (!self.policies.has_expired(requester)).then_some(table);
            }
            let table = self.tables.known(name, now)?;
            let access = Access { operation, table: name, table_id: table.handle.id(), index };
            let grant = match self.policies.exempt(requester, &[name]) {
                true => Grant::Always,
                false => self.policies.grants(requester, access, request, &table.key_schema)?,
            };
            if grant == Grant::Always {
                clearances.remember(operation, name, index, &table);
            }
            Some(table)
        };
        names.iter().map(|name| admit(name)).collect()
    }

    fn known_tables(&self, names: &[&str], now: Instant) -> Option<Few<Arc<Table>>> {
        names.iter().map(|name| self.tables.known(name, now)).collect()
    }

    pub(super) fn exempts(&self, sender: &Sender, tables: &[&str]) -> bool {
        match sender {
            Sender::Client(requester) => self.policies.exempt(requester, tables),
            Sender::Pod { key, .. } => {
                self.mode.feed_reader().is_some_and(|feed| feed.permits.exempt(key))
            }
            Sender::Itself => true,
        }
    }

    /// Whether the upstream decides an UpdateItem the same way with other `ReturnValues`.
    pub(super) async fn may_ask_for_image(&self, sender: &Sender, table: &str) -> bool {
        if self.exempts(sender, &[table]) {
            return true;
        }
        Box::pin(self.wait_for_rules(&[table])).await;
        self.exempts(sender, &[table])
            || self
                .decider(sender)
                .is_some_and(|decider| !decider.may_depend_on(table, &[KeyKind::ReturnValues]))
    }

    /// A sidecar checks nothing, because it gets only the schemas that its pod may know.
    pub(crate) async fn authorize_schema(
        &self,
        sender: &Sender,
        operation: Operation,
        table: &str,
    ) -> Result<(), Refusal> {
        if !self.is_tenant(sender) {
            return Ok(());
        }
        Box::pin(self.wait_for_rules(&[table])).await;
        let decision = self
            .decider(sender)
            .ok_or_else(no_rights)
            .and_then(|decider| decider.check_schema(operation, table).map(|()| decider.view));
        let view = decision
            .map_err(|refusal| self.auditor.refuse(sender, operation.as_str(), &refusal))?;
        // If this node knows no such table, the request goes on, and the caller gets the upstream's own answer.
        let confirmed = Box::pin(self.confirm_table(&view, table)).await;
        if confirmed.is_none() && self.tables.id_of(table).is_some() {
            return Err(unconfirmed().into());
        }
        Ok(())
    }

    /// Returns the table `name`, if it is the one to which the rules of `view` belong.
    pub(crate) async fn confirm_table(&self, view: &View, name: &str) -> Option<Arc<Table>> {
        self.tables.confirm(name, view.received, view.table_id(name)).await
    }

    /// Returns the ids of the tables `names`: see [`Self::confirm_table`].
    ///
    /// # Errors
    /// A table does not exist, or the upstream does not confirm its id.
    pub(crate) async fn confirm_tables(
        &self,
        view: &View,
        names: &[&str],
    ) -> Result<Vec<TableId>, ApiError> {
        let mut ids = Vec::new();
        for name in names {
            let table = self.confirm_table(view, name).await;
            ids.push(table.ok_or_else(unconfirmed)?.handle.id());
        }
        Ok(ids)
    }

    /// Calls about attribute lists name no table, so a right to any table is enough.
    pub(crate) async fn authorize_lists(&self, sender: &Sender, name: &str) -> Result<(), Refusal> {
        if !self.is_tenant(sender) {
            return Ok(());
        }
        if let Some(decider) = self.decider(sender) {
            for table in decider.table_names() {
                if decider.check_schema(Operation::GetItem, table).is_ok() {
                    return Ok(());
                }
                tokio::task::consume_budget().await;
            }
        }
        Err(self.auditor.refuse(sender, name, &no_rights()))
    }

    /// The answer to an operation that the cache never passes on.
    pub(super) fn refuse(&self, call: &Call) -> Refusal {
        let denial = || {
            let members = Members::parse(&call.body).ok()?;
            let table = members.text("TableName").ok()??;
            self.decider(&call.sender)?.check_bulk_put(&table).err()
        };
        match denial() {
            Some(denial) => self.auditor.refuse(&call.sender, call.operation.as_str(), &denial),
            None => handling::refusal(call.operation).into(),
        }
    }

    pub(crate) fn decider(&self, sender: &Sender) -> Option<Decider> {
        match sender {
            Sender::Client(requester) => self.policies.decider(requester),
            Sender::Pod { .. } | Sender::Itself => None,
        }
    }

    fn is_tenant(&self, sender: &Sender) -> bool {
        !self.mode.is_sidecar() && sender.has_issued_key()
    }

    async fn authorizes(&self, call: &Call, request: &ReadRequest<'_>) -> bool {
        let (tables, index) = (&request.table_names(), request.index());
        let Call { sender, operation, body, .. } = call;
        if let (Sender::Pod { key, .. }, Some(feed)) = (sender, self.mode.feed_reader()) {
            let read = Read { key, operation: *operation, tables, index };
            return feed.may_hit(Instant::now())
                && feed.permits.cover(&read, body, sender, &self.upstream, &self.tables).await;
        }
        self.wait_for_rules(tables).await;
        if self.exempts(sender, tables) {
            return true;
        }
        let decider = self.decider(sender).filter(|decider| decider.allows_read(*operation, body));
        let (Some(decider), Sender::Client(requester)) = (decider, sender) else { return false };
        let Ok(ids) = self.confirm_tables(&decider.view, tables).await else { return false };
        for (table, table_id) in tables.iter().zip(ids) {
            decider.remember(
                requester,
                Access { operation: *operation, table, table_id, index },
                request,
            );
        }
        true
    }

    /// The snapshot may lack a table that was created a moment ago.
    async fn wait_for_rules(&self, tables: &[&str]) {
        let Some(view) = self.policies.view() else {
            return self.policies.catch_up(|_| true).await;
        };
        let missing = tables.iter().find(|name| view.table(name).is_none());
        if let Some(name) = missing
            && self.tables.get(name, Instant::now()).await.is_ok()
        {
            self.policies.catch_up(|view| view.table(name).is_some()).await;
        }
    }
}

fn unconfirmed() -> ApiError {
    ApiError::unavailable("The cache cannot find out which table has that name.")
}

fn no_rights() -> ApiError {
    ApiError::new(
        ErrorCode::AccessDeniedException,
        "The caller is not authorized to use any table.",
    )
}
