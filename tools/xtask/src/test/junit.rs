//! The folder with the logs of a run, and with the JUnit reports that nextest and pytest write.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::process::target_directory;

/// A copy of this program runs the phases, because the build replaces the original.
pub(super) const PROGRAM: &str = "xtask";

const RUN_LOCK: &str = "test-reports.lock";
/// Each phase holds this lock in shared mode, because phases keep running when only their parent process is killed.
const PHASE_LOCK: &str = "test-phases.lock";

#[derive(Debug, PartialEq)]
pub(super) struct Test {
    /// The report's file name, the test's suite and its name.
    pub(super) name: String,
    pub(super) seconds: f64,
    pub(super) verdict: Verdict,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Passed,
    Failed,
    Skipped,
}

pub(super) fn folder() -> PathBuf {
    target_directory().join("test-reports")
}

/// Where a test runner has to write the report with this name.
pub(super) fn file(name: &str) -> PathBuf {
    folder().join(format!("{name}.xml"))
}

/// Removes what an earlier run has left. No other run can do so while the caller keeps the returned file.
pub(super) fn clear() -> Result<File> {
    let lock = lock_reports(&target_directory())?;
    if folder().exists() {
        fs::remove_dir_all(folder()).context("cannot remove the reports of the last run")?;
    }
    fs::create_dir_all(folder()).context("cannot create the folder for reports")?;
    fs::copy(std::env::current_exe()?, folder().join(PROGRAM)).context("cannot copy xtask")?;
    Ok(lock)
}

fn lock_reports(target: &Path) -> Result<File> {
    let Some(lock) = try_lock(target, RUN_LOCK)? else {
        bail!("another `cargo xtask test` is running in this clone");
    };
    if try_lock(target, PHASE_LOCK)?.is_none() {
        bail!(
            "phases of a killed `cargo xtask test` are still running in this clone: wait for them, or kill their process group"
        );
    }
    Ok(lock)
}

/// No new run starts in `target` while the caller keeps the returned file.
pub(super) fn lock_for_phase(target: &Path) -> Result<File> {
    let lock = open_lock(target, PHASE_LOCK)?;
    lock.lock_shared().with_context(|| format!("cannot lock {PHASE_LOCK}"))?;
    Ok(lock)
}

/// Returns `None` if another process has the lock.
fn try_lock(target: &Path, name: &str) -> Result<Option<File>> {
    let lock = open_lock(target, name)?;
    match lock.try_lock() {
        Ok(()) => Ok(Some(lock)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(cause)) => Err(cause).context(format!("cannot lock {name}")),
    }
}

fn open_lock(target: &Path, name: &str) -> Result<File> {
    fs::create_dir_all(target).context("cannot create the target folder")?;
    File::create(target.join(name)).with_context(|| format!("cannot create {name}"))
}

/// The tests of all reports.
pub(super) fn read() -> Result<Vec<Test>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder()).context("cannot list the reports")? {
        let entry = entry.context("cannot list the reports")?;
        if let Some(report) = entry.file_name().to_string_lossy().strip_suffix(".xml") {
            let text = fs::read(entry.path()).context("cannot read a report")?;
            all.extend(tests(report, &String::from_utf8_lossy(&text)));
        }
    }
    Ok(all)
}

/// Both runners escape `<` in texts, and `"` in attributes. So looking for the tags is enough.
fn tests(report: &str, text: &str) -> Vec<Test> {
    let test = |case: &str| {
        let attribute = |name: &str| case.split_once(&format!(" {name}=\""))?.1.split('"').next();
        let verdict = if case.contains("<failure") || case.contains("<error") {
            Verdict::Failed
        } else if case.contains("<skipped") {
            Verdict::Skipped
        } else {
            Verdict::Passed
        };
        let name = format!("{report}: {} {}", attribute("classname")?, attribute("name")?);
        Some(Test { name, seconds: attribute("time")?.parse().ok()?, verdict })
    };
    text.split("<testcase").skip(1).filter_map(test).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_run_in_one_clone_is_refused() {
        let target = tempfile::tempdir().unwrap();
        let _first = lock_reports(target.path()).unwrap();
        assert!(lock_reports(target.path()).is_err());
    }

    #[test]
    fn a_run_is_refused_while_phases_of_a_killed_run_remain() {
        let target = tempfile::tempdir().unwrap();
        let _phases = [(); 2].map(|()| lock_for_phase(target.path()).unwrap());
        let refusal = lock_reports(target.path()).unwrap_err().to_string();
        assert!(refusal.contains("phases of a killed"), "{refusal}");
    }

    #[test]
    fn the_reports_of_both_runners_are_read() {
        let text = r#"<testsuite name="all" time="9"><testcase classname="test_a" name="b[x]" time="0.5" />
            <testcase classname="test_a" name="c" time="0.0"><skipped message="&lt;failure" /></testcase>
            <testcase name="d::e" classname="kit" timestamp="2026" time="7.25"><failure type="test failure"/></testcase>"#;
        let read: Vec<_> =
            tests("r", text).into_iter().map(|t| (t.name, t.seconds, t.verdict)).collect();
        let expected = [
            ("r: test_a b[x]".to_owned(), 0.5, Verdict::Passed),
            ("r: test_a c".to_owned(), 0.0, Verdict::Skipped),
            ("r: kit d::e".to_owned(), 7.25, Verdict::Failed),
        ];
        assert_eq!(read, expected);
    }
}
