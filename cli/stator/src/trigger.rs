//! `stator trigger`: runs a worker, and controls the workers through their state table.

mod blocked;
mod follow;
mod settings;
mod status;
mod worker;

use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use jiff::{SignedDuration, Timestamp};
use stator_client::{CallError, Client};
use stator_consumer::reader::{self, OLDEST, Status};
use stator_consumer::state::{DEFAULT_TABLE, StateTable};
use stator_model::ErrorCode;

use crate::config::{TriggerCommand, TriggerName};
use crate::confirm;
use crate::output::{counted, say, shell_word};
use crate::target::{Target, address};

/// Begins the partition key of a trigger in the state table.
const PREFIX: &str = "trigger/";
/// A time that another machine calls now may be this far ahead of ours.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(60);

pub(crate) async fn run(target: &Target, command: TriggerCommand) -> Result<ExitCode> {
    let link = || Box::pin(target.timed_link());
    match command {
        TriggerCommand::Run(options) => return Box::pin(worker::run(target, *options)).await,
        TriggerCommand::Status { trigger, output } => {
            let link = link().await?;
            let (state, found) = find(&link.api, &trigger).await?;
            let notes = stator_consumer::target::parquet_notes(&state).await?;
            return status::show(&trigger, &found, notes, now(&link.api), output).await;
        }
        TriggerCommand::List { state_table, output } => {
            status::list(&link().await?.api, &state_table, output).await?;
        }
        TriggerCommand::Pause(trigger) => set_paused(&link().await?.api, &trigger, true).await?,
        TriggerCommand::Resume(trigger) => set_paused(&link().await?.api, &trigger, false).await?,
        TriggerCommand::Show { trigger, streams_endpoint } => {
            let link = link().await?;
            let (_, found) = find(&link.api, &trigger).await?;
            let streams = streams_client(&link.api, streams_endpoint.as_deref())?;
            Box::pin(blocked::show(&streams, &found)).await?;
        }
        TriggerCommand::Skip { trigger, sequence_number, shard } => {
            let link = link().await?;
            let (state, found) = find(&link.api, &trigger).await?;
            blocked::skip(&state, &found, &sequence_number, shard.as_deref()).await?;
        }
        TriggerCommand::Acknowledge(trigger) => acknowledge(&link().await?.api, &trigger).await?,
        TriggerCommand::Replay { trigger, from } => {
            let link = link().await?;
            let (state, _) = find(&link.api, &trigger).await?;
            replay(&state, from, now(&link.api)).await?;
            let from =
                if from == OLDEST { "the oldest record".to_owned() } else { from.to_string() };
            say(&format!("the workers of {} will replay from {from}", trigger.name));
        }
        TriggerCommand::Delete { trigger, yes } => {
            let (link, name) = (link().await?, &trigger.name);
            let (state, found) = find(&link.api, &trigger).await?;
            ensure!(
                !status::has_workers(&found, now(&link.api)),
                "the trigger {name} has workers; stop them first"
            );
            if !yes {
                let what = format!("the checkpoints of the trigger {name}");
                confirm::deletion(&what, &link.api, &target.tasks).await?;
            }
            reader::forget(&state).await?;
            say(&format!("deleted the trigger {name}"));
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn set_paused(client: &Arc<Client>, trigger: &TriggerName, paused: bool) -> Result<()> {
    let (state, _) = find(client, trigger).await?;
    reader::set_paused(&state, paused).await?;
    let verb = if paused { "pause" } else { "resume" };
    say(&format!("the workers of {} will {verb} within a few seconds", trigger.name));
    Ok(())
}

async fn acknowledge(client: &Arc<Client>, trigger: &TriggerName) -> Result<()> {
    let (state, status) = find(client, trigger).await?;
    reader::acknowledge(&state, &status).await?;
    say(&format!("acknowledged {}", counted(status.discarded, "discarded record")));
    if let Some(gap) = status.gap {
        say(&format!("acknowledged the gap before {:.0}", gap.until));
    }
    Ok(())
}

async fn replay(state: &StateTable, from: Timestamp, now: Timestamp) -> Result<()> {
    ensure!(
        from.duration_since(now) <= CLOCK_SKEW,
        "cannot replay from {from}: it is in the future, so the records until then would be skipped"
    );
    reader::replay(state, from, &now.to_string()).await
}

/// A trigger exists once a worker has reported its status.
async fn find(client: &Arc<Client>, trigger: &TriggerName) -> Result<(StateTable, Status)> {
    let state = state_table(client, trigger);
    let is_missing = |error: &CallError| error.has_code(ErrorCode::ResourceNotFoundException);
    match reader::status(&state).await {
        Ok(Some(status)) => Ok((state, status)),
        Err(error) if !error.downcast_ref().is_some_and(is_missing) => {
            Err(error).context(format!("cannot read the status of {}", trigger.name))
        }
        _ => bail!(
            "the state table {} has no trigger {}; `stator trigger list` shows the triggers",
            trigger.state_table,
            trigger.name
        ),
    }
}

fn state_table(
    client: &Arc<Client>,
    TriggerName { name, state_table }: &TriggerName,
) -> StateTable {
    StateTable::new(Arc::clone(client), state_table, &format!("{PREFIX}{name}"))
}

/// Returns the arguments that name the trigger in a command.
fn arguments(name: &str, state_table: &str) -> String {
    match state_table {
        DEFAULT_TABLE => name.to_owned(),
        _ => format!("{name} --state-table {}", shell_word(state_table)),
    }
}

fn streams_client(api: &Client, endpoint: Option<&str>) -> Result<Arc<Client>> {
    Ok(Arc::new(match endpoint.map(address).transpose()? {
        Some(at) => Client { endpoint: at.url, name: at.name, ..api.clone() },
        None => api.clone(),
    }))
}

fn now(client: &Client) -> Timestamp {
    Timestamp::try_from(client.clock.now()).unwrap_or_default()
}
