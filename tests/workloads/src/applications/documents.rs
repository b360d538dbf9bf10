//! Large documents with a version attribute. Most writes change only the title, and get the whole document back.

use rand::RngExt as _;

use super::Share;
use crate::caller::Caller;
use crate::endpoint::{Endpoint, Failure};
use crate::item::Attribute;
use crate::request::{Condition, Write};

const BODY: &str = "body";
const VERSION: &str = "version";
const TITLE_BYTES: usize = 20;

pub(crate) struct Documents {
    share: Share,
    /// The documents that the client has tried to create.
    created: u64,
}

impl Documents {
    pub(crate) fn new(share: Share) -> Self {
        Self { share, created: 0 }
    }

    pub(crate) async fn step(
        &mut self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        let id = if self.created < self.share.items as u64 {
            self.created += 1;
            self.created
        } else {
            caller.random.random_range(1..=self.created)
        };
        let key = caller.key(&self.share.table, id, None);
        let body = (BODY, Attribute::filler(&mut caller.random, self.share.item_bytes));
        let Some(version) = caller.ledger.latest(&key).and_then(|item| item.number(VERSION)) else {
            let create = Write::put(&key, [body, (VERSION, Attribute::N(1))]);
            return caller
                .write(endpoint, create.only_if(Condition::Missing(VERSION)))
                .await
                .map(drop);
        };
        let write = match caller.random.random_range(0..50) {
            0 => Write::delete(&key),
            1..5 => return caller.get(endpoint, &key, true).await,
            5..10 => Write::put(&key, [body, (VERSION, Attribute::N(version + 1))]),
            _ => {
                let title = ("title", Attribute::filler(&mut caller.random, TITLE_BYTES));
                Write::update(&key, vec![title], Some(VERSION))
            }
        };
        let is_current = Condition::Equals(VERSION, Attribute::N(version));
        caller.write(endpoint, write.only_if(is_current)).await.map(drop)
    }
}
