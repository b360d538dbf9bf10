//! Reads the files, row by row, on a thread of its own.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow};
use indicatif::ProgressBar;
use stator_exchange::{Fault, FileError, ReadOptions, Remedy, check_compressed, read};
use stator_kit::task::blocking;
use stator_model::json::item_to_json;
use stator_model::{AttributeValue, Item, PrimaryKey};
use tokio::sync::mpsc;
use xxhash_rust::xxh3::xxh3_64;

use super::report::{Report, RowOrigin};
use super::rules::check_indexes;
use super::source::{Input, Source, Sources, Text};
use super::time_keys::KeySpelling;
use super::writer::{Batch, Put};
use crate::progress::Counted;
use crate::table::Table;

/// What the reading thread needs.
pub(super) struct Files {
    pub(super) table: Table,
    /// The table's TTL attribute, until a row has been reported for it.
    pub(super) ttl_attribute: Option<String>,
    /// The spelling of each key attribute that the files have as times.
    pub(super) spellings: BTreeMap<String, KeySpelling>,
    pub(super) report: Arc<Report>,
    pub(super) bar: ProgressBar,
    /// One for each writer. Without any, the rows are only checked.
    pub(super) queues: Vec<mpsc::Sender<Batch>>,
}

/// What the rows of one file get beside their own values. See [`Source`].
struct Additions {
    name: Arc<str>,
    partition: Item,
    time_keys: Vec<String>,
}

impl Files {
    /// Reads all files. It ends early, without an error of its own, when a writer has failed.
    pub(super) fn read(mut self, sources: Sources) -> Result<()> {
        let Sources { files, parquet, .. } = sources;
        for source in &files {
            match source.input {
                Input::Text { .. } => self.report.unread.lock().text_files += 1,
                Input::Parquet { rows, .. } => self.report.unread.lock().add_rows(rows),
            }
        }
        let mut batches: Vec<Batch> = self.queues.iter().map(|_| Batch::default()).collect();
        let mut outcomes = files.into_iter().map(|source| {
            let Source { name, input, size_bytes, partition, time_keys } = source;
            let file = Additions { name, partition, time_keys };
            match input {
                Input::Text { text, options } => {
                    let input = open(text).map_err(|error| anyhow!("{}: {error}", file.name))?;
                    self.read_text(&file, input, options, &mut batches)
                }
                Input::Parquet { path, rows } => {
                    let row_bytes = size_bytes.unwrap_or(0) / rows.max(1);
                    self.read_parquet(&file, &path, &parquet, row_bytes, &mut batches)
                        .with_context(|| file.name.to_string())
                }
            }
        });
        let stop = outcomes.find(|outcome| !matches!(outcome, Ok(true)));
        // The rows before a damaged part of a file are written, too.
        for (batch, queue) in batches.into_iter().zip(&self.queues) {
            if !batch.is_empty() && blocking::send(queue, batch).is_err() {
                break;
            }
        }
        stop.transpose().map(drop)
    }

