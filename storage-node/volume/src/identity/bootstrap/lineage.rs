//! Carries the messages by which nodes notice a volume that was rolled back (ADR 0035). The room `rollback` defines their contents.

use bytes::Bytes;
use stator_formats::message::{decode, encode};
use stator_kit::task::boxed;
use stator_replication::rpc::{NodeId, Transport};
use tokio::time::Instant;

use super::peers::{Answer, Ask, ask_until};
use super::{Bootstrap, BootstrapError, Outcome, volume};

/// A peer's answer to a question about volumes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LineageAnswer {
    /// The peer's answer, in JSON.
    Said(String),
    /// The process has no volume of a member of this cluster.
    NoVolume,
    /// Its release does not know the question.
    OlderRelease,
    /// It is starting, or does not answer.
    Silent,
}

impl LineageAnswer {
    /// Encodes the answer as the message to the peer that asked.
    pub fn into_bytes(self) -> Bytes {
        encode(&self.into_answer())
    }

    fn into_answer(self) -> Answer {
        match self {
            Self::Said(text) => Answer::Lineage(text),
            Self::NoVolume => Answer::NotAdmitted { is_final: true, reason: String::new() },
            Self::OlderRelease => Answer::Refused(String::new()),
            Self::Silent => Answer::NotAdmitted { is_final: false, reason: String::new() },
        }
    }
}

/// The question, if `payload` is one about volumes. Only a member that has opened its volume can answer it.
pub fn lineage_question_in(payload: &[u8]) -> Option<String> {
    match decode(payload) {
        Ok(Ask::Lineage(question)) => Some(question),
        _ => None,
    }
}

/// Sends `peer` a question about volumes, in JSON. Returns [`LineageAnswer::Silent`] if no answer comes before `deadline`.
#[boxed]
pub async fn ask_lineage(
    transport: &dyn Transport,
    peer: NodeId,
    question: String,
    deadline: Instant,
) -> LineageAnswer {
    match ask_until(transport, peer, &Ask::Lineage(question), deadline).await {
        Some(Answer::Lineage(text)) => LineageAnswer::Said(text),
        Some(Answer::NotAdmitted { is_final: true, .. }) => LineageAnswer::NoVolume,
        Some(Answer::Refused(_)) => LineageAnswer::OlderRelease,
        _ => LineageAnswer::Silent,
    }
}

impl Bootstrap {
    /// Removes the engine and the log, and keeps the identity. Call it before they are open.
    ///
    /// # Errors
    /// [`BootstrapError`] when the volume cannot be written.
    pub fn discard_data(&self) -> Result<(), BootstrapError> {
        Ok(volume::remove_data(&self.options.data_dir)?)
    }

    /// The answer of a process that has not opened its volume.
    pub(super) fn answer_lineage(&self) -> Answer {
        let is_out = matches!(&*self.outcome.borrow(), Outcome::NotVoting(_));
        let has_none = is_out || self.volume.lock().is_none();
        if has_none { LineageAnswer::NoVolume } else { LineageAnswer::Silent }.into_answer()
    }
}
