//! Reads the streams of a trigger's table, one after the other.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use serde_json::{Value, json};
use stator_client::Client;
use stator_consumer::reader::{
    self, Ended, OnExpiry, Reader, Start, Status, Wanted, select_stream,
};
use stator_consumer::state::StateTable;
use stator_consumer::target::Source;
use stator_consumer::trigger::{Settings, Trigger};
use stator_consumer::ttl;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{arguments, now};
use crate::config::TriggerName;
use crate::output::{say, shell_word};
use crate::table::{describe, describe_or_explain};
use crate::target::Target;

/// How long a worker that has seen its stream switched off waits for the next one. A change of the view type takes both steps.
const NEXT_STREAM_TIMEOUT: Duration = Duration::from_secs(600);
const NEXT_STREAM_POLL_PERIOD: Duration = Duration::from_secs(1);
const STREAM_IS_OFF: &str =
    "the table's stream is disabled, so the trigger misses all changes until you enable it again";

pub(super) struct Follower<'t> {
    pub(super) target: &'t Target,
    pub(super) named: TriggerName,
    pub(super) settings: Settings,
    pub(super) api: Arc<Client>,
    pub(super) streams: Arc<Client>,
    pub(super) state: StateTable,
    pub(super) status: watch::Sender<Option<Status>>,
}

