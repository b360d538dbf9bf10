//! The queue between requests and the writer. Each kind of event has its own bounds, so a flood drops only its own kind.

use std::mem;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use parking_lot::Mutex;
use prometheus_client::metrics::{counter::Counter, family::Family, gauge::Gauge};
use prometheus_client::registry::Registry;

use crate::{Category, Event, Source};

/// Half a second at 32,000 requests a second, which covers an upload.
const LANE_EVENTS_MAX: usize = 16_384;

#[derive(Clone, Copy)]
pub(crate) enum Lane {
    /// Successful management writes.
    Change,
    /// Management reads, failures and STS calls.
    Management,
    Denied,
    Unauthenticated,
    Data,
}

#[derive(Default)]
pub(crate) struct Queue {
    lanes: [Mutex<Backlog>; 5],
    is_closed: AtomicBool,
    written: Counter,
    dropped: Family<[(&'static str, &'static str); 1], Counter>,
    pub(crate) pending: Gauge,
    pub(crate) failures: Counter,
}

#[derive(Default)]
pub(crate) struct Backlog {
    pub(crate) events: Vec<(SystemTime, Event)>,
    pub(crate) gap: Option<Gap>,
    bytes: usize,
}

pub(crate) struct Gap {
    pub(crate) count: u64,
    pub(crate) first: SystemTime,
    pub(crate) last: SystemTime,
}

impl Lane {
    pub(crate) const ALL: [Self; 5] =
        [Self::Change, Self::Management, Self::Denied, Self::Unauthenticated, Self::Data];

    fn of(event: &Event) -> Self {
        match event.category {
            _ if !event.is_authenticated() && event.error.is_some() => Self::Unauthenticated,
            _ if event.is_refused() => Self::Denied,
            Category::Data => Self::Data,
            // A request can fail validation before it is authorised, so a caller without rights can cause failures.
            Category::Management
                if event.read_only || event.error.is_some() || event.source == Source::Sts =>
            {
                Self::Management
            }
            Category::Management => Self::Change,
        }
    }

    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Change => "change",
            Self::Management => "management",
            Self::Denied => "denied",
            Self::Unauthenticated => "unauthenticated",
            Self::Data => "data",
        }
    }

    fn bytes_max(self) -> usize {
        match self {
            Self::Data => 16 << 20,
            Self::Change | Self::Management => 4 << 20,
            Self::Denied | Self::Unauthenticated => 2 << 20,
        }
    }
}

impl Queue {
    pub(crate) fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("audit");
        registry.register("events_written", "Audit events that were written", self.written.clone());
        registry.register("events_dropped", "Audit events that were dropped", self.dropped.clone());
        registry.register("events_pending", "Audit events not yet written", self.pending.clone());
        registry.register(
            "write_failures",
            "Failed writes to the audit log",
            self.failures.clone(),
        );
        for lane in Lane::ALL {
            self.count_dropped(lane, 0);
        }
    }

    pub(crate) fn push(&self, time: SystemTime, mut event: Event) {
        let (lane, bytes) = (Lane::of(&event), event.trim());
        let mut backlog = self.backlog(lane).lock();
        let is_full =
            backlog.events.len() >= LANE_EVENTS_MAX || backlog.bytes + bytes > lane.bytes_max();
        if is_full || self.is_closed() {
            let gap = backlog.gap.get_or_insert(Gap { count: 0, first: time, last: time });
            gap.count += 1;
            gap.last = time;
            self.count_dropped(lane, 1);
        } else {
            backlog.bytes += bytes;
            backlog.events.push((time, event));
            self.pending.inc();
        }
    }

    pub(crate) fn take(&self, lane: Lane) -> Backlog {
        mem::take(&mut self.backlog(lane).lock())
    }

    pub(crate) fn count_written(&self, events: u32) {
        self.written.inc_by(events.into());
        self.pending.dec_by(events.into());
    }

    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    fn count_dropped(&self, lane: Lane, events: u64) {
        self.dropped.get_or_create(&[("kind", lane.label())]).inc_by(events);
    }

    #[expect(clippy::indexing_slicing, reason = "there is one element for each variant")]
    fn backlog(&self, lane: Lane) -> &Mutex<Backlog> {
        &self.lanes[lane as usize]
    }
}
