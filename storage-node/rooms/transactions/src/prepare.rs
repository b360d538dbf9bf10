//! How the coordinator asks for the locks of an attempt (ADR 0069).
//!
//! It asks the *contended* groups first: one at a time, in the order of their ids, and each may wait for other transactions' locks. Then it
//! asks all other groups at once, and none of these waits. So an attempt waits in a group only while all its locks are in lower groups,
//! and waits cannot form a cycle.

use std::time::Duration;

use futures::future::join_all;
use stator_catalog::message::transactions::{
    ActionMessage, Attempt, PrepareMessage, Prepared, RunMessage,
};
use stator_core::routing::{RouteError, millis_until};
use stator_group::faults::{self, Fault};
use stator_group::locks::WAIT_MAX;
use stator_items::write_message::key_of_message;
use stator_model::error::{CancellationCode, CancellationReason};
use stator_replication::GroupId;
use stator_table::keys::item_key;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

use super::Transactions;
use super::gather::ByGroup;

/// How long an attempt may spend on contended groups. That leaves the other groups 1.5 s of the time for all locks.
pub(super) const WAITS_MAX: Duration = Duration::from_secs(2);
/// An attempt that has spent longer on contended groups is not repeated. The waits of both would reach the request's deadline.
const REPEATED_WITHIN: Duration = Duration::from_millis(500);

/// The answers of the groups that an attempt has asked. Only these groups can have its locks.
#[derive(Default)]
pub(super) struct Preparation {
    pub(super) asked: ByGroup,
    /// In the order of `asked`.
    pub(super) answers: Vec<Result<Prepared, RouteError>>,
    /// The attempt has failed only because of locks that it was not allowed to wait for. The next attempt will wait for them.
    pub(super) should_wait: bool,
}

impl Transactions {
    /// Asks the participants to lock their items.
    ///
    /// If an action fails, it still asks the remaining groups, because clients need the reason of each action. These groups do not wait.
    /// It stops early only after an error, which refuses the whole request.
    pub(super) async fn prepare_everywhere(
        &self,
        message: &RunMessage,
        attempt: Attempt,
        groups: &ByGroup,
        deadline: Instant,
    ) -> Preparation {
        let is_contended = |group: &GroupId| {
            groups.len() == 1 || actions_in(message, groups, *group).any(|it| self.is_contended(it))
        };
        let (mut contended, others): (Vec<GroupId>, Vec<GroupId>) =
            groups.keys().copied().partition(is_contended);
        if faults::has(Fault::LocksInAnyOrder) && attempt.record.is_multiple_of(2) {
            contended.reverse();
        }
        let began = Instant::now();
        let (mut contended, waits_end) = (contended.into_iter(), began + WAITS_MAX);
        let mut answers = Vec::with_capacity(groups.len());
        let mut has_locks = true;
        while has_locks
            && Instant::now() < waits_end
            && let Some(group) = contended.next()
        {
            let wait_millis = millis_until(waits_end.min(Instant::now() + WAIT_MAX));
            let answer =
                self.prepare_in(message, attempt, groups, (group, wait_millis), deadline).await;
            has_locks = matches!(answer.1, Ok(Prepared::Locked { .. }));
            answers.push(answer);
        }
        let mut preparation = Preparation::default();
        if answers.iter().all(|(_, answer)| answer.is_ok()) {
            let may_repeat = has_locks && began.elapsed() < REPEATED_WITHIN;
            let mut asked = Vec::with_capacity(groups.len());
            for group in contended.chain(others) {
                asked.push(self.prepare_in(message, attempt, groups, (group, 0), deadline));
            }
            let rest = join_all(asked).await;
            preparation.should_wait = self.note_conflicts(message, groups, &rest) && may_repeat;
            answers.extend(rest);
        }
        if preparation.should_wait {
            // The next attempt waits in every group, so that it is the last.
            for places in groups.values() {
                if let Some(action) = places.first().and_then(|at| message.actions.get(*at)) {
                    self.note_contended(action);
                }
            }
        }
        answers.sort_unstable_by_key(|(group, _)| *group);
        for (group, answer) in answers {
            preparation.asked.insert(group, groups.get(&group).cloned().unwrap_or_default());
            preparation.answers.push(answer);
        }
        preparation
    }

    /// Asks one group, which may wait `wait_millis` for other transactions' locks.
    async fn prepare_in(
        &self,
        message: &RunMessage,
        attempt: Attempt,
        groups: &ByGroup,
        (group, wait_millis): (GroupId, u32),
        deadline: Instant,
    ) -> (GroupId, Result<Prepared, RouteError>) {
        let mut actions: Vec<_> = actions_in(message, groups, group).cloned().collect();
        actions.iter_mut().for_each(|action| action.set_wait_millis(wait_millis));
        let coordinator = message.coordinator;
        let prepare = PrepareMessage { group, attempt, coordinator, actions, deadline_millis: 0 };
        (group, self.cluster.route(&prepare, deadline).await)
    }

    /// Notes the items on which `answers` report a conflict. Returns whether there is one, and no other failure.
    fn note_conflicts(
        &self,
        message: &RunMessage,
        groups: &ByGroup,
        answers: &[(GroupId, Result<Prepared, RouteError>)],
    ) -> bool {
        let (mut has_conflict, mut has_other_failure) = (false, false);
        for (group, answer) in answers {
            let Ok(Prepared::Failed(reasons)) = answer else {
                has_other_failure |= answer.is_err();
                continue;
            };
            for (action, reason) in actions_in(message, groups, *group).zip(reasons) {
                match CancellationReason::from(reason.clone()).code {
                    CancellationCode::None => {}
                    CancellationCode::TransactionConflict => {
                        self.note_contended(action);
                        has_conflict = true;
                    }
                    _ => has_other_failure = true,
                }
            }
        }
        has_conflict && !has_other_failure
    }

    fn note_contended(&self, action: &ActionMessage) {
        let partition = action.write.route.partition_id;
        self.contention.note(partition, self.key_hash(action), Instant::now());
    }

    fn is_contended(&self, action: &ActionMessage) -> bool {
        let partition = action.write.route.partition_id;
        self.contention.has(partition, || self.key_hash(action), Instant::now())
    }

    /// Returns the hash of the action's key. While this node lacks the table, all its keys have the hash 0.
    fn key_hash(&self, ActionMessage { write, .. }: &ActionMessage) -> u64 {
        let table = self.cluster.catalog.table(&write.table);
        let key = table.and_then(|table| key_of_message(&table, write));
        key.map_or(0, |key| xxh3_64(&item_key(write.route.storage_id, &key)))
    }
}

fn actions_in<'a>(
    message: &'a RunMessage,
    groups: &'a ByGroup,
    group: GroupId,
) -> impl Iterator<Item = &'a ActionMessage> {
    groups.get(&group).into_iter().flatten().filter_map(|place| message.actions.get(*place))
}
