//! Writes an export as Parquet, with the statements for query engines beside it.

use std::io::{IsTerminal as _, Write};
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use stator_client::Pause;
use stator_consumer::target::Store;
use stator_kit::task::{TaskOwner, blocking};
use stator_model::key::KeyAttribute;
use stator_model::{Item, KeySchema};
use stator_parquet::{Census, ColumnType, Coverage, Dataset, Layout, Schema, Writer};

use super::spool::Spool;
use super::{Subject, open_store};
use crate::config::ExportOptions;
use crate::destination::Destination;
use crate::output::{say, shell_word};

/// A file in a store ends with the row group that passes this size. It is built in memory.
const PART_BYTES: usize = 16 << 20;
const UPLOAD_ATTEMPTS: usize = 10;

pub(super) struct ParquetFiles {
    table: String,
    keys: Vec<KeyAttribute>,
    declared: Vec<(String, ColumnType)>,
    census: Census,
    waiting: Spool,
    output: Output,
}

enum Output {
    /// One file. Unless it is standard output, it has a path, and its scripts lie beside it.
    File(Destination, Option<PathBuf>),
    Folder(Store),
}

impl ParquetFiles {
    /// Checks the destination before any item is read. `url` is set if that is a folder of a store.
    pub(super) async fn open(
        subject: &Subject<'_>,
        url: Option<&str>,
        options: &ExportOptions,
        tasks: &TaskOwner,
    ) -> Result<Self> {
        let mut schema = Schema::default();
        options.types.iter().try_for_each(|(name, kind)| schema.declare(name, *kind))?;
        let scripts = Dataset {
            table: "",
            location: "",
            schema: &schema,
            earlier: &schema,
            layout: Layout::Items,
        }
        .scripts()
        .map(|(name, _)| name);
        let output = if let Some(url) = url {
            let store = open_store(url, options, tasks).await?;
            for path in scripts.into_iter().chain([part(0).as_str()]) {
                // Even --force must not write here: the last parts of a larger export would stay.
                ensure!(
                    store.size(path).await.with_context(|| url.to_owned())?.is_none(),
                    "{} exists: choose an empty folder",
                    store.location(path)
                );
            }
            Output::Folder(store)
        } else {
            let (file, path) = (
                Destination::open(options.out.clone(), options.force)?,
                options.out.as_ref().filter(|path| *path != "-"),
            );
            ensure!(!file.is_named_gz(), "Parquet is compressed already: leave out .gz");
            ensure!(
                path.is_some() || !std::io::stdout().is_terminal(),
                "Parquet is binary: name a file with --out"
            );
            for name in scripts {
                Destination::open(path.map(|path| path.with_extension(name)), options.force)?;
            }
            Output::File(file, path.map(std::path::absolute).transpose()?)
        };
        Ok(Self {
            table: subject.table.to_owned(),
            keys: subject.keys.into_iter().flat_map(KeySchema::attributes).cloned().collect(),
            declared: options.types.clone(),
            census: Census::default(),
            waiting: Spool::new()?,
            output,
        })
    }

    pub(super) fn add(&mut self, item: &Item) -> Result<()> {
        self.census.add(item);
        self.waiting.add(item)
    }

    /// Writes the files, and then their scripts.
    pub(super) async fn publish(self) -> Result<()> {
        let (mut schema, mut items) = (Schema::default(), self.waiting.into_items()?.peekable());
        let none = Schema::default();
        self.census.extend(&mut schema, &self.keys, &self.declared, &none, Coverage::All)?;
        if items.peek().is_some() {
            for (name, _) in self.declared.iter().filter(|(name, _)| !self.census.has(name)) {
                say(&format!("note: no item has the attribute {name:?}"));
            }
        }
        for warning in self.census.warnings(&schema, &self.declared) {
            say(&format!("note: {warning}"));
        }
        let inferred = schema.inferred_number_types(&self.declared).join(",");
        if !inferred.is_empty() {
            say(&format!(
                "note: another export may infer other types; to query both together, choose them with --types {}",
                shell_word(&inferred)
            ));
        }
        let scripts = |location: &str| {
            Dataset {
                table: &self.table,
                location,
                schema: &schema,
                earlier: &none,
                layout: Layout::Items,
            }
            .scripts()
        };
        match self.output {
            Output::File(file, path) => {
                let writer = Writer::new(file.writer(false)?, &schema, Layout::Items)?;
                blocking::spawn(move || fill(writer, &mut items, usize::MAX)).await??.finish()?;
                file.publish()?;
                let Some(path) = path else { return Ok(()) };
                for (name, script) in scripts(&path.to_string_lossy()) {
                    std::fs::write(path.with_extension(name), script)?;
                }
            }
            Output::Folder(store) => {
                let mut number = 0;
                while number == 0 || items.peek().is_some() {
                    let (writer, file) =
                        (Writer::new(Vec::new(), &schema, Layout::Items)?, part(number));
                    let (bytes, rest) =
                        blocking::spawn(move || (fill(writer, &mut items, PART_BYTES), items))
                            .await?;
                    upload(&store, &file, bytes?.into()).await?;
                    (items, number) = (rest, number + 1);
                }
                for (name, script) in scripts(&store.location("data/")) {
                    upload(&store, name, script.into()).await?;
                }
            }
        }
        Ok(())
    }
}

fn part(number: u32) -> String {
    format!("data/part-{number:05}.parquet")
}

/// Writes items until they end or the file has `bytes_max`, and finishes the file.
fn fill<W: Write + Send>(
    mut writer: Writer<W>,
    items: &mut impl Iterator<Item = Result<Item>>,
    bytes_max: usize,
) -> Result<W> {
    while writer.written_bytes() < bytes_max
        && let Some(item) = items.next()
    {
        writer.write(item?, None)?;
    }
    writer.finish()
}

/// Retries, so that a short outage does not waste a long scan.
async fn upload(store: &Store, path: &str, file: bytes::Bytes) -> Result<()> {
    let mut pause = Pause::default();
    for _ in 1..UPLOAD_ATTEMPTS {
        let Err(error) = store.put(path, file.clone()).await else { return Ok(()) };
        say(&format!("warning: {}: {error}; will retry", store.location(path)));
        pause.wait().await;
    }
    store.put(path, file).await
}
