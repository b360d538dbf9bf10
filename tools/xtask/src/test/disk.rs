//! Refuses to begin tests that would fill the disk. Nodes on a full disk refuse writes, so hundreds of tests would time out.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::process::{cache_directory, output_of};

/// What the volumes, images and clusters of phases take when they run side by side.
const NEEDED_GIB: u64 = 15;

/// Checks the disk of the cache folder, which has the kind clusters.
pub(super) fn check() -> Result<()> {
    check_folder(&cache_directory()?, NEEDED_GIB)
}

fn check_folder(folder: &Path, needed_gib: u64) -> Result<()> {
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

/// Returns the number before the percentage, because the name of a device may have spaces.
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
