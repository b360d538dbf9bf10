//! `ItemCollectionMetrics`: how large the items of one partition key have become, together with their entries
//! in local indexes. Only tables with local indexes have item collections.

use std::collections::BTreeMap;

use futures::future::join_all;
use stator_items::write::ItemWrite;
use stator_model::json::{Object, write_item, write_list};
use stator_model::operations::ReturnItemCollectionMetrics;
use stator_model::value::Item;

use super::call::Call;
use super::respond::Body;

/// Whether the answer reports the collection that `write` belongs to.
pub(super) fn applies(mode: ReturnItemCollectionMetrics, write: &ItemWrite) -> bool {
    mode == ReturnItemCollectionMetrics::Size && !write.table.local_indexes.is_empty()
}

/// The metrics of the collection that `write` belongs to, as JSON.
pub(super) async fn metrics(call: &Call<'_>, write: &ItemWrite) -> Vec<u8> {
    let (least, most) = call.database.items.collection_range(write, call.deadline).await;
    let mut out = Vec::new();
    let name = write.table.key_schema.partition_key.name.clone();
    let key: Item = [(name, write.key.partition_key().clone())].into();
    let mut object = Object::begin(&mut out);
    write_item(&key, object.member("ItemCollectionKey"));
    object
        .member("SizeEstimateRangeGB")
        .extend_from_slice(format!("[{least}.0,{most}.0]").as_bytes());
    object.end();
    out
}

/// The collections that a batch or transaction has written to, each once, by the table's name in the request.
#[derive(Default)]
pub(super) struct Collections<'a>(BTreeMap<&'a str, Vec<&'a ItemWrite>>);

impl<'a> Collections<'a> {
    /// Adds the collection that `write` belongs to, if the answer reports it.
    pub(super) fn add(
        &mut self,
        mode: ReturnItemCollectionMetrics,
        table: &'a str,
        write: &'a ItemWrite,
    ) {
        if applies(mode, write) {
            let writes = self.0.entry(table).or_default();
            let is_same =
                |other: &&ItemWrite| other.key.partition_key() == write.key.partition_key();
            if !writes.iter().any(is_same) {
                writes.push(write);
            }
        }
    }

    /// Appends `ItemCollectionMetrics`, if there is any collection.
    pub(super) async fn write(&self, call: &Call<'_>, body: &mut Body) {
        if self.0.is_empty() {
            return;
        }
        let mut tables = Object::begin(body.member("ItemCollectionMetrics"));
        for (name, writes) in &self.0 {
            let mut asked = Vec::with_capacity(writes.len());
            for write in writes {
                asked.push(metrics(call, write));
            }
            let all = join_all(asked).await;
            write_list(all, tables.member(name), |metrics, out| out.extend(metrics));
        }
        tables.end();
    }
}
