//! Simulated clients. They increment and read, follow the leader, and retry under the same request id.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stator_storage_node_replication::rpc::{Service, Transport, TransportError};
use stator_storage_node_replication::{NodeId, RequestId};
use tokio::time::Instant;

use crate::counter::{Answer, Ask, Bug, CALL_TIMEOUT};
use crate::invariants::linearizable::Observed;
use crate::network::SimTransport;
use crate::world::World;

pub(crate) const KEYS: u8 = 3;

/// Everything that clients saw, in the order of real time.
#[derive(Default)]
pub(crate) struct History {
    pub(crate) operations: Vec<Observed>,
    time: i64,
}

impl History {
    fn call(&mut self, key: u8, write: bool) -> usize {
        self.time += 1;
        self.operations.push(Observed { key, write, called: self.time, returned: None });
        self.operations.len() - 1
    }

    fn answer(&mut self, operation: usize, value: u64) {
        self.time += 1;
        self.operations[operation].returned = Some((self.time, value));
    }
}

/// Clients with a number from here on only read. They stay with a leader for as long as it answers, so they notice when that is
/// too long.
pub(crate) const READERS: u64 = 100;
/// Clients with a number from here on ask any node first, and soon give up on one. So they write through a new leader at once.
pub(crate) const WANDERERS: u64 = 200;

pub(crate) struct Client {
    pub(crate) number: u64,
    pub(crate) world: Arc<World>,
    pub(crate) history: Arc<Mutex<History>>,
    /// When to stop.
    pub(crate) until: Duration,
    /// The node that answered last.
    pub(crate) favourite: NodeId,
}

impl Client {
    /// Runs operations until the time is over, and retries each one until it gets an answer.
    pub(crate) async fn run(mut self) {
        while turmoil::sim_elapsed().unwrap_or_default() < self.until {
            let random = self.world.random();
            let key = (random % u64::from(KEYS)) as u8;
            let write = random & (1 << 40) != 0 && !(READERS..WANDERERS).contains(&self.number);
            if self.number >= WANDERERS {
                self.favourite = self.any_node();
            }
            let operation = self.history.lock().call(key, write);
            let request = RequestId((u128::from(self.number) << 64) | operation as u128);
            let ask = match (write, self.number) {
                (true, _) => Ask::Increment(key, request),
                (false, READERS..WANDERERS) => Ask::Read(key),
                (false, _) => Ask::ReadOnAnyReplica(key),
            };
            let value = self.until_answered(ask).await;
            self.history.lock().answer(operation, value);
            self.world.trace(&format!("client {} {ask:?} = {value}", self.number));
            tokio::time::sleep(Duration::from_millis(10 + random % 60)).await;
        }
    }

    /// Asks nodes until one answers. It may repeat a read because that changes nothing, and an increment because it keeps its
    /// request id.
    pub(crate) async fn until_answered(&mut self, mut ask: Ask) -> u64 {
        loop {
            let time_limit = if self.number >= WANDERERS { CALL_TIMEOUT / 4 } else { CALL_TIMEOUT };
            let deadline = Instant::now() + time_limit;
            let call =
                SimTransport.call(self.favourite, Service::Data, ask.encode(), deadline).await;
            let answer = match call {
                Ok(bytes) => Answer::decode(&bytes),
                Err(TransportError::NotSent { .. }) => Answer::NotDone,
                Err(_) => Answer::Unknown,
            };
            match answer {
                Answer::Value(value) => return value,
                Answer::NotDone => {}
                Answer::Unknown => {
                    if let (Ask::Increment(key, _), Bug::RetryAsNewRequest) = (ask, self.world.bug)
                    {
                        let fresh = u128::from(self.world.random()) | 1 << 127;
                        ask = Ask::Increment(key, RequestId(fresh));
                    }
                }
            }
            self.favourite = self.any_node();
            tokio::time::sleep(Duration::from_millis(5 + self.world.random() % 30)).await;
        }
    }

    fn any_node(&self) -> NodeId {
        let nodes: Vec<_> = self.world.machines.keys().copied().collect();
        nodes[self.world.random() as usize % nodes.len()]
    }
}
