//! House rules as tests, so that plain cargo is the only runner.

#![expect(
    clippy::unwrap_used,
    reason = "a test ends at the first thing that is not as it should be"
)]

#[path = "tidy/citations.rs"]
mod citations;
#[path = "tidy/decisions.rs"]
mod decisions;
#[path = "tidy/documents.rs"]
mod documents;
#[path = "tidy/markdown.rs"]
mod markdown;
#[path = "tidy/module_order.rs"]
mod module_order;
#[path = "tidy/walls.rs"]
mod walls;

use std::fs;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("STATOR_WORKSPACE")).components().collect()
}

/// Every file of the workspace with this ending, without build output.
fn files(ending: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![root()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            if path.is_dir() {
                if !matches!(
                    name.as_str(),
                    "target" | ".git" | "__pycache__" | ".stator" | "node_modules"
                ) {
                    folders.push(path);
                }
            } else if name.ends_with(ending) {
                found.push(path);
            }
        }
    }
    assert!(!found.is_empty(), "no {ending} files: the walk is broken");
    found.sort();
    found
}

#[test]
fn services_share_libraries_and_never_depend_on_each_other() {
    let check = |folder: &str, allowed: &str| {
        let manifest = fs::read_to_string(root().join(folder).join("Cargo.toml")).unwrap();
        let mut ours: Vec<_> = manifest
            .lines()
            .take_while(|line| *line != "[dev-dependencies]")
            .filter_map(|line| line.strip_prefix("stator-"))
            .map(|line| line.split(['.', ' ', '=']).next().unwrap())
            .collect();
        ours.sort_unstable();
        assert_eq!(ours.join(" "), allowed, "the crates of ours that {folder} depends on");
    };
    check("libs/access", "admin-api audit iam kit model policy");
    check("libs/admin-api", "model");
    check("libs/admission", "model");
    check("libs/allocator", "");
    check("libs/audit", "kit");
    check("libs/change-feed", "model");
    check("libs/client", "admin-api kit model");
    check("libs/console", "");
    check("libs/exchange", "kit model");
    check("libs/front", "kit model");
    check("libs/iam", "policy");
    check("libs/kit", "");
    check("libs/lease", "");
    check("libs/model", "");
    check("libs/object-store", "kit");
    check("libs/policy", "");
    check("libs/scaling", "model");
    check("libs/schedule", "");
    check("libs/yaml", "");
    check("storage-node/types", "");
    check("storage-node/keys", "kit");
    check("storage-node/engine", "types");
    check("storage-node/rpc", "kit");
    check("storage-node/log-command", "types");
    check("storage-node/log-directory", "engine");
    check("storage-node/replication", "engine kit log-command log-directory rpc types");
    check("storage-node/table", "model types");
    check("storage-node/backup-files", "keys kit model object-store table types");
    check("cli/consumer", "client exchange kit model object-store parquet");
    check("cli/gateway", "admission client exchange kit model yaml");
    check("cli/parquet", "exchange model");
    check(
        "cli/stator",
        "admin-api audit client console consumer exchange gateway iam kit model parquet policy",
    );
    check("dax-proxy/codec", "kit model");
    check("dax-proxy/cache", "change-feed dax-codec kit model");
    check(
        "dax-proxy/upstream",
        "access audit change-feed client dax-cache dax-codec front iam kit model",
    );
    check("dax-proxy/cluster", "access dax-cache dax-codec dax-upstream front kit lease model");
    check(
        "dax-proxy",
        "access admission allocator audit change-feed client dax-cache dax-cluster dax-codec dax-upstream front iam kit model policy",
    );
    check("operator/resources", "kit yaml");
    check("operator/plan", "admin-api kit model operator-resources schedule yaml");
    check("operator", "admin-api client kit lease model operator-plan operator-resources yaml");
    check("tools/xtask", "");
    let node = root().join("storage-node");
    for manifest in files("Cargo.toml").iter().filter(|manifest| manifest.starts_with(&node)) {
        let text = fs::read_to_string(manifest).unwrap();
        for other in ["stator-dax-proxy", "stator-operator", "stator-consumer", "stator."] {
            assert!(!text.contains(other), "{} depends on {other}", manifest.display());
        }
    }
}

#[test]
fn a_copied_clone_tests_its_own_files() {
    let stale_after_a_move = ["CARGO", "MANIFEST", "DIR"].join("_");
    for file in files(".rs") {
        let is_used = fs::read_to_string(&file).unwrap().contains(&stale_after_a_move);
        assert!(!is_used, "{}: use STATOR_WORKSPACE (.cargo/config.toml)", file.display());
    }
}

#[test]
fn the_programs_contain_no_test_doubles() {
    let tree = std::process::Command::new(env!("CARGO"))
        .current_dir(root())
        .args([
            "tree",
            "--locked",
            "--offline",
            "--prefix=none",
            "--edges=normal",
            "--format={p} [{f}]",
        ])
        .output()
        .unwrap();
    let tree = String::from_utf8(tree.stdout).unwrap();
    assert!(tree.contains("stator-storage-node-engine"), "{tree}");
    for line in tree.lines().filter(|line| line.starts_with("stator")) {
        assert!(!line.rsplit('[').next().unwrap().contains("testing"), "{line}");
    }
}

