//! How `choose-state` gives an empty volume the id of the node whose volume is lost (ADR 0035).
//!
//! Without a quorum, the catalog cannot assign a new id. Reusing the old id is safe, because the process also receives the choice,
//! and so votes only for a replica with the chosen state. If the lost volume reappears, it lacks the choice and cannot rejoin.

use serde::{Deserialize, Serialize};
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_replication::rpc::{NodeId, Transport};
use tokio::time::Instant;

use super::joining::Request;
use super::peers::{Answer, Ask, ask_until};
use super::seats::Seat;
use super::{Bootstrap, Outcome};
use crate::clock_file::replace;
use crate::identity::volume::Founding;

/// The command that gives a process with an empty volume the id of a lost node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassignment {
    /// The id and incarnation of the lost node, and the token of the process.
    pub seat: Seat,
    /// The format level that the volume will require.
    pub level: FormatLevel,
    /// The cluster's founding plan.
    pub founding: Founding,
    /// The contents of the file `lineage`, with the choice.
    pub lineage: String,
}

/// Sends the command to the process at the address of `node`.
///
/// # Errors
/// A human-readable reason why the process has not confirmed the command.
#[boxed]
pub async fn reassign_id(
    transport: &dyn Transport,
    node: NodeId,
    command: Reassignment,
    deadline: Instant,
) -> Result<(), String> {
    match ask_until(transport, node, &Ask::Reseat(command), deadline).await {
        Some(Answer::Stored) => Ok(()),
        Some(Answer::Refused(reason)) => Err(reason),
        _ => Err("it does not answer".to_owned()),
    }
}

impl Bootstrap {
    /// Writes the choice before the identity, so that a crash cannot leave the id without the choice.
    pub(super) fn answer_reassignment(&self, command: Reassignment) -> Answer {
        let Reassignment { seat, level, founding, lineage } = command;
        let is_meant = seat.token.is_some() && seat.token == self.token.get().copied();
        if !is_meant || self.volume.lock().is_some() {
            return Answer::Refused("it has restarted, or its volume is not empty".to_owned());
        }
        if let Err(problem) = replace(&self.options.data_dir, "lineage", lineage.as_bytes()) {
            return Answer::Refused(problem.to_string());
        }
        match self.take_seat(&seat, level, founding) {
            Ok(Request::Granted) => Answer::Stored,
            Ok(Request::Open(Outcome::NotVoting(reason))) => Answer::Refused(reason),
            Ok(_) => Answer::Refused("it cannot take the id".to_owned()),
            Err(problem) => Answer::Refused(problem.to_string()),
        }
    }
}
