//! Which records of a shard are done. Lanes finish in any order, and the checkpoint stays below the oldest unfinished record.

use std::collections::VecDeque;

use super::FILTERED;
use crate::reader::Checkpoint;

/// The records after the last checkpoint, in the shard's order.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The position of the first span.
    first: u64,
    spans: VecDeque<Span>,
}

/// One record, or a run of filtered records.
#[derive(Debug)]
struct Span {
    last_sequence_number: String,
    records: u64,
    /// The count to which the records are added. `None` until they are done.
    count: Option<&'static str>,
}

impl Ledger {
    /// Adds an unfinished record, and returns its position.
    pub(super) fn push(&mut self, sequence_number: String) -> u64 {
        let position = self.first + self.spans.len() as u64;
        self.spans.push_back(Span {
            last_sequence_number: sequence_number,
            records: 1,
            count: None,
        });
        position
    }

    pub(super) fn push_filtered(&mut self, sequence_number: String) {
        match self.spans.back_mut() {
            Some(span) if span.count == Some(FILTERED) => {
                span.last_sequence_number = sequence_number;
                span.records += 1;
            }
            _ => {
                let position = self.push(sequence_number);
                self.settle(&[position], FILTERED);
            }
        }
    }

    pub(super) fn settle(&mut self, positions: &[u64], count: &'static str) {
        for position in positions {
            let index = position.checked_sub(self.first).and_then(|at| usize::try_from(at).ok());
            if let Some(span) = index.and_then(|index| self.spans.get_mut(index)) {
                span.count = Some(count);
            }
        }
    }

    /// Removes the records before the oldest unfinished one. They are counted only here, so a restart counts none twice.
    pub(super) fn take_done(&mut self) -> Checkpoint {
        let mut checkpoint = Checkpoint::default();
        while let Some(count) = self.spans.front().and_then(|span| span.count)
            && let Some(span) = self.spans.pop_front()
        {
            self.first += 1;
            *checkpoint.counts.entry(count).or_default() += span.records;
            checkpoint.sequence_number = Some(span.last_sequence_number);
        }
        checkpoint
    }

    pub(super) fn spans(&self) -> usize {
        self.spans.len()
    }
}
