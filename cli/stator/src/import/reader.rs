//! Reads the files, row by row, on a thread of its own.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail};
use indicatif::ProgressBar;
use stator_exchange::{CsvOptions, Fault, FileError, Format, ReadOptions, Remedy, TableKeys, read};
use stator_kit::task::blocking;
use stator_kit::text::Encoding;
use stator_model::Item;
use stator_model::json::item_to_json;
use tokio::sync::mpsc;
use xxhash_rust::xxh3::xxh3_64;

use super::check_standard_input;
use super::report::{Report, RowOrigin};
use super::writer::{Batch, Put};
use crate::config::{FileFormat, ImportOptions};
use crate::progress::Counted;

/// A file to read, and what it holds.
pub(super) struct Source {
    /// As messages call it.
    name: Arc<str>,
    /// `None` for a pipe.
    size_bytes: Option<u64>,
    input: Input,
}

enum Input {
    Text(Box<dyn Read + Send>, ReadOptions),
    Parquet(File),
}

impl Source {
    /// Opens all files, so that a missing one is noticed before anything is written.
    pub(super) fn all(options: &ImportOptions) -> Result<Vec<Self>> {
        options.files().map(|path| Self::open(path, options)).collect()
    }

    fn open(path: &Path, options: &ImportOptions) -> Result<Self> {
        let name = path.display().to_string();
        let format = match (options.format, FileFormat::of_name(&name)) {
            (None, _) if begins_like_parquet(path) => None,
            (None, Some(FileFormat::DynamodbJson)) => Some(Format::AnyJson),
            (None, None) => Some(Format::Unknown),
            (Some(format), _) | (None, Some(format)) => text_format(format, options),
        };
        if !matches!(format, Some(Format::Csv(_)))
            && (options.infer_types || !options.types.is_empty())
        {
            bail!("--types and --infer-types are for CSV; if {name} is CSV, add --format csv");
        }
        let (input, size_bytes): (Box<dyn Read + Send>, _) = if name == "-" {
            check_standard_input()?;
            (Box::new(io::stdin()), None)
        } else {
            let file = File::open(path).with_context(|| name.clone())?;
            let metadata = file.metadata().with_context(|| name.clone())?;
            if metadata.is_dir() {
                bail!("{name} is a folder: name its files");
            }
            if format.is_none() && metadata.is_file() {
                return Ok(Self {
                    name: name.into(),
                    size_bytes: Some(metadata.len()),
                    input: Input::Parquet(file),
                });
            }
            (Box::new(file), metadata.is_file().then_some(metadata.len()))
        };
        let format = format.context("Parquet cannot be read from a pipe: name the file")?;
        let encoding = if options.windows_1252 { Encoding::Windows1252 } else { Encoding::Unicode };
        let options = ReadOptions {
            encoding,
            requests_for: Some(options.table()),
            ..ReadOptions::new(format)
        };
        Ok(Self { name: name.into(), size_bytes, input: Input::Text(input, options) })
    }

    /// `None` if one of them is a pipe.
    pub(super) fn total_bytes(sources: &[Self]) -> Option<u64> {
        sources.iter().map(|source| source.size_bytes).sum()
    }
}

/// Athena and Hive write Parquet files without an extension.
fn begins_like_parquet(path: &Path) -> bool {
    let mut first = [0; 5];
    // The fifth byte begins a header in Thrift, and tells the file from a CSV file whose first column is PAR1.
    path.is_file()
        && File::open(path).and_then(|file| file.read_exact_at(&mut first, 0)).is_ok()
        && first.starts_with(&stator_parquet::MAGIC)
        && first.ends_with(&[0x15])
}

/// Returns `None` for Parquet.
fn text_format(format: FileFormat, options: &ImportOptions) -> Option<Format> {
    Some(match format {
        FileFormat::Parquet => return None,
        FileFormat::DynamodbJson => Format::DynamoDbJson,
        FileFormat::Json => Format::PlainJson,
        FileFormat::Ion => Format::Ion,
        FileFormat::Csv | FileFormat::Spreadsheet => Format::Csv(CsvOptions {
            delimiter: options.delimiter,
            header: options.columns.clone(),
            short_rows: options.short_rows,
            apostrophes: options.apostrophes || format == FileFormat::Spreadsheet,
            types: options.types.clone(),
            infer_types: options.infer_types,
            skip_repeated_headers: true,
        }),
    })
}

/// What the reading thread needs.
pub(super) struct Files {
    pub(super) keys: TableKeys,
    pub(super) report: Arc<Report>,
    pub(super) bar: ProgressBar,
    /// One for each writer. Without any, the rows are only checked.
    pub(super) queues: Vec<mpsc::Sender<Batch>>,
}

impl Files {
    /// Reads all files. It ends early, without an error of its own, when a writer has failed.
    pub(super) fn read(self, sources: Vec<Source>) -> Result<()> {
        let mut batches: Vec<Batch> = self.queues.iter().map(|_| Batch::default()).collect();
        let mut outcomes = sources.into_iter().map(|source| self.read_file(source, &mut batches));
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
    fn read_file(&self, source: Source, batches: &mut [Batch]) -> Result<bool> {
        let Source { name, input, size_bytes } = source;
        let (input, options) = match input {
            Input::Text(input, options) => (input, options),
            Input::Parquet(file) => {
                return self
                    .read_parquet(&name, file, size_bytes.unwrap_or(0), batches)
                    .with_context(|| name.to_string());
            }
        };
        let input = Counted::new(input, self.bar.clone());
        let failure = |error| match error {
            FileError::Unsuitable(fault) => anyhow!("{name}: {}", with_flag(&fault)),
            other => anyhow!("{name}: {other}"),
        };
        let mut rows = read(input, &self.keys, options).map_err(failure)?;
        let mut is_empty = true;
        for row in &mut rows {
            let row = row.map_err(failure)?;
            is_empty = false;
            if !self.put_row(&name, row.line, row.item.map_err(|fault| with_flag(&fault)), batches)
            {
                return Ok(false);
            }
        }
        if is_empty {
            self.report.say(&format!("{name} has no items"));
        }
        for notice in rows.notices() {
            self.report.say(&format!("{name}: {}", with_flag(notice)));
        }
        Ok(true)
    }

    fn read_parquet(
        &self,
        name: &Arc<str>,
        file: File,
        size_bytes: u64,
        batches: &mut [Batch],
    ) -> Result<bool> {
        let rows = stator_parquet::Rows::open(file)?;
        rows.notices.iter().for_each(|notice| self.report.say(&format!("{name}: {notice}")));
        if rows.count == 0 {
            self.report.say(&format!("{name} has no items"));
        }
        let row_bytes = size_bytes / rows.count.max(1);
        for (number, row) in (1..).zip(rows) {
            self.bar.inc(row_bytes);
            if !self.put_row(name, number, row?.map_err(|error| format!("{error:#}")), batches) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Gives an item to the writer of its key, or reports why the row has none. Returns whether the writers still take items.
    fn put_row(
        &self,
        file: &Arc<str>,
        line: u64,
        item: Result<Item, String>,
        batches: &mut [Batch],
    ) -> bool {
        let Some(number) = self.report.checkpoint.begin_row() else { return true };
        let place = RowOrigin { file: Arc::clone(file), line, number };
        match item
            .and_then(|item| Ok((self.keys.check(&item).map_err(|fault| with_flag(&fault))?, item)))
        {
            Err(reason) => self.report.leave_out(&place, &reason),
            Ok(_) if batches.is_empty() => self.report.accepted([&place]),
            Ok((key, item)) => {
                let key = item_to_json(&key.to_item(&self.keys.key_schema));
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
