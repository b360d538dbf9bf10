//! What the catalog has about global tables and paired Regions (ADR 0040). Format level 3 has added it.
//!
//! Regions send [`MemberRow`], [`StampRow`], [`Cursor`] and [`Span`] to each other as JSON, so their field names are fixed, too.

mod extras;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_replication::PartitionId;
use stator_table::change_log::ChangePosition;

pub use self::extras::{
    AuthorityKey, GapRow, GlobalExtras, IndexOverridesRow, PeersExtras, ReceiptRow, RotationRow,
};
use super::extras::{from_bytes, to_bytes};
use super::{IndexStatusRow, Row, TableRow};

/// Key of the [`PeersRow`].
pub const PEERS_KEY: &[u8] = &[0x08];

/// The key of the table's write capacity in [`GlobalRow::stamps`].
pub const BILLING_SETTING: &str = "billing";
/// The key of the time to live in [`GlobalRow::stamps`].
pub const TTL_SETTING: &str = "ttl";
/// Followed by the name of a global index, the key of its creation or deletion in [`GlobalRow::stamps`].
pub const INDEX_SETTING_PREFIX: &str = "index/";
/// Followed by the name of a global index, the key of its write capacity in [`GlobalRow::stamps`]. Release 0.3 ignores such keys.
pub const INDEX_CAPACITY_PREFIX: &str = "index-capacity/";

/// The cluster's certificate authority for replication, and the Regions that it trusts.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeersRow {
    /// A clone with another id ignores the row.
    pub cluster_id: u128,
    /// The certificate of the authority, in PEM.
    pub certificate: String,
    /// The private key of the authority, in PEM. Empty if [`PeersExtras::sealed_key`] has it. `Debug` omits it.
    pub key: String,
    /// The paired Regions, by name.
    pub peers: BTreeMap<String, PeerRow>,
    /// Since format level 4.
    #[serde(skip)]
    pub extras: PeersExtras,
}

impl std::fmt::Debug for PeersRow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PeersRow").field("peers", &self.peers).finish_non_exhaustive()
    }
}

impl Row for PeersRow {
    const KIND: &'static str = "peers";
    const VERSION_WITH_EXTRAS: u8 = 2;

    fn extras(&self) -> Option<Vec<u8>> {
        (self.extras != PeersExtras::default()).then(|| to_bytes(&self.extras))
    }

    fn set_extras(&mut self, bytes: &[u8]) -> Option<()> {
        self.extras = from_bytes(bytes)?;
        Some(())
    }
}

/// A paired Region: where to reach it, and how to recognise it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerRow {
    /// The addresses at which the Region serves replication.
    pub addresses: Vec<String>,
    /// The certificate of the Region's authority, in PEM. During a rotation there, the next one follows it.
    pub certificate: String,
}

/// Part of the row of a table from the time when it first becomes global.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GlobalRow {
    /// This Region.
    pub region: String,
    /// A clone with another id does not replicate the table.
    pub cluster_id: u128,
    /// Whether this replica takes part in replication.
    pub phase: PhaseRow,
    /// Whether the table may join one that has items, too.
    pub merges: bool,
    /// An administrator has asked this incarnation to rejoin, and it has not met all of its Regions yet.
    pub is_commanded: bool,
    /// This table, or one that it has admitted, had items when they met.
    pub has_items: bool,
    /// This incarnation began when a detached table joined again.
    pub was_detached: bool,
    /// The only Region that may delete this table.
    pub created_by: Option<String>,
    /// By Region, including this one and those that were removed.
    pub members: BTreeMap<String, MemberRow>,
    /// The last change of each shared setting.
    pub stamps: BTreeMap<String, StampRow>,
    /// The overrides for this Region that were last applied to the table.
    pub applied_overrides: OverridesRow,
    /// Older tombstones may be gone, in any Region.
    pub horizon_millis: u64,
    /// This replica has missed no older deletion. 0 until it is first admitted.
    pub current_millis: u64,
    /// The state of the link to each other Region, by its name.
    pub links: BTreeMap<String, LinkRow>,
    /// Since format level 4. It follows the fields above, unless it is the default.
    #[serde(skip)]
    pub extras: GlobalExtras,
}

