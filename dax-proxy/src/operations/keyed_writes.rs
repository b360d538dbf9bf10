//! Requests that change known keys, and whose answers do not show the new items: PartiQL writes, and changes of indexes.

use std::sync::Arc;

use stator_dax_cache::{CacheKey, WriteOutcome, WriteTicket, item_key};
use stator_dax_upstream::answer::{Answer, CacheOutcome, Refusal};
use stator_dax_upstream::{AnswerMemory, Table, UpstreamAnswer};
use stator_model::{ErrorCode, PrimaryKey};
use tokio::time::Instant;

use super::failed_conditions::FailedCondition;
use super::write::outcome_of_silence;
use super::{Call, Proxy, statements};

/// What one part of a request writes.
pub(super) struct Target {
    /// The table's name or ARN, as the request has it.
    pub(super) table_name: String,
    pub(super) table: Arc<Table>,
    /// `None`: the table's indexes or stream.
    pub(super) item: Option<PrimaryKey>,
    /// The position of this part in the request.
    pub(super) position: usize,
    /// Whether this part only checks a condition.
    pub(super) only_checks: bool,
}

impl Target {
    pub(super) fn key(&self) -> CacheKey {
        let id = self.table.handle.id();
        self.item.as_ref().map_or_else(|| CacheKey::of_description(id), |item| item_key(id, item))
    }
}

/// What the upstream has done with one part of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PartOutcome {
    Executed,
    Refused,
    FailedCondition,
    Unknown,
}

impl Proxy {
    /// Sends the request as it came, behind a fence for each target, and drops the targets before the client is answered.
    pub(super) async fn write_targets(
        self: &Arc<Self>,
        call: &Call,
        targets: Vec<Target>,
    ) -> Result<Answer, Refusal> {
        let (proxy, sent) = (Arc::clone(self), call.clone());
        self.run_to_end("write of keys", call, async move {
            let Call { sender, operation, body, memory, invocation, .. } = sent;
            let fence = |target: &Target| {
                (!target.only_checks)
                    .then(|| proxy.items.start_write(&target.table.handle, target.key()))
            };
            let fences: Vec<_> = targets.iter().map(fence).collect();
            let answered = proxy
                .upstream
                .call_named(&sender, operation, body, invocation, AnswerMemory::Write(&memory))
                .await;
            let parts = answered.as_ref().ok().map(statements::outcomes).unwrap_or_default();
            let whole = match &answered {
                Ok(answered) => outcome_of(answered),
                Err(error) => match outcome_of_silence(*error) {
                    WriteOutcome::NotExecuted => PartOutcome::Refused,
                    _ => PartOutcome::Unknown,
                },
            };
            let (tenure, mut changes, mut has_failed) = (proxy.tenure(), Vec::new(), false);
            for (target, fence) in targets.iter().zip(fences) {
                let outcome = parts.get(target.position).copied().unwrap_or(whole);
                if outcome != PartOutcome::Refused {
                    changes.extend(proxy.changes_of_keys(fence.iter().map(WriteTicket::key)));
                    changes.extend(proxy.drop_successor(&target.table_name, &target.table));
                }
                if let Some(fence) = fence {
                    fence.finish(outcome.into(), Instant::now());
                }
                match (&target.item, outcome) {
                    (None, PartOutcome::Executed) => {
                        proxy.tables.describe_again(target.table.handle.id())
                    }
                    (Some(item), PartOutcome::FailedCondition) => {
                        proxy.note_failed_condition(
                            &target.table,
                            item,
                            &FailedCondition::default(),
                        );
                        has_failed = true;
                    }
                    _ => {}
                }
            }
            let answer = match answered {
                Ok(answered) => {
                    targets
                        .iter()
                        .for_each(|target| proxy.note_error(&target.table_name, &answered));
                    Answer::passed(answered, CacheOutcome::Bypass)
                }
                Err(error) => error.into(),
            };
            // The tables must be in use until here: see `Table::may_store`.
            drop(targets);
            if has_failed {
                proxy.wait_for_replicas().await;
            }
            proxy.settled(tenure, &changes, answer).await
        })
        .await
    }
}

impl From<PartOutcome> for WriteOutcome {
    fn from(outcome: PartOutcome) -> Self {
        match outcome {
            PartOutcome::Executed => Self::NoImage,
            PartOutcome::Refused | PartOutcome::FailedCondition => Self::NotExecuted,
            PartOutcome::Unknown => Self::Unknown,
        }
    }
}

/// Returns the outcome of a request as a whole.
fn outcome_of(answered: &UpstreamAnswer) -> PartOutcome {
    let failed = [ErrorCode::ConditionalCheckFailedException, ErrorCode::DuplicateItemException];
    if answered.is_success() {
        PartOutcome::Executed
    } else if !answered.surely_not_executed() {
        PartOutcome::Unknown
    } else if failed.into_iter().any(|code| answered.is_error(code)) {
        PartOutcome::FailedCondition
    } else {
        PartOutcome::Refused
    }
}
