//! A single-table design: several kinds of entity share an item collection, and five overloaded global indexes.

use rand::RngExt as _;

use super::Share;
use crate::caller::Caller;
use crate::endpoint::{Endpoint, Failure};
use crate::item::{Attribute, PARTITION_KEY};
use crate::request::{Condition, OVERLOADED_INDEXES, Query, Write};

/// The entities under one partition key. The sort key tells them apart.
const COLLECTION_ITEMS: usize = 8;
/// The values of each index key that one client uses.
const INDEX_KEYS: u32 = 16;

pub(crate) struct SingleTable(pub(crate) Share);

impl SingleTable {
    pub(crate) async fn step(
        &mut self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        let Share { table, items, item_bytes } = &self.0;
        let number = caller.random.random_range(0..*items);
        let sort = i64::try_from(number % COLLECTION_ITEMS).expect("a collection is small");
        let key = caller.key(table, (number / COLLECTION_ITEMS) as u64, Some(sort));
        if caller.ledger.latest(&key).is_none() {
            let data = ("data", Attribute::filler(&mut caller.random, *item_bytes));
            let index_keys = OVERLOADED_INDEXES.map(|index| index_key(caller, index));
            let entity = Write::put(&key, index_keys.into_iter().chain([data]));
            return caller.write(endpoint, entity).await.map(drop);
        }
        let write = match caller.random.random_range(0..OVERLOADED_INDEXES.len() + 3) {
            0 => Write::delete(&key),
            1 | 2 => {
                let (table, partition) = (table.clone(), key.partition);
                let limit = COLLECTION_ITEMS;
                let collection = Query { table, partition, between: None, is_forward: true, limit };
                return caller.query(endpoint, collection).await.map(drop);
            }
            // The entity moves to another key of one index.
            other => {
                let moved = index_key(caller, OVERLOADED_INDEXES[other - 3]);
                Write::update(&key, vec![moved], None).only_if(Condition::Exists(PARTITION_KEY))
            }
        };
        caller.write(endpoint, write).await.map(drop)
    }
}

/// Returns a random value for the key attribute of `index`, which has the index's name.
fn index_key(caller: &mut Caller, index: &'static str) -> (&'static str, Attribute) {
    let value = caller.random.random_range(0..INDEX_KEYS);
    (index, Attribute::text(format!("{}#{value}", caller.number)))
}
