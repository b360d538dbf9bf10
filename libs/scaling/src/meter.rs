//! Consumption per second, from the counters of all nodes.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::TargetId;

/// As many as a decision reads.
pub(crate) const SAMPLES: usize = 15;

/// The counters of one node. Nodes send it to each other in postcard.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Reading {
    /// Differs after a restart, which resets the counters.
    pub run: u128,
    /// Units consumed so far.
    pub totals: BTreeMap<TargetId, f64>,
}

/// The recent consumption of each target. It lives only in the memory of the catalog's leader.
#[derive(Debug, Default)]
pub struct Meter {
    at: Duration,
    readings: BTreeMap<u64, Option<Reading>>,
    /// Newest first.
    samples: BTreeMap<TargetId, VecDeque<Sample>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    /// Units a second. A lower bound unless the sample is complete.
    pub(crate) rate: f64,
    /// Every node has been counted.
    pub(crate) is_complete: bool,
    /// Provisioned at the end of the sample.
    pub(crate) units: u64,
}

impl Meter {
    /// Adds a sample for each target in `provisioned`, and forgets all others.
    ///
    /// `at` is the time of a monotonic clock. `readings` has every node of the cluster by its id, with `None` if it did not answer.
    pub fn record(
        &mut self,
        at: Duration,
        readings: BTreeMap<u64, Option<Reading>>,
        provisioned: &BTreeMap<TargetId, u64>,
    ) {
        let seconds = at.saturating_sub(self.at).as_secs_f64();
        self.samples.retain(|id, _| provisioned.contains_key(id));
        for (id, &units) in provisioned {
            // A node that has left took its last counts along.
            let has_all = self.readings.keys().eq(readings.keys()) && seconds > 0.0;
            let mut sample = Sample { rate: 0.0, is_complete: has_all, units };
            for (node, reading) in &readings {
                match self.consumed(*node, reading.as_ref(), *id).filter(|_| seconds > 0.0) {
                    Some(consumed) => sample.rate += consumed / seconds,
                    None => sample.is_complete = false,
                }
            }
            let samples = self.samples.entry(*id).or_default();
            samples.push_front(sample);
            samples.truncate(SAMPLES);
        }
        (self.at, self.readings) = (at, readings);
    }

    /// The newest `count` samples, newest first. `None` if there are fewer.
    pub(crate) fn last(&self, id: TargetId, count: usize) -> Option<Vec<Sample>> {
        let samples = self.samples.get(&id).filter(|samples| samples.len() >= count)?;
        Some(samples.iter().take(count).copied().collect())
    }

    fn consumed(&self, node: u64, now: Option<&Reading>, id: TargetId) -> Option<f64> {
        let (before, now) = (self.readings.get(&node)?.as_ref()?, now?);
        let consumed = now.totals.get(&id)? - before.totals.get(&id)?;
        (before.run == now.run && consumed >= 0.0).then_some(consumed)
    }
}
