//! What ends an item's entry before the cache's TTL: the settings of its table.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::RwLock;
use serde::Deserialize;
use serde_json::value::RawValue;
use stator_kit::clock::SharedClock;

use super::entry::CachedItem;

/// The lifetime of an entry whose item may change at any moment without the cache's knowledge.
pub const BRIEF: Duration = Duration::from_secs(2);

/// How long after its outcome became unknown a write is expected to take effect at the latest.
pub const LATE_WRITES_WITHIN: Duration = Duration::from_secs(30);

/// DynamoDB never deletes an item whose timestamp is more than five years old.
const IGNORED_BEYOND_SECONDS: f64 = 5.0 * 365.0 * 86_400.0;

/// The number of milliseconds that stands for an entry without expiry.
const NEVER: u32 = u32::MAX;

/// The settings of one table that limit the life of its entries. A hit reads them without a lock.
#[derive(Default)]
pub struct Lifetimes {
    /// The table's own item TTL. 0 means that it has none, and `u64::MAX` that its entries do not expire.
    ttl_millis: AtomicU64,
    /// The table's query TTL, from its first use on. Only the sweep reads it: a lookup names the TTL itself.
    page_ttl: OnceLock<Duration>,
    /// Whether the user has chosen no item TTL, and no query TTL. Such a TTL does not apply under the change feed.
    has_default_ttls: [AtomicBool; 2],
    /// Changes with `attribute`. It is 0 while the table has never had one.
    version: AtomicU16,
    attribute: RwLock<TtlAttribute>,
}

/// The attribute by which the upstream deletes the expired items of a table.
#[derive(Clone, Default)]
pub enum TtlAttribute {
    /// The upstream has not been asked, or has not answered.
    #[default]
    Unknown,
    /// The table has none, or the upstream refuses to tell.
    Absent,
    /// Its name, and the clock that its timestamps are compared with.
    Named(String, SharedClock),
}

/// When the TTL attribute of an item ends its entry.
///
/// It is packed into six bytes, because every entry has one.
#[derive(Clone, Copy, Debug)]
#[repr(Rust, packed(2))]
pub(super) struct Expiry {
    /// The version of the table's settings that this was computed from.
    version: u16,
    /// The age at which the entry ends, or [`NEVER`].
    age_millis: u32,
}

impl Lifetimes {
    /// Gives the table an item TTL of its own. With `None`, its entries do not expire.
    pub fn set_ttl(&self, ttl: Option<Duration>) {
        let millis = ttl.and_then(|ttl| u64::try_from(ttl.as_millis()).ok());
        self.ttl_millis.store(millis.map_or(u64::MAX, |millis| millis.max(1)), Ordering::Relaxed);
    }

    /// Records the table's query TTL.
    pub fn set_page_ttl(&self, ttl: Duration) {
        self.page_ttl.get_or_init(|| ttl);
    }

    /// Records which of the table's TTLs are only defaults.
    pub fn set_defaults(&self, of_items: bool, of_pages: bool) {
        self.has_default_ttls[0].store(of_items, Ordering::Relaxed);
        self.has_default_ttls[1].store(of_pages, Ordering::Relaxed);
    }

    pub(super) fn has_default_item_ttl(&self) -> bool {
        self.has_default_ttls[0].load(Ordering::Relaxed)
    }

    pub(super) fn has_default_page_ttl(&self) -> bool {
        self.has_default_ttls[1].load(Ordering::Relaxed)
    }

    pub(super) fn page_ttl(&self) -> Option<Duration> {
        self.page_ttl.get().copied()
    }

    /// Returns the table's item TTL, or else `default`.
    pub(super) fn ttl_or(&self, default: Option<Duration>) -> Option<Duration> {
        match self.ttl_millis.load(Ordering::Relaxed) {
            0 => default,
            u64::MAX => None,
            millis => Some(Duration::from_millis(millis)),
        }
    }

    /// Returns what is known of the table's TTL attribute.
    pub fn attribute(&self) -> TtlAttribute {
        self.attribute.read().clone()
    }

