//! Which group coordinates a token, and how tokens pass to other groups (ADR 0099).
//!
//! From format level 5 on, the catalog lists the coordinators, and the list follows the groups that hold data. A change of the list
//! takes these steps:
//!
//! 1. The catalog gets the new list, under the next *generation*, and keeps the former one.
//! 2. Before a new coordinator runs a transaction, it *recalls* the token from the former one. That group logs a *fence* with the
//!    generation, and answers with the token's record if it has one.
//! 3. A group with a fence runs a transaction only by a catalog of at least that generation.
//! 4. The leader of the meta group fences all former coordinators. When their last record has expired, it drops the former list.
//!
//! Invariant: of all transactions with one token, at most one commits within [`TOKEN_KEPT_FOR`].

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use stator_catalog::CatalogState;
use stator_catalog::message::Refusal;
use stator_catalog::message::transactions::{
    Attempt, RecallMessage, Recalled, RecalledCall, RunMessage,
};
use stator_catalog::rows::{COORDINATORS_KEY, CoordinatorsRow, Row as _};
use stator_core::change::Change;
use stator_core::options::Spread;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_engine::Keyspace;
use stator_formats::FormatLevel;
use stator_group::changes::Changes;
use stator_group::faults::{self, Fault};
use stator_group::leader::{Entry, Leader, LogTarget, Unconfirmed};
use stator_group::outcome::{RECALLED, refused_before};
use stator_group::transaction_rows::{RecordRow, decode, fence_key, fence_write, record_key};
use stator_kit::task::boxed;
use stator_replication::GroupId;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

use super::running::Entered;
use super::{TOKEN_KEPT_FOR, Transactions};

/// How long after its fence a group may still commit a transaction that began before it. That takes seconds.
const LAST_COMMIT_WITHIN: Duration = Duration::from_secs(60);

/// The coordinators of one token, by one version of the catalog.
pub(super) struct Coordination {
    generation: u64,
    pub(super) group: GroupId,
    /// Another group that may still have the token's record.
    former: Option<GroupId>,
}

impl Transactions {
    /// Returns the coordinators of a token. They do not depend on its items, so a repeated request finds the first one.
    pub(super) fn coordination(&self, record: u128) -> Coordination {
        let state = self.cluster.catalog.current();
        let Some(row) = &state.coordinators else {
            return Coordination {
                generation: 0,
                group: chosen(self.founding_groups(), record),
                former: None,
            };
        };
        let group = chosen(row.groups.iter().copied(), record);
        let former = (!row.former.is_empty()).then(|| chosen(row.former.iter().copied(), record));
        Coordination { generation: row.generation, group, former: former.filter(|it| *it != group) }
    }

    fn founding_groups(&self) -> impl Iterator<Item = GroupId> {
        (0..).map(GroupId).take(self.cluster.identity.founding.groups.len()).skip(1)
    }

    /// Makes sure that the message's group coordinates its token (steps 2 and 3). Returns the
    /// record that the former coordinator has of it. The caller has registered the attempt.
    ///
    /// # Errors
    /// [`Refusal::StaleRoute`] if another group coordinates it.
    pub(super) async fn take_token(
        &self,
        message: &RunMessage,
        deadline: Instant,
    ) -> Result<Option<RecordRow>, Refusal> {
        let (group, fence) = (message.coordinator, self.fence_of(message.coordinator)?);
        let mut coordination = self.coordination(message.record);
        if coordination.generation < fence || coordination.group != group {
            self.cluster.catch_up(deadline).await?;
            coordination = self.coordination(message.record);
        }
        if coordination.group != group && !faults::has(Fault::FenceIgnored) {
            return Err(Refusal::StaleRoute);
        }
        let is_asked = |former: &GroupId| {
            *former != group
                && !self.cluster.catalog.current().has_ended(*former)
                && !faults::has(Fault::TokensNotRecalled)
        };
        let Some(former) = coordination.former.filter(is_asked) else { return Ok(None) };
        let RunMessage { record, fingerprint, .. } = *message;
        let call = Some(RecalledCall { record, fingerprint, call_id: message.call_id() });
        let recall = RecallMessage {
            group: former,
            generation: coordination.generation,
            call,
            deadline_millis: 0,
        };
        match Box::pin(self.cluster.route(&recall, deadline)).await? {
            Recalled::Nothing => Ok(None),
            Recalled::Record(row) => Ok(Some(decode(&row)?)),
            Recalled::Answered => Err(Refusal::api(&refused_before())),
        }
    }

    fn fence_of(&self, group: GroupId) -> Result<u64, Refusal> {
        let value = self.cluster.engine.get(Keyspace::System, &fence_key(group))?;
        Ok(value.map(|value| decode(&value)).transpose()?.unwrap_or(0))
    }

    /// Logs the fence and looks for a token, as the leader of a former coordinator.
    #[boxed]
    pub(super) async fn recall_as_leader(
        &self,
        message: RecallMessage,
        deadline: Instant,
    ) -> Result<Recalled, Refusal> {
        let leader = self.cluster.local_group(message.group)?.lead()?;
        let mut changes = Changes::default();
        if self.fence_of(message.group)? < message.generation {
            changes.add_row(fence_write(message.group, message.generation));
        }
        match message.call {
            Some(call) => self.recall_call(&leader, call, changes, deadline).await,
            None => leader
                .log_own(LogTarget::GROUP, changes, deadline)
                .await
                .map(|()| Recalled::Nothing),
        }
    }