/// The stored part of a replica's [`Life`](crate::life::Life). Only [`GlobalRow::advance`] changes it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PhaseRow {
    /// The replica exchanges changes with the other Regions.
    #[default]
    Replicating,
    /// The replica has stopped, because it could revive deleted items. It waits for an administrator.
    Outdated,
    /// The replica compares its items with those of the other Regions, and deletes the old ones that they lack.
    Rejoining,
    /// The table has left the global table, and has no replicas.
    Detached {
        /// When it left, milliseconds since 1970.
        since_millis: u64,
    },
    /// The replica waits until other Regions have its writes. Since format level 4.
    Draining(Departure),
    /// Other Regions have the replica's writes, or an administrator has given them up. Since format level 4.
    Drained(Departure),
}

/// How a replica leaves its global table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Departure {
    /// Its table is deleted.
    Deletion,
    /// Its table becomes an ordinary one.
    Disassociation,
}

/// What all Regions know of one of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRow {
    /// The last change of the next two fields. The later change wins.
    pub changed_millis: u64,
    /// Whether the Region was removed from the global table.
    pub is_removed: bool,
    /// The settings in which the Region's replica differs from the others.
    pub overrides: OverridesRow,
    /// When its table last joined or rejoined, by its own clock. 0 until it is admitted.
    pub incarnation: u64,
    /// Its older writes have reached the Region that has this row.
    pub delivered_millis: u64,
}

/// The settings that one Region's replica has for itself. `None` stands for no override.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OverridesRow {
    /// `ProvisionedThroughputOverride.ReadCapacityUnits`.
    pub read_units: Option<i64>,
    /// `OnDemandThroughputOverride.MaxReadRequestUnits`.
    pub read_limit: Option<i64>,
    /// Whether `TableClassOverride` is `STANDARD_INFREQUENT_ACCESS`.
    pub infrequent_access: Option<bool>,
}

/// When and where a shared setting was last changed. The greater stamp wins.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StampRow {
    /// Milliseconds since 1970. 0 for a setting from before the table was global.
    pub millis: u64,
    /// The Region that made the change. It breaks ties.
    pub region: String,
}

/// What this Region alone knows about another.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkRow {
    /// The next step in creating or deleting a replica. `None` if there is none to take.
    pub duty: Option<DutyRow>,
    /// When this Region asked for the replica.
    pub seeded_millis: Option<u64>,
    /// The id of the cluster in which the replica was last seen, and [`MemberRow::changed_millis`] at that time.
    pub seen_in: Option<(u128, u64)>,
    /// How much this Region has fetched from the other.
    pub progress: ProgressRow,
    /// The other Region has the changes of all members up to this time.
    pub peer_synced_millis: u64,
    /// Whether the other Region has completed its first copy from this one.
    pub is_filled_there: bool,
    /// The other replica was outdated or rejoining when it last answered, so a rejoin does not wait for it.
    pub is_returning: bool,
    /// A change of this value makes the other Region compare its items with this one's.
    pub comparison: u64,
    /// The Regions that were asked for a comparison since this link last delivered anything.
    pub relayed_to: BTreeSet<String>,
    /// Why the link has delivered nothing for a long time.
    pub problem: Option<String>,
}

/// The next step of a `ReplicaUpdates` request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DutyRow {
    /// Ask the other Region to create its replica.
    Create,
    /// Wait until both Regions have completed their first copy.
    AwaitCopy,
    /// In a replica that began empty: copy the other Region's items.
    Copy,
    /// Fetch the last writes of the replica.
    Drain {
        /// When draining began, milliseconds since 1970.
        since_millis: u64,
    },
    /// Ask the other Region to delete its replica.
    Delete {
        /// When draining ended, milliseconds since 1970.
        since_millis: u64,
    },
}

/// How much this Region has fetched from another. A leader that resumes from an older value only repeats work.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgressRow {
    /// Of the other replica.
    pub incarnation: u64,
    /// Empty until the link has begun.
    pub cursors: Vec<Cursor>,
    /// The other Region's [`LinkRow::comparison`] when the last comparison began.
    pub comparison: u64,
    /// The ranges of keys whose items this Region still has to compare with the other's.
    pub uncompared: Vec<Span>,
    /// This Region has everything that the other had at this time. 0 until the first copy is complete.
    pub synced_millis: u64,
}

/// The last record that was read from a partition of another Region.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The partition whose change log was read.
    pub partition_id: PartitionId,
    /// The position of the record in the change log.
    pub position: ChangePosition,
    /// The timestamp of the record. A log that was rolled back has no record at that position, or another one.
    pub hlc: u64,
}

/// A half-open interval of key positions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// The first position, inclusive.
    pub from: Bytes,
    /// The position at which the interval ends, exclusive. `None` for the end of the table.
    pub before: Option<Bytes>,
}

