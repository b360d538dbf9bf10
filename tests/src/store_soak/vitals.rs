//! What a node uses of its machine, and whether that grows over hours.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};

/// What one node uses at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vitals {
    /// All files below its data directory, in MiB.
    pub disk_mib: u64,
    /// The part of the Raft log in that, in MiB.
    pub log_mib: u64,
    /// Resident memory, in MiB.
    pub memory_mib: u64,
    /// Open files and sockets.
    pub open_files: u64,
}

impl Vitals {
    /// Measures the process `pid` with its data in `folder`.
    ///
    /// # Errors
    /// If the process or its folder is gone.
    pub fn read(pid: u32, folder: &Path) -> Result<Self> {
        let memory_mib = status_mib(pid, "VmRSS:")?;
        let open = fs::read_dir(format!("/proc/{pid}/fd")).context("cannot see its files")?;
        Ok(Self {
            disk_mib: size_mib(folder)?,
            log_mib: size_mib(&folder.join("log"))?,
            memory_mib,
            open_files: open.count() as u64,
        })
    }
}

/// The resident memory that the process `pid` has allocated, in MiB. It leaves out the pages of the program, which the kernel
/// loads and evicts as it likes.
///
/// # Errors
/// If the process is gone.
pub fn allocated_mib(pid: u32) -> Result<u64> {
    status_mib(pid, "RssAnon:")
}

/// The size after `label` in the kernel's status of a process, in MiB.
fn status_mib(pid: u32, label: &str) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).context("no such process")?;
    let kib: u64 = status
        .lines()
        .find_map(|line| line.strip_prefix(label)?.trim().strip_suffix(" kB")?.parse().ok())
        .context("a process without memory")?;
    Ok(kib >> 10)
}

/// The space that the files below `folder` take on the disk, which may be less than their length.
///
/// # Errors
/// If the folder is gone.
pub fn size_mib(folder: &Path) -> Result<u64> {
    let output = Command::new("du")
        .args(["--summarize", "--block-size=1M"])
        .arg(folder)
        .output()
        .context("cannot run du")?;
    // `du` fails if files go meanwhile, and gives the sum all the same.
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let size = text.split_whitespace().next().and_then(|size| size.parse().ok());
    size.with_context(|| {
        format!("du {}: {}", folder.display(), String::from_utf8_lossy(&output.stderr))
    })
}

/// One number in the second quarter of a run and in the last. The first quarter is for filling up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Growth {
    /// The samples of the second quarter.
    pub early: Range,
    /// The samples of the last quarter.
    pub late: Range,
}

/// The least and the greatest of some samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    /// The smallest sample.
    pub least: u64,
    /// The largest sample.
    pub most: u64,
}

impl Range {
    fn of(samples: &[u64]) -> Option<Self> {
        Some(Self { least: *samples.iter().min()?, most: *samples.iter().max()? })
    }
}

impl std::fmt::Display for Range {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} to {}", self.least, self.most)
    }
}

impl Growth {
    /// Of the samples in their order; `None` for fewer than eight.
    #[must_use]
    pub fn of(samples: &[u64]) -> Option<Self> {
        let quarter = samples.len() / 4;
        if quarter < 2 {
            return None;
        }
        Some(Self {
            early: Range::of(samples.get(quarter..2 * quarter)?)?,
            late: Range::of(samples.get(samples.len() - quarter..)?)?,
        })
    }

    /// Whether both the greatest and the least stayed where they were, but for `slack`. The greatest varies with chance and
    /// may be a quarter more. The least does not, so it shows what is never given back: it may be a tenth more.
    #[must_use]
    pub fn is_flat(self, slack: u64) -> bool {
        let Self { early, late } = self;
        late.most <= early.most + early.most / 4 + slack
            && late.least <= early.least + early.least / 10 + slack
    }
}

/// Times as a series of milliseconds.
#[must_use]
pub fn millis(times: &[Duration]) -> Vec<u64> {
    let each = times.iter().map(Duration::as_millis);
    each.map(|millis| u64::try_from(millis).unwrap_or(u64::MAX)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A little is never given back, beside much that comes and goes.
    #[test]
    fn a_floor_that_rises_is_growth() {
        let rising: Vec<u64> = (0..40).map(|at| 300 + at * 5 + (at % 3) * 200).collect();
        let growth = Growth::of(&rising).unwrap();
        assert!(growth.late.most < growth.early.most + growth.early.most / 4);
        assert!(!growth.is_flat(10));
    }

    #[test]
    fn what_fills_up_once_is_flat_and_what_goes_on_growing_is_not() {
        let filled: Vec<u64> = (0..40).map(|at| (at * 30).min(280)).collect();
        assert!(Growth::of(&filled).unwrap().is_flat(10));
        let growing: Vec<u64> = (0..40).map(|at| at * 30).collect();
        let growth = Growth::of(&growing).unwrap();
        let (early, late) = (Range { least: 300, most: 570 }, Range { least: 900, most: 1170 });
        assert_eq!(growth, Growth { early, late });
        assert!(!growth.is_flat(10));
        assert_eq!(Growth::of(&[1; 7]), None);
    }
}
