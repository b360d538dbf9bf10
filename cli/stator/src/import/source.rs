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
use stator_model::table::AttributeDefinition;
use stator_parquet::{Rows, Spelling, TimeKey};

use super::check_standard_input;
use super::dataset::{self, Partition};
use super::time_keys::FileTimes;
use crate::config::{FileFormat, ImportOptions, Timestamps};

/// The files of an import, in their order.
#[derive(Default)]
pub(super) struct Sources {
    pub(super) files: Vec<Source>,
    /// How the Parquet files are converted.
    pub(super) parquet: stator_parquet::ReadOptions,
    /// What the user should know before the first write, each text once, with the first file that it concerns.
    pub(super) notices: BTreeMap<String, Arc<str>>,
    /// The key attributes that any file or folder has as times.
    pub(super) time_keys: BTreeMap<String, FileTimes>,
    /// The names in `--types` that no folder and no Parquet file has shown yet.
    unmatched_types: BTreeSet<String>,
}

/// A file to read, and what it holds.
pub(super) struct Source {
    /// As messages call it.
    pub(super) name: Arc<str>,
    /// `None` for a pipe.
    pub(super) size_bytes: Option<u64>,
    pub(super) input: Input,
    /// The attributes that the names of its folders give to each row.
    pub(super) partition: Item,
    /// The key attributes that it has as times.
    pub(super) time_keys: Vec<String>,
}

/// A file is opened again when its turn comes, because a folder may have thousands of them.
pub(super) enum Input {
    Text { text: Text, options: ReadOptions },
    Parquet { path: PathBuf, rows: u64 },
}

pub(super) enum Text {
    File(PathBuf),
    /// It cannot be read twice.
    Pipe(Box<dyn Read + Send>),
}

impl Sources {
    /// Opens all files, so that a missing or unsuitable one is noticed before anything is written.
    pub(super) fn open(options: &ImportOptions, keys: &TableKeys) -> Result<Self> {
        let key = |it: &AttributeDefinition| (it.attribute_name.clone(), it.attribute_type);
        let is_short = options.timestamps == Some(Timestamps::Short);
        let parquet = stator_parquet::ReadOptions {
            types: options.types.clone(),
            keys: Vec::from_iter(keys.attribute_definitions.iter().map(key)),
            spelling: if is_short { Spelling::Short } else { Spelling::Fixed },
            nan_as_null: options.nan_as_null,
        };
        let unmatched_types = options.types.iter().map(|(name, _)| name.clone()).collect();
        let mut sources = Self { parquet, unmatched_types, ..Self::default() };
        for path in options.files() {
            sources.add(path, options, keys).with_context(|| path.display().to_string())?;
        }
        // The reader of CSV checks the names itself.
        let is_csv = |source: &Source| match &source.input {
            Input::Text { options, .. } => matches!(options.format, Format::Csv(_)),
            Input::Parquet { .. } => false,
        };
        if let Some(name) = sources.unmatched_types.first()
            && !sources.files.iter().any(is_csv)
        {
            bail!("--types names {name:?}, and no file has such a column");
        }
        Ok(sources)
    }

    /// `None` if one of them is a pipe.
    pub(super) fn total_bytes(&self) -> Option<u64> {
        self.files.iter().map(|source| source.size_bytes).sum()
    }

    /// Adds what one argument names: a file, or all files of a folder.
    fn add(&mut self, path: &Path, options: &ImportOptions, keys: &TableKeys) -> Result<()> {
        if path == Path::new("-") || !path.is_dir() {
            return self.add_file(path, None, options, keys);
        }
        let files = dataset::files(path)?;
        let first = files.first().and_then(|file| format_in_folder(file, options));
        for file in &files {
            let inner = file.strip_prefix(path)?.display();
            ensure!(
                first.is_some() && format_in_folder(file, options) == first,
                "a folder is read as a whole only if all its files have items in one format, and this one has {inner}: name its files"
            );
            self.add_file(file, Some(path), options, keys).with_context(|| inner.to_string())?;
        }
        Ok(())
    }

