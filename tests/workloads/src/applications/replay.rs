//! Consumers that replay a stream from its beginning, as after a deployment, beside a few writes.

use rand::RngExt as _;

use super::{Share, Slots};
use crate::caller::Caller;
use crate::endpoint::{Endpoint, Failure};
use crate::item::Attribute;
use crate::request::Write;
use crate::stream::StreamReader;

pub(crate) struct Replay {
    share: Share,
    slots: Slots,
    pub(crate) reader: StreamReader,
}

impl Replay {
    pub(crate) fn new(share: Share, reader: StreamReader) -> Self {
        Self { share, slots: Slots::default(), reader }
    }

    pub(crate) async fn step(
        &mut self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        if caller.random.random_ratio(1, 2) {
            let key = self.slots.pick(caller, &self.share);
            let event = Attribute::filler(&mut caller.random, self.share.item_bytes);
            caller.write(endpoint, Write::put(&key, [("event", event)])).await?;
            // The next put would hide a lost one.
            return caller.get(endpoint, &key, true).await;
        }
        if caller.random.random_ratio(1, 8) {
            self.reader.rewind();
        }
        self.reader.read_shards(caller, endpoint).await
    }
}
