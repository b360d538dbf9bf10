//! The round of one worker: heartbeat, read all entries, start the discovery of shards, take and release leases, publish the status.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use self::discovery::Discovery;
use self::lister::Lister;
use super::entries::{Entries, Heartbeat, Lease, Origin, STATUS, worker_name};
use super::lease::Held;
use super::plan::{self, FENCE, Liveness, TAKEOVER};
use super::progress::Report;
use super::standby::Candidate;
use super::streams::{Stream, table_of};
use super::{Ended, LastError, Processor, Progress, Reader, RecordsExpired, Status};
use crate::renewal::chain_with_remedy;
use crate::state::{Entry, TableMissing, Version};

mod discovery;
mod lister;

const ROUND: Duration = Duration::from_secs(2);
/// After a round that has taken a shard, so that the status soon has its lag.
const SHORT_ROUND: Duration = Duration::from_millis(300);

const CHECKPOINTS_LOST: &str = "the checkpoints were deleted. A new worker begins at its starting position, \
    so start it with a time from which to replay";

/// A failure that no retry cures.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Fatal(String);

struct Running {
    progress: Progress,
    release: CancellationToken,
    ended: oneshot::Receiver<Result<(), RecordsExpired>>,
}

struct Worker<P> {
    id: String,
    reader: Reader,
    stream: Arc<Stream>,
    processor: Arc<P>,
    fence: Arc<Mutex<Instant>>,
    /// A shard's task has ended.
    wake: Arc<Notify>,
    /// By the name of the lease.
    running: BTreeMap<String, Running>,
    heartbeat_version: Option<Version>,
    liveness: Liveness,
    candidate: Candidate,
    has_seen_control: bool,
    last_error: Option<LastError>,
}

enum Next {
    After(Duration),
    Ended(Ended),
}

pub(super) async fn run(
    reader: Reader,
    processor: Arc<impl Processor>,
    stop: CancellationToken,
) -> Result<Ended> {
    let mut worker = Worker {
        id: uuid::Uuid::new_v4().simple().to_string(),
        stream: Arc::new(Stream::new(&reader.streams, &reader.stream_arn, reader.retention)),
        candidate: Candidate::new(reader.settings.clone()),
        reader,
        processor,
        fence: Arc::new(Mutex::new(Instant::now())),
        wake: Arc::default(),
        running: BTreeMap::new(),
        heartbeat_version: None,
        liveness: Liveness::default(),
        has_seen_control: false,
        last_error: None,
    };
    let outcome = stop.run_until_cancelled(Box::pin(worker.rounds())).await;
    let outcome = outcome.unwrap_or(Ok(Ended::Stopped));
    match timeout(TAKEOVER, Box::pin(worker.leave(outcome.as_ref().err()))).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!("cannot release the shards: {error:#}"),
        Err(_) => tracing::warn!("cannot release the shards: the state table does not answer"),
    }
    outcome
}

fn is_fatal(error: &anyhow::Error) -> bool {
    error.is::<Fatal>() || error.is::<RecordsExpired>()
}

impl<P> Drop for Worker<P> {
    fn drop(&mut self) {
        self.running.values().for_each(|running| running.release.cancel());
    }
}

impl<P: Processor> Worker<P> {
    async fn rounds(&mut self) -> Result<Ended> {
        let Some(mut lister) = Box::pin(self.start()).await? else { return Ok(Ended::OtherStream) };
        let mut began = Instant::now();
        let mut next = Box::pin(self.round(&mut lister)).await?;
        loop {
            let pause = match next {
                Next::After(pause) => pause,
                Next::Ended(ended) => return Ok(ended),
            };
            tokio::select! {
                () = sleep_until(began + pause) => {}
                () = self.wake.notified() => {}
            }
            began = Instant::now();
            let outcome = timeout(4 * FENCE, Box::pin(self.round(&mut lister))).await;
            next = match outcome.unwrap_or_else(|_| Err(anyhow!("the endpoint does not answer"))) {
                Ok(next) => next,
                Err(error) if is_fatal(&error) => return Err(error),
                Err(error) if error.is::<TableMissing>() => {
                    return Err(error.context(CHECKPOINTS_LOST));
                }
                Err(error) => {
                    tracing::warn!("{}; will retry", chain_with_remedy(&error));
                    self.note(&error);
                    Next::After(ROUND)
                }
            };
        }
    }

    /// Describes the stream before the first heartbeat, so that other workers keep their shards meanwhile.
    /// Returns `None` if the checkpoints belong to another stream.
    async fn start(&self) -> Result<Option<Lister>> {
        let Reader { state, table_id, start, on_expiry, tasks, .. } = &self.reader;
        let entries = Entries::read(state).await?;
        if self.has_other_stream(&entries) {
            return Ok(None);
        }
        let discovery = Discovery {
            state: state.clone(),
            stream: Arc::clone(&self.stream),
            table_id: table_id.clone(),
            start: *start,
            on_expiry: *on_expiry,
        };
        let listing = Box::pin(discovery.all(entries, false)).await?;
        Ok(Some(Lister::new(discovery, listing, tasks, &self.wake)))
    }

