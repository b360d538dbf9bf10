//! Which items a vector index has no entry for. Its backfill skips them without an error.

use anyhow::Result;
use stator_client::Client;
use stator_consumer::migration::{Scan, Segment};
use stator_model::Item;
use stator_model::table::{SearchSchemaElementType, VectorIndex};

use crate::output::counted;
use crate::table::is_vector_of;

/// A page has up to a megabyte.
const PAGES_MAX: usize = 10;

/// Returns a sentence on the items that the index skips, by the first pages of a scan. `None` if it skips none of them.
pub(super) async fn note(
    client: &Client,
    table: &str,
    index: &VectorIndex,
) -> Result<Option<String>> {
    let mut scan =
        Scan::new(Segment { table, number: 0, total: 1, is_consistent: false, pacer: None }, None);
    let (mut read, mut skipped, mut is_all) = (0, 0, false);
    for _ in 0..PAGES_MAX {
        let Some(page) = scan.next(client).await? else {
            is_all = true;
            break;
        };
        for item in page.parse()? {
            read += 1;
            skipped += u64::from(!has_entry(index, &item));
        }
    }
    let VectorIndex { index_name, vector_attribute, dimensions, .. } = index;
    let hash = hash_attribute(index).map(|name| format!(", or no {name:?}")).unwrap_or_default();
    Ok((skipped > 0).then(|| {
        format!(
            "the index {index_name} skips {skipped} of {}{}: they have no list of {dimensions} numbers in {:?}{hash}",
            if is_all { "" } else { "the first " },
            counted(read, "item"),
            vector_attribute.attribute_name,
        )
    }))
}

fn has_entry(index: &VectorIndex, item: &Item) -> bool {
    item.get(&index.vector_attribute.attribute_name).is_some_and(|it| is_vector_of(index, it))
        && hash_attribute(index).is_none_or(|name| item.contains_key(name))
}

fn hash_attribute(index: &VectorIndex) -> Option<&str> {
    let hash = index
        .search_schema
        .iter()
        .find(|it| it.search_schema_element_type == SearchSchemaElementType::Hash);
    hash.map(|it| it.attribute_name.as_str())
}
