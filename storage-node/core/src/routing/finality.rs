//! Makes the answer to a client's write final: no attempt takes effect after it (ADR 0090).
//!
//! A group remembers each request that changes something, so a later attempt of it does nothing.
//! It does not log a failed condition, or a write that changes nothing. Such an answer is final by
//! itself if no other attempt can be on its way, because [stamps](super::stamps) stop copies.
//! Otherwise the router has the group log the answer before it gives it. Only retries pay for that.
//!
//! All writes of clients pass [`Cluster::write_finally`]: single ones, those of batches,
//! transactions, and changes of the catalog.

use std::future::Future;
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use stator_catalog::message::Refusal;
use stator_catalog::message::finality::{Finality, FinalizeMessage};
use stator_group::changes::Changes;
use stator_group::faults::{self, Fault};
use stator_group::leader::LogTarget;
use stator_group::outcome::REFUSED;
use stator_group::requests::latch_key;
use stator_kit::task::boxed;
use stator_model::error::{ApiError, CancellationCode, ErrorCode};
use stator_replication::{GroupId, RequestId};
use tokio::time::Instant;

use super::REQUEST_TIMEOUT;
use crate::Cluster;

/// How often a leader looks whether an idle group still remembers old requests.
const AGE_EVERY: Duration = Duration::from_secs(15);

/// A call whose attempts all have one name, such as the call of an SDK with its retries.
#[derive(Debug, Clone, Copy)]
pub struct NamedCall {
    /// A hash of who calls, so that the names of different callers do not meet.
    pub caller: u128,
    /// The name that the caller has chosen.
    pub name: u128,
    /// Whether the caller may have made an attempt before this one.
    pub is_retry: bool,
    /// Whether the caller needs the attributes that a write returns. A cache asks for them
    /// although its client has not.
    pub needs_values: bool,
}

/// Which earlier attempts of a write may still take effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EarlierAttempts {
    /// None.
    None,
    /// Perhaps one that the caller has made before. This router's own attempts were all answered.
    OfCaller,
    /// One of this router, which got no answer.
    Unanswered,
}

/// Why a client's write has no result.
#[derive(Debug, Clone)]
pub enum WriteError {
    /// Nothing that this router has sent takes effect from now on.
    Final(ApiError),
    /// The write may have taken effect, or may yet. The error is a 500.
    Unknown(ApiError),
}

/// A client's write on its way to the group that executes it.
pub trait ClientWrite: Send {
    /// The result of a write that has succeeded.
    type Output: Send;

    /// Sends the write until it has an answer. `is_unknown` says, before and afterwards, whether an
    /// attempt has got none.
    fn send(
        &mut self,
        is_unknown: &mut bool,
        deadline: Instant,
    ) -> impl Future<Output = Result<Self::Output, ApiError>> + Send;

    /// Returns `output` as a group would remember it. `None` if the group surely does already.
    fn unlogged(output: &Self::Output) -> Option<Bytes>;

    /// Returns the message that logs `outcome` in place of the write. `None` if that would not stop
    /// the earlier attempts.
    fn finalizer(&self, outcome: Bytes) -> Option<FinalizeMessage>;
}

impl NamedCall {
    /// Returns the request id of one `part` of the call, such as an item of a batch.
    ///
    /// The hash is cryptographic, because the caller chooses its input. A group relies on one id
    /// always meaning one item.
    pub fn request_id(&self, part: &[u8]) -> RequestId {
        let mut hash = Context::new(&SHA256);
        hash.update(&self.name.to_be_bytes());
        hash.update(&self.caller.to_be_bytes());
        hash.update(part);
        let half = hash.finish().as_ref().first_chunk().copied();
        RequestId(u128::from_be_bytes(half.expect("SHA-256 has 32 bytes")))
    }
}

impl EarlierAttempts {
    /// Returns those of a call that this router has not sent yet.
    pub fn of(call: Option<NamedCall>) -> Self {
        if call.is_some_and(|call| call.is_retry) { Self::OfCaller } else { Self::None }
    }
}

impl From<WriteError> for ApiError {
    fn from(error: WriteError) -> Self {
        let (WriteError::Final(error) | WriteError::Unknown(error)) = error;
        error
    }
}

impl Cluster {
    /// Sends a client's write, and returns its answer once that is final.
    ///
    /// # Errors
    /// The client's error, or a 500 if the answer cannot be made final.
    pub async fn write_finally<W: ClientWrite>(
        &self,
        write: &mut W,
        earlier: EarlierAttempts,
        deadline: Instant,
    ) -> Result<W::Output, WriteError> {
        let mut is_unknown = earlier == EarlierAttempts::Unanswered;
        let answer = write.send(&mut is_unknown, deadline).await;
        if !is_unknown && earlier == EarlierAttempts::None
            || faults::has(Fault::AnswersNotFinalized)
        {
            return answer.map_err(WriteError::Final);
        }
        let outcome = match &answer {
            Ok(output) => match W::unlogged(output) {
                Some(outcome) => Some(outcome),
                None => return answer.map_err(WriteError::Final),
            },
            Err(error) => (!ends_only_its_attempt(error)).then_some(REFUSED),
        };
        let message = outcome.and_then(|outcome| write.finalizer(outcome));
        let item = message.as_ref().and_then(|message| message.item.clone());
        let finality = match message {
            Some(message) => self.finalize(message, deadline).await?,
            None => None,
        };
        match finality {
            Some(Finality::Final) => answer.map_err(WriteError::Final),
            Some(Finality::Superseded) => {
                let again = Box::pin(write.send(&mut is_unknown, deadline)).await;
                let again = again.map_err(|error| unknown(Some(error)))?;
                // If the partition has ended, the caller's earlier attempt can still reach its successor.
                let message = W::unlogged(&again).and_then(|outcome| write.finalizer(outcome));
                let Some(message) = message.filter(|message| message.item != item) else {
                    return Ok(again);
                };
                match self.finalize(message, deadline).await? {
                    Some(Finality::Final) => Ok(again),
                    Some(Finality::Superseded) | None => Err(unknown(None)),
                }
            }
            None if is_unknown => Err(unknown(answer.err())),
            // The answer ends only this attempt, or a node of release 0.5 can log none. The caller
            // knows that its earlier attempt had no answer.
            None => answer.map_err(WriteError::Final),
        }
    }