    fn has_other_stream(&self, entries: &Entries) -> bool {
        entries.stream_arn().is_some_and(|arn| arn != self.stream.arn)
    }

    fn note(&mut self, error: &anyhow::Error) {
        self.last_error = Some(LastError::new(self.stream.now(), &chain_with_remedy(error)));
        self.reader.status.send_if_modified(|status| {
            let Some(status) = status else { return false };
            (status.lag_millis, status.last_error) = (None, self.last_error.clone());
            status.outage.clone_from(&self.last_error);
            true
        });
    }

    async fn round(&mut self, lister: &mut Lister) -> Result<Next> {
        match lister.collect() {
            Err(error) if is_fatal(&error) => return Err(error),
            Err(error) => tracing::warn!("{}; will retry", chain_with_remedy(&error)),
            Ok(()) => {}
        }
        let (sent, heartbeat) = (Instant::now(), self.heartbeat(lister));
        self.collect_ended()?;
        Box::pin(self.beat(&heartbeat)).await?;
        *self.fence.lock() = sent + FENCE;
        let (mut entries, dead) = self.read_entries().await?;
        let has_control = entries.control_version.is_some();
        ensure!(has_control || !self.has_seen_control, Fatal(CHECKPOINTS_LOST.to_owned()));
        self.has_seen_control = has_control;
        if self.has_other_stream(&entries) {
            return Ok(Next::Ended(Ended::OtherStream));
        }
        let is_starting = self.reader.status.borrow().is_none();
        if !self.candidate.apply(&self.reader.state, &mut entries, is_starting).await? {
            return Ok(Next::After(SHORT_ROUND));
        }
        let is_first = entries.workers.keys().next() == Some(&self.id);
        lister.poll(&entries, is_first);
        let Some(origin) = entries.control.origin.as_ref().filter(|_| lister.covers(&entries))
        else {
            self.running.values().for_each(|running| running.release.cancel());
            return Ok(Next::After(ROUND));
        };
        let parents = entries.parents();
        let is_closed = |id: &str| lister.listing.closed.contains(id) || parents.contains(id);
        for Running { progress, .. } in self.running.values() {
            let lease = progress.lease();
            if is_closed(&lease.shard_id) {
                progress.close();
            }
            progress.set_skips(entries.skips_of(&lease));
        }

        let running = self.running.keys().map(String::as_str).collect();
        let moves = plan::moves(&entries, &self.id, &running);
        for running in moves.release.iter().filter_map(|name| self.running.get(name)) {
            running.release.cancel();
        }
        let pause = if moves.take.is_empty() { ROUND } else { SHORT_ROUND };
        for lease in moves.take {
            let is_closed = is_closed(&lease.value.shard_id);
            self.take(lease, origin, is_closed).await?;
            // The next heartbeat must come before the fence, or the worker loses all that it has taken.
            if sent.elapsed() >= ROUND {
                break;
            }
        }
        self.disown(&entries).await?;

        let status = self.status(&entries, lister);
        if is_first {
            for id in dead {
                self.reader.state.delete(&worker_name(&id)).await?;
            }
            for skip in entries.spent_skips().collect::<Vec<_>>() {
                self.reader.state.delete(&skip.name).await?;
            }
            if entries.status.as_ref().is_none_or(|stored| status.outdates(stored)) {
                self.reader.state.put(STATUS, &status).await?;
            }
        }
        let has_ended = status.shards == 0 && lister.listing.is_disabled;
        self.reader.status.send_replace(Some(status));
        Ok(if has_ended { Next::Ended(Ended::StreamEnded) } else { Next::After(pause) })
    }

    /// If the state table lacks the last heartbeat, the database may have been rolled back, and its stream with it. Then the
    /// positions in memory are ahead of the stream, and all shards must resume at their stored checkpoints.
    async fn beat(&mut self, heartbeat: &Heartbeat) -> Result<()> {
        let (state, name) = (&self.reader.state, worker_name(&self.id));
        if let Some(last) = &self.heartbeat_version {
            self.heartbeat_version = state.swap(&name, Some(last), heartbeat).await?;
            if self.heartbeat_version.is_some() {
                return Ok(());
            }
            tracing::warn!(
                "the last heartbeat is not in the state table; resuming at the checkpoints"
            );
            self.running.values().for_each(|running| running.release.cancel());
        }
        let stored = state.get::<Heartbeat>(&name).await?.map(|entry| entry.version);
        self.heartbeat_version = state.swap(&name, stored.as_ref(), heartbeat).await?;
        ensure!(self.heartbeat_version.is_some(), "another worker has removed the heartbeat");
        Ok(())
    }

