//! Refuses to begin tests that would fill the disk. Nodes on a full disk refuse writes, so hundreds of tests would time out.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::phase::Phase;
use crate::process::{cache_directory, output_of, program_path, target_directory};

/// The first test build, with its incremental state and the copy of its dependencies in the cache.
const BUILD_GIB: u64 = 14;
/// The volumes of the nodes that tests start.
const VOLUMES_GIB: u64 = 3;
/// A kind cluster with its images.
const CLUSTER_GIB: u64 = 7;

/// Checks the disks of the target folder, the temporary folder and the cache folder, which has the kind clusters.
pub(super) fn check(phases: &[Phase]) -> Result<()> {
    let builds = phases.contains(&Phase::Build) && !program_path("dev", "storage-node").exists();
    let has_cluster = phases.iter().any(|phase| phase.needs_a_cluster());
    let needs = [
        (target_directory(), if builds { BUILD_GIB } else { 0 }),
        (std::env::temp_dir(), VOLUMES_GIB),
        (cache_directory()?, if has_cluster { CLUSTER_GIB } else { 0 }),
    ];
    let mut disks = BTreeMap::new();
    for (folder, gib) in needs {
        let metadata = std::fs::create_dir_all(&folder).and_then(|()| folder.metadata());
        let metadata = metadata.with_context(|| format!("cannot create {}", folder.display()))?;
        disks.entry(metadata.dev()).or_insert((folder, 0)).1 += gib;
    }
    disks.values().try_for_each(|(folder, gib)| check_folder(folder, *gib))
}

fn check_folder(folder: &Path, needed_gib: u64) -> Result<()> {
    let table = output_of(Command::new("df").arg("-Pk").arg(folder))?;
    let free_gib = available_kib(&table).with_context(|| format!("df printed {table:?}"))? >> 20;
    ensure!(
        free_gib >= needed_gib,
        "the tests need {needed_gib} GiB of disk space, and {} has {free_gib}: delete target/debug/incremental in each clone, \
         or choose other disks with CARGO_TARGET_DIR, TMPDIR and STATOR_CACHE",
        folder.display()
    );
    Ok(())
}

/// Returns the column `Available` of `df`. It precedes the percentage; counting columns fails if a device name has spaces.
fn available_kib(table: &str) -> Option<u64> {
    table
        .lines()
        .nth(1)?
        .split_whitespace()
        .take_while(|word| !word.ends_with('%'))
        .last()?
        .parse()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_little_disk_space_is_refused_with_a_remedy() {
        assert_eq!(available_kib("heading\nmy disk 900 200 700 23% /a b\n"), Some(700));
        check_folder(Path::new("."), 0).unwrap();
        let refusal = check_folder(Path::new("."), u64::MAX).unwrap_err();
        assert!(refusal.to_string().contains("incremental"), "{refusal}");
    }
}
