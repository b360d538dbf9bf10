//! What format level 4 adds to the rows of global tables and paired Regions.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Cursor, OverridesRow, PeersRow};

/// The most gaps that a replica remembers for one Region. A wider gap only ever keeps items.
const GAPS_MAX: usize = 8;

/// What a [`GlobalRow`](super::GlobalRow) has since level 4. The keys of all maps but the last are Regions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GlobalExtras {
    /// `DisassociationProtectionEnabled` is false.
    pub allows_disassociation: bool,
    /// When each Region made writes that this replica may never have had. The periods are sorted, and do not touch.
    pub gaps: BTreeMap<String, Vec<GapRow>>,
    /// How much of this replica's change logs each Region has last confirmed.
    pub receipts: BTreeMap<String, ReceiptRow>,
    /// Why a Region does not receive this replica's changes, in its own words.
    pub outgoing_problems: BTreeMap<String, String>,
    /// The read capacity in which the indexes of a Region differ from the others.
    pub index_overrides: BTreeMap<String, IndexOverridesRow>,
    /// The overrides for this Region that were last applied, by index.
    pub applied_index_overrides: BTreeMap<String, OverridesRow>,
}

/// A half-open period of versions, in milliseconds since 1970. A replica that lacks an item of this period cannot tell whether it
/// was deleted or lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct GapRow {
    /// The beginning, inclusive.
    pub from_millis: u64,
    /// The end, exclusive.
    pub until_millis: u64,
}

/// What another Region has durably fetched from this one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceiptRow {
    /// The last applied record of each change log.
    pub cursors: Vec<Cursor>,
    /// The [`LinkRow::comparison`](super::LinkRow::comparison) whose comparison it has completed. `None` while it compares.
    pub compared: Option<u64>,
}

/// The overrides of one Region's indexes. The later change wins.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IndexOverridesRow {
    /// When they last changed, milliseconds since 1970.
    pub changed_millis: u64,
    /// By the name of the index. Only the read capacity counts.
    pub by_index: BTreeMap<String, OverridesRow>,
}

/// What a [`PeersRow`] has since level 4.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeersExtras {
    /// The private key of the authority, encrypted with the cluster's data key.
    pub sealed_key: Option<Bytes>,
    /// `None` unless the authority is being rotated.
    pub rotation: Option<RotationRow>,
}

/// The step that a rotation of the authority is at. Each lasts until all paired Regions have confirmed it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RotationRow {
    /// The Regions learn to trust the next authority beside the present one.
    Announcing {
        /// The certificate of the next authority, in PEM.
        certificate: String,
        /// Its private key.
        key: AuthorityKey,
    },
    /// The nodes use the new authority, and the Regions forget the old one.
    Retiring,
}

/// The private key of an authority, as the catalog stores it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuthorityKey {
    /// In PEM.
    Plain(String),
    /// Its PEM, encrypted with the cluster's data key.
    Sealed(Bytes),
}

impl GapRow {
    /// Whether the period has this time.
    #[must_use]
    pub fn contains(self, millis: u64) -> bool {
        (self.from_millis..self.until_millis).contains(&millis)
    }
}

impl GlobalExtras {
    /// Adds `gap` to those of `region`. Beyond a limit, the two oldest become one.
    pub fn note_gap(&mut self, region: &str, gap: GapRow) {
        let gaps = self.gaps.entry(region.to_owned()).or_default();
        gaps.push(gap);
        gaps.sort_unstable_by_key(|gap| gap.from_millis);
        gaps.dedup_by(|later, earlier| {
            let touches = later.from_millis <= earlier.until_millis;
            if touches {
                earlier.until_millis = earlier.until_millis.max(later.until_millis);
            }
            touches
        });
        if gaps.len() > GAPS_MAX
            && let [oldest, next, ..] = gaps.as_mut_slice()
        {
            next.from_millis = oldest.from_millis;
            gaps.remove(0);
        }
    }
}

impl PeersRow {
    /// Returns the private key of the present authority.
    #[must_use]
    pub fn authority_key(&self) -> AuthorityKey {
        let sealed = self.extras.sealed_key.clone();
        sealed.map_or_else(|| AuthorityKey::Plain(self.key.clone()), AuthorityKey::Sealed)
    }

    /// Replaces the private key of the present authority.
    pub fn set_authority_key(&mut self, key: AuthorityKey) {
        (self.key, self.extras.sealed_key) = match key {
            AuthorityKey::Plain(pem) => (pem, None),
            AuthorityKey::Sealed(sealed) => (String::new(), Some(sealed)),
        };
    }

    /// Returns the certificates that paired Regions must trust now, in PEM.
    #[must_use]
    pub fn published_certificates(&self) -> String {
        match &self.extras.rotation {
            Some(RotationRow::Announcing { certificate, .. }) => {
                format!("{}{certificate}", self.certificate)
            }
            Some(RotationRow::Retiring) | None => self.certificate.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::extras::{from_bytes, to_bytes};
    use super::super::GlobalRow;
    use super::*;
    use crate::rows::{Row as _, TableRow};
    use crate::table::example::orders;

    #[test]
    fn the_rows_of_level_4_stay() {
        stator_frozen::hold::<GlobalExtras>(4, "global extras", to_bytes, from_bytes);
        stator_frozen::hold::<PeersExtras>(4, "peers extras", to_bytes, from_bytes);
    }

    #[test]
    fn gaps_stay_apart_until_they_touch_or_are_too_many() {
        let mut extras = GlobalExtras::default();
        let mut note = |from_millis, until_millis| {
            extras.note_gap("a", GapRow { from_millis, until_millis });
            Vec::from_iter(extras.gaps["a"].iter().map(|gap| (gap.from_millis, gap.until_millis)))
        };
        note(20, 30);
        assert_eq!(note(0, 10), [(0, 10), (20, 30)]);
        assert_eq!(note(22, 25), [(0, 10), (20, 30)]);
        assert_eq!(note(30, 35), [(0, 10), (20, 35)]);
        let gaps = (4..11).map(|step| note(step * 10, step * 10 + 5)).last().unwrap();
        assert_eq!((gaps.len(), gaps[0], gaps[1]), (GAPS_MAX, (0, 35), (40, 45)));
    }

    #[test]
    fn extras_follow_the_bytes_of_level_3() {
        let (mut row, mut global) = (orders(1).row, GlobalRow::default());
        row.extras.global = Some(Box::new(global.clone()));
        let of_level_3 = row.encode();
        global.extras.note_gap("a", GapRow { from_millis: 5, until_millis: 7 });
        row.extras.global = Some(Box::new(global));
        assert!(row.encode().starts_with(&of_level_3));
        assert_eq!(TableRow::decode(&row.encode()).unwrap(), row);
    }
}
