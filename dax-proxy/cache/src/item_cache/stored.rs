//! An item as the store holds it.

use std::sync::LazyLock;
use std::time::Duration;

use stator_change_feed::Version;
use tokio::time::Instant;

use crate::entry::CachedItem;
use crate::generations::TableHandle;
use crate::lifetimes::{BRIEF, Expiry};
use crate::store::Weigh;

/// An item with what decides its end. The key under which it is stored has the generation of its table.
#[derive(Clone, Debug)]
pub struct StoredItem {
    pub(super) item: CachedItem,
    pub(super) stored_at: Moment,
    pub(super) expiry: Expiry,
    pub(super) origin: Origin,
    /// The entry has every change up to this version. 0 if the upstream has named none.
    pub(super) version: Version,
}

// moka's allocation for an entry grows in steps of 16 bytes, and `ENTRY_OVERHEAD_BYTES` counts it.
const _: () = assert!(size_of::<StoredItem>() <= 48);

/// How an item came into the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// By a write, which the observer was told of.
    Written,
    /// By a fill, or as a copy of another node's entry.
    Read,
    /// In either way, while a write of unknown outcome could still change it. The entry lives for [`BRIEF`].
    Doubted,
}

/// An [`Instant`] in half the space: nanoseconds from a fixed moment of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Moment(i64);

impl Moment {
    fn of(instant: Instant) -> Self {
        static BASE: LazyLock<Instant> = LazyLock::new(Instant::now);
        Self(match instant.checked_duration_since(*BASE) {
            Some(after) => nanos(after),
            None => -nanos(*BASE - instant),
        })
    }
}

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

impl StoredItem {
    pub(super) fn new(
        table: &TableHandle,
        item: CachedItem,
        origin: Origin,
        age: Duration,
        now: Instant,
    ) -> Self {
        let stored_at = Moment(Moment::of(now).0.saturating_sub(nanos(age)));
        let expiry = table.lifetimes().expiry_of(&item, age);
        Self { expiry, item, stored_at, origin, version: Version(0) }
    }

    pub(super) fn with_version(self, version: Option<Version>) -> Self {
        Self { version: version.unwrap_or(self.version), ..self }
    }

    pub(super) fn age(&self, now: Instant) -> Duration {
        let nanos = Moment::of(now).0.saturating_sub(self.stored_at.0);
        Duration::from_nanos(nanos.max(0).cast_unsigned())
    }

    /// Whether the entry has ended at this age, apart from the TTL attribute. `ttl` holds unless the table has its own.
    pub(super) fn is_too_old(
        &self,
        table: &TableHandle,
        ttl: Option<Duration>,
        age: Duration,
    ) -> bool {
        let is_needless = || table.is_fed() && table.lifetimes().has_default_item_ttl();
        table.lifetimes().ttl_or(ttl).is_some_and(|ttl| age >= ttl && !is_needless())
            || (self.origin == Origin::Doubted && age >= BRIEF)
    }
}

impl Weigh for StoredItem {
    fn heap_bytes(&self) -> usize {
        self.item.heap_bytes()
    }
}
