//! Finds the files that the arguments name, and checks them before anything is written.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use stator_exchange::{CsvOptions, Format, ReadOptions, TableKeys};
use stator_kit::text::Encoding;
use stator_model::Item;
use stator_parquet::{Rows, Spelling};

use super::{check_standard_input, dataset};
use crate::config::{FileFormat, ImportOptions, Timestamps};

/// The files of an import, in their order.
#[derive(Default)]
pub(super) struct Sources {
    pub(super) files: Vec<Source>,
    /// How the Parquet files are converted.
    pub(super) parquet: stator_parquet::ReadOptions,
    /// What the user should know before the first write, each text once, with the first file that it concerns.
    pub(super) notices: BTreeMap<String, Arc<str>>,
    /// The key attributes that come from timestamps, each with the length of its strings.
    pub(super) timestamp_keys: BTreeMap<String, usize>,
    /// The names in `--types` that no Parquet file has shown yet.
    unmatched_types: BTreeSet<String>,
}

/// A file to read, and what it holds.
pub(super) struct Source {
    /// As messages call it.
    pub(super) name: Arc<str>,
    /// `None` for a pipe.
    pub(super) size_bytes: Option<u64>,
    pub(super) input: Input,
}

pub(super) enum Input {
    Text {
        reader: Box<dyn Read + Send>,
        /// `None` for a pipe, which cannot be read twice.
        path: Option<PathBuf>,
        options: ReadOptions,
    },
    /// It is opened again when its turn comes, because a folder may have thousands of files.
    Parquet {
        path: PathBuf,
        rows: u64,
        /// The attributes that the names of its folders give to each row.
        partition: Item,
    },
}

impl Sources {
    /// Opens all files, so that a missing or unsuitable one is noticed before anything is written.
    pub(super) fn open(options: &ImportOptions, keys: &TableKeys) -> Result<Self> {
        let is_short = options.timestamps == Some(Timestamps::Short);
        let parquet = stator_parquet::ReadOptions {
            types: options.types.clone(),
            keys: keys.attribute_definitions.iter().map(|it| it.attribute_name.clone()).collect(),
            spelling: if is_short { Spelling::Short } else { Spelling::Fixed },
            nan_as_null: options.nan_as_null,
        };
        let unmatched_types = options.types.iter().map(|(name, _)| name.clone()).collect();
        let mut sources = Self { parquet, unmatched_types, ..Self::default() };
        for path in options.files() {
            sources.add(path, options, keys).with_context(|| path.display().to_string())?;
        }
        // The reader of CSV checks the names itself.
        let is_parquet = |source: &Source| matches!(source.input, Input::Parquet { .. });
        if let Some(name) = sources.unmatched_types.first()
            && sources.files.iter().all(is_parquet)
        {
            bail!("--types names {name:?}, and no file has such a column");
        }
        Ok(sources)
    }

    /// `None` if one of them is a pipe.
    pub(super) fn total_bytes(&self) -> Option<u64> {
        self.files.iter().map(|source| source.size_bytes).sum()
    }

    fn add(&mut self, path: &Path, options: &ImportOptions, keys: &TableKeys) -> Result<()> {
        let name = path.display().to_string();
        let is_folder = name != "-" && path.is_dir();
        let format = match (options.format, FileFormat::of_name(&name)) {
            (None, _) if is_folder || begins_like_parquet(path) => None,
            (None, Some(FileFormat::DynamodbJson)) => Some(Format::AnyJson),
            (None, None) => Some(Format::Unknown),
            (Some(format), _) | (None, Some(format)) => text_format(format, options),
        };
        let is_csv = matches!(format, Some(Format::Csv(_)));
        ensure!(
            is_csv || !options.infer_types,
            "--infer-types is for CSV; if this is CSV, add --format csv"
        );
        ensure!(
            is_csv || format.is_none() || options.types.is_empty(),
            "--types is for CSV and Parquet; if this is CSV, add --format csv"
        );
        if is_folder {
            ensure!(
                format.is_none(),
                "only a folder of Parquet files is read as a whole: name its files"
            );
            for file in dataset::files(path)? {
                let inner = file.strip_prefix(path)?;
                ensure!(
                    begins_like_parquet(&file)
                        || FileFormat::of_name(&file.to_string_lossy())
                            == Some(FileFormat::Parquet),
                    "only a folder of Parquet files is read as a whole, and this one has {}: name its files",
                    inner.display()
                );
                self.add_parquet(&file, Some(path), keys)
                    .with_context(|| inner.display().to_string())?;
            }
            return Ok(());
        }
        let (input, size_bytes): (Box<dyn Read + Send>, _) = if name == "-" {
            check_standard_input()?;
            (Box::new(io::stdin()), None)
        } else if format.is_none() && path.is_file() {
            return self.add_parquet(path, None, keys);
        } else {
            let file = File::open(path)?;
            let metadata = file.metadata()?;
            (Box::new(file), metadata.is_file().then_some(metadata.len()))
        };
        let format = format.context("Parquet cannot be read from a pipe: name the file")?;
        let encoding = if options.windows_1252 { Encoding::Windows1252 } else { Encoding::Unicode };
        let options = ReadOptions {
            encoding,
            requests_for: Some(options.table()),
            ..ReadOptions::new(format)
        };
        self.files.push(Source {
            name: name.into(),
            size_bytes,
            input: Input::Text {
                reader: input,
                path: size_bytes.map(|_| path.to_owned()),
                options,
            },
        });
        Ok(())
    }

    /// `root` is the folder that the user has named, if any. Only the folders below it give attributes.
    fn add_parquet(&mut self, path: &Path, root: Option<&Path>, keys: &TableKeys) -> Result<()> {
        let file = File::open(path)?;
        let (name, size_bytes) = (Arc::from(path.display().to_string()), file.metadata()?.len());
        let rows = Rows::open(file, &self.parquet)?;
        let mut notices = rows.notices().to_vec();
        let columns = BTreeSet::from_iter(rows.attributes());
        let partition =
            dataset::partition(path, root, &columns, &self.parquet.types, keys, &mut notices)?;
        self.unmatched_types
            .retain(|it| !columns.contains(it.as_str()) && !partition.contains_key(it));
        for (attribute, length) in rows.spelled_attributes() {
            if self.parquet.keys.iter().any(|key| key == attribute) {
                let first = *self.timestamp_keys.entry(attribute.to_owned()).or_insert(length);
                if first != length && self.parquet.spelling == Spelling::Fixed {
                    notices.push(format!("the key {attribute:?} has another unit or time zone than in an earlier file, so equal times give different keys"));
                }
            }
        }
        for notice in notices {
            self.notices.entry(notice).or_insert_with(|| Arc::clone(&name));
        }
        let input = Input::Parquet { path: path.to_owned(), rows: rows.count, partition };
        self.files.push(Source { name, size_bytes: Some(size_bytes), input });
        Ok(())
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
