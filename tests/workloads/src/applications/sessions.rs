//! A session store. Users log in, read and extend their sessions, and log out or let them expire.

use rand::RngExt as _;

use super::{Share, Slots};
use crate::caller::Caller;
use crate::endpoint::{Deadline, Endpoint, Failure};
use crate::item::{Attribute, EXPIRES, PARTITION_KEY};
use crate::request::{Condition, Operation, Write};

pub(crate) struct Sessions {
    share: Share,
    ttl_seconds: i64,
    slots: Slots,
}

impl Sessions {
    pub(crate) fn new(share: Share, ttl_seconds: i64) -> Self {
        Self { share, ttl_seconds, slots: Slots::default() }
    }

    pub(crate) async fn step(
        &mut self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        let key = self.slots.pick(caller, &self.share);
        let lifetime = caller.random.random_range(1..=self.ttl_seconds);
        let expires = (EXPIRES, Attribute::N(endpoint.now_seconds() + lifetime));
        let write = match (caller.ledger.latest(&key), caller.random.random_range(0..10)) {
            (None, _) => {
                let data = Attribute::filler(&mut caller.random, self.share.item_bytes);
                Write::put(&key, [("data", data), expires])
            }
            (Some(_), ..4) => return caller.get(endpoint, &key, false).await,
            (Some(_), 4..6) => return caller.get(endpoint, &key, true).await,
            (Some(_), 6..9) => {
                Write::update(&key, vec![expires], None).only_if(Condition::Exists(PARTITION_KEY))
            }
            (Some(_), _) => Write::delete(&key),
        };
        caller.write(endpoint, write).await.map(drop)
    }
}

/// Enables TTL. A second attempt is invalid if the first has taken effect, so each one follows a look at the setting.
pub(crate) async fn enable_ttl(
    caller: &mut Caller,
    endpoint: &dyn Endpoint,
    table: &str,
) -> Result<(), Failure> {
    let deadline = Deadline::begin(endpoint);
    loop {
        let body = caller.answer(endpoint, Operation::DescribeTtl(table.to_owned())).await?;
        if body["TimeToLiveDescription"]["TimeToLiveStatus"] == "ENABLED" {
            return Ok(());
        }
        let enable = Operation::EnableTtl(table.to_owned());
        caller.send(endpoint, enable, Some("ValidationException")).await?;
        deadline.pause(endpoint, &format!("{table} does not get its TTL")).await?;
    }
}