    /// Logs `fence` under the id of the call, so that this group can make no answer to it final any more.
    async fn recall_call(
        &self,
        leader: &Leader,
        RecalledCall { record, fingerprint, call_id }: RecalledCall,
        fence: Changes,
        deadline: Instant,
    ) -> Result<Recalled, Refusal> {
        let replica = &leader.local.replica;
        let attempt = Attempt { record, term: leader.term(), number: replica.next_hlc().0 };
        // An attempt that began before the fence ends first. Every later one sees the fence.
        let entered =
            self.running.enter(replica.id(), attempt, self.cluster.request_id(), fingerprint);
        let Entered::First(registration) = entered else { return Err(Refusal::NotExecuted) };
        let outcome: Bytes = match leader.repeated(call_id)? {
            Some(first) => leader.confirm(Unconfirmed::new(first), deadline).await?,
            None => {
                let grant = self.cluster.grant_space_for_requests(replica.id())?;
                let entry = Entry::new_write(grant, LogTarget::GROUP, fence);
                let entry = Entry { request_id: Some(call_id), ..entry };
                leader.log(entry, Unconfirmed::new(RECALLED), registration, deadline).await?
            }
        };
        Ok(match self.cluster.engine.get(Keyspace::System, &record_key(replica.id(), record))? {
            Some(row) => Recalled::Record(row),
            None if outcome == RECALLED => Recalled::Nothing,
            None => Recalled::Answered,
        })
    }

    /// Takes the next step of a change of the list, if one is due. The caller leads the meta group.
    pub(super) async fn maintain_coordinators(&self) {
        let state = self.cluster.catalog.current();
        if state.formats.level < FormatLevel::COORDINATORS {
            return;
        }
        if let Err(refusal) = self.change_coordinators(&state).await {
            tracing::debug!(?refusal, "cannot change the coordinators of tokens; will retry");
        }
    }

    async fn change_coordinators(&self, state: &CatalogState) -> Result<(), Refusal> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let founding =
            || CoordinatorsRow { groups: self.founding_groups().collect(), ..Default::default() };
        let row = state.coordinators.as_deref().cloned().unwrap_or_else(founding);
        let next = if row.former.is_empty() {
            let groups = wanted(state, self.spread, &row.groups);
            if groups == row.groups {
                return Ok(());
            }
            CoordinatorsRow { generation: row.generation + 1, groups, former: row.groups }
        } else if self.fenced_at(&row, deadline).await?.elapsed()
            >= TOKEN_KEPT_FOR + LAST_COMMIT_WITHIN
        {
            CoordinatorsRow { former: Vec::new(), ..row }
        } else {
            return Ok(());
        };
        let plan = |newest: &CatalogState, _: &mut _| {
            let is_current =
                newest.coordinators == state.coordinators && newest.ending == state.ending;
            let rows = vec![(Bytes::from_static(COORDINATORS_KEY), Some(next.encode()))];
            Ok(if is_current { Change::of_rows(rows, Vec::new()) } else { Change::default() })
        };
        self.cluster.change_catalog(self.cluster.request_id(), deadline, plan).await.map(drop)
    }

    /// Fences the former coordinators of `row`, unless this node has done that. Returns when it did.
    async fn fenced_at(
        &self,
        row: &CoordinatorsRow,
        deadline: Instant,
    ) -> Result<Instant, Refusal> {
        let generation = row.generation;
        if let Some((_, at)) = self.fenced.lock().filter(|(fenced, _)| *fenced == generation) {
            return Ok(at);
        }
        let fence = async |group: &GroupId| {
            let message =
                RecallMessage { group: *group, generation, call: None, deadline_millis: 0 };
            self.cluster.route(&message, deadline).await
        };
        try_join_all(row.former.iter().map(fence)).await?;
        Ok(self.fenced.lock().insert((generation, Instant::now())).1)
    }
}

/// Returns the one of `groups` that coordinates `record`. Each hashes the record with its own id, and the greatest hash wins.
/// So a change of the list moves only the tokens that it must.
fn chosen(groups: impl Iterator<Item = GroupId>, record: u128) -> GroupId {
    let hash = |group: &GroupId| {
        let mut bytes = [0; 20];
        let (of_record, of_group) = bytes.split_at_mut(16);
        of_record.copy_from_slice(&record.to_be_bytes());
        of_group.copy_from_slice(&group.0.to_be_bytes());
        xxh3_64(&bytes)
    };
    groups.max_by_key(hash).expect("a cluster has a data group")
}

/// Returns the groups that should coordinate: those with partitions, because a transaction is one command only in the group of
/// its items. Without any, the `present` ones stay.
fn wanted(state: &CatalogState, spread: Spread, present: &[GroupId]) -> Vec<GroupId> {
    let partitions = state.tables.values().flat_map(|table| &table.row.partitions);
    let used = BTreeSet::from_iter(partitions.map(|row| row.group_id));
    let among = |is_wanted: &dyn Fn(&GroupId) -> bool| {
        Some(Vec::from_iter(state.receiving_groups().filter(is_wanted))).filter(|it| !it.is_empty())
    };
    among(&|group| spread == Spread::Evenly || used.contains(group))
        .or_else(|| among(&|group| present.contains(group)))
        .unwrap_or_else(|| vec![GroupId(1)])
}
