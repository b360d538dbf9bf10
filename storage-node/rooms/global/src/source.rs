//! Answers the requests of other Regions. Any node can.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::backup_keys::plain_backups_of;
use stator_catalog::message::global::GlobalAsk;
use stator_catalog::rows::global::{GlobalRow, Span};
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_table::replicated::VersionedItem;
use stator_table::version::RegionId;
use tokio::time::Instant;

use super::plan::GlobalCommand;
use super::protocol::{Answer, Ask, ReplicaState, Reply, Request};
use super::upkeep::millis;
use super::{GlobalTables, scan, settings, soon};
use crate::adopt::has_admitted;
use crate::state::{receipt_for, sends_items_to, state_of};

/// How long a Region waits for the creator of a replica to confirm its request.
const CALL_BACK_TIMEOUT: Duration = Duration::from_secs(2);

impl GlobalTables {
    /// Returns the encoded answer to a request from the Region `caller`, which the transport must have authenticated.
    #[boxed]
    pub async fn answer_region(&self, caller: &str, request: &[u8]) -> Bytes {
        let mut answer = Answer {
            delegated: None,
            clock_millis: self.cluster.now_millis(),
            waited_millis: 0,
            receipt: None,
            reply: Reply::NotAdmitted,
            items: Vec::new(),
        };
        let replied = match serde_json::from_slice(request) {
            Ok(request) => {
                let reply = Box::pin(self.reply(caller, request, &mut answer));
                let replied = self.cluster.tasks.token().run_until_cancelled(reply).await;
                replied.unwrap_or_else(|| Err(ApiError::unavailable("the node is shutting down")))
            }
            Err(problem) => {
                Err(ApiError::validation(format!("the request cannot be read: {problem}")))
            }
        };
        let (reply, items) =
            replied.unwrap_or_else(|error| (Reply::Failed(error.to_string()), Vec::new()));
        Answer { reply, items, ..answer }.encode()
    }

    /// Serves a request, and returns the reply with its items. Writes the times of a long poll, and a receipt, into `answer`.
    async fn reply(
        &self,
        caller: &str,
        request: Request,
        answer: &mut Answer,
    ) -> Result<(Reply, Vec<VersionedItem>), ApiError> {
        let arrived = Instant::now();
        if let Ask::Create(state) = request.ask {
            let state = Box::new(ReplicaState { region: caller.to_owned(), ..*state });
            if self.is_withdrawn(&request.table, &state).await {
                return Err(ApiError::validation("the caller no longer wants this replica"));
            }
            self.submit(&GlobalCommand::CreateReplica { state }).await?;
            return Ok((Reply::Created, Vec::new()));
        }
        if let Ask::Changes { cursors, waits: true, .. } = &request.ask
            && let Ok(table) = self.permitted(caller, &request).await?
        {
            self.await_changes(&table, cursors).await;
            answer.clock_millis = self.cluster.now_millis();
            answer.waited_millis = millis(arrived.elapsed());
        }
        self.cluster.barrier(soon()).await?;
        let alone = |reply| Ok((reply, Vec::new()));
        match &request.ask {
            Ask::AutoScaling(_) | Ask::ScalingUpdate(_) => {
                return alone(Box::pin(self.reply_on_scaling(caller, &request)).await?);
            }
            Ask::Authority => return alone(self.reply_with_authority()),
            Ask::RefreshTrust => return alone(Box::pin(self.refresh_trust(caller)).await?),
            Ask::Preview { span, digest } => {
                return match self.shared_with(caller, &request.table) {
                    Ok(table)
                        if table.row.global().is_some_and(|global| global.life().sends_items()) =>
                    {
                        self.page_unless_equal(&table, span, *digest).await
                    }
                    Ok(_) => alone(Reply::NotAdmitted),
                    Err(reply) => alone(reply),
                };
            }
            Ask::State | Ask::Changes { wants_receipt: true, .. } => {
                let table = self.shared_with(caller, &request.table).ok();
                answer.receipt = table.and_then(|table| {
                    receipt_for(table.row.global()?, caller, request.incarnation)
                });
            }
            Ask::Create(_) | Ask::Heads | Ask::Changes { .. } | Ask::Compare { .. } => {}
        }
        let table = match self.permitted(caller, &request).await? {
            Ok(table) => table,
            Err(reply) => return Ok((reply, Vec::new())),
        };
        match request.ask {
            Ask::Changes { cursors, echoes, size_bytes_max, .. } => {
                let echo = echoes.then(|| RegionId::of(caller));
                self.changes(&table, cursors, echo, size_bytes_max.unwrap_or(usize::MAX)).await
            }
            // A partition may still make changes without a version.
            _ if !table.row.stream_and_indexes_are_settled() => {
                Ok((Reply::NotAdmitted, Vec::new()))
            }
            Ask::Heads => {
                Ok((Reply::Heads(self.heads(&table, GlobalAsk::Heads).await?), Vec::new()))
            }
            Ask::Compare { span, digest } => self.page_unless_equal(&table, &span, digest).await,
            _ => Err(ApiError::validation("the caller has this state already")),
        }
    }

