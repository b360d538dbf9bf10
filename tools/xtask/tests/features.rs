//! Checks that `tools/features` gives each dependency the features that it has in a build of the whole workspace.

#![expect(clippy::unwrap_used, reason = "a test ends at the first unexpected result")]

use std::collections::BTreeSet;
use std::process::Command;

/// Returns a line with the version and the features of each crate that the selected packages need for their tests.
fn crates(selection: &[&str]) -> BTreeSet<String> {
    let tree = Command::new(env!("CARGO"))
        .current_dir(env!("STATOR_WORKSPACE"))
        .args(["tree", "--locked", "--offline", "--prefix=none", "--edges=normal,build,dev"])
        .arg("--format={p} [{f}]")
        .args(selection)
        .output()
        .unwrap();
    assert!(tree.status.success(), "{}", String::from_utf8_lossy(&tree.stderr));
    let lines = String::from_utf8(tree.stdout).unwrap();
    lines
        .lines()
        .filter(|line| !line.is_empty())
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect()
}

#[test]
fn a_single_package_gets_the_features_of_the_whole_workspace() {
    let whole = crates(&["--workspace"]);
    let single = crates(&["--package=stator-features"]);
    assert!(single.len() > 100, "only {} crates", single.len());
    // No other package depends on these.
    let tools =
        ["xtask ", "stator-packaging ", "stator-storage-node-layers ", "stator-storage-node-sim "];
    let is_tool = |line: &&String| tools.iter().any(|tool| line.starts_with(tool));
    let different: Vec<_> = whole.difference(&single).filter(|line| !is_tool(line)).collect();
    assert!(
        different.is_empty(),
        "tools/features/Cargo.toml lacks these crates or some of their features: {different:#?}"
    );
}

#[test]
fn plain_cargo_test_covers_every_product_crate() {
    let (members, default) = (crates(&["--workspace", "--depth=0"]), crates(&["--depth=0"]));
    let left_out = members.difference(&default).filter_map(|line| line.split(' ').next());
    assert_eq!(
        left_out.collect::<Vec<_>>(),
        [
            "stator-storage-node-frozen",
            "stator-storage-node-harness",
            "stator-storage-node-layers",
            "stator-tests",
            "stator-workloads",
            "xtask"
        ]
    );
}
