//! The folder with the logs of a run, and with the JUnit reports that nextest and pytest write.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::process::target_directory;

/// A copy of this program runs the phases, because the build replaces the original.
pub(super) const PROGRAM: &str = "xtask";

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
    fs::create_dir_all(target).context("cannot create the target folder")?;
    let lock = File::create(target.join("test-reports.lock")).context("cannot create a lock")?;
    lock.try_lock().context("another `cargo xtask test` is running in this clone")?;
    Ok(lock)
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
