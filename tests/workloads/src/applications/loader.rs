//! A bulk loader. Each client writes its items in full batches, over and over, and waits for each answer.

use rand::RngExt as _;

use super::Share;
use crate::caller::{BATCH_WRITES, Caller};
use crate::endpoint::{Endpoint, Failure};
use crate::item::Attribute;
use crate::request::Write;

pub(crate) struct Loader {
    share: Share,
    /// The items that the client has sent, in all passes together.
    sent: u64,
}

impl Loader {
    pub(crate) fn new(share: Share) -> Self {
        Self { share, sent: 0 }
    }

    /// Writes the next batch. Then it reads one of these items, because the next pass would hide a lost write.
    pub(crate) async fn step(
        &mut self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        let Share { table, items, item_bytes } = &self.share;
        let numbers = self.sent..self.sent + BATCH_WRITES.min(*items) as u64;
        self.sent = numbers.end;
        let key = |number| caller.key(table, number % *items as u64, None);
        let keys = Vec::from_iter(numbers.map(key));
        let put =
            |key| Write::put(key, [("row", Attribute::filler(&mut caller.random, *item_bytes))]);
        let puts = keys.iter().map(put).collect();
        caller.put_batch(endpoint, puts).await?;
        let sample = &keys[caller.random.random_range(0..keys.len())];
        caller.get(endpoint, sample, true).await
    }
}
