//! `stator migrate`. All commands but `run` use only the state table, so they work wherever the migration runs.

mod run;
mod source;
mod text;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use jiff::Timestamp;
use stator_client::{CallError, Client};
use stator_consumer::migration::{self, Finish, FinishOptions, Phase, Progress, ReadRate};
use stator_consumer::state::{DEFAULT_TABLE, StateTable};
use stator_model::ErrorCode;
use tokio::time::{Instant, sleep};

pub(crate) use self::run::run;
use self::text::{done, is_abandoned, status, summary};
use crate::config::{MigrateCommand, MigrateFinishOptions, MigrationName, Output};
use crate::exit_code::NO;
use crate::output::{harmless, print, print_json, say, shell_word};
use crate::target::Target;
use crate::{confirm, progress};

/// A process saves the progress every second, and its successor takes over within about ten.
const SILENCE_MAX: Duration = Duration::from_secs(60);
const POLL_PERIOD: Duration = Duration::from_millis(250);

pub(crate) async fn manage(target: &Target, asked: MigrateCommand) -> Result<ExitCode> {
    let link = Box::pin(target.timed_link()).await?;
    let client = &link.api;
    match asked {
        MigrateCommand::Run(_) => {
            bail!("`migrate run` handles signals, and is started before this")
        }
        MigrateCommand::Finish { migration, no_wait, options } => {
            let MigrateFinishOptions { full_comparison, capacity_percent, read_units } = options;
            let share = capacity_percent.map(ReadRate::PercentOfCapacity);
            let read_rate = read_units.map(ReadRate::UnitsPerSecond).or(share);
            let options = FinishOptions { read_rate, is_full: full_comparison };
            Box::pin(finish(client, &migration, options, no_wait)).await?;
        }
        MigrateCommand::Status { migration, output } => {
            let found = Box::pin(checked_progress(client, &migration)).await?;
            let now = Timestamp::try_from(client.clock.now())?;
            match output {
                Output::Json => print_json(&found).await?,
                Output::Table => {
                    print(&status(&found, now, &command(target, "finish", &migration))).await?;
                }
            }
            if found.phase == Phase::Failed || found.outage.is_some() || is_abandoned(&found, now) {
                return Ok(ExitCode::from(NO));
            }
        }
        MigrateCommand::Delete { migration, yes } => {
            let state = state(client, &migration);
            let entries = or_missing(state.list::<serde::de::IgnoredAny>("").await)?;
            ensure!(!entries.is_empty(), "there is no migration {}", migration.name);
            let what = format!("the state of the migration {}", migration.name);
            if !yes {
                confirm::deletion(&what, client, &target.tasks).await?;
            }
            Box::pin(migration::delete(&state)).await?;
            say(&format!("deleted {what}; both tables stay"));
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn finish(
    client: &Arc<Client>,
    name: &MigrationName,
    options: FinishOptions,
    no_wait: bool,
) -> Result<()> {
    let state = state(client, name);
    let mut last = Box::pin(checked_progress(client, name)).await?;
    if !matches!(last.phase, Phase::Done | Phase::Failed) {
        migration::request_finish(&state, client.clock.now().try_into()?, options).await?;
        if is_abandoned(&last, client.clock.now().try_into()?) {
            say(
                "warning: no process runs the migration: repeat `migrate run` now, which then finishes it",
            );
        }
        if no_wait {
            say("requested; do not write to the target until the migration is done");
            return Ok(());
        }
        say("waiting until `migrate run` has compared the tables; do not write to the target yet");
    }
    let (spinner, mut heard_at) = (progress::spinner(""), Instant::now());
    while last.phase != Phase::Done {
        if last.phase == Phase::Failed {
            bail!("the migration has failed: {}", last.message.unwrap_or_default());
        }
        if let Some(Finish::Withdrawn { reason, .. }) = migration::finish(&state).await? {
            bail!(reason);
        }
        ensure!(
            heard_at.elapsed() < SILENCE_MAX,
            "no process runs the migration: repeat `migrate run`, which then finishes it"
        );
        spinner.set_message(harmless(&summary(&last)));
        sleep(POLL_PERIOD).await;
        let now = saved_progress(client, name).await?;
        if now.updated_at != last.updated_at {
            heard_at = Instant::now();
        }
        if let Some(outage) = now.outage.as_ref().filter(|_| last.outage.is_none()) {
            spinner.suspend(|| say(&format!("note: {outage}")));
        }
        last = now;
    }
    spinner.finish_and_clear();
    say(&done(&last));
    Ok(())
}

fn state(client: &Arc<Client>, migration: &MigrationName) -> StateTable {
    let MigrationName { name, state_table } = migration;
    StateTable::new(Arc::clone(client), state_table, &format!("migration/{name}"))
}

async fn saved_progress(client: &Arc<Client>, name: &MigrationName) -> Result<Progress> {
    let found = or_missing(migration::progress(&state(client, name)).await)?;
    found.with_context(|| format!("there is no migration {}", name.name))
}

/// As [`saved_progress`], but Done becomes Failed if the target's name now belongs to another table, or to none.
async fn checked_progress(client: &Arc<Client>, name: &MigrationName) -> Result<Progress> {
    let saved = saved_progress(client, name).await?;
    if saved.phase != Phase::Done {
        return Ok(saved);
    }
    match migration::target_problem(&state(client, name), client).await {
        Ok(None) => {}
        Ok(message) => return Ok(Progress { phase: Phase::Failed, message, ..saved }),
        Err(error) => say(&format!(
            "note: cannot check that {} is still the same table: {error:#}",
            saved.table
        )),
    }
    Ok(saved)
}

/// A state table that does not exist has no entries.
fn or_missing<T: Default>(read: Result<T>) -> Result<T> {
    let is_missing = |error: &CallError| error.has_code(ErrorCode::ResourceNotFoundException);
    match read {
        Err(error) if error.downcast_ref().is_some_and(is_missing) => Ok(T::default()),
        read => read,
    }
}

/// A command that the user can paste.
fn command(target: &Target, verb: &str, migration: &MigrationName) -> String {
    let MigrationName { name, state_table } = migration;
    let mut command = format!("{} migrate {verb} {name}", target.commands().stator);
    if state_table != DEFAULT_TABLE {
        command += &format!(" --state-table {}", shell_word(state_table));
    }
    command
}
