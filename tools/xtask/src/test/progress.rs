//! Remembers which phases have passed on a commit, so that the long run can resume.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::phase::Phase;

/// A folder with a file for each phase. The file names the last commit on which the phase has passed.
pub(super) struct Progress {
    clone: PathBuf,
    folder: PathBuf,
    pub(super) commit: String,
}

impl Progress {
    /// Returns `None` if the clone has uncommitted changes, because a result then says nothing about the commit.
    pub(super) fn of(clone: &Path, folder: PathBuf) -> Option<Self> {
        Some(Self { commit: clean_commit(clone)?, clone: clone.to_owned(), folder })
    }

    pub(super) fn has_passed(&self, phase: Phase) -> bool {
        fs::read_to_string(self.folder.join(phase.name())).is_ok_and(|commit| commit == self.commit)
    }

    /// A failure replaces an earlier pass. A pass does not count if the sources have changed during the run.
    pub(super) fn record(&self, phase: Phase, has_passed: bool) -> Result<()> {
        let commit = clean_commit(&self.clone).filter(|now| has_passed && *now == self.commit);
        fs::create_dir_all(&self.folder)
            .and_then(|()| fs::write(self.folder.join(phase.name()), commit.unwrap_or_default()))
            .with_context(|| format!("cannot write to {}", self.folder.display()))
    }
}

fn clean_commit(clone: &Path) -> Option<String> {
    git(clone, &["status", "--porcelain"]).filter(String::is_empty)?;
    git(clone, &["rev-parse", "HEAD"])
}

fn git(clone: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").current_dir(clone).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "cargo xtask test --extended"]
    fn a_pass_counts_only_for_the_commit_that_was_tested() {
        let (clone, folder) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let commit = || {
            let words = "-c user.name=a -c user.email=a@example.com -c commit.gpgsign=false commit --allow-empty -m a";
            git(clone.path(), &words.split(' ').collect::<Vec<_>>()).unwrap();
        };
        let progress = || Progress::of(clone.path(), folder.path().to_owned());
        git(clone.path(), &["init"]).unwrap();
        commit();
        let first = progress().unwrap();
        for has_passed in [true, false, true] {
            first.record(Phase::Seeds, has_passed).unwrap();
            assert_eq!(progress().unwrap().has_passed(Phase::Seeds), has_passed);
        }
        commit();
        assert!(!progress().unwrap().has_passed(Phase::Seeds));
        first.record(Phase::Doc, true).unwrap();
        assert!(!first.has_passed(Phase::Doc) && !progress().unwrap().has_passed(Phase::Doc));
        fs::write(clone.path().join("edit"), "").unwrap();
        assert!(progress().is_none());
    }
}
