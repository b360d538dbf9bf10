//! Counts the allocations of a process. Unlike times, that count repeats on a noisy machine, so tests can hold it to a budget.

#![expect(
    unsafe_code,
    reason = "an allocator is an unsafe trait; this one only counts and forwards"
)]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::registry::Registry;

/// A thread adds its allocations to the total so many at a time, so that threads rarely touch the same cache line.
const BATCH: u8 = 64;

static TOTAL: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// It has no destructor and a constant start, so using it allocates nothing.
    static UNCOUNTED: Cell<u8> = const { Cell::new(0) };
}

/// Wraps the global allocator of a program.
pub struct Counted<A>(pub A);

#[inline]
fn count() {
    let uncounted = (UNCOUNTED.get() + 1) % BATCH;
    UNCOUNTED.set(uncounted);
    if uncounted == 0 {
        TOTAL.fetch_add(BATCH.into(), Ordering::Relaxed);
    }
}

// SAFETY: every method passes its arguments to `A`, which has the same contract. `count` neither allocates nor unwinds.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Counted<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count();
        unsafe { self.0.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count();
        unsafe { self.0.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count();
        unsafe { self.0.realloc(pointer, layout, size) }
    }

    #[inline]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        unsafe { self.0.dealloc(pointer, layout) }
    }
}

/// Returns the allocations of this process so far, short of at most 63 for each thread. It is 0 without [`Counted`].
#[must_use]
pub fn allocations() -> u64 {
    TOTAL.load(Ordering::Relaxed)
}

/// Registers [`allocations`] as a counter.
pub fn register(registry: &mut Registry) {
    registry.register_collector(Box::new(Allocations));
}

#[derive(Debug)]
struct Allocations;

impl Collector for Allocations {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let counter = ConstCounter::new(allocations());
        let help = "Memory allocations of the process.";
        counter.encode(encoder.encode_descriptor(
            "allocations",
            help,
            None,
            counter.metric_type(),
        )?)
    }
}
