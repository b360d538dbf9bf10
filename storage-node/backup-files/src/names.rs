//! Where files lie in the folder of a cluster, and what the names of files of changes say.
//!
//! ```text
//! 000001.00000000004711.00000-000001.00000000004893.00002-117440512000000000-117440512900000007-512-<sha256>.jsonl.gz
//! after                       through                     first              last               changes
//! ```
//! The file has every change of its partition behind the place `after` in the change log, up to `through`. A place is an epoch, an
//! index in the group's log, and a number. `first` and `last` are the smallest and the greatest timestamp. So a listing of a folder
//! tells which files a restore needs and whether one is missing, without opening any.

use std::fmt;
use std::str::FromStr;

use stator_table::change_log::ChangePosition;
use stator_types::Hlc;

use crate::entry::FileEntry;
use crate::store::StoredFile;

const ENDING: &str = ".jsonl.gz";

/// The folder of a backup. `id` is the last part of its ARN.
#[must_use]
pub fn backup(id: &str) -> String {
    format!("backups/{id}")
}

/// The folder of all that is archived of a table.
#[must_use]
pub fn table(table_id: &str) -> String {
    format!("tables/{table_id}")
}

/// The folder of a span: a time without a gap in the table's changes. It is named after the milliseconds at which it began.
#[must_use]
pub fn span(table_id: &str, began_millis: u64) -> String {
    format!("tables/{table_id}/{began_millis:014}")
}

/// The folder of one copy of all items, within a span.
#[must_use]
pub fn copy(span: &str, copy: &str) -> String {
    format!("{span}/items/{copy}")
}

/// The folder of a partition's changes, within a span.
#[must_use]
pub fn changes(span: &str, partition: u64) -> String {
    format!("{span}/changes/{partition}")
}

/// The folder that says which partitions have followed which, within a span.
#[must_use]
pub fn lineage(span: &str) -> String {
    format!("{span}/lineage")
}

/// The file that names one successor of a partition.
#[must_use]
pub fn lineage_successor(span: &str, partition: u64, successor: u64) -> String {
    format!("{}/{partition}-{successor}.json", lineage(span))
}

/// The file that names the successor of two merged partitions. Since format level 4.
///
/// One file names both, so its loss is noticed. Earlier releases skip this name, and refuse the restore because a file seems missing.
#[must_use]
pub fn lineage_merge(span: &str, [first, second]: [u64; 2], successor: u64) -> String {
    format!("{}/{first}_{second}-{successor}.json", lineage(span))
}

/// Reverses [`lineage_merge`].
#[must_use]
pub fn parse_merge(path: &str) -> Option<([u64; 2], u64)> {
    let (both, successor) = path.rsplit('/').next()?.strip_suffix(".json")?.split_once('-')?;
    let (first, second) = both.split_once('_')?;
    Some(([first.parse().ok()?, second.parse().ok()?], successor.parse().ok()?))
}

/// The file that says where the changes of a partition end.
#[must_use]
pub fn lineage_end(span: &str, partition: u64) -> String {
    format!("{}/{partition}-end.json", lineage(span))
}

/// The partition in a path of [`lineage_successor`] or [`lineage_end`], with the successor if it names one.
#[must_use]
pub fn parse_lineage(path: &str) -> Option<(u64, Option<u64>)> {
    let (partition, next) = path.rsplit('/').next()?.strip_suffix(".json")?.split_once('-')?;
    let successor = if next == "end" { None } else { Some(next.parse().ok()?) };
    Some((partition.parse().ok()?, successor))
}

/// The file that says until when the changes of a group's partitions are in the store.
#[must_use]
pub fn group(group: u32) -> String {
    format!("groups/{group}.json")
}

/// The name of the `number`th file of items of a partition, within the folder of the copy.
#[must_use]
pub fn items_file(partition: u64, number: u64) -> String {
    format!("{partition}-{number:06}{ENDING}")
}

/// The path of a file that the manifest in `folder` names.
#[must_use]
pub fn within(folder: &str, path: &str) -> String {
    if folder.is_empty() { path.to_owned() } else { format!("{folder}/{path}") }
}

/// A file of changes, as its name describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeFile {
    /// The file has every change behind this place in the partition's change log.
    pub after: ChangePosition,
    /// The last place of which it has the change.
    pub through: ChangePosition,
    /// The file's path, size, checksum and timestamps.
    pub entry: FileEntry,
}

impl ChangeFile {
    /// Gives a finished file its name in `folder`.
    #[must_use]
    pub fn new(
        folder: &str,
        after: ChangePosition,
        through: ChangePosition,
        mut entry: FileEntry,
    ) -> Self {
        let FileEntry { first, last, items, sha256, .. } = &entry;
        let (from, to) = (PositionText(after), PositionText(through));
        let name = format!("{from}-{to}-{}-{}-{items}-{sha256}{ENDING}", first.0, last.0);
        entry.path = within(folder, &name);
        Self { after, through, entry }
    }

