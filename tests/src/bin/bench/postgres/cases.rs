//! The rows of the comparison, and the sizes that both sides share.

use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use serde_json::Value;
use stator_workloads::Workload;

use crate::{CONNECTIONS_MAX, KEYS_EACH};

/// Each side runs a case this long before it is measured. It is the shortest run of pgbench.
pub(super) const WARM_UP: Duration = Duration::from_secs(1);

pub(super) const FIELDS: usize = 10;
pub(super) const FIELD_BYTES: usize = 100;
/// The records among which YCSB's mixes choose.
pub(super) const RANKS: u32 = 10_000;
/// YCSB has 0.99, but pgbench takes no exponent below this one.
pub(super) const EXPONENT: f64 = 1.001;
/// A rank times this prime, modulo [`RANKS`], is its record. So the popular records are not neighbours.
pub(super) const STRIDE: usize = 7_919;
/// The most records of a range scan.
pub(super) const SCAN_MAX: usize = 100;
/// The partition keys over which YCSB E spreads its records.
const SCAN_PARTITIONS: usize = 25;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Case {
    /// With this many connections.
    Records(Mix, usize),
    Application(Workload),
}

/// What the clients do with a table of records.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Mix {
    /// Each client reads its own records.
    Get,
    /// Each client overwrites its own records.
    Put,
    A,
    B,
    E,
}

impl Case {
    /// Returns the cases in the order in which each side runs them. Those that leave the most background work behind come last.
    pub(super) fn all() -> Vec<Self> {
        let single = [Mix::Get, Mix::Put].into_iter().flat_map(|mix| {
            [1, CONNECTIONS_MAX].map(|connections| Self::Records(mix, connections))
        });
        let ycsb = [Mix::A, Mix::B, Mix::E].map(|mix| Self::Records(mix, CONNECTIONS_MAX));
        single.chain(ycsb).chain(Workload::EVERYDAY.map(Self::Application)).collect()
    }

    pub(super) fn name(self) -> String {
        match self {
            Self::Records(mix, 1) => format!("lone {}", mix.name()),
            Self::Records(mix, connections) => format!("{} x{connections}", mix.name()),
            Self::Application(workload) => format!("{} x{CONNECTIONS_MAX}", workload.name()),
        }
    }
}

impl Mix {
    fn name(self) -> &'static str {
        match self {
            Self::Get => "strong read",
            Self::Put => "write",
            Self::A => "YCSB A",
            Self::B => "YCSB B",
            Self::E => "YCSB E",
        }
    }

    pub(super) fn write_percent(self) -> u32 {
        match self {
            Self::Get => 0,
            Self::Put => 100,
            Self::A => 50,
            Self::B | Self::E => 5,
        }
    }

    /// Returns the number of partition keys at the start, and the number of records under each.
    pub(super) fn shape(self) -> (usize, usize) {
        match self {
            Self::Get | Self::Put => (CONNECTIONS_MAX * KEYS_EACH, 1),
            Self::A | Self::B => (RANKS as usize, 1),
            // More records follow the last one at which a scan begins, so every scan has its full length.
            Self::E => (SCAN_PARTITIONS, RANKS as usize / SCAN_PARTITIONS + SCAN_MAX),
        }
    }
}

/// Returns the fields of a record, each with what `encode` makes of its text.
pub(super) fn record(random: &mut StdRng, encode: fn(String) -> Value) -> Value {
    (0..FIELDS)
        .map(|field| (format!("field{field}"), encode(letters(random, FIELD_BYTES))))
        .collect()
}

/// Returns random letters, which neither side can compress.
pub(super) fn letters(random: &mut StdRng, count: usize) -> String {
    (0..count).map(|_| char::from(random.random_range(b'a'..=b'z'))).collect()
}
