//! A job queue under one partition key. The client adds jobs at the end, and polls, claims and deletes the first one.

use rand::RngExt as _;

use super::Share;
use crate::caller::Caller;
use crate::endpoint::{Endpoint, Failure};
use crate::item::{Attribute, PARTITION_KEY};
use crate::request::{Condition, Query, Write};

const PAYLOAD: &str = "payload";
const WORKER: &str = "worker";

pub(crate) struct Jobs {
    share: Share,
    last_job: i64,
}

impl Jobs {
    pub(crate) fn new(share: Share) -> Self {
        Self { share, last_job: 0 }
    }

    pub(crate) async fn step(
        &mut self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        let Share { table, items, item_bytes } = &self.share;
        let next = caller.key(table, 0, Some(self.last_job + 1));
        if caller.ledger.live_bytes() < items * item_bytes && caller.random.random_ratio(3, 4) {
            self.last_job += 1;
            let payload = Attribute::filler(&mut caller.random, *item_bytes);
            let add =
                Write::put(&next, [(PAYLOAD, payload)]).only_if(Condition::Missing(PARTITION_KEY));
            return caller.write(endpoint, add).await.map(drop);
        }
        let poll = Query {
            table: next.table,
            partition: next.partition,
            between: None,
            is_forward: true,
            limit: 1,
        };
        let Some(job) = caller.query(endpoint, poll).await?.pop() else { return Ok(()) };
        let worker = Attribute::text(format!("worker-{}", caller.number));
        let claim = Write::update(&job, vec![(WORKER, worker.clone())], None)
            .only_if(Condition::Exists(PAYLOAD))
            .only_if(Condition::Missing(WORKER));
        let is_claimed = caller.ledger.latest(&job).is_some_and(|job| job.get(WORKER).is_some());
        if is_claimed || caller.write(endpoint, claim).await? {
            let finish = Write::delete(&job).only_if(Condition::Equals(WORKER, worker));
            caller.write(endpoint, finish).await?;
        }
        Ok(())
    }
}
