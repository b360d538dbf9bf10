//! Running a transaction, as the leader of the group that coordinates it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_catalog::message::Refusal;
use stator_catalog::message::transactions::{
    Attempt, Charge, FinishMessage, Outcome, OutcomeMessage, RunMessage, TransactWritten,
};
use stator_engine::Keyspace;
use stator_group::changes::Changes;
use stator_group::leader::{Entry, Leader, LogTarget, Unconfirmed};
use stator_group::outcome::Decision;
use stator_group::transaction_rows::{RecordRow, commit_hlc, decode, record_key, record_writes};
use stator_kit::trace::Trace;
use stator_model::error::ApiError;
use stator_replication::GroupId;
use stator_types::Hlc;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::gather::{ByGroup, by_group, gather};
use super::prepare::Preparation;
use super::running::{Entered, Ran, Registration};
use super::{TOKEN_KEPT_FOR, Transactions};

/// How long all participants together may take to lock: an election and a little more. Meanwhile other writes of the items
/// are refused with a conflict.
const PREPARE_WITHIN: Duration = Duration::from_millis(3_500);
/// How long the decision may take to reach the log.
const DECIDE_WITHIN: Duration = Duration::from_millis(1_500);
/// How long the coordinator asks participants to carry out the decision. Later they ask for it themselves.
const FINISH_WITHIN: Duration = Duration::from_secs(5);
/// How long an abort waits for participants before the client is answered.
const ABORT_WITHIN: Duration = Duration::from_secs(1);
/// An answer gets so much time to reach the router.
const ANSWER_BEFORE: Duration = Duration::from_millis(200);

impl Transactions {
    /// Runs a transaction, or waits for the attempt that runs already for the same request.
    pub(super) async fn run_as_coordinator(
        &self,
        message: Arc<RunMessage>,
        deadline: Instant,
    ) -> Ran {
        let local = self.cluster.local_group(message.coordinator)?;
        let entered = loop {
            let attempt = Attempt {
                record: message.record,
                term: local.lead()?.term(),
                number: local.replica.next_hlc().0,
            };
            let RunMessage { coordinator, request_id, fingerprint, .. } = *message;
            match self.running.enter(coordinator, attempt, request_id, fingerprint) {
                // An SDK repeats a request whose node has died. Told at once that it is in progress, the SDK would use up its
                // attempts before the election is over that the transaction waits for.
                Entered::Other { same_parameters: true }
                    if Instant::now() + ANSWER_BEFORE < deadline =>
                {
                    sleep(ANSWER_BEFORE / 8).await;
                }
                entered => break entered,
            }
        };
        let result = match entered {
            Entered::First(registration) => {
                let result = registration.result();
                self.spawn_drive(message, registration)?;
                result
            }
            Entered::Same(result) => result,
            Entered::Other { same_parameters: true } => {
                return Err(Refusal::api(&ApiError::transaction_in_progress()));
            }
            Entered::Other { same_parameters: false } => {
                return Err(Refusal::api(&ApiError::idempotent_parameter_mismatch()));
            }
            Entered::Full => return Err(Refusal::NotExecuted),
        };
        wait(result, deadline).await
    }

    /// Runs the attempt in a task of its own, so that it ends even if the client leaves.
    fn spawn_drive(
        &self,
        message: Arc<RunMessage>,
        registration: Arc<Registration>,
    ) -> Result<(), Refusal> {
        let transactions = self.this.upgrade().ok_or(Refusal::NotExecuted)?;
        let drive = async move {
            let ran = Box::pin(transactions.drive(&message, &registration)).await;
            registration.publish(ran);
        };
        self.cluster.tasks.spawn("transaction", Trace::current().scope(drive));
        Ok(())
    }

