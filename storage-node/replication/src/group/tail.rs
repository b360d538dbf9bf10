//! Reads the commands that a replica has applied, from its log. All replicas have the same log, so a position is valid on each.

use std::io;

use super::GroupHandle;
use crate::LogCommand;
use crate::entry::{LogPosition, Payload};

/// An entry of a group's log. The default is the first entry of every group, which names its members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct TailPosition {
    /// The term of the entry. It tells this log from that of a volume that was rolled back.
    pub term: u64,
    /// The index of the entry.
    pub log_index: u64,
}

/// Consecutive applied entries.
#[derive(Debug)]
pub struct Tail {
    /// Their commands, in order. A repeated request is among them, although it took no effect.
    pub commands: Vec<LogCommand>,
    /// The last of the entries.
    pub position: TailPosition,
}

impl GroupHandle {
    /// Returns the last entry that this replica has applied.
    #[must_use]
    pub fn tail_position(&self) -> TailPosition {
        self.inner.progress.position().map(TailPosition::of).unwrap_or_default()
    }

    /// Returns the next applied entries after `after`, about two megabytes at most.
    /// `None` if this replica has not applied `after`, or has purged the entries that follow.
    ///
    /// # Errors
    /// An entry cannot be read.
    pub fn tail(&self, after: TailPosition) -> io::Result<Option<Tail>> {
        let TailPosition { term, log_index } = after;
        let applied = self.tail_position().log_index;
        if log_index > applied {
            return Ok(None);
        }
        let entries = self.inner.log.entries_after(LogPosition { term, log_index }, applied)?;
        let Some(entries) = entries else { return Ok(None) };
        let mut tail = Tail { commands: Vec::new(), position: after };
        for entry in entries {
            tail.position = TailPosition::of(entry.position);
            if let Payload::Command(bytes) = &entry.payload {
                let commands = LogCommand::decode_entry(bytes).map_err(io::Error::other)?;
                // The state machine skips the others.
                let is_executed = |one: &LogCommand| one.evaluation_term == entry.position.term;
                tail.commands.extend(commands.into_iter().filter(is_executed));
            }
        }
        Ok(Some(tail))
    }
}

impl TailPosition {
    fn of(LogPosition { term, log_index }: LogPosition) -> Self {
        Self { term, log_index }
    }
}
