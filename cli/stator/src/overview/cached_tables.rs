//! What the caches have done for each table, from the metrics of the cache nodes.

use std::collections::BTreeMap;

use serde::Serialize;

/// The lookups of one table in one kind of cache, on all nodes since their start.
#[derive(Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct CachedTable {
    /// `*` stands for all tables after a node's first 256.
    pub(super) table: String,
    /// `item` or `query`.
    pub(super) cache: String,
    pub(super) hits: u64,
    pub(super) misses: u64,
    /// What the hits would have consumed at the store.
    pub(super) saved_read_units: f64,
}

/// Returns the tables that had lookups, sorted by name. `pages` are the metrics pages of the cache nodes.
pub(super) fn of<'p>(pages: impl Iterator<Item = &'p str>) -> Vec<CachedTable> {
    let mut rows = BTreeMap::<_, CachedTable>::new();
    for (name, (table, cache), value) in pages.flat_map(str::lines).filter_map(sample) {
        let row = rows.entry((table, cache)).or_insert_with(|| CachedTable {
            table: table.to_owned(),
            cache: cache.to_owned(),
            ..CachedTable::default()
        });
        let count = value.parse().unwrap_or(0);
        match name {
            "hits" => row.hits = row.hits.saturating_add(count),
            "misses" => row.misses = row.misses.saturating_add(count),
            "saved_read_units" => row.saved_read_units += value.parse().unwrap_or(0.0),
            _ => {}
        }
    }
    rows.into_values().filter(|row| row.hits > 0 || row.misses > 0).collect()
}

/// Parses `stator_dax_table_NAME_total{table="TABLE",cache="CACHE"} VALUE`.
fn sample(line: &str) -> Option<(&str, (&str, &str), &str)> {
    let (name, rest) = line.strip_prefix("stator_dax_table_")?.split_once("_total{table=\"")?;
    let (labels, value) = rest.split_once("\"} ")?;
    Some((name, labels.split_once("\",cache=\"")?, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nodes_are_added_up_and_unused_caches_are_left_out() {
        let page = "# TYPE stator_dax_table_hits counter\n\
            stator_dax_table_hits_total{table=\"orders\",cache=\"item\"} 3\n\
            stator_dax_table_hits_total{table=\"orders\",cache=\"query\"} 0\n\
            stator_dax_table_misses_total{table=\"orders\",cache=\"item\"} 1\n\
            stator_dax_table_saved_read_units_total{table=\"orders\",cache=\"item\"} 1.5\n";
        let (table, cache) = ("orders".to_owned(), "item".to_owned());
        assert_eq!(
            of([page, page].into_iter()),
            [CachedTable { table, cache, hits: 6, misses: 2, saved_read_units: 3.0 }]
        );
    }
}
