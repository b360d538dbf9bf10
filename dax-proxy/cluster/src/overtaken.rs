//! The changes that have reached a replica past its primary.
//!
//! The primary's queue may still hold older items for the same keys. The replica must not store those, because it would serve them
//! after a takeover. It stores all others, or else one write during a rolling restart would lose the whole copy of the entries.

use std::collections::BTreeSet;
use std::time::Duration;

use stator_dax_cache::{CacheKey, CopiedScope, Partition};
use stator_dax_codec::message::decode;
use tokio::time::Instant;

use super::message::CacheChange;

/// How long such a change counts. It is twice the time that its sender waits for all nodes. The primary answers the sender only when
/// the replicas have applied its queued changes.
pub(super) const OVERTAKEN_FOR: Duration = Duration::from_secs(2);

/// With more keys than this, every entry counts as overtaken.
const KEYS_MAX: usize = 1_024;

/// What has changed in one period. Each further change prolongs the period.
pub(super) struct Overtaken {
    until: Instant,
    /// `None`: anything may have changed.
    keys: Option<BTreeSet<CacheKey>>,
}

impl Overtaken {
    /// Returns `earlier` with `changes` added, or a new period if that one is over.
    pub(super) fn by(earlier: Option<Self>, changes: &[CacheChange], now: Instant) -> Self {
        let earlier = earlier.filter(|earlier| earlier.lasts(now));
        let add = |mut keys: BTreeSet<CacheKey>| {
            for change in changes {
                let (CacheChange::Store { key, .. } | CacheChange::Drop { key }) = change else {
                    return None;
                };
                keys.insert(CacheKey::from_bytes(key).filter(|(_, key)| !key.is_description())?.1);
            }
            (keys.len() <= KEYS_MAX).then_some(keys)
        };
        let keys = earlier.map_or_else(|| Some(BTreeSet::new()), |earlier| earlier.keys);
        Self { until: now + OVERTAKEN_FOR, keys: keys.and_then(add) }
    }

    pub(super) fn lasts(&self, now: Instant) -> bool {
        now < self.until
    }

    /// Whether `change` stores an item or a page that may be older than one of these changes.
    pub(super) fn concerns(&self, change: &CacheChange, now: Instant) -> bool {
        let CacheChange::Store { key, item, .. } = change else { return false };
        let (Some(keys), Some((table, key))) = (&self.keys, CacheKey::from_bytes(key)) else {
            return self.lasts(now);
        };
        if !self.lasts(now) || !key.is_page() {
            return self.lasts(now) && keys.contains(&key);
        }
        let mut of_table = keys.iter().filter(|key| key.as_bytes().starts_with(table.as_bytes()));
        match item.as_ref().and_then(|page| decode::<(CopiedScope, Vec<u8>)>(page).ok()) {
            Some((CopiedScope::Ttl, _)) => false,
            Some((CopiedScope::Partition(partition), _)) => {
                of_table.any(|key| Partition::of(key.as_bytes()).is_none_or(|own| own == partition))
            }
            _ => of_table.next().is_some(),
        }
    }
}

#[cfg(test)]
mod tests {
    use stator_model::{AttributeValue, memcomparable};

    use super::*;
    use stator_dax_cache::TableId;
    use stator_dax_codec::message::encode;

    fn key(table: &str, values: &[&str]) -> Vec<u8> {
        let write = |out: &mut Vec<u8>| {
            values
                .iter()
                .for_each(|text| memcomparable::encode(&AttributeValue::string(*text), out));
        };
        CacheKey::new(TableId::from_text(table), write).as_bytes().to_vec()
    }

    fn item(key: Vec<u8>) -> CacheChange {
        CacheChange::Store { key, item: None, age_millis: 1 }
    }

    fn page(table: &str, scope: CopiedScope) -> CacheChange {
        let key = [key(table, &[]), b"Query".to_vec()].concat();
        CacheChange::Store { key, item: Some(encode(&(scope, &b"{}"[..]))), age_millis: 1 }
    }

    #[test]
    fn a_write_concerns_only_its_item_and_the_pages_that_it_ends() {
        let now = Instant::now();
        let written = |key| [CacheChange::Drop { key }];
        let earlier = Overtaken::by(None, &written(key("t", &["a", "1"])), now);
        let overtaken = Overtaken::by(Some(earlier), &written(key("t", &["z", "1"])), now);
        let of = |value| CopiedScope::Partition(Partition::of(&key("t", &[value])).unwrap());
        for (change, is_concerned) in [
            (item(key("t", &["a", "1"])), true),
            (item(key("t", &["a", "2"])), false),
            (item(key("u", &["a", "1"])), false),
            (page("t", of("a")), true),
            (page("t", of("b")), false),
            (page("t", CopiedScope::Table), true),
            (page("t", CopiedScope::Ttl), false),
            (page("u", CopiedScope::Table), false),
        ] {
            assert_eq!(overtaken.concerns(&change, now), is_concerned, "{change:?}");
            assert!(!overtaken.concerns(&change, now + OVERTAKEN_FOR));
        }
    }

    #[test]
    fn a_change_of_a_table_or_of_too_many_keys_concerns_everything_until_its_period_ends() {
        let (now, other) = (Instant::now(), item(key("u", &["a"])));
        let many = (0..=KEYS_MAX)
            .map(|number| CacheChange::Drop { key: key("t", &[&number.to_string()]) });
        let description = CacheChange::Drop { key: key("t", &[]) };
        for changes in [vec![CacheChange::DropAll], vec![description], many.collect()] {
            let overtaken = Overtaken::by(Some(Overtaken::by(None, &changes, now)), &[], now);
            assert!(overtaken.concerns(&other, now));
            let later = now + OVERTAKEN_FOR;
            assert!(!Overtaken::by(Some(overtaken), &[], later).concerns(&other, later));
        }
    }
}
