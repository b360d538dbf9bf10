//! Reading what is in the store, and what is in the table.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::sync::Arc;

use flate2::read::GzDecoder;
use parking_lot::Mutex;
use serde_json::Value;
use stator_backup_files::{BackupStore, ChangeFile};
use stator_catalog::Table;
use stator_engine::{Direction, Keyspace};
use stator_replication::PartitionId;
use stator_table::StoredItem;
use stator_table::keys::hash_range;

use stator_harness::TestNodes;

/// A line of a file: an item, or a change.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Line {
    pub(super) partition: PartitionId,
    pub(super) stamp: u64,
    /// The item's `pk`.
    pub(super) key: String,
    /// JSON; `None` for a removal.
    pub(super) item: Option<String>,
}

/// The files of a store. Each is read once, because a file never changes.
pub(super) struct Files {
    store: BackupStore,
    read: Mutex<BTreeMap<String, Arc<Vec<Line>>>>,
}

impl Files {
    pub(super) fn of(nodes: &TestNodes) -> Self {
        Self { store: nodes.store.clone(), read: Mutex::default() }
    }

    /// All changes that are in the store now.
    pub(super) async fn changes(&self) -> BTreeSet<Line> {
        let mut lines = BTreeSet::new();
        for file in self.store.list("tables").await.unwrap() {
            let Some(named) = ChangeFile::parse(&file) else { continue };
            let folder = file.path.rsplit('/').nth(1).unwrap();
            let of_file = self.lines(&file.path, PartitionId(folder.parse().unwrap())).await;
            assert_eq!(of_file.len() as u64, named.entry.items, "{}", file.path);
            lines.extend(of_file.iter().cloned());
        }
        lines
    }

    pub(super) async fn lines(&self, path: &str, partition: PartitionId) -> Arc<Vec<Line>> {
        let known = self.read.lock().get(path).cloned();
        if let Some(known) = known {
            return known;
        }
        let mut text = String::new();
        let body = self.store.get(path).await.unwrap();
        GzDecoder::new(&body[..]).read_to_string(&mut text).unwrap();
        let lines: Vec<Line> = text
            .lines()
            .skip(1)
            .map(|line| {
                let line: Value = serde_json::from_str(line).unwrap();
                let item = line.get("Item").or_else(|| line.get("NewImage"));
                let key = item.unwrap_or_else(|| &line["Keys"]);
                Line {
                    partition,
                    stamp: line["Stamp"].as_str().unwrap().parse().unwrap(),
                    key: key["pk"]["S"].as_str().unwrap().to_owned(),
                    item: item.map(Value::to_string),
                }
            })
            .collect();
        let lines = Arc::new(lines);
        self.read.lock().insert(path.to_owned(), Arc::clone(&lines));
        lines
    }
}

/// The items after all these lines with a timestamp up to `cut`: for each key, the newest.
pub(super) fn merged<'a>(
    lines: impl Iterator<Item = &'a Line>,
    cut: u64,
) -> BTreeMap<String, (u64, String)> {
    let mut newest: BTreeMap<&str, &Line> = BTreeMap::new();
    for line in lines.filter(|line| line.stamp <= cut) {
        let held = newest.entry(&line.key).or_insert(line);
        if held.stamp < line.stamp {
            *held = line;
        }
    }
    let items = newest.into_iter();
    items
        .filter_map(|(key, line)| Some((key.to_owned(), (line.stamp, line.item.clone()?))))
        .collect()
}

/// The items of a table with their timestamps, as the leaders have them.
pub(super) fn stored(nodes: &TestNodes, table: &Table) -> BTreeMap<String, (u64, String)> {
    let mut items = BTreeMap::new();
    for partition in &table.row.partitions {
        let leader = nodes.leader_of(partition.group_id).unwrap();
        let (lower, upper) =
            hash_range(table.storage_id(), partition.first_hash, partition.last_hash);
        let (lower, upper) = (lower.as_ref().map(Vec::as_slice), upper.as_ref().map(Vec::as_slice));
        for row in leader.cluster.engine.scan(Keyspace::Items, lower, upper, Direction::Forward) {
            let stored = StoredItem::open(row.unwrap().1).unwrap();
            let mut json = Vec::new();
            stored.write_json(&mut json).unwrap();
            let item: Value = serde_json::from_slice(&json).unwrap();
            let key = item["pk"]["S"].as_str().unwrap().to_owned();
            items.insert(key, (stored.hlc.0, item.to_string()));
        }
    }
    items
}
