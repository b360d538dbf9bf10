//! Reading records, on a thread of its own.

use stator_backup_files::StoredFile;
use stator_exchange::{FileError, PutCondition, ReadOptions, Row, TableKeys, read};
use stator_kit::task::blocking;
use stator_model::value::{Item, item_size_bytes};
use tokio::sync::mpsc;

use super::super::files::{FileReader, Piece, is_cut_off};

/// A step is full at this many records, or this many bytes of items or of their text.
const STEP_RECORDS: usize = 500;
const STEP_SIZE_BYTES: usize = 1 << 20;
/// The most bytes of an invalid record that the report quotes.
const TEXT_BYTES_MAX: usize = 64 << 10;

/// One record of an input file: the item to put with its condition, or why it cannot be parsed.
#[derive(Debug)]
pub(super) struct Record {
    /// The zero-based index in the file.
    pub(super) index: u64,
    pub(super) put: Result<(Item, Option<PutCondition>), BadRecord>,
}

/// A record that could not be parsed.
#[derive(Debug)]
pub(super) struct BadRecord {
    pub(super) reason: String,
    /// The raw record, truncated to `TEXT_BYTES_MAX`.
    pub(super) text: Vec<u8>,
}

/// What the reading thread sends to the bulk put's task.
#[derive(Debug)]
pub(super) enum Found {
    /// The next records of a file. `through` counts the file's records so far, including these.
    Records { key: String, records: Vec<Record>, through: u64 },
    /// The end of a file. `problem` is the error that ended it early, if any.
    End { file: StoredFile, problem: Option<String> },
}

/// Parses the input files into steps of records.
pub(super) struct Reader {
    pub(super) keys: TableKeys,
    pub(super) options: ReadOptions,
    /// The resume point: a file's key, and how many of its records have already been put.
    pub(super) done: Option<(String, u64)>,
    pub(super) found: mpsc::Sender<Found>,
}

/// The consumer or the fetcher has stopped, and reports its own error.
struct Stopped;

impl Reader {
    /// Parses each file from `pieces`, and sends its records and then its end. It blocks the thread until either channel closes.
    pub(super) fn run(self, mut pieces: mpsc::Receiver<Piece>) {
        while let Some(piece) = blocking::recv(&mut pieces) {
            let Piece::File(file) = piece else { continue };
            let Ok(problem) = self.read(&file, &mut pieces) else { return };
            if blocking::send(&self.found, Found::End { file, problem }).is_err() {
                return;
            }
        }
    }

    /// Reads a file. Returns the error that ended it early, if any.
    fn read(
        &self,
        file: &StoredFile,
        pieces: &mut mpsc::Receiver<Piece>,
    ) -> Result<Option<String>, Stopped> {
        let ended = |problem: FileError| match problem {
            FileError::Unreadable(error) if is_cut_off(&error) => Err(Stopped),
            problem => Ok(Some(problem.to_string())),
        };
        let mut rows = match read(FileReader::new(pieces), &self.keys, self.options.clone()) {
            Ok(rows) => rows,
            Err(problem) => return ended(problem),
        };
        let done = self.done.as_ref().filter(|(key, _)| *key == file.path);
        let done = done.map_or(0, |(_, records)| *records);
        let (mut step, mut size_bytes, mut through) = (Vec::new(), 0, 0);
        let mut problem = Ok(None);
        while let Some(row) = rows.next() {
            let Row { item, .. } = match row {
                Ok(row) => row,
                Err(error) => {
                    problem = ended(error);
                    break;
                }
            };
            let index = through;
            through += 1;
            if index < done {
                continue;
            }
            let put = item.and_then(|item| Ok((item, rows.last_condition()?)));
            let put = put.map_err(|fault| {
                let text = rows.last_text();
                let text = text.get(..TEXT_BYTES_MAX).unwrap_or(text).to_vec();
                BadRecord { reason: fault.to_string(), text }
            });
            // The text also counts a record's condition, and what is kept of a bad record.
            let item_bytes = put.as_ref().map_or(0, |(item, _)| item_size_bytes(item));
            size_bytes += item_bytes.max(rows.last_text().len());
            step.push(Record { index, put });
            if step.len() >= STEP_RECORDS || size_bytes >= STEP_SIZE_BYTES {
                self.send(file, std::mem::take(&mut step), through)?;
                size_bytes = 0;
            }
        }
        // Records read before an error are still put.
        if !step.is_empty() {
            self.send(file, step, through)?;
        }
        problem
    }

    fn send(&self, file: &StoredFile, records: Vec<Record>, through: u64) -> Result<(), Stopped> {
        let found = Found::Records { key: file.path.clone(), records, through };
        blocking::send(&self.found, found).map_err(|_| Stopped)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use stator_catalog::table::example::orders;
    use stator_exchange::Format;

    use super::*;
    use crate::files::table_keys;

    /// Reads a file of which `done` records have been put.
    fn steps_of(text: String, done: u64) -> mpsc::Receiver<Found> {
        let file = StoredFile { path: "a".to_owned(), size_bytes: text.len() as u64 };
        let (sender, pieces) = mpsc::channel(3);
        for piece in [Piece::File(file), Piece::Bytes(Bytes::from(text)), Piece::End] {
            sender.try_send(piece).unwrap();
        }
        drop(sender);
        let (found, steps) = mpsc::channel(10);
        let reader = Reader {
            keys: table_keys(&orders(1)),
            options: ReadOptions::new(Format::DynamoDbJson),
            done: Some(("a".to_owned(), done)),
            found,
        };
        reader.run(pieces);
        steps
    }

    #[test]
    fn the_conditions_of_records_fill_a_step() {
        let values = format!(r#"{{":v":{{"S":"{}"}}}}"#, "x".repeat(STEP_SIZE_BYTES / 3));
        let condition =
            format!(r#""ConditionExpression":"a","ExpressionAttributeValues":{values}"#);
        let record = format!(r#"{{"Item":{{"pk":{{"S":"a"}}}},{condition}}}"#);
        let first = blocking::recv(&mut steps_of(record.repeat(5), 0));
        assert!(matches!(first, Some(Found::Records { through: 3, .. })));
    }

    #[test]
    fn the_next_leader_skips_what_is_done() {
        let text = "{\"Item\":{\"pk\":{\"S\":\"a\"}}}\n".repeat(1_203)
            + "{\"Item\":{\"pk\":{\"N\":\"x\"}}}";
        let mut steps = steps_of(text, 700);
        let mut seen = Vec::new();
        while let Some(step) = blocking::recv(&mut steps) {
            match step {
                Found::Records { records, through, .. } => {
                    let bad = records.iter().filter_map(|record| record.put.as_ref().err());
                    let bad: Vec<_> = bad.map(|bad| bad.text.clone()).collect();
                    seen.push((records[0].index, through, bad));
                }
                Found::End { problem, .. } => assert_eq!(problem, None),
            }
        }
        let bad = b"{\"Item\":{\"pk\":{\"N\":\"x\"}}}".to_vec();
        assert_eq!(seen, [(700, 1_200, vec![]), (1_200, 1_204, vec![bad])]);
    }
}