    /// Reads the name of a stored file. `None` for other files.
    #[must_use]
    pub fn parse(file: &StoredFile) -> Option<Self> {
        let name = file.path.rsplit('/').next()?.strip_suffix(ENDING)?;
        let mut parts = name.split('-');
        let after: PositionText = parts.next()?.parse().ok()?;
        let through: PositionText = parts.next()?.parse().ok()?;
        let entry = FileEntry {
            path: file.path.clone(),
            size_bytes: file.size_bytes,
            first: Hlc(parts.next()?.parse().ok()?),
            last: Hlc(parts.next()?.parse().ok()?),
            items: parts.next()?.parse().ok()?,
            sha256: parts.next()?.to_owned(),
        };
        let is_whole = parts.next().is_none() && entry.sha256.len() == 64;
        is_whole.then_some(Self { after: after.0, through: through.0, entry })
    }
}

/// A place in a change log as text: `epoch.index.number`. Zeros in front make names sort in the order of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PositionText(pub ChangePosition);

impl fmt::Display for PositionText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ChangePosition { epoch, log_index, number } = self.0;
        write!(f, "{epoch:06}.{log_index:014}.{number:05}")
    }
}

impl FromStr for PositionText {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut parts = text.split('.');
        let mut part = || parts.next().and_then(|part| part.parse::<u64>().ok());
        let (epoch, log_index, number) = (part(), part(), part());
        let number = number.and_then(|number| u16::try_from(number).ok());
        match (epoch, log_index, number, parts.next()) {
            (Some(epoch), Some(log_index), Some(number), None) => {
                Ok(Self(ChangePosition { epoch, log_index, number }))
            }
            _ => Err("a position in a change log is written as epoch.index.number"),
        }
    }
}

/// Places in JSON, as in names.
pub mod place {
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};
    use stator_table::change_log::ChangePosition;

    use super::PositionText;

    /// Writes a place.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(
        place: &ChangePosition,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&PositionText(*place))
    }

    /// Reads a place.
    ///
    /// # Errors
    /// The value is none.
    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<ChangePosition, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map(|PositionText(place)| place).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn place() -> impl Strategy<Value = ChangePosition> {
        (0..u64::from(u32::MAX), 0..1_u64 << 46, any::<u16>()).prop_map(
            |(epoch, log_index, number)| ChangePosition {
                epoch: epoch % 1_000_000,
                log_index,
                number,
            },
        )
    }

    proptest! {
        #[test]
        fn a_name_says_everything_and_sorts_as_the_log(
            places in proptest::collection::vec(place(), 4),
            (first, last, items) in any::<(u64, u64, u64)>(),
        ) {
            let entry = FileEntry {
                path: String::new(),
                size_bytes: 9,
                sha256: "0".repeat(64),
                items,
                first: Hlc(first),
                last: Hlc(last),
            };
            let one = ChangeFile::new("changes/7", places[0], places[1], entry.clone());
            let stored = StoredFile { path: one.entry.path.clone(), size_bytes: 9 };
            prop_assert_eq!(ChangeFile::parse(&stored), Some(one.clone()));
            let other = ChangeFile::new("changes/7", places[2], places[3], entry);
            if places[0] != places[2] {
                prop_assert_eq!(one.entry.path.cmp(&other.entry.path), places[0].cmp(&places[2]));
            }
        }

        #[test]
        fn no_other_name_is_a_file_of_changes(name in "[0-9a.-]{0,40}(.jsonl.gz)?") {
            prop_assert_eq!(ChangeFile::parse(&StoredFile { path: name, size_bytes: 0 }), None);
        }
    }

    #[test]
    fn names_are_those_of_every_release() {
        let entry = FileEntry {
            path: String::new(),
            size_bytes: 9,
            sha256: "ab".repeat(32),
            items: 512,
            first: Hlc(117_440_512_000_000_000),
            last: Hlc(117_440_512_900_000_007),
        };
        let after = ChangePosition { epoch: 1, log_index: 4711, number: 0 };
        let through = ChangePosition { epoch: 1, log_index: 4893, number: 2 };
        let folder = changes(&span("0190", 1_489_602_797_149), 7);
        let name = ChangeFile::new(&folder, after, through, entry).entry.path;
        let expected = "tables/0190/01489602797149/changes/7/000001.00000000004711.00000-000001.00000000004893.00002-117440512000000000-117440512900000007-512-";
        assert_eq!(name, format!("{expected}{}.jsonl.gz", "ab".repeat(32)));
        assert_eq!(copy("tables/a/1", "2"), "tables/a/1/items/2");
        assert_eq!(items_file(7, 3), "7-000003.jsonl.gz");
        assert_eq!(group(4), "groups/4.json");
        assert_eq!(backup("01489602797149-73d8d5bc"), "backups/01489602797149-73d8d5bc");
    }
}
