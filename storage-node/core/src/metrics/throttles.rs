//! Throttles by reason: `stator_throttle_events_total{table,index,reason}`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

/// Counts by table, index and reason. Not a `Family`, which can only remove a series whose labels are all known.
#[derive(Debug, Clone, Default)]
pub(super) struct ThrottleReasons(Arc<Mutex<BTreeMap<[String; 3], u64>>>);

impl ThrottleReasons {
    pub(super) fn count(&self, table: &str, index: &str, reason: &str) {
        let labels = [table, index, reason].map(str::to_owned);
        *self.0.lock().entry(labels).or_default() += 1;
    }

    pub(super) fn forget(&self, table: &str, index: &str) {
        self.0.lock().retain(|[of_table, of_index, _], _| of_table != table || of_index != index);
    }
}

impl Collector for ThrottleReasons {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let counts = self.0.lock().clone();
        let help = "Throttled requests, by the ThrottlingReason of their error";
        let mut family =
            encoder.encode_descriptor("throttle_events", help, None, MetricType::Counter)?;
        for ([table, index, reason], count) in counts {
            let labels = [("table", table), ("index", index), ("reason", reason)];
            ConstCounter::new(count).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}