impl GlobalRow {
    /// The other Regions of the table.
    pub fn replicas(&self) -> impl Iterator<Item = (&String, &MemberRow)> {
        let is_attached = !matches!(self.phase, PhaseRow::Detached { .. });
        self.members.iter().filter(move |(region, member)| {
            is_attached && !member.is_removed && **region != self.region
        })
    }

    /// Whether `region` is one of [`Self::replicas`]. False for this Region.
    #[must_use]
    pub fn has_replica(&self, region: &str) -> bool {
        self.replicas().any(|(name, _)| name == region)
    }

    /// Returns the row of `region`, or the default if it was never a member.
    #[must_use]
    pub fn member(&self, region: &str) -> MemberRow {
        self.members.get(region).copied().unwrap_or_default()
    }

    /// Returns the incarnation of this Region's replica. 0 until it is admitted.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        self.member(&self.region).incarnation
    }

    /// Returns the state of the link to `region`, or the default if there is none.
    #[must_use]
    pub fn link(&self, region: &str) -> &LinkRow {
        static UNUSED: std::sync::LazyLock<LinkRow> = std::sync::LazyLock::new(LinkRow::default);
        self.links.get(region).unwrap_or(&UNUSED)
    }

    /// Returns the state of the link to `region` for changing it. Adds the default if there is none.
    pub fn link_mut(&mut self, region: &str) -> &mut LinkRow {
        self.links.entry(region.to_owned()).or_default()
    }
}

impl LinkRow {
    /// Whether both Regions have completed their first copy.
    #[must_use]
    pub fn is_established(&self) -> bool {
        self.progress.synced_millis > 0 && self.is_filled_there
    }
}

/// As much of a shared setting as shows whether a request has changed it.
#[derive(PartialEq)]
enum Shared<'a> {
    Writes { units: u64, limit: Option<i64> },
    Ttl(&'a str),
    Index,
}

impl TableRow {
    /// Returns the table's state of replication. `None` if it was never global.
    #[must_use]
    pub fn global(&self) -> Option<&GlobalRow> {
        self.extras.global.as_deref()
    }

    /// Whether the table has a replica in another Region.
    #[must_use]
    pub fn has_replicas(&self) -> bool {
        self.global().is_some_and(|global| global.replicas().next().is_some())
    }

    /// Returns the keys in [`GlobalRow::stamps`] of the shared settings that the table has.
    #[must_use]
    pub fn shared_setting_names(&self) -> Vec<String> {
        self.shared_settings().into_keys().collect()
    }

    /// Marks the shared settings that differ from `before`, so that the other Regions follow.
    pub fn mark_shared_changes(&mut self, before: &Self, now_millis: u64) {
        let (old, new) = (before.shared_settings(), self.shared_settings());
        let changed: BTreeSet<String> = old
            .keys()
            .chain(new.keys())
            .filter(|name| old.get(*name) != new.get(*name))
            .cloned()
            .collect();
        let Some(global) = &mut self.extras.global else { return };
        for name in changed {
            let millis = global
                .stamps
                .get(&name)
                .map_or(0, |stamp| stamp.millis.saturating_add(1))
                .max(now_millis);
            global.stamps.insert(name, StampRow { millis, region: global.region.clone() });
        }
    }

    /// Returns the settings that all Regions share, by their keys in [`GlobalRow::stamps`].
    fn shared_settings(&self) -> BTreeMap<String, Shared<'_>> {
        let billing = Shared::Writes {
            units: self.billing.write_units,
            limit: self.billing.max_write_request_units,
        };
        let mut all = BTreeMap::from([(BILLING_SETTING.to_owned(), billing)]);
        if let Some(ttl) = self.ttl.as_ref().filter(|ttl| ttl.enabled) {
            all.insert(TTL_SETTING.to_owned(), Shared::Ttl(&ttl.attribute));
        }
        for index in
            self.global_indexes.iter().filter(|index| index.status != IndexStatusRow::Deleting)
        {
            let writes = Shared::Writes {
                units: index.billing.write_units,
                limit: index.billing.max_write_request_units,
            };
            all.insert(format!("{INDEX_SETTING_PREFIX}{}", index.name), Shared::Index);
            all.insert(format!("{INDEX_CAPACITY_PREFIX}{}", index.name), writes);
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_of_level_3_stay() {
        crate::frozen::hold_row::<PeersRow>(3);
        let encode = |row: &GlobalRow| postcard::to_extend(row, Vec::new()).unwrap();
        stator_frozen::hold(3, "global part of a table row", encode, |bytes| {
            postcard::from_bytes(bytes).ok()
        });
    }
}
