//! Orders with a global index on their status, and a stream. Each order is opened, paid, shipped and deleted.

use rand::RngExt as _;

use super::{Share, Slots};
use crate::caller::Caller;
use crate::endpoint::{Endpoint, Failure, require};
use crate::item::{Attribute, Item, PARTITION_KEY};
use crate::request::{Condition, Operation, PLACED, STATUS, Write};

const STATUSES: [&str; 3] = ["open", "paid", "shipped"];
const REVISION: &str = "revision";
const PAGE_ITEMS: usize = 10;

pub(crate) struct Orders {
    share: Share,
    slots: Slots,
}

impl Orders {
    pub(crate) fn new(share: Share) -> Self {
        Self { share, slots: Slots::default() }
    }

    pub(crate) async fn step(
        &mut self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        if caller.random.random_ratio(1, 8) {
            return self.list_open(caller, endpoint).await;
        }
        let key = self.slots.pick(caller, &self.share);
        let status = caller.ledger.latest(&key).and_then(|order| order.text(STATUS));
        let write = match STATUSES.iter().position(|known| Some(*known) == status) {
            None => {
                let order = [
                    (STATUS, Attribute::text(STATUSES[0])),
                    (PLACED, Attribute::N(endpoint.now_seconds())),
                    (REVISION, Attribute::N(1)),
                    ("lines", Attribute::filler(&mut caller.random, self.share.item_bytes)),
                ];
                Write::put(&key, order).only_if(Condition::Missing(PARTITION_KEY))
            }
            Some(stage) => match STATUSES.get(stage + 1) {
                Some(next) => {
                    Write::update(&key, vec![(STATUS, Attribute::text(*next))], Some(REVISION))
                        .only_if(Condition::Equals(STATUS, Attribute::text(STATUSES[stage])))
                }
                None => Write::delete(&key),
            },
        };
        caller.write(endpoint, write).await.map(drop)
    }

    /// Reads the oldest open orders of all clients.
    async fn list_open(&self, caller: &mut Caller, endpoint: &dyn Endpoint) -> Result<(), Failure> {
        let (table, status) = (&self.share.table, STATUSES[0]);
        let query = Operation::QueryIndex { table: table.clone(), status, limit: PAGE_ITEMS };
        let Some(page) = caller.read(endpoint, query).await? else { return Ok(()) };
        let orders = Item::from_page(&page)?;
        let are_open = orders.iter().all(|order| order.text(STATUS) == Some(status));
        require(are_open && orders.is_sorted_by_key(|order| order.number(PLACED)), || {
            format!("the index has these as the oldest open orders: {orders:?}")
        })?;
        orders.iter().try_for_each(|order| {
            caller.ledger.read_eventually(&order.key(table)?, order, endpoint.now_seconds())
        })
    }
}
