//! Keeps retired identifiers out of the code. `docs/internals/glossary.md` has the terms to use.

use std::fs;

use super::{files, root};

/// Stands for the folders that [`is_in_node`] lists.
const NODE: &str = "the node";

/// A path prefix, a declaration that is banned under it, and the name to use.
const RETIRED: &[(&str, &str, &str)] = &[
    ("", "struct Place", "a name that says what it locates"),
    ("", "enum Place", "a name that says what it locates"),
    ("", "enum Patience", "RetryPolicy"),
    ("", "const PATIENCE", "TIMEOUT or GRACE_PERIOD"),
    ("", "struct Parcel", "IndexBatch or ItemBatch"),
    ("", "enum Order", "a name that ends in Command"),
    ("", "struct Order", "a name that ends in Command"),
    ("", "struct Wish", "a name that begins with Desired"),
    ("", "fn tend_", "maintain"),
    ("", "fn has_room", "has_capacity"),
    ("storage-node/engine", "struct Cut", "Checkpoint"),
    ("storage-node/replication", "struct Backing", "CheckQuorum"),
    ("storage-node/rooms/backups", "fn persist", "retry"),
    ("storage-node/rooms/backups", "fn persist_long", "retry_long"),
    ("storage-node/rooms/backups", "enum Obstacle", "JobError"),
    (NODE, "struct Patience", "RetryBudget"),
    (NODE, "struct Later", "RetryLater"),
    (NODE, "struct Trouble", "TransferFailure"),
    (NODE, "enum Trouble", "UnfitReason"),
    (NODE, "struct Room", "PageBudget"),
    (NODE, "struct Load", "PartitionTraffic"),
    (NODE, "enum UnbackedSettings", "UnsupportedSettings"),
    (NODE, "fn told", "a name that says what it returns"),
    (NODE, "fn tell_", "describe, report or write"),
    (NODE, "fn doubt_", "invalidate"),
    (NODE, "fn check_room", "grant_space"),
    (NODE, "fn check_room_in", "takes_data"),
    (NODE, "fn copies_min", "replicas_min"),
    (NODE, "fn answer_of_the_past", "deduplicated_outcome"),
    (NODE, "fn copy_is_left_to_itself", "tombstone_in_second_store"),
    (NODE, "enum BackupCopyRow", "MirrorRow"),
    (NODE, "fn stamp_", "timestamp"),
    ("storage-node/group", "struct Copier", "Migration"),
    ("storage-node/rooms/reshape", "fn copy_", "migrate"),
    ("storage-node/rooms/membership", "fn check_copies", "check_replicas"),
    ("storage-node/replication", "struct Transfers", "Outbox"),
];

fn is_in_node(path: &str) -> bool {
    let folders = "src api database rooms core group catalog volume throttle formats sim";
    folders.split(' ').any(|folder| path.starts_with(&format!("storage-node/{folder}/")))
}

/// A `declaration` that ends in `_` matches every name with that prefix.
fn declares(text: &str, declaration: &str) -> bool {
    text.split(declaration).skip(1).any(|rest| {
        declaration.ends_with('_') || !rest.starts_with(|c: char| c.is_alphanumeric() || c == '_')
    })
}

#[test]
fn no_retired_identifier_is_declared() {
    let mut found = Vec::new();
    for source in files(".rs").iter().filter(|source| !source.ends_with("tidy/words.rs")) {
        let text = fs::read_to_string(source).unwrap();
        let path = source.strip_prefix(root()).unwrap().display().to_string();
        for (prefix, declaration, instead) in RETIRED {
            let applies =
                if *prefix == NODE { is_in_node(&path) } else { path.starts_with(prefix) };
            if applies && declares(&text, declaration) {
                found.push(format!("{path}: `{declaration}`: use {instead}"));
            }
        }
    }
    assert!(found.is_empty(), "see docs/internals/glossary.md:\n{}", found.join("\n"));
}
