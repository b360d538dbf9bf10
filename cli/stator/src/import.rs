//! `stator import`: items from files into a table.
//!
//! One thread reads the files ([`reader`]) and gives each item to the writer of its key ([`writer`]). So of two rows with the
//! same key the later one wins, as if the file were written row by row. With `--if-absent` the earlier one stays.

mod checkpoint;
mod dataset;
mod reader;
mod report;
mod rules;
mod source;
mod time_keys;
mod writer;

use std::fs::Metadata;
use std::io::IsTerminal as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use futures::future::join_all;
use stator_client::Client;
use stator_kit::task::{TaskOwner, blocking};
use tokio::sync::mpsc;

use self::checkpoint::Position;
use self::reader::Files;
use self::report::Report;
use self::source::Sources;
use self::writer::{Batch, Writer};
use crate::config::ImportOptions;
use crate::output::say;
use crate::progress;
use crate::table::Table;

/// Batches that wait for one writer. With the one under way that is some 75 items, or a few megabytes.
const WAITING_MAX: usize = 2;

/// Prints the summary however the import ends. A signal ends it by dropping its future.
struct Ending<'r> {
    report: &'r Report,
    dry_run: bool,
    is_complete: bool,
}

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        // Before the summary, which flushes the rejects of these rows.
        let Position { rows, has_pending_rows } = self.report.checkpoint.position();
        let summary = self.report.summary(self.dry_run);
        if self.is_complete {
            return say(&summary);
        }
        // Requests without an answer may have written more.
        let bound = if has_pending_rows { "at least " } else { "" };
        say(&format!("stopped; {bound}{summary}"));
        if rows > 0 && !self.dry_run {
            say(&format!("to continue, repeat the command with --skip-rows {rows}"));
        }
    }
}

/// Imports the files and tells what became of their rows. The exit code is 1 if any row was left out.
///
/// # Errors
/// The table cannot be written, or a file cannot be read.
pub async fn run(
    client: Arc<Client>,
    options: ImportOptions,
    tasks: &TaskOwner,
) -> Result<ExitCode> {
    check_rejects(&options)?;
    let table = Table::describe(&client, options.table()).await?;
    let keys = table.keys.clone();
    let (sources, options) =
        blocking::spawn(move || (Sources::open(&options, &keys), options)).await?;
    let sources = sources?;
    for (notice, file) in &sources.notices {
        say(&format!("{file}: {notice}"));
    }
    let spellings =
        time_keys::spellings(&client, &table.name, &sources.time_keys, options.timestamps).await?;
    let ttl_attribute = rules::ttl_attribute(&client, &table.name).await;
    let bar = progress::bytes(sources.total_bytes());
    let report = Arc::new(Report::new(options.rejects.as_deref(), options.skip_rows, bar.clone())?);
    if !options.if_absent && !options.dry_run {
        report.say("rows overwrite existing items with the same key; --if-absent keeps them");
    }
    let mut ending = Ending { report: &report, dry_run: options.dry_run, is_complete: false };
    let writers = if options.dry_run { 0 } else { options.requests };
    let mut queues = Vec::new();
    let mut running = Vec::new();
    for _ in 0..writers {
        let (sender, batches) = mpsc::channel::<Batch>(WAITING_MAX);
        queues.push(sender);
        let writer = Writer {
            client: Arc::clone(&client),
            table: table.name.clone(),
            unless_exists: options
                .if_absent
                .then(|| table.keys.key_schema.partition_key.name.clone()),
            report: Arc::clone(&report),
        };
        running.push(writer.run(batches));
    }
    let files = Files { table, ttl_attribute, spellings, report: Arc::clone(&report), bar, queues };
    let read = tasks.spawn_blocking("read files", move || files.read(sources));
    let (written, read) = futures::join!(join_all(running), read);
    let failure = written.into_iter().find_map(Result::err);
    let failure = failure.or(read.context("the files were not read completely")?.err());
    if let Some(failure) = failure {
        return Err(failure);
    }
    ending.is_complete = true;
    if report.checkpoint.rows_skipped() < options.skip_rows {
        bail!("the input has fewer rows than --skip-rows {}", options.skip_rows);
    }
    Ok(if report.left_out() == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Refuses a file of rejects that is also read, under whichever name: creating it would empty it.
fn check_rejects(options: &ImportOptions) -> Result<()> {
    let identity = |path: &Path| {
        let path = if path == Path::new("-") { Path::new("/dev/stdin") } else { path };
        let metadata = path.metadata().ok().filter(Metadata::is_file)?;
        Some((metadata.dev(), metadata.ino()))
    };
    if let Some(path) = options.rejects.as_deref().filter(|path| path.is_file())
        && options.files().any(|file| identity(file) == identity(path))
    {
        bail!(
            "--rejects would overwrite {}, which is an input file: name another file",
            path.display()
        );
    }
    Ok(())
}

/// Refuses to wait for rows that somebody would have to type.
fn check_standard_input() -> Result<()> {
    if std::io::stdin().is_terminal() {
        bail!(
            "`-` reads standard input, which is this terminal: pipe a file into it, or name the file"
        );
    }
    Ok(())
}