    /// Has the group log an answer. `None` if its leader is of release 0.5, and cannot.
    ///
    /// # Errors
    /// A 500 if the group has not logged it by the deadline.
    #[boxed]
    async fn finalize(
        &self,
        message: FinalizeMessage,
        deadline: Instant,
    ) -> Result<Option<Finality>, WriteError> {
        if !self.has_older_leader(message.group, deadline).await {
            return self.route(&message, deadline).await.map(Some).map_err(|_| unknown(None));
        }
        // A request that took effect needs no logged answer.
        let Some(local) = self.groups.get(message.group) else { return Ok(None) };
        local.replica.follower_read_index(deadline).await;
        Ok(local.replica.remembers(message.request_id).then_some(Finality::Superseded))
    }

    /// Logs an answer as the leader of its group, under the latch that the request itself takes.
    #[boxed]
    pub async fn finalize_as_leader(
        &self,
        message: &FinalizeMessage,
        deadline: Instant,
    ) -> Result<Finality, Refusal> {
        let local = self.local_group(message.group)?;
        let latch: Box<dyn Send> = match &message.item {
            Some((_, key)) => Box::new(local.latch(key, deadline).await?),
            None if message.group == GroupId::META => Box::new(self.latch_catalog(deadline).await?),
            // Of a transaction's decision and this entry, replicas apply only the first. The latch
            // keeps a decision that they would skip out of a round.
            None => Box::new(local.latch(&latch_key(message.request_id), deadline).await?),
        };
        let grant = self.grant_space_for_requests(message.group);
        local.lead()?.finalize(message, latch, grant, deadline).await
    }

    /// Logs an empty entry in each led group that is idle and remembers old requests. Replicas
    /// forget requests by the times in the log, so such a group would keep their rows for ever.
    #[boxed]
    pub async fn age_idle_groups(&self) {
        let token = self.tasks.token();
        while token.run_until_cancelled(self.tick(AGE_EVERY)).await.is_some() {
            let groups = self.groups.all();
            let idle = groups.values().filter(|local| local.replica.awaits_time());
            for leader in idle.filter_map(|local| local.lead().ok()) {
                if token.is_cancelled() || !self.may_delete_by_time() {
                    break;
                }
                let deadline = Instant::now() + REQUEST_TIMEOUT;
                let logged = leader.log_own(LogTarget::GROUP, Changes::default(), deadline);
                if let Err(refusal) = logged.await {
                    tracing::debug!(?refusal, "cannot advance the time of a group; will retry");
                }
            }
        }
    }
}

/// Whether the caller may try again under the same name after `error`, so that no group may log it.
fn ends_only_its_attempt(error: &ApiError) -> bool {
    let may_pass = |code| {
        use CancellationCode as C;
        matches!(
            code,
            C::None
                | C::TransactionConflict
                | C::ProvisionedThroughputExceeded
                | C::ThrottlingError
        )
    };
    match error.code {
        ErrorCode::TransactionCanceledException => {
            error.cancellation_reasons.iter().all(|reason| may_pass(reason.code))
        }
        // SDKs take it for throttling.
        ErrorCode::LimitExceededException => true,
        code => code.is_retryable(),
    }
}

/// Returns the 500 for an answer that is not final. `later` is the error of the last attempt.
fn unknown(later: Option<ApiError>) -> WriteError {
    const EARLIER: &str = "an earlier attempt got no answer, and its outcome is unknown";
    let message = match later.and_then(|error| error.message) {
        Some(later) => format!("{}; {EARLIER}", later.trim_end_matches('.')),
        None => format!("The request changes nothing now, but {EARLIER}"),
    };
    WriteError::Unknown(ApiError::timed_out(message))
}

#[cfg(test)]
mod tests {
    use stator_model::error::CancellationReason;

    use super::*;

    #[test]
    fn a_throttle_a_503_or_a_conflict_ends_only_its_attempt() {
        let failed = || ApiError::conditional_check_failed(None);
        let cancelled =
            |second| ApiError::transaction_canceled(vec![CancellationReason::conflict(), second]);
        for (error, expected) in [
            (ApiError::new(ErrorCode::ThrottlingException, ""), true),
            (ApiError::unavailable(""), true),
            (ApiError::transaction_conflict(), true),
            (cancelled(CancellationReason::none()), true),
            (cancelled(CancellationReason::of(failed())), false),
            (failed(), false),
            (ApiError::not_found(), false),
        ] {
            assert_eq!(ends_only_its_attempt(&error), expected, "{error}");
        }
    }

    #[test]
    fn a_request_id_depends_on_the_caller_the_name_and_the_part() {
        let id = |caller, name, part: &str, is_retry| {
            NamedCall { caller, name, is_retry, needs_values: is_retry }.request_id(part.as_bytes())
        };
        let first = id(3, 1, "c", false);
        assert_eq!(id(3, 1, "c", true), first);
        for other in [id(4, 1, "c", false), id(3, 2, "c", false), id(3, 1, "d", false)] {
            assert_ne!(other, first);
        }
        // Nodes of different releases must derive the same id.
        assert_eq!(first, RequestId(0x5cef_da10_e734_4309_ed99_f1e0_cc1c_13f9));
    }
}