impl Follower<'_> {
    /// Refuses a table without a stream and a target that cannot be opened, before the worker writes anything.
    /// Warns of settings that have no effect.
    pub(super) async fn check(&self) -> Result<()> {
        let wanted = self.wanted().await?;
        let has_begun = reader::status(&self.state).await.ok().flatten().is_some();
        // A trigger that has begun a stream finishes it.
        if !wanted.may_begin && !has_begun {
            return Err(self.no_stream());
        }
        self.open(wanted.stream_arn.as_deref().unwrap_or_default(), None).await?;
        // A worker that names its stream by the ARN may lack this permission.
        let described = describe(&self.api, &wanted.table).await.unwrap_or_default();
        for warning in self.settings.warnings(&described) {
            say(&format!("warning: {warning}"));
        }
        if has_begun && self.settings.start.is_some() {
            say(&format!(
                "note: the starting position has no effect, because the trigger has checkpoints. To read again, run `{}`",
                self.replay_command()
            ));
        }
        Ok(())
    }

    /// Returns `Ok` only after `stop`.
    pub(super) async fn run(&self, stop: &CancellationToken) -> Result<()> {
        // How long to wait for the next stream. `None` before the first.
        let mut grace_period = None;
        loop {
            let Some(next) = stop.run_until_cancelled(Box::pin(self.next(grace_period))).await
            else {
                return Ok(());
            };
            if let Err(error) = &next
                && grace_period.is_some()
            {
                self.report(&format!("{error:#}"), false).await;
            }
            let (wanted, stream_arn, trigger) = next?;
            let is_enabled = wanted.may_begin && self.settings.stream_arn.is_none();
            // A replay of the disabled stream does not end the wait for the next one.
            grace_period = grace_period.max(Some(if is_enabled {
                NEXT_STREAM_TIMEOUT
            } else {
                Duration::ZERO
            }));
            let is_wanted = wanted.stream_arn.as_ref() == Some(&stream_arn);
            let reader = Reader {
                streams: Arc::clone(&self.streams),
                table: wanted.table,
                // An earlier stream may belong to an earlier table.
                table_id: wanted.table_id.filter(|_| is_wanted),
                stream_arn,
                retention: None,
                state: self.state.clone(),
                start: self.settings.start.unwrap_or(Start::Latest),
                settings: self.settings.fingerprint(),
                on_expiry: OnExpiry::Report,
                tasks: self.target.tasks.clone(),
                status: self.status.clone(),
            };
            match Box::pin(read(reader, Arc::new(trigger), stop)).await? {
                Ended::Stopped => return Ok(()),
                Ended::StreamEnded => say("the stream is disabled, and all its records are done"),
                Ended::OtherStream => {}
            }
        }
    }

    /// Returns the stream to read next, and the trigger for its records.
    async fn next(&self, grace_period: Option<Duration>) -> Result<(Wanted, String, Trigger)> {
        let (began, replay) = (Instant::now(), self.replay_command());
        loop {
            let wanted = self.wanted().await?;
            let selected = select_stream(&self.streams, &self.state, &wanted, &replay);
            if let Some(arn) = Box::pin(selected).await? {
                let trigger = self.open(&arn, self.ttl_attribute().await).await?;
                return Ok((wanted, arn, trigger));
            }
            match grace_period {
                Some(limit) if began.elapsed() < limit => {
                    self.report(STREAM_IS_OFF, true).await;
                    sleep(NEXT_STREAM_POLL_PERIOD).await;
                }
                None if self.settings.stream_arn.is_none() => return Err(self.no_stream()),
                _ => bail!(
                    "the stream of the table {} is disabled, and all its records are done. \
                     Start the worker again when the table has a new stream",
                    wanted.table
                ),
            }
        }
    }

    async fn report(&self, message: &str, is_waiting: bool) {
        let saved = reader::report_without_stream(&self.state, now(&self.api), message, is_waiting);
        match Box::pin(saved).await {
            Ok(status) => drop(self.status.send_replace(status)),
            Err(error) => say(&format!("warning: cannot save the status: {error:#}")),
        }
    }

    async fn wanted(&self) -> Result<Wanted> {
        let table = &self.settings.table;
        Ok(match &self.settings.stream_arn {
            Some(arn) => Wanted::pinned(table, arn),
            None => Wanted::latest_of(table, &describe_or_explain(&self.api, table).await?),
        })
    }

    async fn open(&self, stream_arn: &str, ttl_attribute: Option<String>) -> Result<Trigger> {
        let source = Source {
            trigger: self.named.name.clone(),
            table: self.settings.table.clone(),
            stream_arn: stream_arn.to_owned(),
            region: self.api.region.clone(),
            ttl_attribute,
        };
        let clock = Arc::clone(&self.api.clock);
        Box::pin(Trigger::open(&self.settings, source, &self.state, clock, &self.target.tasks))
            .await
    }

    /// Returns the TTL attribute if the target marks expiries, and other Regions can make some.
    async fn ttl_attribute(&self) -> Option<String> {
        let table = &self.settings.table;
        let read = async {
            let described = describe(&self.api, table).await?;
            if described.get("Replicas").and_then(Value::as_array).is_none_or(Vec::is_empty) {
                return Ok(Value::Null);
            }
            self.api.read("DescribeTimeToLive", &json!({"TableName": table})).await
        };
        if !self.settings.marks_expiries() {
            return None;
        }
        let answer = Box::pin(read).await.inspect_err(|error| {
            say(&format!(
                "warning: the files will not mark the expiries of other Regions: {error}"
            ));
        });
        ttl::attribute(&answer.ok()?)
    }

    fn replay_command(&self) -> String {
        let TriggerName { name, state_table } = &self.named;
        let stator = self.target.commands().stator;
        format!("{stator} trigger replay {} --from TIME", arguments(name, state_table))
    }

    fn no_stream(&self) -> anyhow::Error {
        let table = &self.settings.table;
        anyhow!(
            "the table {table} has no stream; enable it with `{} update-table {} --stream new-and-old-images`",
            self.target.commands().stator,
            shell_word(table)
        )
    }
}

/// Runs the reader. After `stop` it keeps its shards until the target is free, so that no other worker calls that too early.
async fn read(reader: Reader, trigger: Arc<Trigger>, stop: &CancellationToken) -> Result<Ended> {
    let release = CancellationToken::new();
    let finish = async {
        stop.cancelled().await;
        trigger.finish_calls().await;
        release.cancel();
        pending().await
    };
    let ended = tokio::select! {
        biased;
        ended = finish => ended,
        ended = reader.run(Arc::clone(&trigger), release.clone()) => ended,
    };
    trigger.finish_calls().await;
    ended
}