    /// Returns whether the writers still take items.
    fn read_text(
        &mut self,
        file: &Additions,
        input: Box<dyn Read + Send>,
        options: ReadOptions,
        batches: &mut [Batch],
    ) -> Result<bool> {
        let name = &file.name;
        let input = Counted::new(input, self.bar.clone());
        let (report, first_row) = (Arc::clone(&self.report), self.report.checkpoint.rows_read());
        let failure = |error| match error {
            FileError::Unreadable(error)
                if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::InvalidInput)
                    && report.checkpoint.distrust_from(first_row) =>
            {
                anyhow!(
                    "{name}: {error}. Its rows so far may have wrong values and wrong keys: import an intact copy without --if-absent, and look for surplus items"
                )
            }
            FileError::Unsuitable(fault) => anyhow!("{name}: {}", with_flag(&fault)),
            other => anyhow!("{name}: {other}"),
        };
        let mut rows = read(input, &self.table.keys, options).map_err(failure)?;
        let mut is_empty = true;
        for row in &mut rows {
            let row = row.map_err(failure)?;
            is_empty = false;
            if row.item.as_ref().is_err_and(Fault::hides_rows) {
                self.report.unread.lock().lines += 1;
            }
            if !self.put_row(file, row.line, row.item.map_err(|fault| with_flag(&fault)), batches) {
                return Ok(false);
            }
        }
        self.report.unread.lock().text_files -= 1;
        if is_empty {
            self.report.say(&format!("{name} has no items"));
        }
        for notice in rows.notices() {
            self.report.say(&format!("{name}: {}", with_flag(notice)));
        }
        Ok(true)
    }

    fn read_parquet(
        &mut self,
        file: &Additions,
        path: &Path,
        options: &stator_parquet::ReadOptions,
        row_bytes: u64,
        batches: &mut [Batch],
    ) -> Result<bool> {
        let rows = stator_parquet::Rows::open(File::open(path)?, options)?;
        if rows.count == 0 {
            self.report.say(&format!("{} has no items", file.name));
        }
        for (number, row) in (1..).zip(rows) {
            let item = row?;
            self.bar.inc(row_bytes);
            self.report.unread.lock().take_row();
            if !self.put_row(file, number, item.map_err(|error| format!("{error:#}")), batches) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Adds the attributes of the folders that `item` lacks, and gives its times that are keys the table's spelling.
    fn completed(&self, mut item: Item, file: &Additions) -> Item {
        for (name, value) in &file.partition {
            item.entry(name.clone()).or_insert_with(|| value.clone());
        }
        for name in &file.time_keys {
            if let Some(AttributeValue::S(text)) = item.get_mut(name)
                && let Some(key) = self.spellings.get(name).and_then(|it| it.write(text))
            {
                *text = key;
            }
        }
        item
    }

    /// Returns the key of an item, or why the table would refuse it.
    fn check(&mut self, item: &Item, place: &RowOrigin) -> Result<PrimaryKey, String> {
        let key = self.table.keys.check(item).map_err(|fault| with_flag(&fault))?;
        if self.queues.is_empty() {
            check_indexes(&self.table.description, item)?;
        }
        let is_no_number = |name: &mut String| {
            !matches!(item.get(name), None | Some(AttributeValue::N(_) | AttributeValue::Null))
        };
        if let Some(name) = self.ttl_attribute.take_if(is_no_number) {
            let RowOrigin { file, line, .. } = place;
            self.report.say(&format!(
                "{file}:{line}: the TTL attribute {name:?} is not a number, so such items never expire (CSV and Parquet: --types {name}=N)"
            ));
        }
        Ok(key)
    }

    /// Gives an item to the writer of its key, or reports why the row has none. Returns whether the writers still take items.
    fn put_row(
        &mut self,
        file: &Additions,
        line: u64,
        item: Result<Item, String>,
        batches: &mut [Batch],
    ) -> bool {
        let Some(number) = self.report.checkpoint.begin_row() else { return true };
        let place = RowOrigin { file: Arc::clone(&file.name), line, number };
        let item = item.map(|item| self.completed(item, file));
        match item.and_then(|item| Ok((self.check(&item, &place)?, item))) {
            Err(reason) => self.report.leave_out(&place, &reason),
            Ok(_) if batches.is_empty() => self.report.accepted([&place]),
            Ok((key, item)) => {
                let key = item_to_json(&key.to_item(&self.table.keys.key_schema));
                let writer = usize::try_from(xxh3_64(&key) >> 32).unwrap_or(0) % batches.len();
                let put = Put { place, key, item: item_to_json(&item) };
                if let (Some(batch), Some(queue)) =
                    (batches.get_mut(writer), self.queues.get(writer))
                    && let Some(full) = batch.add(put)
                {
                    return blocking::send(queue, full).is_ok();
                }
            }
        }
        true
    }
}

/// Opens a text. A compressed file is verified first.
fn open(text: Text) -> Result<Box<dyn Read + Send>, FileError> {
    match text {
        Text::Pipe(pipe) => Ok(pipe),
        Text::File(path) => {
            check_compressed(File::open(&path)?)?;
            Ok(Box::new(File::open(path)?))
        }
    }
}

fn with_flag(fault: &Fault) -> String {
    format!("{fault}{}", fault.remedy.map(flag).unwrap_or_default())
}

/// What an option is called here.
fn flag(remedy: Remedy) -> &'static str {
    match remedy {
        Remedy::PlainJson => " (--format json)",
        Remedy::Windows1252 => " (--windows-1252)",
        Remedy::ShortRows => " (--short-rows)",
        Remedy::ColumnTypes => " (--types NAME=TYPE)",
        Remedy::InferTypes => " (--infer-types, or --types NAME=TYPE)",
        Remedy::Format => " (--format)",
        _ => "",
    }
}
