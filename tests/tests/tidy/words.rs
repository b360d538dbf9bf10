//! Keeps retired identifiers out of the code. `docs/internals/glossary.md` has the terms to use.

use std::fs;

use super::{files, root};

/// A path prefix, a declaration that is banned under it, and the name to use.
const RETIRED: &[(&str, &str, &str)] = &[
    ("", "struct Place", "a name that says what it locates"),
    ("", "enum Place", "a name that says what it locates"),
    ("storage-node/src/cluster/backups", "fn persist", "retry"),
    ("storage-node/src/cluster/backups", "fn persist_long", "retry_long"),
    ("storage-node/src/cluster/backups", "enum Obstacle", "JobError"),
    ("storage-node/src", "struct Patience", "RetryBudget"),
    ("storage-node/src", "struct Later", "RetryLater"),
    ("storage-node/src", "struct Trouble", "TransferFailure"),
    ("storage-node/src", "enum Trouble", "UnfitReason"),
    ("storage-node/src", "struct Room", "PageBudget"),
    ("storage-node/src", "struct Load", "PartitionTraffic"),
    ("storage-node/src", "enum UnbackedSettings", "UnsupportedSettings"),
    ("storage-node/src", "fn told", "a name that says what it returns"),
    ("storage-node/src", "fn tell_", "describe, report or write"),
    ("storage-node/src", "fn doubt_", "invalidate"),
    ("storage-node/src", "fn check_room", "check_disk_space"),
    ("storage-node/src", "fn check_room_in", "check_disk_space_in"),
    ("storage-node/src", "fn copies_min", "replicas_min"),
    ("storage-node/src", "fn answer_of_the_past", "deduplicated_outcome"),
    ("storage-node/src", "fn copy_is_left_to_itself", "tombstone_in_second_store"),
    ("storage-node/src", "enum BackupCopyRow", "MirrorRow"),
    ("storage-node/src", "fn stamp_", "timestamp"),
    ("storage-node/src/cluster/group", "struct Copier", "Migration"),
    ("storage-node/src/cluster/reshape", "fn copy_", "migrate"),
    ("storage-node/src/cluster/membership", "fn check_copies", "check_replicas"),
    ("storage-node/replication", "struct Transfers", "Outbox"),
];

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
            if path.starts_with(prefix) && declares(&text, declaration) {
                found.push(format!("{path}: `{declaration}`: use {instead}"));
            }
        }
    }
    assert!(found.is_empty(), "see docs/internals/glossary.md:\n{}", found.join("\n"));
}