    /// Returns the entries without the dead workers, and the ids of those.
    async fn read_entries(&mut self) -> Result<(Entries, Vec<String>)> {
        let asked = Instant::now();
        let mut entries = Entries::read(&self.reader.state).await?;
        let dead = self.liveness.remove_dead(&mut entries.workers, asked, Instant::now());
        Ok((entries, dead))
    }

    fn status(&self, entries: &Entries, lister: &Lister) -> Status {
        let now = self.stream.now();
        let listed_at = Some(if self.stream.has_exact_tips() { now } else { lister.listing.began });
        Status { listed_at, ..Status::of(entries, &self.reader.table, &self.stream.arn, now) }
    }

    fn heartbeat(&mut self, lister: &Lister) -> Heartbeat {
        let latest = |a: Option<LastError>, b: Option<LastError>| {
            a.into_iter().chain(b).max_by_key(|error| error.at)
        };
        let mut outage = lister.error.clone();
        self.last_error = latest(self.last_error.take(), lister.error.clone());
        let mut shards = BTreeMap::new();
        for running in self.running.values() {
            let Report { shard_id, shard, last_error, outage: own } = running.progress.report();
            self.last_error = latest(self.last_error.take(), last_error);
            if !running.release.is_cancelled() {
                outage = latest(outage, own);
                shards.insert(shard_id, shard);
            }
        }
        let settings = self.reader.settings.clone();
        Heartbeat { shards, last_error: self.last_error.clone(), outage, settings }
    }

    fn collect_ended(&mut self) -> Result<()> {
        let mut outcome = Ok(());
        self.running.retain(|_, running| {
            match running.ended.try_recv() {
                Err(oneshot::error::TryRecvError::Empty) => return true,
                Err(oneshot::error::TryRecvError::Closed) => {
                    outcome = Err(Fatal("the task of a shard has failed".to_owned()).into());
                }
                Ok(Err(expired)) => outcome = Err(expired.into()),
                Ok(Ok(())) => {}
            }
            false
        });
        outcome
    }

    /// Writes the lease even if it names this worker already: another worker may be about to take it.
    async fn take(&mut self, entry: Entry<Lease>, origin: &Origin, is_closed: bool) -> Result<()> {
        let Entry { name, version, value } = entry;
        let is_inherited = value.owner.as_ref().is_some_and(|owner| *owner != self.id);
        let lease = Lease { owner: Some(self.id.clone()), ..value };
        let Some(version) = self.reader.state.swap(&name, Some(&version), &lease).await? else {
            return Ok(());
        };
        let progress = Progress::new(lease, Arc::clone(&self.reader.streams.clock));
        if is_closed {
            progress.close();
        }
        let release = CancellationToken::new();
        let held = Held {
            name: name.clone(),
            is_inherited,
            stream: Arc::clone(&self.stream),
            state: self.reader.state.clone(),
            origin: origin.clone(),
            on_expiry: self.reader.on_expiry,
            processor: Arc::clone(&self.processor),
            progress: progress.clone(),
            fence: Arc::clone(&self.fence),
            release: release.clone(),
        };
        let (wake, (sender, ended)) = (Arc::clone(&self.wake), oneshot::channel());
        self.reader.tasks.spawn("process a shard", async move {
            // Without a receiver the worker is gone, and nobody needs the outcome.
            drop(sender.send(Box::pin(held.run(version)).await));
            wake.notify_one();
        });
        self.running.insert(name, Running { progress, release, ended });
        Ok(())
    }

    /// Frees the leases that name this worker although it does not process them, because a write of theirs has failed.
    async fn disown(&self, entries: &Entries) -> Result<()> {
        for Entry { name, version, value } in entries.leases.values() {
            if value.owner.as_ref() == Some(&self.id) && !self.running.contains_key(name) {
                let free = Lease { owner: None, ..value.clone() };
                self.reader.state.swap(name, Some(version), &free).await?;
            }
        }
        Ok(())
    }

    /// Saves the checkpoints, and lets other workers take the shards at once.
    async fn leave(&mut self, error: Option<&anyhow::Error>) -> Result<()> {
        self.running.values().for_each(|running| running.release.cancel());
        for running in std::mem::take(&mut self.running).into_values() {
            // An expiry that ends the task is found again by the next owner.
            drop(running.ended.await);
        }
        self.reader.state.delete(&worker_name(&self.id)).await?;
        let (entries, _) = self.read_entries().await?;
        let origin = entries.control.origin.as_ref().filter(|_| entries.workers.is_empty());
        if let Some(origin) = origin {
            // A worker that has come with another stream must not describe that stream as the consumer's.
            let table = table_of(&origin.stream_arn).unwrap_or(&self.reader.table);
            let mut status = Status::of(&entries, table, &origin.stream_arn, self.stream.now());
            let last = error.map(|error| LastError::new(status.updated_at, &format!("{error:#}")));
            status.last_error = last.or(status.last_error);
            self.reader.state.put(STATUS, &status).await.context("cannot save the status")?;
            self.reader.status.send_replace(Some(status));
        }
        Ok(())
    }
}
