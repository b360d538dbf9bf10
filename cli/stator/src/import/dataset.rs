//! A folder of files, as Spark, Hive, pyarrow and DuckDB write it. A folder named `NAME=VALUE` has the rows with that value.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, ensure};
use jiff::tz::TimeZone;
use jiff::{Timestamp, civil};
use percent_encoding::percent_decode_str;
use stator_exchange::{ColumnType, TableKeys};
use stator_model::{AttributeValue, Item, Number, ScalarType};

use super::time_keys::{FileTimes, TimeText};

/// The value of the folder for NULL.
const NULL: &str = "__HIVE_DEFAULT_PARTITION__";
const UNNAMED: &str = "a folder that is not called NAME=VALUE gives no attribute. If its name is the value of a column, \
    write the files with Hive partitioning";
/// It also ends a circle of symbolic links.
const DEPTH_MAX: usize = 32;
/// The logs of Delta Lake, Hudi and Spark's streams. Only the log says which of the files count.
const LOGS: [&str; 3] = ["_delta_log", ".hoodie", "_spark_metadata"];

/// Returns the files below `folder` by name, without markers such as `_SUCCESS` and hidden files.
pub(super) fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    collect(folder, DEPTH_MAX, &mut found)?;
    ensure!(!found.is_empty(), "the folder has no files");
    found.sort();
    Ok(found)
}

/// What the names of a file's folders give to each of its rows.
#[derive(Default)]
pub(super) struct Partition {
    pub(super) attributes: Item,
    /// The key attributes among them that are times.
    pub(super) time_keys: BTreeMap<String, FileTimes>,
    /// What the user should know about the folders.
    pub(super) notices: Vec<String>,
}

impl Partition {
    /// Reads the names of the folders between `root` and `file`. `root` is the folder that the user has named, if any.
    ///
    /// `columns` are those of the file, as far as they are known before it is read. A folder with such a name is skipped.
    pub(super) fn of(
        file: &Path,
        root: Option<&Path>,
        columns: &BTreeSet<&str>,
        types: &[(String, ColumnType)],
        keys: &TableKeys,
    ) -> Result<Self> {
        let mut partition = Self::default();
        for folder in file.ancestors().skip(1) {
            let is_inside = root.is_some_and(|root| folder != root && folder.starts_with(root));
            let pair = folder.file_name().and_then(|name| name.to_str()?.split_once('='));
            let Some((name, text)) = pair.filter(|(name, _)| !name.is_empty()) else {
                partition.notices.extend(is_inside.then(|| UNNAMED.to_owned()));
                continue;
            };
            let name = percent_decode_str(name).decode_utf8_lossy();
            if columns.contains(&*name) || partition.attributes.contains_key(&*name) {
                continue;
            }
            if !is_inside {
                partition.notices.push(format!("the partition column {name:?} is left out; to import it, name the folder that has the folders {name}=…"));
            } else if text != NULL {
                let text = percent_decode_str(text).decode_utf8();
                let given = types.iter().rfind(|(other, _)| *other == name).map(|(_, it)| *it);
                let text = text.context("a folder's name is not UTF-8")?;
                partition.add(&name, &text, keys.type_of(&name), given)?;
            }
        }
        Ok(partition)
    }

    fn add(
        &mut self,
        name: &str,
        text: &str,
        key_type: Option<ScalarType>,
        given: Option<ColumnType>,
    ) -> Result<()> {
        let seconds = seconds_of(text).filter(|_| given == Some(ColumnType::Scalar(ScalarType::N)));
        let value = match key_type.map(ColumnType::Scalar).or(given) {
            Some(kind) => kind.parse(seconds.as_deref().unwrap_or(text)).map_err(|why| {
                anyhow!("the value {text:?} of the partition column {name:?} {why}")
            })?,
            None => {
                self.notices.extend(untyped_notice(name, text));
                AttributeValue::string(text)
            }
        };
        if let (Some(ScalarType::S), None, Some(time)) = (key_type, given, TimeText::parse(text)) {
            self.time_keys.insert(name.to_owned(), time.file_times());
        }
        self.attributes.insert(name.to_owned(), value);
        Ok(())
    }
}

/// Returns the note on a folder's value that stays a string, if it looks like something else.
fn untyped_notice(name: &str, text: &str) -> Option<String> {
    let start =
        format!("a folder's name has no type, so the partition column {name:?} becomes a string");
    // A number would lose the zero of 01067.
    let has_leading_zero = text.starts_with('0') && text.len() > 1 && !text.starts_with("0.");
    match text {
        "true" | "false" => Some(format!("{start} (--types {name}=BOOL)")),
        _ if TimeText::parse(text).is_some() => {
            Some(format!("{start}, in the spelling of the folder (--types {name}=N gives seconds)"))
        }
        _ if Number::parse(text).is_ok() && !has_leading_zero => {
            Some(format!("{start} (--types {name}=N)"))
        }
        _ => None,
    }
}

/// Returns a date or a timestamp as seconds since 1970, like a column with the type `N`. A time without a zone is in UTC.
fn seconds_of(text: &str) -> Option<String> {
    // jiff also reads 20260301 as a date.
    if Number::parse(text).is_ok() {
        return None;
    }
    let local = || TimeZone::UTC.to_timestamp(text.parse::<civil::DateTime>().ok()?).ok();
    let time = text.parse::<Timestamp>().ok().or_else(local)?;
    Some(format!("{}e-9", time.as_nanosecond()))
}

fn collect(folder: &Path, depth: usize, found: &mut Vec<PathBuf>) -> Result<()> {
    ensure!(depth > 0, "the folders have more than {DEPTH_MAX} levels");
    for entry in folder.read_dir().with_context(|| folder.display().to_string())? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        ensure!(
            !LOGS.contains(&&*name),
            "the folder has {name}, so some of its files may have deleted or repeated rows: write the table as plain Parquet first"
        );
        if name.starts_with('.') || (name.starts_with('_') && !name.contains('=')) {
            continue;
        }
        if path.is_dir() {
            collect(&path, depth - 1, found)?;
        } else {
            found.push(path);
        }
    }
    Ok(())
}
