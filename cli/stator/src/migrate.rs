//! `stator migrate`. All commands but `run` use only the state table, so they work wherever the migration runs.

mod run;
mod source;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use jiff::{SignedDuration, Timestamp};
use stator_client::{CallError, Client, Patience};
use stator_consumer::migration::{self, Finish, Phase, Progress};
use stator_consumer::state::{DEFAULT_TABLE, StateTable};
use stator_model::ErrorCode;
use tokio::time::{Instant, sleep};

pub(crate) use self::run::run;
use crate::config::{MigrateCommand, MigrationName, Output};
use crate::output::{counted, harmless, print, print_json, say, shell_word};
use crate::run::NO;
use crate::target::Target;
use crate::{confirm, progress};

/// A process saves the progress every second, and its successor takes over within about ten.
const SILENCE_MAX: Duration = Duration::from_secs(60);
const POLL_PERIOD: Duration = Duration::from_millis(250);

pub(crate) async fn manage(target: &Target, asked: MigrateCommand) -> Result<ExitCode> {
    let link = Box::pin(target.link(Patience::Short)).await?;
    let client = &link.api;
    match asked {
        MigrateCommand::Run(_) => {
            bail!("`migrate run` handles signals, and is started before this")
        }
        MigrateCommand::Finish { migration, no_wait } => {
            Box::pin(finish(client, &migration, no_wait)).await?;
        }
        MigrateCommand::Status { migration, output } => {
            let found = saved_progress(client, &migration).await?;
            let now = Timestamp::try_from(client.clock.now())?;
            match output {
                Output::Json => print_json(&found).await?,
                Output::Table => {
                    print(&status(&found, now, &command(target, "finish", &migration))).await?;
                }
            }
            if found.phase == Phase::Failed || is_abandoned(&found, now) {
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
            Box::pin(migration::delete(&state, &client.clock)).await?;
            say(&format!("deleted {what}; both tables stay"));
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn finish(client: &Arc<Client>, name: &MigrationName, no_wait: bool) -> Result<()> {
    let state = state(client, name);
    let mut last = saved_progress(client, name).await?;
    if !matches!(last.phase, Phase::Done | Phase::Failed) {
        migration::request_finish(&state, client.clock.now().try_into()?).await?;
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
        if let Some(Finish::Withdrawn { reason }) = migration::finish(&state).await? {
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

fn is_abandoned(progress: &Progress, now: Timestamp) -> bool {
    let silence = now.duration_since(progress.updated_at);
    !matches!(progress.phase, Phase::Done | Phase::Failed)
        && silence > SignedDuration::from_secs(30)
}

fn status(progress: &Progress, now: Timestamp, finish_command: &str) -> String {
    let Progress { source_table, table, phase, message, updated_at, .. } = progress;
    let mut lines = vec![format!("{source_table} to {table}")];
    if is_abandoned(progress, now) {
        lines.push(format!("Not running since {updated_at:.0}: repeat `migrate run` to continue"));
    } else {
        lines.push(summary(progress));
        if *phase == Phase::ReadyToSwitch {
            lines.push(format!("The source's writers may stop now. Then run: {finish_command}"));
        }
    }
    lines.extend(message.clone());
    lines.iter().map(|line| harmless(line) + "\n").collect()
}

fn summary(progress: &Progress) -> String {
    let Progress { phase, copied_items, estimated_items, lag_millis, .. } = progress;
    let copied = counted(*copied_items, "item");
    let detail = match (phase, estimated_items, lag_millis) {
        (Phase::Preparing | Phase::Failed, ..) => return format!("{phase:?}"),
        (Phase::Copying, Some(estimate), _) => format!("{copied} of about {estimate}"),
        (Phase::Copying, None, _) => copied,
        (Phase::Replaying | Phase::ReadyToSwitch, _, Some(lag)) => {
            format!("{copied} copied, lag {:.1} s", *lag as f64 / 1000.0)
        }
        (Phase::Replaying | Phase::ReadyToSwitch, _, None) => {
            format!("{copied} copied, lag not measured")
        }
        (Phase::Comparing | Phase::Done, ..) => {
            let compared = counted(progress.compared_items.unwrap_or(0), "item");
            format!("{compared} compared, {} repaired", progress.repaired_items.unwrap_or(0))
        }
    };
    format!("{phase:?}: {detail}")
}

fn done(progress: &Progress) -> String {
    let note = progress.message.as_ref().map(|text| format!("note: {text}\n")).unwrap_or_default();
    format!("{note}{}. The application may now use {}.", summary(progress), progress.table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_progress_does_not_invite_the_writers_to_stop() {
        let new = Progress::new("old", "new");
        let ready = Progress { phase: Phase::ReadyToSwitch, lag_millis: Some(250), ..new };
        let at = |second| status(&ready, Timestamp::from_second(second).unwrap(), "finish it");
        assert!(at(5).contains("may stop now. Then run: finish it"), "{}", at(5));
        assert_eq!(
            at(31),
            "old to new\nNot running since 1970-01-01T00:00:00Z: repeat `migrate run` to continue\n"
        );
    }
}
