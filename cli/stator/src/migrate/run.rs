//! `stator migrate run`: runs a migration until it ends or a signal comes, and shows how it goes.

use std::convert::Infallible;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use stator_client::RetryPolicy;
use stator_client::credentials::Credentials;
use stator_consumer::migration::{
    Ended, Metrics, Migration, Phase, Progress, ReadRate, progress as saved_progress,
};
use stator_kit::ops::{self, Readiness};
use stator_kit::shutdown::Signals;
use stator_kit::task::TaskOwner;
use stator_kit::telemetry::{self, TelemetryArgs};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::text::{done, pause, summary};
use super::{command, source, state};
use crate::config::{Connection, Invocation, MigrateOptions};
use crate::output::{harmless, say};
use crate::target::{Link, Target};
use crate::{exit_code, progress, wait};

const DRAW_PERIOD: Duration = Duration::from_millis(100);
/// Between two lines of progress, where no terminal shows it.
const LOG_PERIOD: Duration = Duration::from_secs(30);

pub(crate) async fn run(
    connection: Connection,
    invocation: Invocation,
    options: &MigrateOptions,
    mut signals: Signals,
) -> Result<ExitCode> {
    let tasks = TaskOwner::new("stator");
    let connect = async {
        let target = Target::find(connection, invocation, tasks.clone()).await?;
        let link = Box::pin(target.link(RetryPolicy::Long)).await?;
        anyhow::Ok((command(&target, "finish", &options.migration), link))
    };
    let (finish_command, mut link) = tokio::select! {
        biased;
        signal = signals.next() => return Ok(exit_code::of_signal(signal)),
        connected = Box::pin(connect) => connected?,
    };
    let migration = migration(options, &link, &tasks)?;
    let progress = migration.progress.subscribe();
    let readiness = serve_ops(options, progress.clone(), &tasks).await?;
    if options.stay {
        let answered = Box::pin(wait_for_databases(&migration, options, &readiness));
        tokio::select! {
            biased;
            signal = signals.next() => return Ok(exit_code::of_signal(signal)),
            answered = link.route.as_long_as_open(answered) => answered?,
        }
    }
    Box::pin(set_clock(&link, &migration)).await;
    // Also while it waits for the lease, so that a rolling update goes on and ends the holder.
    readiness.set_ready();
    let (stop, mut signal) = (tasks.token().child_token(), None);
    let outcome = {
        let stop_at_signal = async {
            signal = Some(signals.next().await);
            stop.cancel();
            signals.next().await
        };
        let work = link.route.as_long_as_open(Box::pin(migration.run(stop.clone())));
        tokio::select! {
            biased;
            second = stop_at_signal => return Ok(exit_code::of_signal(second)),
            failure = tasks.failed() => return Err(failure.into()),
            outcome = work => outcome,
            never = show(&progress, &finish_command) => match never {},
        }
    };
    let last = progress.borrow().clone();
    let code = match outcome {
        Ok(Ended::Done) => {
            say(&done(&last));
            ExitCode::SUCCESS
        }
        Ok(Ended::Stopped) => {
            say("stopped; to continue, repeat the command");
            return Ok(signal.map_or(ExitCode::FAILURE, exit_code::of_signal));
        }
        Err(error) if last.phase == Phase::Failed && options.stay => {
            say(&format!("error: {error:#}"));
            ExitCode::FAILURE
        }
        Err(error) if last.phase == Phase::Failed => return Err(error),
        Err(error) => {
            return Err(error.context("the migration has stopped, and keeps its progress"));
        }
    };
    if options.stay && signal.is_none() {
        signals.next().await;
    }
    Ok(code)
}