    /// Runs one attempt: locks the items, logs the decision, and has the participants carry it out.
    async fn drive(&self, message: &Arc<RunMessage>, registration: &Arc<Registration>) -> Ran {
        let attempt = registration.attempt;
        let local = self.cluster.local_group(message.coordinator)?;
        let leader = local.lead_in(attempt.term)?;
        let own = self.record(message.coordinator, message.record)?;
        let mut earlier = self.finished(own).await?;
        if earlier.is_none() && message.has_token() {
            let recalled = self.take_token(message, Instant::now() + PREPARE_WITHIN).await?;
            earlier = self.finished(recalled).await?;
        }
        if let Some(record) = earlier {
            return replay(message, record);
        }
        let groups = by_group(&message.actions);
        // A group does not end while it coordinates tokens.
        if !groups.contains_key(&message.coordinator) && !message.has_token() {
            self.check_not_vacated(message.coordinator).await?;
        }
        if groups.len() == 1 && groups.contains_key(&message.coordinator) {
            let alone =
                self.drive_alone(&local, message, registration, Instant::now() + PREPARE_WITHIN);
            if let Some(ran) = Box::pin(alone).await? {
                return Ok(ran);
            }
        }
        let Preparation { asked, answers, should_wait } = self
            .prepare_everywhere(message, attempt, &groups, Instant::now() + PREPARE_WITHIN)
            .await;
        let (locked, charges) = match gather(message.actions.len(), &asked, answers) {
            Ok(locked) => locked,
            Err(refusal) => {
                self.abort(attempt, &asked).await;
                if should_wait {
                    // The router repeats the request at once, and that begins another attempt.
                    return Err(Refusal::NotExecuted);
                }
                let refusal = self.name_missing_key(message, refusal);
                // A newer leader may have committed an earlier attempt of the same request.
                let deadline = Instant::now() + PREPARE_WITHIN;
                return Err(leader.confirm(Unconfirmed::new(refusal), deadline).await?);
            }
        };
        assert_eq!(asked.len(), groups.len(), "a transaction commits only with all its locks");
        let hlc = commit_hlc(locked.into_iter(), local.replica.next_hlc());
        let record =
            self.record_row(message, attempt, hlc, groups.keys().copied().collect(), charges);
        match log_record(message, &leader, registration, &record).await {
            Ok(()) => {}
            // Whoever asks next sees whether it was decided.
            Err(Refusal::Unknown) => return Err(Refusal::Unknown),
            Err(refusal) => {
                self.abort(attempt, &groups).await;
                return Err(match refusal {
                    Refusal::Api { .. } => refusal,
                    _ => Refusal::NotExecuted,
                });
            }
        }
        self.finish_everywhere(&record, Instant::now() + FINISH_WITHIN).await?;
        Ok(TransactWritten { replayed: false, charges: record.charges })
    }

    /// Has all participants carry out an earlier transaction, and returns its record unless that has expired.
    ///
    /// An expired one is finished, too: none of its locks may be left when its record is replaced.
    async fn finished(&self, record: Option<RecordRow>) -> Result<Option<RecordRow>, Refusal> {
        let Some(record) = record else { return Ok(None) };
        Box::pin(self.finish_everywhere(&record, Instant::now() + FINISH_WITHIN)).await?;
        Ok(Some(record).filter(|record| record.expires_millis > self.cluster.now_millis()))
    }

    /// Refuses to begin a transaction in a vacated group, which ends once it runs none
    /// (`storage-node/rooms/membership/src/ending.rs`).
    /// A transaction with an item in the group itself needs no check: it cannot lock that item.
    async fn check_not_vacated(&self, group: GroupId) -> Result<(), Refusal> {
        if (group.0 as usize) < self.cluster.identity.founding.groups.len() {
            return Ok(());
        }
        self.cluster.catch_up(Instant::now() + DECIDE_WITHIN).await?;
        match self.cluster.catalog.current().is_vacated(group) {
            true => Err(Refusal::StaleRoute),
            false => Ok(()),
        }
    }

    pub(super) fn record_row(
        &self,
        message: &RunMessage,
        attempt: Attempt,
        hlc: Hlc,
        participants: Vec<GroupId>,
        charges: Vec<Charge>,
    ) -> RecordRow {
        let kept_for = u64::try_from(TOKEN_KEPT_FOR.as_millis()).unwrap_or(u64::MAX);
        RecordRow {
            attempt,
            request_id: message.request_id,
            fingerprint: message.fingerprint,
            hlc: hlc.0,
            participants,
            charges,
            expires_millis: self.cluster.now_millis().max(hlc.millis()).saturating_add(kept_for),
        }
    }

    /// Returns the error of an inaccessible key in place of `refusal`, if a table of the transaction has one.
    /// A participant without a table's key gives no reason, so it looks like one that does not answer.
    fn name_missing_key(&self, message: &RunMessage, refusal: Refusal) -> Refusal {
        let mut tables = message.actions.iter().map(|action| action.write.route.storage_id);
        match (refusal, tables.find_map(|id| self.cluster.catalog.table_key(id).err())) {
            (Refusal::Api { status: 500.., .. }, Some(missing)) => Refusal::api(
                &ApiError::internal(format!("The transaction was not executed, because {missing}")),
            ),
            (refusal, _) => refusal,
        }
    }

