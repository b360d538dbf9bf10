//! A folder of Parquet files, as Spark, Hive, pyarrow and DuckDB write it. A folder named `NAME=VALUE` has the rows with that value.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, ensure};
use percent_encoding::percent_decode_str;
use stator_exchange::{ColumnType, TableKeys};
use stator_model::{AttributeValue, Item, Number};

/// The value of the folder for NULL.
const NULL: &str = "__HIVE_DEFAULT_PARTITION__";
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

/// Returns the attributes that the folders between `root` and `file` name, except those that the file has as `columns`.
pub(super) fn partition(
    file: &Path,
    root: Option<&Path>,
    columns: &BTreeSet<&str>,
    types: &[(String, ColumnType)],
    keys: &TableKeys,
    notices: &mut Vec<String>,
) -> Result<Item> {
    let mut item = Item::new();
    for folder in file.ancestors().skip(1) {
        let pair = folder.file_name().and_then(|name| name.to_str()?.split_once('='));
        let Some((name, text)) = pair.filter(|(name, _)| !name.is_empty()) else { continue };
        let name = percent_decode_str(name).decode_utf8_lossy();
        if columns.contains(&*name) {
            continue;
        }
        if !root.is_some_and(|root| folder != root && folder.starts_with(root)) {
            notices.push(format!("the partition column {name:?} is left out; to import it, name the folder that has the folders {name}=…"));
            continue;
        }
        if text == NULL {
            continue;
        }
        let text =
            percent_decode_str(text).decode_utf8().context("a folder's name is not UTF-8")?;
        let given = types.iter().rfind(|(other, _)| *other == name).map(|(_, given)| *given);
        let value = match keys.type_of(&name).map(ColumnType::Scalar).or(given) {
            Some(kind) => kind.parse(&text).map_err(|why| {
                anyhow!("the value {text:?} of the partition column {name:?} {why}")
            })?,
            None => {
                let other = Number::parse(&text).map(|_| "N").ok();
                let other = other.or_else(|| matches!(&*text, "true" | "false").then_some("BOOL"));
                notices.extend(other.map(|other| format!("a folder's name has no type, so the partition column {name:?} becomes a string (--types {name}={other})")));
                AttributeValue::string(text)
            }
        };
        item.entry(name.into_owned()).or_insert(value);
    }
    Ok(item)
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
