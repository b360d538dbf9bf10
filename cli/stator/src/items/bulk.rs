//! `stator undo`, and `update` and `delete` with `--where`: changes of many items while the application runs (ADR 0102).
//!
//! All three take the same steps:
//!
//! 1. A [`source`] yields batches of items, each with a [`goal`]: from the archive, a file, or a Scan.
//! 2. [`goal`] compares the goal with the item as it is now. That gives a write, a conflict, or nothing.
//! 3. [`run`] notes each write in the [`journal`], and [`mod@write`] sends it, conditional on the values that it was decided on.
//!
//! A preview takes the first two steps, and [`tally`] shows what the third would do.

mod conflicts;
mod goal;
mod image;
mod journal;
mod merge;
mod run;
mod source;
mod tally;
mod write;

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use stator_client::RetryPolicy;
use stator_model::expression::{ConditionExpression, ExpressionKind, UpdateExpression};

use self::goal::Rule;
use self::journal::{Header, Journal};
use self::run::Run;
use self::source::{Origin, Source};
use self::write::Writer;
use super::change::update_expression;
use super::expression::Placeholders;
use super::when::Calendar;
use crate::config::{BulkOptions, DeleteOptions, UndoOptions, UpdateOptions};
use crate::exit_code::NO;
use crate::output::{counted, print, say, shell_word};
use crate::table::Table;
use crate::target::{Link, Target};

const CAPACITY_PERCENT: u8 = 25;

/// What a command wants changed.
struct Job<'a> {
    /// The command, for the names of its files.
    verb: &'static str,
    /// The flags as they were typed. A command with the same ones resumes the run.
    flags: Value,
    origin: Origin,
    /// Whether the command has `--add`. The application may add the same number, so an item's value
    /// cannot prove that the run's write has happened.
    adds: bool,
    options: &'a BulkOptions,
}

pub(crate) async fn undo(target: &Target, options: &UndoOptions) -> Result<ExitCode> {
    let UndoOptions { table, from, to, filter, journal, conflicts, take, bulk } = options;
    let flags = json!([from, to, filter, journal, conflicts, take]);
    let filter = condition(filter.as_deref())?;
    run_job(target, table, |_, calendar| {
        let origin = match (journal, conflicts) {
            (Some(path), _) => Origin::Journal(path.clone()),
            (_, Some(path)) => Origin::Conflicts(path.clone(), *take),
            (None, None) => Origin::Archive {
                from: calendar.read("--from", from.as_deref())?,
                to: calendar.read("--to", to.as_deref())?,
                filter,
            },
        };
        Ok(Job { verb: "undo", flags, origin, adds: false, options: bulk })
    })
    .await
}

pub(crate) async fn update_many(target: &Target, options: &UpdateOptions) -> Result<ExitCode> {
    let UpdateOptions { table, set, add, remove, selection, .. } = options;
    let filter = condition(selection.filter.as_deref())?;
    run_job(target, table, |table, _| {
        let mut placeholders = Placeholders::default();
        let text = update_expression(options, table, &mut placeholders)?;
        let update = placeholders.parse(|context| {
            let update = UpdateExpression::parse(&text, context)?;
            update.check_key_targets(&table.keys.key_schema).map(|()| update)
        })?;
        let origin = Origin::Scan(Arc::new(Rule { filter, update: Some(update) }));
        let flags = json!([set, add, remove, selection.filter]);
        Ok(Job { verb: "update", flags, origin, adds: !add.is_empty(), options: &selection.bulk })
    })
    .await
}

pub(crate) async fn delete_many(target: &Target, options: &DeleteOptions) -> Result<ExitCode> {
    let DeleteOptions { table, selection, .. } = options;
    let filter = condition(selection.filter.as_deref())?;
    let origin = Origin::Scan(Arc::new(Rule { filter, update: None }));
    let job = Job {
        verb: "delete",
        flags: json!([selection.filter]),
        origin,
        adds: false,
        options: &selection.bulk,
    };
    run_job(target, table, |_, _| Ok(job)).await
}

fn condition(text: Option<&str>) -> Result<Option<ConditionExpression>> {
    let Some(text) = text else { return Ok(None) };
    let mut placeholders = Placeholders::default();
    let text = placeholders.condition(text).context("--where")?;
    let parsed = placeholders
        .parse(|context| ConditionExpression::parse(ExpressionKind::Condition, &text, context));
    parsed.map(Some).context("--where")
}

