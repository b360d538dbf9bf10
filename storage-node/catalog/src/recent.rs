//! How a planned change of the catalog is stored from format level 4 on, so that its bytes do not grow with its table (ADR 0057).
//!
//! A change writes only the parts of a table that differ ([`crate::rows::parts`]). A ring of rows has the keys of the latest changes, so a
//! node that applies several at once still reads only their rows.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_engine::{EngineSnapshot, Keyspace};
use stator_formats::FormatLevel;
use stator_replication::EngineWrite;

use crate::rows::parts::{changed_parts, part_key};
use crate::rows::{COUNTERS_KEY, CountersRow, LastChange, Row, TABLE_PREFIX, TableRow};
use crate::{CatalogError, CatalogState, read};

const RECENT: u8 = 0x13;
/// After a change with more keys, nodes read the whole catalog.
const KEYS_MAX: usize = 256;

/// The keys that one change has written or removed.
#[derive(Debug, Serialize, Deserialize)]
struct RecentRow {
    version: u64,
    keys: Vec<Bytes>,
}

impl Row for RecentRow {
    const KIND: &'static str = "recent change";
}

fn recent_key(version: u64) -> [u8; 2] {
    [RECENT, version.to_le_bytes()[0]]
}

fn write(key: Bytes, value: Option<Bytes>) -> EngineWrite {
    EngineWrite { keyspace: Keyspace::Catalog, key, value }
}

/// Returns the writes of the log entry for a planned change. `state` and `rows` are the catalog before it, and `counters` are those after it.
///
/// # Errors
/// A row cannot be read.
pub fn logged_writes(
    state: &CatalogState,
    rows: &dyn EngineSnapshot,
    mut writes: Vec<EngineWrite>,
    mut counters: CountersRow,
) -> Result<Vec<EngineWrite>, CatalogError> {
    if state.formats.level >= FormatLevel::PARTITION_ROWS {
        take_tables_apart(state, rows, &mut writes)?;
        if std::mem::replace(&mut counters.last_change, LastChange::All) != LastChange::All
            && writes.len() <= KEYS_MAX
        {
            let row = RecentRow {
                version: counters.version,
                keys: writes.iter().map(|write| write.key.clone()).collect(),
            };
            writes.push(write(recent_key(row.version).to_vec().into(), Some(row.encode())));
        }
    }
    writes.push(write(Bytes::from_static(COUNTERS_KEY), Some(counters.encode())));
    Ok(writes)
}

fn take_tables_apart(
    state: &CatalogState,
    rows: &dyn EngineSnapshot,
    writes: &mut Vec<EngineWrite>,
) -> Result<(), CatalogError> {
    // By storage id, because a change may give a table another name.
    let (mut old_tables, mut parts) = (BTreeMap::new(), BTreeMap::new());
    for write in writes.iter().filter(|write| write.key.starts_with(TABLE_PREFIX)) {
        if let Some(stored) = read::<TableRow>(rows, &write.key)?
            && let Some(old) = state.tables.get(stored.name.as_str())
        {
            old_tables.insert(stored.storage_id, (&old.row, stored.lacks_parts()));
        }
    }
    let tables = writes.iter_mut().filter(|write| write.key.starts_with(TABLE_PREFIX));
    for value in tables.filter_map(|write| write.value.as_mut()) {
        let new = TableRow::decode(value)?;
        let (old, has_part_rows) = old_tables.get(&new.storage_id).copied().unzip();
        let mut changes = changed_parts(old, Some(&new));
        if has_part_rows == Some(false) {
            changes.extend(changed_parts(None, Some(&new)));
        }
        parts.insert(new.storage_id, changes);
        *value = new.without_parts().encode();
    }
    for (table, (old, _)) in old_tables {
        parts.entry(table).or_insert_with(|| changed_parts(Some(old), None));
    }
    for (table, changes) in parts {
        writes.extend(
            changes
                .into_iter()
                .map(|(id, part)| write(part_key(table, id), part.map(|part| part.encode()))),
        );
    }
    Ok(())
}

/// Returns the keys that have changed after the version `held`, up to `newest`. `None` unless the ring has all these changes.
pub(crate) fn keys_since(
    rows: &dyn EngineSnapshot,
    held: u64,
    newest: u64,
) -> Result<Option<Vec<Bytes>>, CatalogError> {
    let mut keys = BTreeSet::new();
    for version in held + 1..=newest {
        match read::<RecentRow>(rows, &recent_key(version))? {
            Some(row) if row.version == version => keys.extend(row.keys),
            _ => return Ok(None),
        }
    }
    Ok(Some(keys.into_iter().collect()))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_row_of_a_recent_change_is_that_of_level_4() {
        crate::frozen::hold_row::<super::RecentRow>(4);
    }

    #[test]
    fn the_row_of_a_part_is_that_of_level_4() {
        crate::frozen::hold_row::<crate::rows::parts::PartRow>(4);
    }
}
