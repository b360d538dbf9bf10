//! A time series with a table for each period. The client writes batches of points, reads recent ones, and drops its oldest table.

use std::ops::Range;

use rand::RngExt as _;

use super::Share;
use crate::caller::Caller;
use crate::endpoint::{Endpoint, Failure};
use crate::item::Attribute;
use crate::request::{Query, Write};

/// Each batch has a point of each sensor. This is the most that BatchWriteItem takes.
const SENSORS: u64 = 25;
/// The most tables of a client. With the newest one half full, they have its share of the items.
const TABLES_MAX: u64 = 3;

pub(crate) struct Series {
    share: Share,
    /// The numbers of the tables that exist.
    periods: Range<u64>,
    /// The batches that the newest table still takes.
    batches_left: u64,
    last_tick: i64,
}

impl Series {
    pub(crate) fn new(share: Share) -> Self {
        Self { share, periods: 0..0, batches_left: 0, last_tick: 0 }
    }

    pub(crate) fn tables(&self, caller: &Caller) -> Vec<String> {
        self.periods.clone().map(|period| self.table(caller, period)).collect()
    }

    fn table(&self, caller: &Caller, period: u64) -> String {
        format!("{}-{}-{period}", self.share.table, caller.number)
    }

    pub(crate) async fn step(
        &mut self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        if self.batches_left == 0 {
            return self.begin_period(caller, endpoint).await;
        }
        let table = self.table(caller, self.periods.end - 1);
        if caller.random.random_ratio(1, 4) {
            let sensor = caller.random.random_range(0..SENSORS);
            let last = self.last_tick - caller.random.random_range(0..3);
            let partition = caller.key(&table, sensor, None).partition;
            let between = Some((last - 20, last));
            let recent = Query { table, partition, between, is_forward: false, limit: 10 };
            return caller.query(endpoint, recent).await.map(drop);
        }
        self.batches_left -= 1;
        self.last_tick += 1;
        let point = |sensor| {
            let key = caller.key(&table, sensor, Some(self.last_tick));
            Write::put(
                &key,
                [("values", Attribute::filler(&mut caller.random, self.share.item_bytes))],
            )
        };
        let points = (0..SENSORS).map(point).collect();
        caller.put_batch(endpoint, points).await
    }

    async fn begin_period(
        &mut self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        if self.periods.end - self.periods.start == TABLES_MAX {
            let oldest = self.table(caller, self.periods.start);
            // Each batch has a point of this sensor, so this finds lost batches before they go with their table.
            let partition = caller.key(&oldest, 0, None).partition;
            let (table, limit) = (oldest.clone(), self.share.items);
            let all = Query { table, partition, between: None, is_forward: true, limit };
            caller.query(endpoint, all).await?;
            caller.delete_table(endpoint, &oldest).await?;
            self.periods.start += 1;
        }
        let newest = self.table(caller, self.periods.end);
        caller.create_table(endpoint, &newest).await?;
        self.periods.end += 1;
        self.batches_left = (2 * self.share.items as u64).div_ceil((2 * TABLES_MAX - 1) * SENSORS);
        Ok(())
    }
}
