//! Contributor insights: the most used and most throttled keys of tables and global indexes (ADR 0047).
//!
//! A node counts in memory what it admits and charges. A report adds up the counts of all nodes.

mod minutes;
mod report;
mod summary;

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use parking_lot::Mutex;
use stator_catalog::Table;
use stator_core::Cluster;
use stator_model::capacity::write_units;
use stator_model::key::PrimaryKey;
use stator_model::memcomparable;
use stator_model::value::{Item, item_size_bytes};
use stator_table::IndexKind;
use stator_table::keys::{KeyRange, PREFIX_LEN, StorageId, after_prefix, hash_of, position_of_key};
use stator_table::{IndexDefinition, IndexUnits, StoredItem};

pub use self::minutes::{MINUTES_MAX, RuleKind};
use self::minutes::{Minutes, Rule};
pub use self::report::{HotKey, HotKeysReport};

const MINUTE_MILLIS: u64 = 60_000;
/// DynamoDB counts a write unit as three read units, which is their ratio in the limits of a partition.
const WRITE_WEIGHT: f64 = 3.0;

/// This node's counts of the most used and most throttled keys.
pub struct HotKeys {
    cluster: Arc<Cluster>,
    minutes: Mutex<Minutes>,
}

/// What happened to a request for a key.
#[derive(Debug, Clone, Copy)]
pub enum Access {
    /// The key was read, for so many read units.
    Read(f64),
    /// The key was written, for so many write units.
    Written(f64),
    /// The request was throttled.
    Throttled,
}

/// An item before and after a write.
pub type Images<'a> = (Option<&'a StoredItem>, Option<&'a Item>);

/// A table or global index whose insights are enabled.
#[derive(Debug, Clone, Copy)]
struct Watched {
    storage_id: StorageId,
    enabled_millis: u64,
    throttled_keys_only: bool,
    /// How many attributes its partition key has, and its sort key.
    attributes: (usize, usize),
}

impl HotKeys {
    pub(super) fn new(cluster: &Arc<Cluster>) -> Self {
        Self { cluster: Arc::clone(cluster), minutes: Mutex::default() }
    }

    /// Counts an access to the item with the primary key `key`, if the table's insights are enabled.
    pub fn count_key(&self, table: &Table, key: &PrimaryKey, access: Access) {
        let Some(watched) = Watched::of(table, None).filter(|one| one.counts(access)) else {
            return;
        };
        let mut encoded = Vec::with_capacity(64);
        key.encode_partition(&mut encoded);
        let partition_key = encoded.len();
        key.encode_sort(&mut encoded);
        let whole = key.sort_key().map(|_| encoded.as_slice());
        self.add(watched, encoded.get(..partition_key).unwrap_or_default(), whole, access);
    }

    /// Counts an access to the item under `engine_key`, if the table's insights are enabled.
    pub fn count_item(&self, table: &Table, engine_key: &[u8], access: Access) {
        if let Some(watched) = Watched::of(table, None) {
            self.count(watched, engine_key, true, access);
        }
    }

    /// A query counts for its partition key, and for the whole key if it names one. A local index counts as its table.
    pub fn count_query(
        &self,
        table: &Table,
        index: Option<&IndexDefinition>,
        (hash, range): (u64, &KeyRange),
        access: Access,
    ) {
        let (Bound::Included(lower) | Bound::Excluded(lower)) = &range.0 else { return };
        // A forged token can move the bound of an empty range to another partition key.
        if let Some(watched) = Watched::of(table, index.filter(|index| !index.is_local))
            && hash_of(position_of_key(lower)) == Some(hash)
        {
            let is_one_key = index.is_none_or(|index| !index.is_local)
                && matches!(range, (Bound::Included(_), Bound::Excluded(upper)) if *upper == after_prefix(lower.clone()));
            self.count(watched, lower, is_one_key, access);
        }
    }

    /// Counts the table's and the local indexes' units for the item, and those of each global index for its entries.
    pub fn count_write(
        &self,
        table: &Table,
        engine_key: &[u8],
        images: Images<'_>,
        (units, index_units): (f64, &[IndexUnits]),
    ) {
        if !is_any_enabled(table) {
            return;
        }
        let local: f64 = index_units
            .iter()
            .filter(|arm| arm.kind == IndexKind::Local)
            .map(|arm| arm.units)
            .sum();
        self.count_item(table, engine_key, Access::Written(units + local));
        for arm in index_units.iter().filter(|arm| arm.kind == IndexKind::Global) {
            self.count_entries(table, &arm.name, images, Access::Written(arm.units));
        }
    }

    /// Counts an access to an item's entry in the index `index_name`.
    /// If an item's entry moves, its old key gets the units of the removal.
    pub fn count_entries(
        &self,
        table: &Table,
        index_name: &str,
        (old, new): Images<'_>,
        mut access: Access,
    ) {
        let Some(index) = table.index(index_name) else { return };
        let Some(watched) = Watched::of(table, Some(index)).filter(|one| one.counts(access)) else {
            return;
        };
        let old = old.and_then(|old| old.item().ok());
        let old_key = old.as_ref().and_then(|old| index.entry_key(old));
        let new_key = new.and_then(|new| index.entry_key(new));
        if let (Some(old), Some(old_key), Some(new_key), Access::Written(units)) =
            (&old, &old_key, &new_key, access)
            && old_key != new_key
        {
            let removal = write_units(item_size_bytes(&index.project(old)), 0);
            self.count(watched, old_key, true, Access::Written(removal));
            access = Access::Written(units - removal);
        }
        if let Some(key) = new_key.or(old_key) {
            self.count(watched, &key, true, access);
        }
    }