fn migration(options: &MigrateOptions, link: &Link, tasks: &TaskOwner) -> Result<Migration> {
    let source_table = options.source.source_table.clone();
    let table = options.table.clone().unwrap_or_else(|| source_table.clone());
    ensure!(table != options.migration.state_table, "the target cannot be the state table {table}");
    let uses_web_identity =
        matches!(&link.api.credentials, Credentials::Renewed(it) if it.source().is_web_identity());
    ensure!(
        !(options.source.source_web_identity && uses_web_identity),
        "with --source-web-identity the target needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
    );
    let [source, source_streams] = source::clients(&options.source, &link.api.clock, tasks)?;
    let share = ReadRate::PercentOfCapacity(options.capacity_percent);
    Ok(Migration {
        progress: watch::Sender::new(Progress::new(&source_table, &table)),
        source,
        source_streams,
        source_table,
        target: Arc::clone(&link.api),
        table,
        state: state(&link.api, &options.migration),
        enable_stream: options.enable_stream,
        read_rate: options.read_units.map_or(share, ReadRate::UnitsPerSecond),
        segments: options.segments,
        stream_retention: Duration::from_secs(options.stream_retention_seconds),
        finish: options.finish,
        full_comparison: options.full_comparison,
        tasks: tasks.clone(),
    })
}

/// The migration goes by the target's time, as `status` and `finish` do.
async fn set_clock(link: &Link, migration: &Migration) {
    link.clock.follow(&link.api).await;
    if let Some((_, difference)) = link.clock.differs_from(&migration.source).await {
        say(&format!(
            "warning: the target's clock is {difference} the source's, so the lag is wrong by that much. Synchronize the clocks"
        ));
    }
}

async fn wait_for_databases(
    migration: &Migration,
    options: &MigrateOptions,
    readiness: &Readiness,
) -> Result<()> {
    let Migration { target, source, source_table, state, .. } = migration;
    wait::for_database("the target", target, &options.migration.state_table, readiness).await;
    // After a migration its source may be gone for good.
    let last = saved_progress(state).await.ok().flatten();
    if last.is_none_or(|last| last.phase != Phase::Done) {
        wait::for_database("the source", source, source_table, readiness).await;
    }
    Ok(())
}

async fn serve_ops(
    options: &MigrateOptions,
    progress: watch::Receiver<Progress>,
    tasks: &TaskOwner,
) -> Result<Readiness> {
    let logging = TelemetryArgs { log_filter: "warn".to_owned(), ..TelemetryArgs::default() };
    let log_filter = telemetry::init(&logging)?;
    let readiness = Readiness::new();
    let Some(address) = options.ops_listen else { return Ok(readiness) };
    let listener = TcpListener::bind(address).await;
    let listener = listener.with_context(|| format!("cannot listen at {address}"))?;
    let registry = Metrics { name: options.migration.name.clone(), progress }.registry();
    ops::serve(listener, Arc::new(registry), readiness.clone(), log_filter, tasks);
    Ok(readiness)
}

async fn show(progress: &watch::Receiver<Progress>, finish_command: &str) -> Infallible {
    let spinner = progress::spinner("");
    let (mut shown, mut logged_at) = (None, Instant::now());
    loop {
        let now = progress.borrow().clone();
        spinner.set_message(harmless(&summary(&now)));
        let (phase, message) = shown.replace((now.phase, now.note().cloned())).unzip();
        let is_new_phase = phase != Some(now.phase);
        // The caller reports the end.
        if !matches!(now.phase, Phase::Done | Phase::Failed) {
            if is_new_phase || (spinner.is_hidden() && logged_at.elapsed() >= LOG_PERIOD) {
                spinner.suspend(|| say(&summary(&now)));
                logged_at = Instant::now();
            }
            if let Some(text) = now.note().filter(|note| message.flatten().as_ref() != Some(note)) {
                spinner.suspend(|| say(&format!("note: {text}")));
            }
        }
        if is_new_phase && now.phase == Phase::ReadyToSwitch {
            let next = format!(
                "The source's writers may stop now. When they have, run:\n  {finish_command}\n{}\n\
                 Do not write to the target until the migration is done.",
                harmless(&pause(&now))
            );
            spinner.suspend(|| say(&next));
        }
        sleep(DRAW_PERIOD).await;
    }
}
