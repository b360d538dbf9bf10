//! What became of the rows.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context as _, Result};
use indicatif::ProgressBar;
use parking_lot::Mutex;

use crate::output::{counted, say};

/// Rows that are named on the terminal. The others are only counted there.
const SHOWN_MAX: u64 = 20;

/// Where a row stands.
#[derive(Clone, Debug)]
pub(super) struct RowOrigin {
    pub(super) file: Arc<str>,
    pub(super) line: u64,
}

pub(super) struct Report {
    accepted: AtomicU64,
    left_out: AtomicU64,
    /// Gets a line for each row that was left out.
    rejects: Option<Mutex<BufWriter<File>>>,
    bar: ProgressBar,
}

impl Report {
    pub(super) fn new(rejects: Option<&Path>, bar: ProgressBar) -> Result<Self> {
        let create = |path: &Path| File::create(path).with_context(|| path.display().to_string());
        let rejects = rejects.map(create).transpose()?;
        let rejects = rejects.map(|file| Mutex::new(BufWriter::new(file)));
        Ok(Self { accepted: AtomicU64::new(0), left_out: AtomicU64::new(0), rejects, bar })
    }

    /// Counts items that are in the table, or would be.
    pub(super) fn accepted(&self, items: usize) {
        let items = u64::try_from(items).unwrap_or(u64::MAX);
        let before = self.accepted.fetch_add(items, Ordering::Relaxed);
        self.bar.set_message(format!("{} items", before + items));
    }

    /// Names a row that no item was made of.
    pub(super) fn leave_out(&self, place: &RowOrigin, reason: &str) {
        let RowOrigin { file, line } = place;
        let number = self.left_out.fetch_add(1, Ordering::Relaxed);
        if number < SHOWN_MAX {
            self.say(&format!("{file}:{line}: {reason}"));
        } else if number == SHOWN_MAX {
            self.say("more rows were left out; --rejects FILE lists them all");
        }
        if let Some(rejects) = &self.rejects {
            let reason = reason.replace(['\t', '\n', '\r'], " ");
            // The summary still counts a row that the disk has no room for.
            if let Err(error) = writeln!(rejects.lock(), "{file}\t{line}\t{reason}") {
                self.say(&format!("the --rejects file cannot be written: {error}"));
            }
        }
    }

    pub(super) fn left_out(&self) -> u64 {
        self.left_out.load(Ordering::Relaxed)
    }

    pub(super) fn summary(&self, dry_run: bool) -> String {
        if let Some(rejects) = &self.rejects
            && let Err(error) = rejects.lock().flush()
        {
            self.say(&format!("the --rejects file is incomplete: {error}"));
        }
        let accepted = self.accepted.load(Ordering::Relaxed);
        let what = if dry_run { "could be written" } else { "written" };
        match self.left_out() {
            0 => format!("{} {what}", counted(accepted, "item")),
            left_out => {
                format!(
                    "{} {what}, {} left out",
                    counted(accepted, "item"),
                    counted(left_out, "row")
                )
            }
        }
    }

    pub(super) fn say(&self, text: &str) {
        self.bar.suspend(|| say(text));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_counts_one_row_as_one() {
        let report = Report::new(None, ProgressBar::hidden()).unwrap();
        report.accepted(1);
        assert_eq!(report.summary(false), "1 item written");
        report.accepted(1);
        report.leave_out(&RowOrigin { file: "a.csv".into(), line: 2 }, "it has no key");
        assert_eq!(report.summary(true), "2 items could be written, 1 row left out");
    }
}
