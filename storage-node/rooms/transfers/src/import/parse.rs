//! Turning files into batches of items, on a thread of its own.

use std::sync::Arc;

use parking_lot::Mutex;
use stator_backup_files::StoredFile;
use stator_backups::load::{Batch, Batches, LoadRow};
use stator_catalog::Table;
use stator_catalog::rows::TransferCountsRow;
use stator_exchange::{FileError, ReadOptions, Row, TableKeys, read};
use stator_kit::task::blocking;
use stator_model::error::ApiError;
use stator_model::key::PrimaryKey;
use stator_model::operations::check_put_size;
use stator_model::value::Item;
use tokio::sync::mpsc;

use super::super::bucket::{TransferFailure, stopping};
use super::super::faults::{FaultList, RowPlace};
use super::super::files::{FileReader, Piece, is_cut_off};

/// Rows between two progress updates.
const ROWS_PER_NOTE: u64 = 1_000;

/// Parses one part of an import's input into batches of items.
pub(super) struct Parser {
    pub(super) table: Arc<Table>,
    pub(super) keys: TableKeys,
    pub(super) options: ReadOptions,
    pub(super) gathered: Batches,
    pub(super) batches: mpsc::Sender<Batch>,
    pub(super) parsed: Parsed,
    /// What all parsers of the import have read.
    pub(super) seen: Arc<Mutex<TransferCountsRow>>,
    /// The counts already added to `seen`.
    pub(super) noted: TransferCountsRow,
}

/// The result of parsing one part of the input.
#[derive(Debug, Default)]
pub(super) struct Parsed {
    pub(super) counts: TransferCountsRow,
    pub(super) faults: FaultList,
    /// The error of the first file from which no row could be read.
    pub(super) unsuitable: Option<TransferFailure>,
}

impl Parser {
    /// Parses all incoming files, and sends their items in batches.
    ///
    /// # Errors
    /// The loader or the fetcher has stopped, and reports its own error.
    pub(super) fn run(
        mut self,
        mut pieces: mpsc::Receiver<Piece>,
    ) -> Result<Parsed, TransferFailure> {
        while let Some(piece) = blocking::recv(&mut pieces) {
            let Piece::File(file) = piece else { continue };
            let before = self.parsed.counts.items;
            if let Some(reason) = self.read(&file, &mut pieces)? {
                let index = self.parsed.counts.items - before;
                if index == 0 && self.parsed.unsuitable.is_none() {
                    let text = format!("{}: {reason}", file.path);
                    self.parsed.unsuitable =
                        Some(TransferFailure::new("ValidationException", text));
                }
                // The unreadable rest of the file counts as one bad row.
                self.parsed.counts.items += 1;
                self.refuse(RowPlace::new(&file.path, index, 1), &reason);
            }
            self.parsed.counts.bytes += file.size_bytes;
            self.note();
        }
        let Self { gathered, batches, parsed, .. } = self;
        gathered.rest().try_for_each(|batch| send(&batches, batch))?;
        Ok(parsed)
    }

    /// Reads a file. Returns the error that ended it early, if any.
    fn read(
        &mut self,
        file: &StoredFile,
        pieces: &mut mpsc::Receiver<Piece>,
    ) -> Result<Option<String>, TransferFailure> {
        let ended = |problem: FileError| match problem {
            FileError::Unreadable(error) if is_cut_off(&error) => Err(stopping()),
            problem => Ok(Some(problem.to_string())),
        };
        let rows = match read(FileReader::new(pieces), &self.keys, self.options.clone()) {
            Ok(rows) => rows,
            Err(problem) => return ended(problem),
        };
        for (index, row) in (0..).zip(rows) {
            let Row { line, item } = match row {
                Ok(row) => row,
                Err(problem) => return ended(problem),
            };
            self.parsed.counts.items += 1;
            let checked = item.map_err(|fault| fault.to_string()).and_then(|item| {
                let into_message = |error: ApiError| error.message.unwrap_or_default();
                Ok((check(&self.table, &item).map_err(into_message)?, item))
            });
            match checked {
                Ok((key, item)) => {
                    if let Some(batch) =
                        self.gathered.add(&LoadRow { key, item, hlc: None, origin: None })?
                    {
                        send(&self.batches, batch)?;
                    }
                }
                Err(reason) => self.refuse(RowPlace::new(&file.path, index, line), &reason),
            }
            if index % ROWS_PER_NOTE == 0 {
                self.note();
            }
        }
        Ok(None)
    }

    /// Counts the row at `place` as failed, and logs `reason` for it.
    fn refuse(&mut self, place: RowPlace<'_>, reason: &str) {
        self.parsed.counts.failed += 1;
        self.parsed.faults.push(place, reason);
    }

    /// Adds what was parsed since the last call to the shared counts in `seen`.
    fn note(&mut self) {
        let (now, before) = (self.parsed.counts, self.noted);
        *self.seen.lock() += TransferCountsRow {
            items: now.items - before.items,
            failed: now.failed - before.failed,
            bytes: now.bytes - before.bytes,
        };
        self.noted = now;
    }
}

fn send(batches: &mpsc::Sender<Batch>, batch: Batch) -> Result<(), TransferFailure> {
    blocking::send(batches, batch).map_err(|_| stopping())
}

/// Validates an item as PutItem does, and returns its key.
pub(crate) fn check(table: &Table, item: &Item) -> Result<PrimaryKey, ApiError> {
    check_put_size(item)?;
    let key = table.key_schema.key_of_item(item)?;
    table.item_rules().check_put(item)?;
    Ok(key)
}
