//! The networks of machines: their delay, their bandwidth, and firewalls that refuse calls in one direction.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;

/// Messages that share a network take turns in pieces of this size, as streams on one connection do.
const PIECE_BYTES: usize = 16 << 10;

/// The network of one machine. Between two machines, the slower network counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Network {
    pub round_trip: Duration,
    /// In each direction. `None` for no limit.
    pub megabits: Option<u32>,
    pub drops_incoming_calls: bool,
    pub drops_outgoing_calls: bool,
    /// Calls arrive and take effect, but their answers are lost.
    pub drops_incoming_answers: bool,
}

impl Network {
    pub fn new(round_trip_millis: u64, megabits: Option<u32>) -> Self {
        Self { round_trip: Duration::from_millis(round_trip_millis), megabits, ..Self::default() }
    }

    pub fn is_connected(self) -> bool {
        !(self.drops_incoming_calls || self.drops_outgoing_calls || self.drops_incoming_answers)
    }
}

/// The turns of one machine's network, outwards and inwards.
type Turns = Arc<[tokio::sync::Mutex<()>; 2]>;

/// By the names of the machines.
#[derive(Default)]
pub(super) struct Networks(Mutex<BTreeMap<String, (Network, Turns)>>);

impl Networks {
    pub(super) fn set(&self, machine: &str, network: Network) {
        self.0.lock().entry(machine.to_owned()).or_default().0 = network;
    }

    pub(super) fn of(&self, machine: &str) -> Network {
        self.0.lock().get(machine).map(|(network, _)| *network).unwrap_or_default()
    }

    /// Waits until a message of `bytes` has crossed the networks.
    pub(super) async fn carry(&self, from: &str, to: &str, bytes: usize) {
        let ends = [from, to].map(|end| self.0.lock().get(end).cloned().unwrap_or_default());
        let limits = ends
            .iter()
            .enumerate()
            .filter_map(|(way, (network, turns))| Some((network.megabits?, way, turns)));
        if let Some((megabits, way, turns)) = limits.min_by_key(|(megabits, ..)| *megabits) {
            // The clock of a simulation moves in milliseconds, so a small message passes without a pause.
            for begin in (0..bytes).step_by(PIECE_BYTES) {
                let _turn = turns[way].lock().await;
                let millis = (bytes - begin).min(PIECE_BYTES) as u64 / 125 / u64::from(megabits);
                if millis > 0 {
                    sleep(Duration::from_millis(millis)).await;
                }
            }
        }
        let delay = ends[0].0.round_trip.max(ends[1].0.round_trip) / 2;
        if !delay.is_zero() {
            sleep(delay).await;
        }
    }
}
