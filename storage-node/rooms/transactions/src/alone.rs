//! A transaction whose items all lie in its coordinator's group. It is one command, takes no locks, and shares a round with the
//! other requests that wait for its items (ADR 0068).

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use stator_catalog::message::Refusal;
use stator_catalog::message::transactions::{Charge, RunMessage, TransactWritten};
use stator_group::LocalGroup;
use stator_group::faults::{self, Fault};
use stator_group::leader::member::Claim;
use stator_group::leader::round::Round;
use stator_group::leader::{Entry, Leader, LogTarget, Unconfirmed};
use stator_group::locks::Owner;
use stator_group::outcome::Decision;
use stator_group::requests::latch_key;
use stator_group::transaction_rows::lock_write;
use tokio::time::Instant;

use super::Transactions;
use super::coordinate::deciding;
use super::decide::{Denial, ReadyAction, keys_of, payer_of};
use super::gather::cancelled;
use super::participate::COMMAND_SIZE_BYTES_MAX;
use super::running::Registration;

/// What a round has made of a transaction.
enum Reply {
    /// The round has its command.
    Added(Vec<Charge>),
    Denied(Unconfirmed<Denial>),
    /// Its changes do not fit into one command.
    TooLarge,
}

impl Transactions {
    /// Runs a transaction as one command. `None` if it is too large for that.
    pub(super) async fn drive_alone(
        &self,
        local: &Arc<LocalGroup>,
        message: &Arc<RunMessage>,
        registration: &Arc<Registration>,
        deadline: Instant,
    ) -> Result<Option<TransactWritten>, Refusal> {
        let ready = self.ready_actions(&message.actions, deadline).await?;
        let payer = payer_of(&ready)?;
        let (mut keys, request_id) = (keys_of(&ready), message.call_id());
        // A refusal of the call becomes final under this latch. Replicas would skip the command
        // after it, but apply those that the round has evaluated on its changes.
        if !faults::has(Fault::CallNotLatched) {
            keys.push(Bytes::copy_from_slice(&latch_key(request_id)));
        }
        let owner = Owner { record: message.record, coordinator: message.coordinator };
        let claim = Claim { keys, request_id, owner: Some(owner), deadline };
        let this = self.this.upgrade().ok_or(Refusal::NotExecuted)?;
        let (message, registration) = (Arc::clone(message), Arc::clone(registration));
        let evaluate = move |leader: &Leader, round: &mut Round<'_>| {
            this.add_to_round(leader, round, &message, registration, &ready)
        };
        let round = pin!(local.in_round(claim, evaluate));
        match local.in_turn(payer, deadline, round).await? {
            (Reply::Added(charges), proof) => {
                let written = Unconfirmed::new(TransactWritten { replayed: false, charges });
                proof.applied(written, deadline).await.map(Some)
            }
            (Reply::Denied(denial), proof) => {
                let error = match proof.confirm(denial, deadline).await? {
                    Denial::Cancelled(reasons) => cancelled(reasons),
                    Denial::Refused(error) => error,
                };
                Err(Refusal::api(&error))
            }
            (Reply::TooLarge, _) => Ok(None),
        }
    }

    fn add_to_round(
        &self,
        leader: &Leader,
        round: &mut Round<'_>,
        message: &RunMessage,
        registration: Arc<Registration>,
        actions: &[ReadyAction],
    ) -> Result<Reply, Refusal> {
        let (local, attempt) = (&leader.local, registration.attempt);
        if leader.term() != attempt.term {
            return Err(Refusal::NotExecuted);
        }
        let asker = (attempt, message.coordinator);
        let (decided, grant) = match self.decide_actions(leader, asker, actions, Some(round))? {
            Ok(granted) => granted,
            Err(denial) => return Ok(Reply::Denied(denial)),
        };
        // This fails if the group remembers the call.
        leader.repeated::<Decision>(message.call_id())?;
        let hlc = local.replica.next_hlc();
        let mut changes = self.changes(&*round, &decided, hlc)?;
        if changes.size_bytes() > COMMAND_SIZE_BYTES_MAX {
            return Ok(Reply::TooLarge);
        }
        // An older attempt of the same request may have left locks here. They end with this command.
        let mut unlocked = Vec::new();
        for one in &decided {
            if leader.holder(&one.key)?.is_some() {
                let partition_id = one.led.partition().partition_id;
                changes.add_row(lock_write(partition_id, &one.key, None));
                unlocked.push((partition_id, one.key.clone()));
            }
        }
        let charges = decided.iter().map(|one| one.charge.clone()).collect();
        let record = self.record_row(message, attempt, hlc, vec![message.coordinator], charges);
        let entry = deciding(message, &record, Entry::new_write(grant, LogTarget::GROUP, changes));
        round.add(entry, &Unconfirmed::new(Decision))?;
        let guard =
            (!unlocked.is_empty()).then(|| local.lock_guard(unlocked.into_iter(), Vec::new()));
        // The attempt counts as running until the log has settled it.
        round.hold((guard, registration));
        Ok(Reply::Added(record.charges))
    }
}
