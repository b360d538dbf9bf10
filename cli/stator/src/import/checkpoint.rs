//! Where an import can continue. Writers finish rows out of order, so that is the first row that is still pending.

use std::collections::BTreeSet;

use parking_lot::Mutex;

pub(super) struct Checkpoint {
    /// Rows that an earlier run has finished.
    skipped: u64,
    rows: Mutex<Rows>,
}

#[derive(Default)]
struct Rows {
    read: u64,
    /// The writers' queues bound it.
    pending: BTreeSet<u64>,
    /// The first row of a file that has turned out to be damaged.
    distrusted: Option<u64>,
}

pub(super) struct Position {
    /// So many rows from the first on are finished.
    pub(super) rows: u64,
    pub(super) has_pending_rows: bool,
}

impl Checkpoint {
    pub(super) fn new(skipped: u64) -> Self {
        Self { skipped, rows: Mutex::default() }
    }

    /// The number of the next row, or `None` if the row is to be skipped.
    pub(super) fn begin_row(&self) -> Option<u64> {
        let mut rows = self.rows.lock();
        let number = Some(rows.read).filter(|number| *number >= self.skipped);
        rows.read += 1;
        rows.pending.extend(number);
        number
    }

    pub(super) fn finish_row(&self, number: u64) {
        self.rows.lock().pending.remove(&number);
    }

    pub(super) fn rows_read(&self) -> u64 {
        self.rows.lock().read
    }

    /// Makes the next run repeat all rows from `first` on. Returns whether any of them was read.
    pub(super) fn distrust_from(&self, first: u64) -> bool {
        let mut rows = self.rows.lock();
        rows.distrusted = Some(first);
        rows.read > first
    }

    pub(super) fn rows_skipped(&self) -> u64 {
        self.rows.lock().read.min(self.skipped)
    }

    /// Returns how many rows were read, and have no outcome yet.
    pub(super) fn rows_pending(&self) -> u64 {
        self.rows.lock().pending.len() as u64
    }

    pub(super) fn position(&self) -> Position {
        let rows = self.rows.lock();
        let first = rows.pending.first().copied();
        Position {
            rows: first
                .unwrap_or(rows.read)
                .max(self.skipped)
                .min(rows.distrusted.unwrap_or(u64::MAX)),
            has_pending_rows: first.is_some(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_position_never_passes_a_pending_row() {
        let checkpoint = Checkpoint::new(1);
        assert_eq!([(); 3].map(|()| checkpoint.begin_row()), [None, Some(1), Some(2)]);
        checkpoint.finish_row(2);
        assert_eq!(checkpoint.position().rows, 1);
        checkpoint.finish_row(1);
        assert_eq!(checkpoint.position().rows, 3);
    }
}
