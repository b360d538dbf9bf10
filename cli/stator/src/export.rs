//! `stator export`: the items of a table, or of a finished export, into files.
//!
//! A source ([`scan`] or [`finished`]) sends pages of items to one thread, which writes them ([`mod@file`] or [`parquet`]). A file appears
//! under its name when it is whole.

mod file;
mod finished;
mod parquet;
mod scan;
mod spool;

use std::process::ExitCode;

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum as _;
use stator_client::RetryPolicy;
use stator_consumer::target::{FilesConfig, Store};
use stator_kit::task::{TaskOwner, blocking};
use stator_model::{Item, KeySchema};
use tokio::sync::mpsc;

use self::file::ItemFile;
use self::finished::FinishedExport;
use self::parquet::ParquetFiles;
use crate::config::{ExportOptions, FileFormat};
use crate::destination::Destination;
use crate::output::{counted, say};
use crate::progress;
use crate::table::Table;
use crate::target::Target;

/// Pages that wait for the file. One has a megabyte of items, which take several in memory.
const WAITING_MAX: usize = 2;

type Pages = mpsc::Sender<Vec<Item>>;

/// What is known of the items before they are read.
struct Subject<'a> {
    table: &'a str,
    keys: Option<&'a KeySchema>,
    item_count: u64,
}

enum Output {
    Lines(ItemFile),
    Parquet(ParquetFiles),
}

/// Exports the items. Changes that are made meanwhile may be in the file or not.
pub(crate) async fn run(target: &Target, options: &ExportOptions) -> Result<ExitCode> {
    let tasks = &target.tasks;
    if let Some(url) = &options.from {
        let export = FinishedExport::open(url, options, tasks).await?;
        return write(export.subject(), |pages| export.read(pages), options, tasks).await;
    }
    let mut link = Box::pin(target.link(RetryPolicy::Long)).await?;
    let work = async {
        let table =
            options.name.as_ref().or(options.table.as_ref()).context("no table is named")?;
        let described = Table::describe_if_allowed(&link.api, table).await?;
        let (keys, item_count) =
            described.as_ref().map(|it| (&it.keys.key_schema, it.item_count)).unzip();
        let subject = Subject { table, keys, item_count: item_count.unwrap_or(0) };
        write(subject, |pages| scan::read(&link.api, table, options, pages), options, tasks).await
    };
    link.route.as_long_as_open(Box::pin(work)).await
}

async fn write<F: Future<Output = Result<()>>>(
    subject: Subject<'_>,
    read: impl FnOnce(Pages) -> F,
    options: &ExportOptions,
    tasks: &TaskOwner,
) -> Result<ExitCode> {
    let name = options.out.as_ref().map(|path| path.display().to_string()).unwrap_or_default();
    let url = name.contains("://").then_some(name.as_str());
    let format =
        options.format.or_else(|| FileFormat::of_name(&name)).unwrap_or(FileFormat::DynamodbJson);
    if options.format.is_none() && FileFormat::from_str(&name, true).is_ok() {
        say(&format!(
            "note: -o names the file, so this writes DynamoDB JSON to ./{name}; for the format, use --format {name}"
        ));
    }
    let mut output = if format == FileFormat::Parquet {
        Output::Parquet(ParquetFiles::open(&subject, url, options, tasks).await?)
    } else {
        ensure!(
            url.is_none() && options.types.is_empty(),
            "--types, and a URL in --out, need --format parquet"
        );
        Output::Lines(ItemFile::new(
            Destination::open(options.out.clone(), options.force)?,
            format,
            subject.keys,
        )?)
    };
    let (bar, (sender, mut pages)) =
        (progress::items(subject.item_count), mpsc::channel::<Vec<Item>>(WAITING_MAX));
    let shown = bar.clone();
    let written = tasks.spawn_blocking("write file", move || {
        while let Some(items) = blocking::recv(&mut pages) {
            items.iter().try_for_each(|item| match &mut output {
                Output::Lines(file) => file.write(item),
                Output::Parquet(files) => files.add(item),
            })?;
            shown.inc(items.len() as u64);
        }
        anyhow::Ok(output)
    });
    // If the file fails, the source ends because nobody takes its pages, and the file's reason counts.
    let outcome = read(sender).await;
    let written = written.await.context("the file was not written completely")?;
    let items = bar.position();
    bar.finish_and_clear();
    let output = written?;
    outcome?;
    match output {
        Output::Lines(file) => blocking::spawn(|| file.finish()).await??.publish()?,
        Output::Parquet(files) => files.publish().await?,
    }
    say(&format!("{} exported", counted(items, "item")));
    if matches!(format, FileFormat::Csv | FileFormat::Spreadsheet) {
        say(
            "CSV has no types: `import` needs --infer-types or --types, and DynamoDB JSON keeps them all",
        );
    }
    Ok(ExitCode::SUCCESS)
}

async fn open_store(url: &str, options: &ExportOptions, tasks: &TaskOwner) -> Result<Store> {
    let config = match url.starts_with("file://") {
        true => FilesConfig::new(url, None, None),
        false => {
            FilesConfig::new(url, options.store_endpoint.clone(), options.store_credentials.clone())
        }
    };
    // The store's messages name the settings of a trigger.
    Store::open(&config, tasks).await.map_err(|error| {
        anyhow::anyhow!(
            format!("{error:#}")
                .replace("CredentialsDir", "--store-credentials")
                .replace("Url", "the URL")
        )
    })
}
