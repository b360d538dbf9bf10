//! What became of the rows.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context as _, Result};
use indicatif::ProgressBar;
use parking_lot::Mutex;

use super::checkpoint::Checkpoint;
use crate::output::{counted, say};

/// Rows that are named on the terminal. The others are only counted there.
const SHOWN_MAX: u64 = 20;

/// Where a row stands.
#[derive(Clone, Debug)]
pub(super) struct RowOrigin {
    pub(super) file: Arc<str>,
    pub(super) line: u64,
    /// From [`Checkpoint::begin_row`].
    pub(super) number: u64,
}

/// The parts of the input that no row has come from yet.
#[derive(Clone, Copy, Default)]
pub(super) struct Unread {
    /// Those of Parquet files, which state their number.
    rows: u64,
    /// The other files, until their end.
    pub(super) text_files: u64,
    /// The lines that were skipped behind a syntax error, and may have more rows.
    pub(super) lines: u64,
}

impl Unread {
    pub(super) fn add_rows(&mut self, rows: u64) {
        self.rows = self.rows.saturating_add(rows);
    }

    /// A file may have been replaced since its rows were counted.
    pub(super) fn take_row(&mut self) {
        self.rows = self.rows.saturating_sub(1);
    }
}

pub(super) struct Report {
    pub(super) checkpoint: Checkpoint,
    pub(super) unread: Mutex<Unread>,
    accepted: AtomicU64,
    kept: AtomicU64,
    left_out: AtomicU64,
    /// Gets a line for each row that was left out.
    rejects: Option<Mutex<BufWriter<File>>>,
    bar: ProgressBar,
}

impl Report {
    pub(super) fn new(rejects: Option<&Path>, skip_rows: u64, bar: ProgressBar) -> Result<Self> {
        // An import that continues keeps the rejects of the rows that it skips.
        let mut options = File::options();
        options.create(true).write(true).append(skip_rows > 0).truncate(skip_rows == 0);
        let create = |path: &Path| options.open(path).with_context(|| path.display().to_string());
        let rejects = rejects.map(create).transpose()?;
        let rejects = rejects.map(|file| Mutex::new(BufWriter::new(file)));
        Ok(Self {
            checkpoint: Checkpoint::new(skip_rows),
            unread: Mutex::default(),
            kept: AtomicU64::new(0),
            accepted: AtomicU64::new(0),
            left_out: AtomicU64::new(0),
            rejects,
            bar,
        })
    }

    /// Counts rows that were written, or would be. Rows with the same key become one item.
    pub(super) fn accepted<'r>(&self, rows: impl IntoIterator<Item = &'r RowOrigin>) {
        for row in rows {
            self.accepted.fetch_add(1, Ordering::Relaxed);
            self.checkpoint.finish_row(row.number);
        }
        self.bar.set_message(format!("{} rows", self.accepted.load(Ordering::Relaxed)));
    }

    /// Counts a row whose key the table already has.
    pub(super) fn kept(&self, row: &RowOrigin) {
        self.kept.fetch_add(1, Ordering::Relaxed);
        self.checkpoint.finish_row(row.number);
    }

    /// Names a row that no item was made of.
    pub(super) fn leave_out(&self, place: &RowOrigin, reason: &str) {
        let RowOrigin { file, line, .. } = place;
        let number = self.left_out.fetch_add(1, Ordering::Relaxed);
        if number < SHOWN_MAX {
            self.say(&format!("{file}:{line}: {reason}"));
        } else if number == SHOWN_MAX {
            self.say("more rows were left out; --rejects FILE lists them all");
        }
        if let Some(rejects) = &self.rejects {
            let reason = reason.replace(['\t', '\n', '\r'], " ");
            // The summary still counts a row that the disk has no space for.
            if let Err(error) = writeln!(rejects.lock(), "{file}\t{line}\t{reason}") {
                self.say(&format!("the --rejects file cannot be written: {error}"));
            }
        }
        self.checkpoint.finish_row(place.number);
    }

    pub(super) fn left_out(&self) -> u64 {
        self.left_out.load(Ordering::Relaxed)
    }

    /// Also removes the progress bar.
    pub(super) fn summary(&self, dry_run: bool) -> String {
        self.bar.finish_and_clear();
        if let Some(rejects) = &self.rejects
            && let Err(error) = rejects.lock().flush()
        {
            self.say(&format!("the --rejects file is incomplete: {error}"));
        }
        let accepted = self.accepted.load(Ordering::Relaxed);
        let what = if dry_run { "could be written" } else { "written" };
        let mut summary = format!("{} {what}", counted(accepted, "row"));
        let unread = *self.unread.lock();
        for (count, noun, outcome) in [
            (self.kept.load(Ordering::Relaxed), "existing item", "kept"),
            (self.left_out(), "row", "left out"),
            (self.checkpoint.rows_skipped(), "row", "skipped"),
            (self.checkpoint.rows_pending(), "row", "not confirmed"),
            (unread.rows, "row", "not read"),
            (unread.lines, "line", "not read to the end"),
            (unread.text_files, "file", "not read to the end"),
        ] {
            if count > 0 {
                summary += &format!(", {} {outcome}", counted(count, noun));
            }
        }
        summary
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
        let report = Report::new(None, 0, ProgressBar::hidden()).unwrap();
        let row = RowOrigin { file: "a.csv".into(), line: 2, number: 0 };
        report.accepted([&row]);
        assert_eq!(report.summary(false), "1 row written");
        report.accepted([&row]);
        report.leave_out(&row, "it has no key");
        assert_eq!(report.summary(true), "2 rows could be written, 1 row left out");
    }
}