    /// Frees the locks of an attempt. Participants that do not answer now ask for the decision later.
    async fn abort(&self, attempt: Attempt, groups: &ByGroup) {
        let deadline = self.cluster.deadline_after(ABORT_WITHIN, 3);
        let groups: Vec<GroupId> = groups.keys().copied().collect();
        if self.finish(&groups, attempt, Outcome::Aborted, deadline).await.is_err() {
            tracing::debug!(
                "cannot release all locks of an aborted transaction; recovery will retry"
            );
        }
    }

    /// Makes all participants carry out a transaction that was decided to happen.
    pub(super) async fn finish_everywhere(
        &self,
        record: &RecordRow,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let outcome = Outcome::Committed { hlc: record.hlc };
        self.finish(&record.participants, record.attempt, outcome, deadline).await
    }

    async fn finish(
        &self,
        groups: &[GroupId],
        attempt: Attempt,
        outcome: Outcome,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let messages: Vec<FinishMessage> = groups
            .iter()
            .map(|group| FinishMessage { group: *group, attempt, outcome, deadline_millis: 0 })
            .collect();
        let asked = messages.iter().map(|message| self.cluster.route(message, deadline));
        // Nobody may learn that the transaction happened before it is visible in all groups.
        for (group, finished) in groups.iter().zip(join_all(asked).await) {
            // The partitions of a group that has ended have left it without locks.
            if finished.is_err() && !self.cluster.catalog.current().has_ended(*group) {
                return Err(Refusal::Unknown);
            }
        }
        Ok(())
    }

    fn record(&self, group: GroupId, record: u128) -> Result<Option<RecordRow>, Refusal> {
        let value = self.cluster.engine.get(Keyspace::System, &record_key(group, record))?;
        Ok(value.map(|value| decode(&value)).transpose()?)
    }

    /// Tells the decision about an attempt, as the leader of the group that coordinates it.
    pub(super) async fn outcome_as_coordinator(
        &self,
        message: OutcomeMessage,
        deadline: Instant,
    ) -> Result<Outcome, Refusal> {
        let local = self.cluster.local_group(message.coordinator)?;
        let leader = local.lead()?;
        let attempt = message.attempt;
        // Look at the running attempts first: an attempt writes its record before it ends.
        if attempt.term == leader.term() && self.running.has(message.coordinator, attempt) {
            return Ok(Outcome::Pending);
        }
        let record = self.record(local.replica.id(), attempt.record)?;
        if let Some(record) = record.filter(|record| record.attempt == attempt) {
            return Ok(Outcome::Committed { hlc: record.hlc });
        }
        leader.confirm(Unconfirmed::new(Outcome::Aborted), deadline).await
    }
}

/// Returns `entry` as the decision: with the record, and under the id of the call. Replicas skip
/// it if a router has made a refusal of the same call final.
pub(super) fn deciding(message: &RunMessage, record: &RecordRow, mut entry: Entry) -> Entry {
    for write in record_writes(message.coordinator, record) {
        entry.changes.add_row(write);
    }
    Entry { request_id: Some(message.call_id()), hlc: Some(Hlc(record.hlc)), ..entry }
}

/// Logs the decision of a transaction that holds its locks.
async fn log_record(
    message: &RunMessage,
    leader: &Leader,
    registration: &Arc<Registration>,
    record: &RecordRow,
) -> Result<(), Refusal> {
    leader.local.replica.observe_hlc(Hlc(record.hlc));
    let entry = deciding(message, record, Entry::maintenance(LogTarget::GROUP, Changes::default()));
    // The attempt counts as running until the log has settled it.
    let (held, deadline) = (Arc::clone(registration), Instant::now() + DECIDE_WITHIN);
    leader.log(entry, Unconfirmed::new(Decision), held, deadline).await.map(drop)
}

async fn wait(mut result: watch::Receiver<Option<Ran>>, deadline: Instant) -> Ran {
    match timeout_at(deadline, result.wait_for(Option::is_some)).await {
        Ok(Ok(ran)) => ran.clone().unwrap_or(Err(Refusal::Unknown)),
        Ok(Err(_)) | Err(_) => Err(Refusal::Unknown),
    }
}

/// The answer to a request that already has a record.
fn replay(message: &RunMessage, record: RecordRow) -> Ran {
    if record.fingerprint != message.fingerprint {
        return Err(Refusal::api(&ApiError::idempotent_parameter_mismatch()));
    }
    Ok(TransactWritten {
        replayed: record.request_id != message.request_id,
        charges: record.charges,
    })
}
