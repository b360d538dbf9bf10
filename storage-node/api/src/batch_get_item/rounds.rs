//! Reads a batch in rounds, each of as many keys as the memory budget has space for.
//!
//! A hundred keys may name 100 bytes or 40 MB. Each round reserves for items of the largest size. What it finds tells how large
//! the whole answer will be, so a batch of large items waits for its memory early, while it holds little.

use stator_model::error::ApiError;
use stator_model::limits::BATCH_GET_SIZE_BYTES_MAX;
use stator_table::StoredItem;

use crate::call::Call;
use crate::memory::ITEM_COST_BYTES;

/// This many items of the maximum size fit into one message between nodes.
const KEYS_MAX: usize = 50;

/// A round of so many keys is not a large request, so it does not wait behind those.
const KEYS_MIN: usize = 4;

/// The items of an answer are collected for each table, and then copied into the body.
const ANSWER_COPIES: usize = 2;

/// How far a batch has come.
pub(super) struct Rounds {
    /// What the request itself has reserved.
    request_bytes: usize,
    keys: usize,
    keys_read: usize,
    /// The size of the items in the answer, as DynamoDB counts it.
    item_bytes: usize,
    json_bytes: usize,
    is_full: bool,
}

impl Rounds {
    pub(super) fn new(call: &Call<'_>, keys: usize) -> Self {
        let request_bytes = call.memory.bytes();
        Self { request_bytes, keys, keys_read: 0, item_bytes: 0, json_bytes: 0, is_full: false }
    }

    /// Whether an item did not fit into the answer.
    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Counts a key whose item has this size. `false`: the answer has no space for it.
    pub(super) fn add_item(&mut self, size_bytes: usize) -> bool {
        self.is_full = self.item_bytes + size_bytes > BATCH_GET_SIZE_BYTES_MAX;
        if !self.is_full {
            self.keys_read += 1;
            self.item_bytes += size_bytes;
        }
        !self.is_full
    }

    pub(super) fn add_json(&mut self, bytes: usize) {
        self.json_bytes += bytes;
    }

    /// Reserves for the next round, and returns how many of `keys_left` it may read.
    ///
    /// # Errors
    /// ThrottlingException.
    pub(super) async fn reserve(
        &self,
        call: &mut Call<'_>,
        keys_left: usize,
    ) -> Result<usize, ApiError> {
        let answer = self.request_bytes + ANSWER_COPIES * self.expected_json_bytes();
        let share = call.memory.budget().request_bytes_max() / 4 / ITEM_COST_BYTES;
        let many = share.clamp(KEYS_MIN, KEYS_MAX);
        // One item is enough to tell whether the batch has to wait.
        let few = if self.keys_read == 0 { 1 } else { KEYS_MIN };
        for keys in [many.min(keys_left), few.min(keys_left)] {
            let cost = answer + keys * ITEM_COST_BYTES;
            if call.memory.try_reserve(cost) {
                call.memory.shrink_to(cost);
                return Ok(keys);
            }
        }
        let keys = few.min(keys_left);
        call.memory.shrink_to(self.request_bytes + self.json_bytes);
        call.reserve_more(answer + keys * ITEM_COST_BYTES - call.memory.bytes()).await?;
        Ok(keys)
    }

    /// Reserves for the answer that the items of a round predict, before their JSON is written. So a batch that is refused has cost
    /// little time.
    ///
    /// # Errors
    /// ThrottlingException.
    pub(super) async fn reserve_for(
        &self,
        call: &mut Call<'_>,
        items: &[Option<StoredItem>],
    ) -> Result<(), ApiError> {
        let round_bytes: usize = items.iter().flatten().map(|item| item.size_bytes).sum();
        let average = (self.item_bytes + round_bytes) / (self.keys_read + items.len()).max(1);
        let expected = (average * self.keys).min(BATCH_GET_SIZE_BYTES_MAX);
        // A batch that has to wait asks for its later rounds, too: it would hold too much memory to queue again.
        let next_round = KEYS_MIN.min(self.keys) * ITEM_COST_BYTES;
        let cost = self.request_bytes + ANSWER_COPIES * expected;
        if !call.memory.try_reserve(cost) {
            call.memory.shrink_to(self.request_bytes + self.json_bytes + round_bytes);
            call.reserve_more((cost + next_round).saturating_sub(call.memory.bytes())).await?;
        }
        Ok(())
    }

    /// The JSON of the whole answer, if the other items are like those so far.
    fn expected_json_bytes(&self) -> usize {
        let Some(item_bytes) = self.item_bytes.checked_div(self.keys_read) else {
            return 0;
        };
        let fitting = BATCH_GET_SIZE_BYTES_MAX.checked_div(item_bytes).unwrap_or(self.keys);
        (self.json_bytes / self.keys_read * self.keys.min(fitting)).max(self.json_bytes)
    }
}