    /// Whether `creator` now says that it has removed the replica that it asks for. Its request is
    /// then a late one, and would bring the table back.
    async fn is_withdrawn(&self, table: &str, creator: &ReplicaState) -> bool {
        let request = Request::first(table, None, Ask::State);
        let answer = self.call(&creator.region, &request, CALL_BACK_TIMEOUT).await;
        let own = self.cluster.region();
        match answer.map(|answer| answer.reply) {
            Ok(Reply::NoTable { .. } | Reply::NotShared) => true,
            Ok(Reply::State(now)) => {
                now.member(own).changed_millis != creator.member(own).changed_millis
            }
            Ok(_) | Err(_) => false,
        }
    }

    /// Returns the first page of `span`, or [`Reply::Equal`] if it covers the span and has the caller's `digest`.
    async fn page_unless_equal(
        &self,
        table: &Table,
        span: &Span,
        digest: u64,
    ) -> Result<(Reply, Vec<VersionedItem>), ApiError> {
        let page = self.scan(table, span).await?;
        if page.next == span.before && scan::digest(&page.items) == digest {
            return Ok((Reply::Equal, Vec::new()));
        }
        Ok((Reply::Items { next: page.next }, page.items))
    }

    /// Answers a request about auto scaling. These requests read no items, so the caller need not know the newest state.
    async fn reply_on_scaling(&self, caller: &str, request: &Request) -> Result<Reply, ApiError> {
        let table = match self.shared_with(caller, &request.table) {
            Ok(table) => table,
            Err(reply) => return Ok(reply),
        };
        let is_admitted =
            table.row.global().is_some_and(|row| sends_items_to(row, caller, request.incarnation));
        match request.ask {
            Ask::AutoScaling(step) if is_admitted => self.scale_for(caller, &table, step).await,
            Ask::ScalingUpdate(ticket) if is_admitted => self.redeem(ticket).await,
            _ => Ok(Reply::NotAdmitted),
        }
    }

    /// Returns the table `name` if it lists `caller` as a replica, and otherwise the reply that refuses. This is the only way from
    /// a request to a table.
    fn shared_with(&self, caller: &str, name: &str) -> Result<Arc<Table>, Reply> {
        let table = self.cluster.catalog.table(name);
        if table.as_ref().is_some_and(|table| table.row.extras.loading.is_some()) {
            return Err(Reply::NotAdmitted);
        }
        let table = table.filter(|table| table.is_active());
        let table = table.ok_or(Reply::NoTable { cluster_id: self.cluster_id() })?;
        let is_shared = table.row.global().is_some_and(|global| {
            global.cluster_id == self.cluster_id() && global.has_replica(caller)
        });
        if is_shared { Ok(table) } else { Err(Reply::NotShared) }
    }

    /// Returns the table if `caller` may read its items: the caller knows the current state, and is admitted. The inner error is
    /// the reply to any other caller.
    async fn permitted(
        &self,
        caller: &str,
        request: &Request,
    ) -> Result<Result<Arc<Table>, Reply>, ApiError> {
        let table = match self.shared_with(caller, &request.table) {
            Ok(table) => table,
            Err(reply) => return Ok(Err(reply)),
        };
        let Some(global) = table.row.global() else { return Ok(Err(Reply::NotShared)) };
        let state = self.state_for(&table, global, caller, request.incarnation).await?;
        if state.digest != request.state_digest {
            return Ok(Err(Reply::State(Box::new(state))));
        }
        Ok(if sends_items_to(global, caller, request.incarnation) {
            Ok(table)
        } else {
            Err(Reply::NotAdmitted)
        })
    }

    /// Returns the state of this replica for the Region `reader`, whose replica has `incarnation`.
    pub(super) async fn state_for(
        &self,
        table: &Table,
        global: &GlobalRow,
        reader: &str,
        incarnation: u64,
    ) -> Result<ReplicaState, ApiError> {
        let catalog = self.cluster.catalog.current();
        let key = catalog.keys.get(&table.storage_id());
        let state = ReplicaState {
            has_items: global.has_items
                || (!has_admitted(global, reader, incarnation) && self.has_items(table).await?),
            definition: settings::definition(table),
            ttl_attribute: settings::ttl_attribute(&table.row),
            is_protected: table.row.deletion_protection,
            is_encrypted: key.is_some() && plain_backups_of(&catalog, &table.row).is_none(),
            has_customer_key: key.is_some_and(|key| key.wrapped.customer_arn().is_some()),
            ..state_of(global, reader, incarnation)
        };
        Ok(state.with_digest())
    }
}
