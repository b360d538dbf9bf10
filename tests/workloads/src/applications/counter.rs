//! One hot item that all clients increment.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard};

use rand::RngExt as _;
use serde_json::Value;

use crate::caller::{Caller, Reply};
use crate::endpoint::{Endpoint, Failure, require};
use crate::item::{Item, Key};
use crate::request::{Operation, Write};

const HITS: &str = "hits";
/// The oracle remembers this many returned values. That is more than can be in flight.
const RECENT_MAX: usize = 4_096;

pub(crate) struct Counter {
    key: Key,
    tally: Mutex<Tally>,
}

#[derive(Default)]
struct Tally {
    acknowledged: i64,
    /// The increments that were sent and not refused.
    possible: i64,
    /// The highest value in any answer.
    highest: i64,
    /// The highest values that increments have returned.
    recent: BTreeSet<i64>,
}

impl Tally {
    /// Returns the least value that a request can see if it begins now.
    fn floor(&self) -> i64 {
        self.highest.max(self.acknowledged)
    }

    /// Checks the counter in an answer, and returns its value.
    fn observe(&mut self, item: &Value, least: i64) -> Result<i64, Failure> {
        let value = Item::from_json(item)?.and_then(|item| item.number(HITS)).unwrap_or(0);
        let possible = least..=self.possible;
        require(possible.contains(&value), || {
            format!("the counter is {value}, not in {possible:?}")
        })?;
        self.highest = self.highest.max(value);
        Ok(value)
    }
}

impl Counter {
    pub(crate) fn new(table: &str) -> Self {
        Self { key: Key::new(table, "page", None), tally: Mutex::default() }
    }

    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().expect("no client has panicked")
    }

    pub(crate) async fn step(
        &self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        let floor = self.tally().floor();
        if caller.random.random_ratio(1, 16) {
            let Some(body) = caller.read(endpoint, self.get()).await? else { return Ok(()) };
            return self.tally().observe(&body["Item"], floor).map(drop);
        }
        self.tally().possible += 1;
        let increment = Write::update(&self.key, Vec::new(), Some(HITS));
        let size_bytes = increment.apply(None).map_or(0, |item| item.size_bytes());
        let reply = caller.send(endpoint, Operation::Write(increment), None).await?;
        let mut tally = self.tally();
        match reply {
            Reply::Ok(body) => {
                let value = tally.observe(&body["Attributes"], floor + 1)?;
                require(tally.recent.insert(value), || format!("two increments gave {value}"))?;
                if tally.recent.len() > RECENT_MAX {
                    tally.recent.pop_first();
                }
                tally.acknowledged += 1;
                caller.count_write(size_bytes);
            }
            Reply::Expected | Reply::NoEffect => tally.possible -= 1,
            Reply::Unknown => {}
        }
        Ok(())
    }

    pub(crate) async fn verify(
        &self,
        caller: &mut Caller,
        endpoint: &dyn Endpoint,
    ) -> Result<(), Failure> {
        let floor = self.tally().floor();
        let body = caller.answer(endpoint, self.get()).await?;
        self.tally().observe(&body["Item"], floor).map(drop)
    }

    fn get(&self) -> Operation {
        Operation::Get { key: self.key.clone(), is_consistent: true }
    }
}
