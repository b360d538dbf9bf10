//! Answers that wait for their caller to fetch them.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use stator_kit::rng::{OsRandom, RandomSource as _};

/// Answers by ticket. The task that parked an answer holds its memory reservation.
#[derive(Default)]
pub(crate) struct Parked(Mutex<BTreeMap<[u8; 16], Bytes>>);

/// Dropping it frees the answer.
pub(super) struct Ticket<'a> {
    parked: &'a Parked,
    /// Random, so that a restarted process cannot mistake it for one of its own.
    pub(super) id: [u8; 16],
}

impl Parked {
    pub(super) fn park(&self, answer: Bytes) -> Ticket<'_> {
        let mut id = [0; 16];
        OsRandom.fill_bytes(&mut id);
        self.0.lock().insert(id, answer);
        Ticket { parked: self, id }
    }

    pub(crate) fn take(&self, ticket: &[u8]) -> Option<Bytes> {
        self.0.lock().remove(ticket)
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.parked.take(&self.id);
    }
}
