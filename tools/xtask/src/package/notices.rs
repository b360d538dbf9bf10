//! The licences of the crates in the programs. Most of them ask that their text comes with every copy.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::platform::Platform;
use crate::process::{cargo, output_of};
use crate::program_build::PACKAGES;

/// Lists each crate with its licence. Then follows each text once, below the crates that have it.
pub(super) fn third_party(platform: &Platform) -> Result<String> {
    let tree = tree(platform)?;
    let registries = registries()?;
    let mut notices = "Stator's programs contain code of these crates.\n\n".to_owned();
    let mut texts = BTreeMap::<String, BTreeSet<&str>>::new();
    for (name, version, licence) in crates(&tree) {
        notices += &format!("{name} {version}: {licence}\n");
        for registry in &registries {
            for text in texts_in(&registry.join(format!("{name}-{version}"))) {
                texts.entry(text).or_default().insert(name);
            }
        }
    }
    for (text, names) in texts {
        notices += &format!("\n==== {} ====\n\n{text}\n", Vec::from_iter(names).join(", "));
    }
    Ok(notices)
}

/// The input of [`crates`].
pub(super) fn tree(platform: &Platform) -> Result<String> {
    let mut tree = cargo(&["tree", "--locked", "--prefix=none", "--edges=normal,no-proc-macro"]);
    tree.args(["--format={p}|{l}|", "--target", &platform.triple]);
    output_of(tree.args(PACKAGES.map(|package| format!("--package={package}"))))
}

/// Name, version and licence. Our own crates have their path behind the version, and are left out.
pub(super) fn crates(tree: &str) -> BTreeSet<(&str, &str, &str)> {
    let of_lines = tree.lines().filter_map(|line| {
        let mut columns = line.split('|');
        let (name, version) = columns.next()?.split_once(" v")?;
        (!version.contains(' ')).then_some((name, version, columns.next()?))
    });
    of_lines.collect()
}

/// The folders into which cargo has unpacked crates.
fn registries() -> Result<Vec<PathBuf>> {
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(std::env::home_dir()?.join(".cargo")));
    let sources = home.context("neither CARGO_HOME nor HOME is set")?.join("registry/src");
    let entries = fs::read_dir(&sources);
    let entries = entries.with_context(|| format!("cannot read {}", sources.display()))?;
    Ok(entries.flatten().map(|entry| entry.path()).collect())
}

/// Some crates name their licence and bring no text.
fn texts_in(folder: &Path) -> impl Iterator<Item = String> {
    fs::read_dir(folder).into_iter().flatten().flatten().filter_map(|entry| {
        let name = entry.file_name().to_string_lossy().to_uppercase();
        ["LICEN", "COPYING", "NOTICE"].iter().find(|start| name.starts_with(**start))?;
        Some(String::from_utf8_lossy(&fs::read(entry.path()).ok()?).trim().to_owned())
    })
}
