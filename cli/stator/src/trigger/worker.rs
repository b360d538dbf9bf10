//! `stator trigger run`: one worker, from its start to its signal.

use std::net::SocketAddr;
use std::pin::pin;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use stator_client::RetryPolicy;
use stator_consumer::reader::{self, Status};
use stator_consumer::trigger::metrics;
use stator_kit::ops::{self, Readiness};
use stator_kit::shutdown::Signals;
use stator_kit::task::TaskOwner;
use stator_kit::telemetry::{self, LogFilterHandle};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::timeout;

use super::follow::Follower;
use super::{now, replay, settings, state_table, streams_client};
use crate::config::TriggerRunOptions;
use crate::output::say;
use crate::target::{Route, Target, address};
use crate::wait;

/// The entry of the state table that has the last value of `--replay-from`. The reader remembers only the last replay, which may
/// have come from `stator trigger replay`.
const REPLAY_FLAG: &str = "replayFlag";
/// Below the 30 seconds after which Kubernetes kills a pod.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
const STOP_FAILED: &str = "cannot stop in time: the state table does not answer, or Lambda's emulator may still run a call. \
    The next worker takes over as after a crash";

struct Worker<'t> {
    follower: Follower<'t>,
    route: Route,
    readiness: Readiness,
}

pub(super) async fn run(target: &Target, options: TriggerRunOptions) -> Result<ExitCode> {
    let mut signals = Signals::install()?;
    let Worker { follower, mut route, readiness } = tokio::select! {
        biased;
        _ = signals.next() => return Ok(ExitCode::SUCCESS),
        worker = Box::pin(prepare(target, options)) => worker?,
    };
    let (tasks, name) = (&target.tasks, follower.named.name.clone());
    tasks.spawn_background("announce", announce(name, follower.status.subscribe(), readiness));
    let stop = tasks.token().child_token();
    let work = Box::pin(follower.run(&stop));
    let mut work = pin!(route.as_long_as_open(work));
    tokio::select! {
        biased;
        _ = signals.next() => {
            signals.exit_on_next(tasks);
            stop.cancel();
            timeout(STOP_TIMEOUT, work).await.context(STOP_FAILED)??
        }
        failure = tasks.failed() => return Err(failure.into()),
        ended = &mut work => ended?,
    }
    Ok(ExitCode::SUCCESS)
}

/// A wrong setting, key or certificate fails here at once. An endpoint that does not answer is waited for.
async fn prepare(target: &Target, options: TriggerRunOptions) -> Result<Worker<'_>> {
    let TriggerRunOptions {
        trigger: named,
        settings,
        paused,
        replay_from,
        streams_endpoint,
        ops_listen,
        telemetry,
    } = options;
    let tasks = &target.tasks;
    let log_filter = telemetry::init(&telemetry)?;
    let settings = settings::read(settings, tasks).await?;
    streams_endpoint.as_deref().map(address).transpose()?;
    let status = watch::Sender::new(None);
    let readiness = match ops_listen {
        Some(at) => serve_ops(at, &named.name, status.subscribe(), log_filter, tasks).await?,
        None => Readiness::new(),
    };

    let mut link = Box::pin(target.link(RetryPolicy::Long)).await?;
    let answered = async {
        wait::for_database("the database", &link.api, &settings.table, &readiness).await;
        link.clock.follow(&link.api).await;
        Ok(())
    };
    link.route.as_long_as_open(Box::pin(answered)).await?;
    let (api, state) = (Arc::clone(&link.api), state_table(&link.api, &named));
    let streams = streams_client(&api, streams_endpoint.as_deref())?;
    let paused = paused.or_else(|| settings.enabled.map(|enabled| !enabled));
    let follower = Follower { target, named, settings, api, streams, state, status };
    Box::pin(follower.check()).await?;
    let Follower { api, state, .. } = &follower;
    state.create_if_missing().await?;
    if let Some(paused) = paused {
        reader::set_paused(state, paused).await?;
    }
    if let Some(from) = replay_from
        && state.get::<Timestamp>(REPLAY_FLAG).await?.is_none_or(|last| last.value != from)
    {
        replay(state, from, now(api)).await?;
        state.put(REPLAY_FLAG, &from).await?;
    }
    Ok(Worker { follower, route: link.route, readiness })
}

async fn serve_ops(
    at: SocketAddr,
    name: &str,
    status: watch::Receiver<Option<Status>>,
    log_filter: LogFilterHandle,
    tasks: &TaskOwner,
) -> Result<Readiness> {
    let listener = TcpListener::bind(at).await.with_context(|| format!("cannot listen on {at}"))?;
    let (registry, readiness) = (Arc::new(metrics::registry(name, status)), Readiness::new());
    ops::serve(listener, registry, readiness.clone(), log_filter, tasks);
    Ok(readiness)
}

async fn announce(name: String, mut status: watch::Receiver<Option<Status>>, readiness: Readiness) {
    // A worker that cannot start publishes a last status, without workers.
    let is_running = |status: &Option<Status>| status.as_ref().is_some_and(|own| own.workers > 0);
    let first = status.wait_for(is_running).await.ok().and_then(|first| first.clone());
    let Some(Status { table, paused, standby, .. }) = first else { return };
    let state = match (paused, standby) {
        (true, _) => "is ready and paused on",
        (false, Some(_)) => "is ready, and has workers with different settings for",
        (false, None) => "is ready and follows",
    };
    say(&format!("the trigger {name} {state} the table {table}"));
    readiness.set_ready();
}
