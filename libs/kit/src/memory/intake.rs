//! Reserves for a message before or while it arrives.

use super::{BUFFER_BYTES, Exhausted, Payer, Reservation};

/// A message of unknown length is first taken for one of this length, which holds the largest item. Beyond that it is taken for the
/// longest one. If it grew in small steps, many messages would each get a part of the budget and none all that it needs.
const ITEM_MESSAGE_BYTES: usize = 512 * 1024;

/// Adds the cost of one message to a reservation.
#[derive(Clone, Debug)]
pub struct Intake {
    reservation: Reservation,
    /// What the reservation held before.
    base_bytes: usize,
    /// How many times its length the message costs while it is processed.
    copies: usize,
    may_wait: bool,
    payer_of: Option<fn(&[u8]) -> Payer>,
}

impl Intake {
    /// For a message that waits for space, and may be refused.
    #[must_use]
    pub fn new(reservation: &Reservation, copies: usize) -> Self {
        let base_bytes = reservation.bytes();
        Self {
            reservation: reservation.clone(),
            base_bytes,
            copies,
            may_wait: true,
            payer_of: None,
        }
    }

    /// For a message that counts, but neither waits nor fails: one that keeps a cluster together, or the answer to a write.
    #[must_use]
    pub fn forced(reservation: &Reservation, copies: usize) -> Self {
        Self { may_wait: false, ..Self::new(reservation, copies) }
    }

    /// Lets the first piece of a long message name its payer, before the message waits for space.
    #[must_use]
    pub fn paid_by(self, payer_of: fn(&[u8]) -> Payer) -> Self {
        Self { payer_of: Some(payer_of), ..self }
    }

    /// Whether [`Self::note_start`] should get the first piece before anything is reserved.
    pub(crate) fn needs_start(&self) -> bool {
        self.payer_of.is_some()
    }

    /// Sets the payer that the first piece of the message names.
    pub(crate) fn note_start(&self, start: &[u8]) {
        if let Some(payer_of) = self.payer_of {
            self.reservation.set_payer(payer_of(start));
        }
    }

    /// The reservation that it adds to.
    #[must_use]
    pub fn reservation(&self) -> &Reservation {
        &self.reservation
    }

    /// Reserves for a message of exactly `length` bytes, and releases what was reserved for a longer one.
    ///
    /// # Errors
    /// [`Exhausted`].
    pub async fn exactly(&self, length: usize) -> Result<(), Exhausted> {
        let cost = self.cost(length);
        self.reservation.shrink_to(cost);
        if !self.may_wait {
            self.reservation.force(cost);
            return Ok(());
        }
        self.reservation.reserve(cost).await
    }

    /// Reserves for a message of which `arrived` bytes are in memory, and which has at most `limit` bytes.
    ///
    /// # Errors
    /// [`Exhausted`].
    pub async fn at_least(&self, arrived: usize, limit: usize) -> Result<(), Exhausted> {
        if arrived <= BUFFER_BYTES {
            return Ok(());
        }
        if !self.may_wait {
            self.reservation.force(self.cost(arrived));
            return Ok(());
        }
        let cost = self.cost(Self::assumed_length(arrived, limit));
        if self.reservation.try_reserve(cost) {
            return Ok(());
        }
        // The less a waiter holds, the more fit into the queues.
        let holds = self.base_bytes.saturating_add(arrived);
        self.reservation.shrink_to(holds);
        self.reservation.reserve(cost).await
    }

    /// Releases what was reserved for the message.
    pub fn release(&self) {
        self.reservation.shrink_to(self.base_bytes);
    }

    /// The length that a message is taken to have once `arrived` bytes of it are there.
    #[must_use]
    pub fn assumed_length(arrived: usize, limit: usize) -> usize {
        let step = [BUFFER_BYTES, ITEM_MESSAGE_BYTES].into_iter().find(|step| arrived <= *step);
        step.map_or(limit, |step| step.min(limit))
    }

    fn cost(&self, length: usize) -> usize {
        self.base_bytes.saturating_add(length.saturating_mul(self.copies))
    }
}