    /// Sets the table's TTL attribute. It also applies to the entries that are stored already.
    pub fn set_attribute(&self, attribute: TtlAttribute) {
        let mut current = self.attribute.write();
        if current.name() != attribute.name() {
            self.version.fetch_add(1, Ordering::Release);
        }
        *current = attribute;
    }

    /// Whether `expiry` was computed from the current TTL attribute.
    pub(super) fn is_current(&self, expiry: Expiry) -> bool {
        expiry.version == self.version.load(Ordering::Acquire)
    }

    /// Returns when an entry of this `age` ends. The upstream deletes an expired item at some later time, so until then its
    /// entries live for [`BRIEF`].
    pub(super) fn expiry_of(&self, item: &CachedItem, age: Duration) -> Expiry {
        let attribute = self.attribute.read();
        let version = self.version.load(Ordering::Acquire);
        let ends_at_age = || {
            let TtlAttribute::Named(name, clock) = &*attribute else { return None };
            let now = clock.now().duration_since(UNIX_EPOCH).ok()?.as_secs_f64();
            let left = number_in(&item.item_json()?, name)? - now;
            let seconds = (age.as_secs_f64() + left).max(BRIEF.as_secs_f64());
            let age = Duration::try_from_secs_f64(seconds).ok()?;
            (left > -IGNORED_BEYOND_SECONDS).then_some(age)
        };
        // A later timestamp ends the entry after 49 days. That is early, which costs only one miss.
        let millis = |age: Duration| u32::try_from(age.as_millis()).unwrap_or(NEVER).min(NEVER - 1);
        Expiry { version, age_millis: ends_at_age().map_or(NEVER, millis) }
    }
}

impl fmt::Debug for Lifetimes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Lifetimes").finish_non_exhaustive()
    }
}

impl TtlAttribute {
    /// Returns the attribute's name, if the table is known to have one.
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Named(name, _) => Some(name),
            Self::Unknown | Self::Absent => None,
        }
    }
}

impl Expiry {
    pub(super) fn has_ended(self, age: Duration) -> bool {
        self.age_millis != NEVER && age >= Duration::from_millis(self.age_millis.into())
    }
}

/// Returns the attribute `name` of an item's JSON, if it is a number.
fn number_in(item: &[u8], name: &str) -> Option<f64> {
    #[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
    struct Name<'a>(#[serde(borrow)] Cow<'a, str>);
    #[derive(Deserialize)]
    struct Number<'a> {
        #[serde(rename = "N")]
        text: &'a str,
    }
    let attributes: BTreeMap<Name<'_>, &RawValue> = serde_json::from_slice(item).ok()?;
    let (_, value) = attributes.iter().find(|(found, _)| found.0 == name)?;
    serde_json::from_str::<Number<'_>>(value.get()).ok()?.text.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::SystemTime;

    use stator_kit::clock::WallClock;

    use super::*;

    struct Fixed;

    impl WallClock for Fixed {
        fn now(&self) -> SystemTime {
            UNIX_EPOCH + Duration::from_secs(1_000_000_000)
        }
    }

    #[test]
    fn only_a_timestamp_that_the_upstream_would_act_on_ends_an_entry() {
        let lifetimes = Lifetimes::default();
        lifetimes.set_attribute(TtlAttribute::Named("é".to_owned(), Arc::new(Fixed)));
        for (json, age_millis) in [
            (r#"{"\u00e9":{"N":"1000000060"}}"#, 70_000),
            (r#"{"é":{"N":"999999000"}}"#, 2_000),
            (r#"{"é":{"N":"1000000060000"}}"#, NEVER - 1),
            (r#"{"é":{"N":"1"}}"#, NEVER),
            (r#"{"é":{"S":"1000000060"}}"#, NEVER),
            (r#"{"m":{"M":{"é":{"N":"1000000060"}}}}"#, NEVER),
        ] {
            let item = CachedItem::from_item_json(json.as_bytes());
            let expiry = lifetimes.expiry_of(&item, Duration::from_secs(10));
            assert_eq!({ expiry.age_millis }, age_millis, "{json}");
        }
    }
}
