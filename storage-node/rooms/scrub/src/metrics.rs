//! The metrics of the scrub. They follow its record, so a finding still counts after the restart that repairs it.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

use super::record::{Findings, Record};

/// The findings of the scrub, the age of its last pass, and whether the node is damaged.
#[derive(Default)]
pub(super) struct ScrubMetrics {
    findings: Family<[(&'static str, &'static str); 1], Counter>,
    age: Gauge,
    damaged: Gauge,
}

impl ScrubMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register(
            "scrub_damage",
            "Findings on this volume: damaged files, replicas that differ from their majority, and replicas that differ with no majority",
            metrics.findings.clone(),
        );
        registry.register_with_unit(
            "scrub_age",
            "Time since the node last finished a scrub pass over its data",
            Unit::Seconds,
            metrics.age.clone(),
        );
        registry.register(
            "scrub_damaged",
            "1 while the node has damaged data that is not repaired",
            metrics.damaged.clone(),
        );
        metrics
    }

    pub(super) fn show(&self, record: &Record) {
        let Findings { file, replica, dispute } = record.findings;
        for (kind, count) in [("file", file), ("replica", replica), ("dispute", dispute)] {
            let counter = self.findings.get_or_create(&[("kind", kind)]);
            counter.inc_by(count.saturating_sub(counter.get()));
        }
        self.damaged.set(i64::from(record.damage.is_some()));
    }

    pub(super) fn show_age(&self, age: Duration) {
        self.age.set(i64::try_from(age.as_secs()).unwrap_or(i64::MAX));
    }
}