    /// Drops the keys of deleted tables and disabled rules.
    pub(super) fn forget_disabled(&self) {
        if self.minutes.lock().is_empty() {
            return;
        }
        let mut enabled = BTreeSet::new();
        for table in self.cluster.catalog.current().tables.values() {
            let parts = table.global_indexes.iter().map(Some).chain([None]);
            let watched = parts.filter_map(|index| Watched::of(table, index));
            enabled.extend(watched.map(|one| (one.storage_id, one.enabled_millis)));
        }
        self.minutes
            .lock()
            .retain(|rule| enabled.contains(&(rule.storage_id, rule.enabled_millis)));
    }

    fn count(&self, watched: Watched, engine_key: &[u8], is_whole: bool, access: Access) {
        let attributes = engine_key.get(PREFIX_LEN..).filter(|_| watched.counts(access));
        let Some(attributes) = attributes else { return };
        let Some(partition_key) = extended(attributes, &[], watched.attributes.0) else { return };
        let has_sort_key = is_whole && watched.attributes.1 > 0;
        let whole = has_sort_key.then(|| extended(attributes, partition_key, watched.attributes.1));
        self.add(watched, partition_key, whole.flatten(), access);
    }

    fn add(&self, watched: Watched, partition_key: &[u8], whole: Option<&[u8]>, access: Access) {
        let (weight, by_partition_key, by_whole) = match access {
            Access::Read(units) => (units, RuleKind::Pkc, RuleKind::Skc),
            Access::Written(units) => (WRITE_WEIGHT * units, RuleKind::Pkc, RuleKind::Skc),
            Access::Throttled => (1.0, RuleKind::Pkt, RuleKind::Skt),
        };
        let minute = self.cluster.now_millis() / MINUTE_MILLIS;
        let mut minutes = self.minutes.lock();
        minutes.add(minute, watched.rule(by_partition_key), partition_key, weight);
        if let Some(whole) = whole {
            minutes.add(minute, watched.rule(by_whole), whole, weight);
        }
    }
}

/// Whether the table or any of its indexes has insights.
pub fn is_any_enabled(table: &Table) -> bool {
    table.row.settings.contributor_insights.values().any(|setting| setting.enabled)
}

/// The names of the rules of a table or global index. There are none while its insights are disabled.
#[must_use]
pub fn rule_names(table: &Table, index: Option<&IndexDefinition>) -> Vec<(RuleKind, String)> {
    let Some(watched) = Watched::of(table, index) else { return Vec::new() };
    let resource = match index {
        Some(index) => format!("{}-{}", table.row.name, index.name),
        None => table.row.name.clone(),
    };
    let name = |kind: RuleKind| {
        format!(
            "DynamoDBContributorInsights-{}-{resource}-{}",
            kind.as_str(),
            watched.enabled_millis
        )
    };
    RuleKind::ALL
        .into_iter()
        .filter(|kind| watched.has(*kind))
        .map(|kind| (kind, name(kind)))
        .collect()
}

impl Watched {
    /// Returns `None` if the insights of the table or index are disabled.
    fn of(table: &Table, index: Option<&IndexDefinition>) -> Option<Self> {
        let name = index.map_or("", |index| &index.name);
        let setting =
            table.row.settings.contributor_insights.get(name).filter(|one| one.enabled)?;
        let (storage_id, attributes) = match index {
            Some(index) => (index.storage_id, (index.hash_keys.len(), index.range_keys.len())),
            None => (table.storage_id(), (1, usize::from(table.key_schema.sort_key.is_some()))),
        };
        Some(Self {
            storage_id,
            enabled_millis: setting.changed_millis,
            throttled_keys_only: setting.throttled_keys_only,
            attributes,
        })
    }

    fn counts(self, access: Access) -> bool {
        !self.throttled_keys_only || matches!(access, Access::Throttled)
    }

    fn has(self, kind: RuleKind) -> bool {
        let counts_units = matches!(kind, RuleKind::Pkc | RuleKind::Skc);
        let needs_sort_key = matches!(kind, RuleKind::Skc | RuleKind::Skt);
        (!counts_units || !self.throttled_keys_only) && (!needs_sort_key || self.attributes.1 > 0)
    }

    fn rule(self, kind: RuleKind) -> Rule {
        Rule { storage_id: self.storage_id, enabled_millis: self.enabled_millis, kind }
    }
}

/// The beginning of `attributes` that has `count` more values than its beginning `known`.
fn extended<'a>(attributes: &'a [u8], known: &[u8], count: usize) -> Option<&'a [u8]> {
    let mut length = known.len();
    for _ in 0..count {
        length += memcomparable::decode(attributes.get(length..)?)?.1;
    }
    attributes.get(..length)
}