async fn run_job<'a>(
    target: &Target,
    table: &str,
    job: impl FnOnce(&Table, &Calendar) -> Result<Job<'a>>,
) -> Result<ExitCode> {
    // A wrong endpoint should fail at once. Later calls wait for a node that restarts.
    let link = target.link(RetryPolicy::Short).await?;
    let table = Table::describe(&link.api, table.to_owned()).await?;
    let calendar = Calendar::of(&link).await?;
    let job = job(&table, &calendar)?;
    drop(link);
    let link = target.link(RetryPolicy::Long).await?;
    let is_global = !table.description.replicas.is_empty();
    ensure!(
        !(job.options.apply && is_global) || job.options.allow_global,
        "{} is a global table. A later write of another Region may still be on its way, and this command would overwrite it. \
         Stop those writers, or accept that risk. Then add --allow-global",
        table.name
    );
    let percent = job.options.capacity_percent.unwrap_or(CAPACITY_PERCENT);
    let writer = Writer::new(&link.api, &table, percent).await?;
    match job.options.apply {
        true => Box::pin(apply(&link, &writer, &calendar, job)).await,
        false => Box::pin(preview(&link, &writer, &calendar, job)).await,
    }
}

async fn preview(
    link: &Link,
    writer: &Writer<'_>,
    calendar: &Calendar,
    job: Job<'_>,
) -> Result<ExitCode> {
    if let Origin::Journal(path) = &job.origin {
        journal::check_not_taken_back(path)?;
    }
    let mut source = Source::open(job.origin, &link.admin, writer, None).await?;
    let period = source.period().map(|period| period.map(|millis| calendar.show(millis)));
    if let Some([from, to]) = &period {
        say(&format!("The changes from {from} to {to}"));
    }
    let tally = run::preview(writer, &mut source).await?;
    print(&tally.preview()).await?;
    let flags =
        period.map(|[from, to]| format!(", and keep the period with --from {from} --to {to}"));
    say(&format!("Nothing was written. To write, add --apply{}", flags.unwrap_or_default()));
    Ok(ExitCode::SUCCESS)
}

async fn apply(
    link: &Link,
    writer: &Writer<'_>,
    calendar: &Calendar,
    job: Job<'_>,
) -> Result<ExitCode> {
    let Job { verb, flags, mut origin, adds, options } = job;
    let table = writer.table;
    let directory = options.journal_dir.as_deref().unwrap_or_else(|| Path::new(""));
    let path = journal::running_path(directory, table, verb, &flags)?;
    let unfinished = Journal::resume(&path)?;
    let position = unfinished.as_ref().and_then(|(_, state)| state.position.clone());
    if let Some((_, state)) = &unfinished {
        say(&format!(
            "Resuming the run in {}. To begin a new one, delete that file",
            path.display()
        ));
        origin.keep_period(state.header.period);
    }
    let taken_back = if let Origin::Journal(path) = &origin { Some(path.clone()) } else { None };
    if let (Some(path), None) = (&taken_back, &unfinished) {
        journal::check_not_taken_back(path)?;
    }
    let mut source = Source::open(origin, &link.admin, writer, position).await?;
    if let Some([from, to]) = source.period() {
        say(&format!("The changes from {} to {}", calendar.show(from), calendar.show(to)));
    }
    let (journal, state) = match unfinished {
        Some(unfinished) => unfinished,
        None => Journal::create(&path, Header::new(table, source.period()))?,
    };
    taken_back.as_deref().map_or(Ok(()), Journal::mark_taken_back)?;
    let finished = Run::new(writer, journal, state, adds).finish(&mut source).await;
    let (journal, tally) =
        finished.context("the run has stopped, and the same command resumes it")?;
    let name = format!("{}-{verb}-{}", table.name, calendar.now().strftime("%Y%m%dT%H%M%SZ"));
    let files = journal.close(&name)?;
    print(&tally.result()).await?;
    let command = |flag: &str, file: &Path| {
        format!(
            "  stator undo {} {flag} {} --apply",
            shell_word(&table.name),
            shell_word(&file.to_string_lossy())
        )
    };
    if let Some(journal) = &files.journal {
        say(&format!("To take this run back:\n{}", command("--journal", journal)));
    }
    let Some(conflicts) = &files.conflicts else { return Ok(ExitCode::SUCCESS) };
    say(&format!(
        "{} left. In each line of the file, set Take to \"before\" or \"now\". Then run:\n{}",
        counted(tally.conflicts(), "conflict"),
        command("--conflicts", conflicts)
    ));
    Ok(ExitCode::from(NO))
}
