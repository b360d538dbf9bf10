//! Finds the pages of indexes that an item can be in, without the schema of any index.

use std::collections::BTreeSet;

use parking_lot::RwLock;
use stator_change_feed::IndexKey;
use stator_dax_codec::wire::parse_attributes;

use crate::entry::CachedItem;
use crate::key::TableId;

/// A table has at most 25 indexes, and each has a few shapes. Only invalid requests make more.
const SHAPES_MAX: usize = 128;

/// The shapes of the reads of a table's indexes: the index, and the attributes that the read compares for equality.
#[derive(Debug, Default)]
pub(super) struct IndexShapes(RwLock<BTreeSet<(String, Vec<String>)>>);

/// What [`IndexShapes::add`] has done.
#[derive(PartialEq, Eq)]
pub(super) enum Added {
    Now,
    Before,
    /// There are too many shapes.
    Refused,
}

impl IndexShapes {
    pub(super) fn add(&self, index: &str, mut attributes: Vec<String>) -> Added {
        attributes.sort_unstable();
        let (shape, mut shapes) = ((index.to_owned(), attributes), self.0.write());
        if shapes.contains(&shape) {
            return Added::Before;
        }
        if shapes.len() >= SHAPES_MAX {
            return Added::Refused;
        }
        shapes.insert(shape);
        Added::Now
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.read().is_empty()
    }

    /// Returns the keys of the pages that can have `item`. `None` if its JSON cannot be read.
    pub(super) fn keys_of(&self, table: TableId, item: &CachedItem) -> Option<Vec<IndexKey>> {
        let Some(json) = item.item_json() else { return Some(Vec::new()) };
        let shapes = self.0.read();
        let is_key = |name: &str| shapes.iter().flat_map(|(_, names)| names).any(|key| key == name);
        let item = parse_attributes(&json, &is_key).ok()?;
        let key_of = |(index, names): &(String, Vec<String>)| {
            let values = names.iter().map(|name| Some((name.as_str(), item.get(name)?)));
            IndexKey::of(table.as_bytes(), index, values.collect::<Option<Vec<_>>>()?)
        };
        Some(shapes.iter().filter_map(key_of).collect())
    }
}
