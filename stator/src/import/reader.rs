//! Reads the files, row by row, on a thread of its own.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use indicatif::ProgressBar;
use stator_exchange::{CsvOptions, Format, ReadOptions, Remedy, TableKeys, read};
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
        options.files.iter().map(|path| Self::open(path, options)).collect()
    }

    fn open(path: &Path, options: &ImportOptions) -> Result<Self> {
        let name = path.display().to_string();
        let format = options.format.or_else(|| FileFormat::of_name(&name));
        let Some(format) = format else {
            bail!("cannot infer the format of {name} from its name: give --format");
        };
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
        let format = read_format(format, options);
        let options = ReadOptions {
            encoding,
            requests_for: Some(options.table.clone()),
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
        for source in sources {
            if !self.read_file(source, &mut batches)? {
                return Ok(());
            }
        }
        for (batch, queue) in batches.into_iter().zip(&self.queues) {
            if !batch.is_empty() && blocking::send(queue, batch).is_err() {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Returns whether the writers still take items.
    fn read_file(&self, source: Source, batches: &mut [Batch]) -> Result<bool> {
        let Source { name, input, options, .. } = source;
        let input = Counted::new(input, self.bar.clone());
        let mut rows =
            read(input, &self.keys, options).with_context(|| name.to_string())?.peekable();
        if rows.peek().is_none() {
            self.report.say(&format!("{name} has no items"));
        }
        for row in rows {
            let row = row.with_context(|| name.to_string())?;
            let place = RowOrigin { file: Arc::clone(&name), line: row.line };
            let checked = row.item.and_then(|item| Ok((self.keys.check(&item)?, item)));
            let (key, item) = match checked {
                Ok(checked) => checked,
                Err(fault) => {
                    let remedy = fault.remedy.map(flag).unwrap_or_default();
                    self.report.leave_out(&place, &format!("{fault}{remedy}"));
                    continue;
                }
            };
            if batches.is_empty() {
                self.report.accepted(1);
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
        Ok(true)
    }
}

/// What an option is called here.
fn flag(remedy: Remedy) -> &'static str {
    match remedy {
        Remedy::PlainJson => " (--format json)",
        Remedy::Windows1252 => " (--windows-1252)",
        Remedy::ShortRows => " (--short-rows)",
        _ => "",
    }
}
