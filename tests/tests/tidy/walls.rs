//! The shape of the workspace and of the storage node (ADR 0038). The manifests keep the walls; these tests keep the rest.

use std::fs;
use std::path::{Path, PathBuf};

use super::{files, root};

/// A crate of the storage node above this size takes too long to compile after an edit. Its tests do not count.
const CRATE_LINES_MAX: usize = 13_000;

/// Returns the source files below `folder` with their texts, without the files that have only tests.
fn sources(folder: &Path) -> Vec<(PathBuf, String)> {
    let is_test = |file: &Path| {
        file.strip_prefix(root()).unwrap().iter().any(|part| part == "tests" || part == "tests.rs")
    };
    let found = files(".rs").into_iter().filter(|file| file.starts_with(folder) && !is_test(file));
    found.map(|file| (file.clone(), fs::read_to_string(file).unwrap())).collect()
}

#[test]
fn no_crate_of_the_node_is_too_large_to_compile_alone() {
    let manifests = files("Cargo.toml").into_iter();
    let manifests: Vec<_> =
        manifests.filter(|file| file.starts_with(root().join("storage-node"))).collect();
    assert!(manifests.len() > 30, "only {} crates", manifests.len());
    for manifest in manifests {
        let source = manifest.with_file_name("src");
        let count = |text: &str| text.lines().take_while(|line| *line != "mod tests {").count();
        let lines: usize = sources(&source).iter().map(|(_, text)| count(text)).sum();
        assert!((1..=CRATE_LINES_MAX).contains(&lines), "{} has {lines} lines", source.display());
    }
}

/// Otherwise each crate that awaits the function compiles its body again.
#[test]
fn the_entry_points_of_cold_rooms_are_boxed() {
    let rooms = root().join("storage-node/rooms");
    let mut boxed = 0;
    for (file, text) in sources(&rooms) {
        // Reads and writes of items save the allocation.
        if ["items", "throughput"].iter().any(|room| file.starts_with(rooms.join(room))) {
            continue;
        }
        for (at, _) in text.match_indices("pub async fn ") {
            let (before, rest) = text.split_at(at);
            let signature = rest.split('{').next().unwrap();
            let is_generic =
                signature.contains("impl ") || signature.split('(').next().unwrap().contains('<');
            let is_boxed = before.trim_end().ends_with("#[boxed]");
            assert!(is_generic || is_boxed, "{}: {signature}needs `#[boxed]`", file.display());
            boxed += usize::from(is_boxed);
        }
    }
    assert!(boxed > 50, "only {boxed} functions: the sources are not read");
}

#[test]
fn the_api_knows_neither_raft_nor_the_engine() {
    let manifest = fs::read_to_string(root().join("storage-node/api/Cargo.toml")).unwrap();
    for layer in ["stator-replication", "stator-group", "stator-engine", "stator-backup-files"] {
        assert!(!manifest.contains(layer), "the API depends on {layer}");
    }
}

#[test]
fn every_write_goes_through_the_checks_of_the_leader() {
    let node = root().join("storage-node");
    let mut users = sources(&node);
    users.retain(|(file, text)| {
        let is_below = |folder| file.starts_with(node.join(folder));
        let is_beneath_groups = ["log-command", "replication", "layers"].into_iter().any(is_below);
        text.contains("LogCommand") && !is_beneath_groups
    });
    let users: Vec<_> = users.into_iter().map(|(file, _)| file).collect();
    assert_eq!(users, [node.join("group/src/leader.rs")]);
}

#[test]
fn rows_and_messages_have_no_bare_ids() {
    let ids = "group group_id coordinator node_id voters partition_id storage_id table_id request_id epoch job loading";
    let source = root().join("storage-node/catalog/src");
    let mut fields = 0;
    for file in files(".rs") {
        if !["message", "rows"]
            .iter()
            .any(|folder| file.with_extension("").starts_with(source.join(folder)))
        {
            continue;
        }
        for line in fs::read_to_string(&file).unwrap().lines() {
            let Some((name, kind)) = line.trim().trim_start_matches("pub ").split_once(": ") else {
                continue;
            };
            if ids.split(' ').any(|id| id == name) {
                fields += 1;
                let is_bare = ["u32", "u64", "u128"].iter().any(|number| kind.contains(number));
                assert!(!is_bare, "{}: {line}", file.display());
            }
        }
    }
    assert!(fields > 40, "only {fields} ids: the sources are not read");
}