    /// `root` is the folder that the user has named, if any. Only the folders below it give attributes.
    fn add_file(
        &mut self,
        path: &Path,
        root: Option<&Path>,
        options: &ImportOptions,
        keys: &TableKeys,
    ) -> Result<()> {
        let name = path.display().to_string();
        let format = match (options.format, FileFormat::of_name(&name)) {
            (None, _) if begins_like_parquet(path) => None,
            (None, Some(FileFormat::DynamodbJson)) => Some(Format::AnyJson),
            (None, None) => Some(Format::Unknown),
            (Some(format), _) | (None, Some(format)) => text_format(format, options),
        };
        let is_csv = matches!(format, Some(Format::Csv(_)));
        ensure!(
            is_csv || !options.infer_types,
            "--infer-types is for CSV; if this is CSV, add --format csv"
        );
        if format.is_none() && name != "-" && path.is_file() {
            return self.add_parquet(path, root, keys);
        }
        let partition = Partition::of(path, root, &BTreeSet::new(), &options.types, keys)?;
        ensure!(
            is_csv || format.is_none() || root.is_some() || options.types.is_empty(),
            "--types is for CSV, Parquet and the names of folders; if this is CSV, add --format csv"
        );
        let (text, size_bytes) = open_text(path)?;
        let mut format = format.context("Parquet cannot be read from a pipe: name the file")?;
        if let Format::Csv(csv) = &mut format {
            csv.supplied = partition.attributes.keys().cloned().collect();
        }
        let encoding = if options.windows_1252 { Encoding::Windows1252 } else { Encoding::Unicode };
        let options = ReadOptions {
            encoding,
            requests_for: Some(options.table()),
            ..ReadOptions::new(format)
        };
        self.push(path, size_bytes, Input::Text { text, options }, partition);
        Ok(())
    }

    fn add_parquet(&mut self, path: &Path, root: Option<&Path>, keys: &TableKeys) -> Result<()> {
        let file = File::open(path)?;
        let size_bytes = file.metadata()?.len();
        let rows = Rows::open(file, &self.parquet)?;
        let columns = BTreeSet::from_iter(rows.attributes());
        let mut partition = Partition::of(path, root, &columns, &self.parquet.types, keys)?;
        self.unmatched_types.retain(|name| !columns.contains(name.as_str()));
        partition.notices.extend_from_slice(rows.notices());
        // A folder gives no attribute for NULL, so its name is the sign that the column is there.
        let has_folder = |name: &String| path.to_string_lossy().contains(&format!("{name}="));
        for name in rows.missing_columns().iter().filter(|name| !has_folder(name)) {
            let notice = format!(
                "the column {name:?} of a pandas frame is not in the file, and is left out"
            );
            partition.notices.extend((!partition.attributes.contains_key(name)).then_some(notice));
        }
        for TimeKey { attribute, places, needed, is_utc } in rows.time_keys()? {
            partition.time_keys.insert(attribute, FileTimes { places, needed, is_utc });
        }
        let input = Input::Parquet { path: path.to_owned(), rows: rows.count };
        self.push(path, Some(size_bytes), input, partition);
        Ok(())
    }

    fn push(&mut self, path: &Path, size_bytes: Option<u64>, input: Input, partition: Partition) {
        let Partition { attributes: partition, time_keys, notices } = partition;
        let name = Arc::from(path.display().to_string());
        self.unmatched_types.retain(|name| !partition.contains_key(name));
        for notice in notices {
            self.notices.entry(notice).or_insert_with(|| Arc::clone(&name));
        }
        for (attribute, times) in &time_keys {
            self.time_keys.entry(attribute.clone()).or_insert_with(|| times.clone()).add(times);
        }
        let time_keys = time_keys.into_keys().collect();
        self.files.push(Source { name, size_bytes, input, partition, time_keys });
    }
}

/// Checks that a text can be read. Returns it with its size, which a pipe lacks.
fn open_text(path: &Path) -> Result<(Text, Option<u64>)> {
    if path == Path::new("-") {
        check_standard_input()?;
        return Ok((Text::Pipe(Box::new(io::stdin())), None));
    }
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    Ok(match metadata.is_file() {
        true => (Text::File(path.to_owned()), Some(metadata.len())),
        false => (Text::Pipe(Box::new(file)), None),
    })
}

/// Returns the format of a file that was found in a folder. `None` if nothing tells it, and for the manifests of an export.
fn format_in_folder(file: &Path, options: &ImportOptions) -> Option<FileFormat> {
    let name = file.file_name()?.to_string_lossy();
    let own = begins_like_parquet(file).then_some(FileFormat::Parquet);
    let named = FileFormat::of_name(&name).or(options.format);
    own.or_else(|| named.filter(|_| !name.starts_with("manifest")))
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
            supplied: Vec::new(),
            short_rows: options.short_rows,
            apostrophes: options.apostrophes || format == FileFormat::Spreadsheet,
            types: options.types.clone(),
            infer_types: options.infer_types,
            skip_repeated_headers: true,
        }),
    })
}
