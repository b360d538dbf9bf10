//! What the clients of each workload do in one step.

pub(crate) mod counter;
pub(crate) mod documents;
pub(crate) mod jobs;
pub(crate) mod loader;
pub(crate) mod orders;
pub(crate) mod replay;
pub(crate) mod series;
pub(crate) mod sessions;
pub(crate) mod single_table;
pub(crate) mod transfers;

use rand::RngExt as _;

use crate::caller::Caller;
use crate::item::Key;

/// One client's part of an application's data.
#[derive(Clone)]
pub(crate) struct Share {
    pub(crate) table: String,
    /// The number of items that the client keeps, at least one.
    pub(crate) items: usize,
    pub(crate) item_bytes: usize,
}

/// The keys of a client's items. A deleted item makes way for one with a new key.
#[derive(Default)]
struct Slots {
    keys: Vec<Key>,
    next_id: u64,
}

impl Slots {
    /// Returns a new key until the share is full, and then the key of a random slot.
    fn pick(&mut self, caller: &mut Caller, share: &Share) -> Key {
        self.next_id += 1;
        let new = caller.key(&share.table, self.next_id, None);
        if self.keys.len() < share.items {
            self.keys.push(new.clone());
            return new;
        }
        let slot = &mut self.keys[caller.random.random_range(0..share.items)];
        if caller.ledger.latest(slot).is_none() {
            *slot = new;
        }
        slot.clone()
    }
}
