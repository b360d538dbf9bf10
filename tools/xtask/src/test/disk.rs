//! Refuses to begin tests that would fill the disk. Nodes on a full disk refuse writes, so hundreds of tests would time out.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::process::{cache_directory, output_of};

/// The free disk space that a run needs after its build. The default run uses 12 GiB at its peak.
const NEEDED_GIB: u64 = 15;

/// Checks the disk of the cache folder, which has the kind clusters.
pub(super) fn check() -> Result<()> {
    check_folder(&cache_directory()?, NEEDED_GIB)
}

fn check_folder(folder: &Path, needed_gib: u64) -> Result<()> {
    std::fs::create_dir_all(folder)
        .with_context(|| format!("cannot create {}", folder.display()))?;
    let table = output_of(Command::new("df").arg("-Pk").arg(folder))?;
    let free_gib = available_kib(&table).with_context(|| format!("df printed {table:?}"))? >> 20;
    ensure!(
        free_gib >= needed_gib,
        "the tests need {needed_gib} GiB of disk space, and {} has {free_gib}: delete target/debug/incremental in each clone, \
         or run one phase at a time with --only",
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
        let home = tempfile::tempdir().unwrap();
        check_folder(&home.path().join("new/cache"), 0).unwrap();
        let refusal = check_folder(Path::new("."), u64::MAX).unwrap_err();
        assert!(refusal.to_string().contains("incremental"), "{refusal}");
    }
}
