//! Reads the files, row by row, on a thread of its own.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail};
use indicatif::ProgressBar;
use stator_exchange::{CsvOptions, Fault, FileError, Format, ReadOptions, Remedy, TableKeys, read};
use stator_kit::task::blocking;
use stator_kit::text::Encoding;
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
    input: Box<dyn Read + Send>,
    options: ReadOptions,
}

impl Source {
    /// Opens all files, so that a missing one is noticed before anything is written.
    pub(super) fn all(options: &ImportOptions) -> Result<Vec<Self>> {
        options.files().map(|path| Self::open(path, options)).collect()
    }

    fn open(path: &Path, options: &ImportOptions) -> Result<Self> {
        let name = path.display().to_string();
        let format = match (options.format, FileFormat::of_name(&name)) {
            (None, Some(FileFormat::DynamodbJson)) => Format::AnyJson,
            (None, None) => Format::Unknown,
            (Some(format), _) | (None, Some(format)) => read_format(format, options),
        };
        if !matches!(format, Format::Csv(_)) && (options.infer_types || !options.types.is_empty()) {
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
            (Box::new(file), metadata.is_file().then_some(metadata.len()))
        };
        let encoding = if options.windows_1252 { Encoding::Windows1252 } else { Encoding::Unicode };
        let options = ReadOptions {
            encoding,
            requests_for: Some(options.table()),
            ..ReadOptions::new(format)
        };
        Ok(Self { name: name.into(), size_bytes, input, options })
    }

    /// `None` if one of them is a pipe.
    pub(super) fn total_bytes(sources: &[Self]) -> Option<u64> {
        sources.iter().map(|source| source.size_bytes).sum()
    }
}

fn read_format(format: FileFormat, options: &ImportOptions) -> Format {
    match format {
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
    }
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
        let Source { name, input, options, .. } = source;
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
            let Some(number) = self.report.checkpoint.begin_row() else { continue };
            let place = RowOrigin { file: Arc::clone(&name), line: row.line, number };
            let checked = row.item.and_then(|item| Ok((self.keys.check(&item)?, item)));
            let (key, item) = match checked {
                Ok(checked) => checked,
                Err(fault) => {
                    self.report.leave_out(&place, &with_flag(&fault));
                    continue;
                }
            };
            if batches.is_empty() {
                self.report.accepted([&place]);
                continue;
            }
            let key = item_to_json(&key.to_item(&self.keys.key_schema));
            let writer = usize::try_from(xxh3_64(&key) >> 32).unwrap_or(0) % batches.len();
            let put = Put { place, key, item: item_to_json(&item) };
            if let (Some(batch), Some(queue)) = (batches.get_mut(writer), self.queues.get(writer))
                && let Some(full) = batch.add(put)
                && blocking::send(queue, full).is_err()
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