#[test]
fn nothing_is_left_to_do_behind_a_feature() {
    // Put together here, so that this file does not name what it looks for.
    let marks = [concat!("to", "do!("), concat!("unimple", "mented!("), concat!("FIX", "ME")];
    for source in files(".rs") {
        let text = fs::read_to_string(&source).unwrap();
        for mark in marks {
            assert!(!text.contains(mark), "{}: {mark}", source.display());
        }
    }
}

/// There is not always a Docker to try it with.
#[test]
fn the_dockerfile_builds_the_images_of_xtask_with_the_rust_of_the_workspace() {
    let read = |path: &str| fs::read_to_string(root().join(path)).unwrap();
    let (dockerfile, workspace) = (read("docker/Dockerfile"), read("Cargo.toml"));
    let rust = workspace
        .lines()
        .find_map(|line| line.strip_prefix("rust-version = "))
        .unwrap()
        .trim_matches('"');
    assert!(dockerfile.contains(&format!("FROM rust:{rust}-")), "not Rust {rust}");
    let packed = read("tools/xtask/src/images.rs") + &read("tools/xtask/src/process.rs");
    for program in ["storage-node", "dax-proxy", "operator"] {
        assert!(packed.contains(&format!("\"{program}\"")), "{program} is no image of xtask");
        for line in [
            format!("FROM base AS {program}"),
            format!("COPY --from=build /programs/{program} /usr/local/bin/{program}"),
            format!("ENTRYPOINT [\"/usr/local/bin/{program}\"]"),
        ] {
            assert!(dockerfile.contains(&line), "no {line:?}");
        }
    }
}

/// The quoted words that follow `key = ` in lines of `deny.toml` that hold all of `marks`.
fn denied(marks: &[&str]) -> Vec<String> {
    let text = fs::read_to_string(root().join("deny.toml")).unwrap();
    text.lines()
        .filter(|line| line.contains("crate = ") && line.contains("reason = "))
        .map(|line| line.split('"').nth(1).unwrap().to_owned())
        .filter(|name| marks.iter().all(|mark| name.contains(mark)))
        .collect()
}

/// What `deny.toml` says of bans and duplicates, held without cargo-deny.
#[test]
fn nothing_banned_is_linked_and_every_duplicate_has_its_reason() {
    let tree = std::process::Command::new(env!("CARGO"))
        .current_dir(root())
        .args(["tree", "--workspace", "--locked", "--offline"])
        .args(["--prefix=none", "--edges=normal,build,dev"])
        .output()
        .unwrap();
    let told = String::from_utf8_lossy(&tree.stderr);
    assert!(tree.status.success(), "cargo tree: {told}");
    let tree = String::from_utf8(tree.stdout).unwrap();
    let mut versions = std::collections::BTreeMap::<&str, std::collections::BTreeSet<&str>>::new();
    for line in tree.lines() {
        let mut words = line.split(' ');
        if let (Some(name), Some(version)) = (words.next(), words.next()) {
            versions.entry(name).or_default().insert(version.trim_start_matches('v'));
        }
    }
    assert!(versions.len() > 100, "only {} crates", versions.len());
    let banned = ["ring", "openssl-sys", "bincode"];
    for name in banned {
        assert!(denied(&[]).iter().any(|denied| denied == name), "{name}");
        assert!(!versions.contains_key(name), "{name} is banned by deny.toml");
    }
    let skipped = denied(&["@"]);
    for (name, versions) in versions {
        let unexplained: Vec<_> = versions
            .iter()
            .filter(|version| {
                !skipped.iter().any(|skip| {
                    let (skipped, prefix) = skip.split_once('@').unwrap();
                    skipped == name && version.starts_with(&format!("{prefix}."))
                })
            })
            .collect();
        assert!(
            unexplained.len() <= 1,
            "{name} in versions {unexplained:?}: give all but one a reason in deny.toml, or end it"
        );
    }
}

/// The manifests say `test = false` of binaries and `doctest = false` of libraries, which spares every test run a dozen
/// programs without a test in them.
#[test]
fn no_test_stands_where_none_is_run() {
    let mut unheard = Vec::new();
    for source in files(".rs") {
        let text = fs::read_to_string(&source).unwrap();
        let path = source.strip_prefix(root()).unwrap().display().to_string();
        let is_binary = path.ends_with("src/main.rs") || path.contains("src/bin/");
        if is_binary && !path.starts_with("tools/xtask/") && text.contains("#[cfg(test)]") {
            unheard.push(format!("{path}: tests of a binary"));
        }
        let mut is_open = false;
        for line in text.lines().map(str::trim_start) {
            let comment = line.strip_prefix("///").or_else(|| line.strip_prefix("//!"));
            let Some(language) = comment.and_then(|comment| comment.trim().strip_prefix("```"))
            else {
                continue;
            };
            if !is_open && matches!(language, "" | "rust") {
                unheard.push(format!("{path}: an example in a comment"));
            }
            is_open = !is_open;
        }
    }
    assert!(unheard.is_empty(), "these would not run:\n{}", unheard.join("\n"));
}
