//! The handle for requests, and the owner of the writer.

use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io, thread};

use prometheus_client::registry::Registry;
use stator_kit::clock::SharedClock;
use stator_kit::rng::SharedRandom;
use stator_kit::task::TaskOwner;
use tokio::sync::oneshot;

use crate::queue::Queue;
use crate::sink::Sink;
use crate::writer::Writer;
use crate::{AuditOptions, AuditStore, Category, DataEvents, Destination, Event};

/// Cheap to clone. The default records nothing.
#[derive(Clone, Default)]
pub struct AuditLog(Option<Arc<Shared>>);

/// Dropping it stops the log without a flush.
#[derive(Default)]
#[must_use]
pub struct AuditWriter(Option<Running>);

/// What the log needs from its program.
pub struct Process {
    /// Appears in events and file names.
    pub name: String,
    /// Gives each event its time.
    pub clock: SharedClock,
    /// The source of event ids, and of the unique part of file names.
    pub random: SharedRandom,
    /// Required for [`Destination::Store`].
    pub store: Option<Arc<dyn AuditStore>>,
}

/// Why [`AuditLog::start`] failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The options ask for data events, but name no destination.
    #[error("--audit-data-events needs --audit-log")]
    NoDestination,
    /// The options select tables, but ask for no data events.
    #[error("--audit-tables needs --audit-data-events writes or all")]
    NoDataEvents,
    /// The destination is the backup store, and this process has none.
    #[error("--audit-log store needs a storage node with a backup store")]
    NoStore,
    /// The destination is this directory, and the process cannot write to it.
    #[error("cannot write the audit log to {0}")]
    Directory(PathBuf, #[source] io::Error),
    /// The process cannot duplicate its standard output, or start the writer's thread.
    #[error("cannot start the audit log")]
    Io(#[from] io::Error),
}

struct Shared {
    options: AuditOptions,
    clock: SharedClock,
    queue: Arc<Queue>,
}

struct Running {
    queue: Arc<Queue>,
    done: oneshot::Receiver<()>,
    tasks: TaskOwner,
}

impl AuditLog {
    /// Call it within a runtime. Without a destination it only registers the metrics.
    pub fn start(
        options: &AuditOptions,
        process: Process,
        registry: &mut Registry,
    ) -> Result<(Self, AuditWriter), StartError> {
        let has_data_events = options.data_events != DataEvents::None;
        if !has_data_events && !options.tables.is_empty() {
            return Err(StartError::NoDataEvents);
        }
        let queue = Arc::new(Queue::default());
        queue.register(registry);
        let tasks = TaskOwner::new("audit");
        let sink = match &options.destination {
            None if has_data_events => return Err(StartError::NoDestination),
            None => return Ok(Default::default()),
            Some(Destination::Stdout) => {
                // With its own descriptor, a blocked write does not hold the lock of `io::stdout`.
                let file = io::stdout().as_fd().try_clone_to_owned()?.into();
                Sink::Stream { file, is_mid_line: false }
            }
            Some(Destination::Directory(root)) => Sink::directory(root, process.random.next_u64())
                .map_err(|error| StartError::Directory(root.clone(), error))?,
            Some(Destination::Store) => {
                Sink::store(process.store.clone().ok_or(StartError::NoStore)?, &tasks)
            }
        };
        Ok(Self::spawn(options.clone(), Writer { queue, sink, process }, tasks)?)
    }

    pub(crate) fn spawn(
        options: AuditOptions,
        writer: Writer,
        tasks: TaskOwner,
    ) -> io::Result<(Self, AuditWriter)> {
        let queue = Arc::clone(&writer.queue);
        let shared =
            Shared { options, clock: Arc::clone(&writer.process.clock), queue: Arc::clone(&queue) };
        let (sender, done) = oneshot::channel();
        // Not a blocking task: the runtime would wait at exit for a write to a blocked pipe.
        thread::Builder::new().name("audit".to_owned()).spawn(move || writer.run(&sender))?;
        Ok((Self(Some(Arc::new(shared))), AuditWriter(Some(Running { queue, done, tasks }))))
    }

    /// Whether the log has a destination. Without one, it records nothing.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Whether to build an event for such a call. It takes no lock.
    #[inline]
    pub fn wants(&self, category: Category, read_only: bool, is_refused: bool) -> bool {
        self.0.as_ref().is_some_and(|shared| match shared.options.data_events {
            _ if is_refused || category == Category::Management => true,
            DataEvents::None => false,
            DataEvents::Writes => !read_only,
            DataEvents::All => true,
        })
    }

    /// Queues the event if the options select it. A full queue drops and counts it.
    pub fn record(&self, event: Event) {
        let Some(shared) = &self.0 else { return };
        let is_mandatory = event.is_refused() || event.category == Category::Management;
        if is_mandatory
            || (self.wants(event.category, event.read_only, false)
                && shared.options.selects(&event.resources))
        {
            shared.queue.push(shared.clock.now(), event);
        }
    }
}

impl AuditWriter {
    /// Flushes for at most `grace`. Logs and returns the number of events whose write is not confirmed.
    pub async fn shutdown(self, grace: Duration) -> u64 {
        let Some(Running { queue, done, tasks }) = self.0 else { return 0 };
        queue.close();
        drop(tokio::time::timeout(grace, done).await);
        tasks.shutdown(Duration::ZERO).await;
        let events = queue.pending.get().unsigned_abs();
        if events > 0 {
            tracing::error!(events, "the audit log stops with unwritten events");
        }
        events
    }
}

impl fmt::Debug for AuditLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("AuditLog").field(&self.0.as_ref().map(|shared| &shared.options)).finish()
    }
}

impl fmt::Debug for AuditWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuditWriter").finish_non_exhaustive()
    }
}
