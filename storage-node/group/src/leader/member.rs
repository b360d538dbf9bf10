//! How a request gets into a [`Round`] (ADR 0068).
//!
//! A request takes its latches in their order. While it waits for one, it stands in that latch's queue, together with the latches
//! that it has. The first request to have all its latches leads a round. It takes along each waiting request whose other latches
//! the round holds or can get at once.
//!
//! Nothing yields between the last latch and the proposal, so a caller that leaves cannot strand the others. A round never waits for a
//! latch, so it closes no cycle.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::message::Refusal;
use stator_replication::RequestId;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Leader;
use super::round::{Proof, Round};
use crate::LocalGroup;
use crate::latch::{Latch, latch_of};
use crate::locks::{LockWait, Owner};

/// Gives a request its result, once the round has a proof.
type Reply = Box<dyn FnOnce(Proof)>;
type Evaluate = Box<dyn FnOnce(&Leader, &mut Round<'_>) -> Reply + Send>;

/// What a request needs for itself.
#[derive(Debug)]
pub struct Claim {
    /// The keys whose latches it needs: those of its items, and any other.
    pub keys: Vec<Bytes>,
    /// The id under which the group remembers the request.
    pub request_id: RequestId,
    /// The transaction, if it is one. It does not wait for its own locks.
    pub owner: Option<Owner>,
    /// After this time the request is not evaluated any more.
    pub deadline: Instant,
}

/// A request on its way into a round. It owns its parts, because another task may evaluate it.
pub(crate) struct Member {
    claim: Claim,
    latches: Vec<Latch>,
    evaluate: Evaluate,
}

impl LocalGroup {
    /// Calls `evaluate` in a round, under the latches of `claim`, and returns its result with the round's proof.
    ///
    /// If a transaction has locked one of the items, the request first waits for its turn.
    ///
    /// # Errors
    /// Those of `evaluate`, or a refusal after which the request never takes effect.
    ///
    /// # Cancel safety
    /// Dropping the future withdraws a request that still waits. One that a round has taken runs to its end.
    pub async fn in_round<T: Send + 'static>(
        self: &Arc<Self>,
        claim: Claim,
        evaluate: impl FnOnce(&Leader, &mut Round<'_>) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<(T, Proof), Refusal> {
        let (sender, mut replied) = oneshot::channel();
        let evaluate: Evaluate = Box::new(|leader, round| {
            let result = evaluate(leader, round);
            // The caller may have left since.
            Box::new(|proof| drop(sender.send(result.map(|result| (result, proof)))))
        });
        let member = Member { claim, latches: Vec::new(), evaluate };
        let latched = tokio::select! {
            biased;
            replied = &mut replied => return replied.map_err(|_| Refusal::Unknown)?,
            latched = self.latch_member(member) => latched?,
        };
        // Otherwise another thread has taken the request, and replies before it yields.
        if let Some((leader, member)) = latched {
            leader.run_round(member);
        }
        replied.await.map_err(|_| Refusal::Unknown)?
    }

    /// Returns `member` with all its latches. `None` if a round has taken it meanwhile.
    async fn latch_member(
        self: &Arc<Self>,
        mut member: Member,
    ) -> Result<Option<(Leader, Member)>, Refusal> {
        let Claim { owner, deadline, .. } = member.claim;
        for number in member.numbers() {
            let mut latch = self.latches.try_lock_number(number);
            if latch.is_none() {
                let ticket = self.waiting.join(number, member);
                latch = self.latches.lock_number(number, deadline).await;
                let Some(withdrawn) = ticket.withdraw() else { return Ok(None) };
                member = withdrawn;
            }
            member.latches.push(latch.ok_or(Refusal::NotExecuted)?);
        }
        let leader = self.lead()?;
        if let Some(number) = leader.locked_key(&member.claim.keys, owner)?.map(|key| latch_of(key))
        {
            // The holder needs the latch to end its lock. Whoever has the next turn takes this request along.
            member.latches.clear();
            let keys = member.claim.keys.clone();
            let ticket = self.waiting.join(number, member);
            let latches =
                leader.latch_unlocked(&keys, owner, LockWait::WhileLocksChange, deadline).await;
            let Some(withdrawn) = ticket.withdraw() else { return Ok(None) };
            member = Member { latches: latches?, ..withdrawn };
        }
        // The wait may have outlasted a term.
        Ok(Some((self.lead()?, member)))
    }
}

impl Member {
    /// Returns the numbers of the latches that it needs, in the order in which everybody takes them.
    fn numbers(&self) -> BTreeSet<u64> {
        self.claim.keys.iter().map(|key| latch_of(key)).collect()
    }
}

impl Leader {
    /// Evaluates `first` and the requests that can join it, logs their changes, and replies to them.
    fn run_round(&self, first: Member) {
        let (mut round, mut latches, mut replies) = (self.round(), Vec::new(), Vec::new());
        let mut deadline = first.claim.deadline;
        // The place in `latches` of the latch whose queue is next, and the first arrival to look at there.
        let (mut next, mut arrival) = (0, 0);
        let mut joining = Some(first);
        while let Some(member) = joining.take() {
            latches.extend(member.latches);
            deadline = deadline.min(member.claim.deadline);
            round.count(member.claim.request_id);
            replies.push((member.evaluate)(self, &mut round));
            while let Some(latch) =
                latches.get(next).filter(|_| joining.is_none() && round.has_capacity())
            {
                let fits = |member: &mut Member| self.lets_join(&round, &latches, member);
                match self.local.waiting.take((latch.number, arrival), fits) {
                    Some(((_, after), member)) => (joining, arrival) = (Some(member), after),
                    None => (next, arrival) = (next + 1, 0),
                }
            }
        }
        let proof = round.log(latches, deadline);
        replies.into_iter().for_each(|reply| reply(proof.clone()));
    }

    /// Whether `member` can join a round that holds `held`. If so, it gets the latches that neither of them has.
    fn lets_join(&self, round: &Round<'_>, held: &[Latch], member: &mut Member) -> bool {
        let Claim { keys, request_id, owner, deadline } = &member.claim;
        if *deadline <= Instant::now() || round.has_attempt_of(*request_id) {
            return false;
        }
        let mut missing = member.numbers();
        for latch in held.iter().chain(&member.latches) {
            missing.remove(&latch.number);
        }
        let latches = missing.into_iter().map(|number| self.local.latches.try_lock_number(number));
        let Some(latches) = latches.collect::<Option<Vec<_>>>() else { return false };
        let is_unlocked = self.locked_key(keys, *owner) == Ok(None);
        if is_unlocked {
            member.latches.extend(latches);
        }
        is_unlocked
    }
}
