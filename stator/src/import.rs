//! `stator import`: items from files into a table.
//!
//! One thread reads the files ([`reader`]) and gives each item to the writer of its key ([`writer`]). So of two rows with the
//! same key the later one wins, as if the file were written row by row.

mod reader;
mod report;
mod writer;

use std::fs::Metadata;
use std::io::IsTerminal as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use futures::future::join_all;
use stator_kit::task::TaskOwner;
use tokio::sync::mpsc;

use self::reader::{Files, Source};
use self::report::Report;
use self::writer::{Batch, Writer};
use crate::client::Client;
use crate::config::ImportOptions;
use crate::output::say;
use crate::progress;
use crate::table::Table;

/// Batches that wait for one writer. With the one under way that is some 75 items, or a few megabytes.
const WAITING_MAX: usize = 2;

/// Imports the files and tells what became of their rows. The exit code is 1 if any row was left out.
///
/// # Errors
/// The table cannot be written, or a file cannot be read. The message says what was written until then.
pub async fn run(
    client: Arc<Client>,
    options: ImportOptions,
    tasks: &TaskOwner,
) -> Result<ExitCode> {
    check_rejects(&options)?;
    let table = Table::describe(&client, options.table.clone()).await?;
    let sources = Source::all(&options)?;
    let bar = progress::bytes(Source::total_bytes(&sources));
    let report = Arc::new(Report::new(options.rejects.as_deref(), bar.clone())?);
    let writers = if options.dry_run { 0 } else { options.requests };
    let mut queues = Vec::new();
    let mut running = Vec::new();
    for _ in 0..writers {
        let (sender, batches) = mpsc::channel::<Batch>(WAITING_MAX);
        queues.push(sender);
        let writer = Writer {
            client: Arc::clone(&client),
            table: table.name.clone(),
            report: Arc::clone(&report),
        };
        running.push(writer.run(batches));
    }
    let files = Files { keys: table.keys, report: Arc::clone(&report), bar: bar.clone(), queues };
    let read = tasks.spawn_blocking("read files", move || files.read(sources));
    let (written, read) = futures::join!(join_all(running), read);
    bar.finish_and_clear();
    let summary = report.summary(options.dry_run);
    let failure = written.into_iter().find_map(Result::err);
    let failure = failure.or(read.context("the files were not read completely")?.err());
    if let Some(failure) = failure {
        return Err(failure.context(format!("stopped; {summary}")));
    }
    say(&summary);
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
        && options.files.iter().any(|file| identity(file) == identity(path))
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
