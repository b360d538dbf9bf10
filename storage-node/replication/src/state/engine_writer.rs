//! Writes to the engine on a thread outside of the async runtime.
//!
//! A write may have to wait for a sync of the engine's journal, for the flush of a memtable, or for compactions. On a thread
//! of the runtime it would hold up everything else there, heartbeats included. A write that cannot wait stays on the caller's thread.

use std::sync::Arc;

use stator_engine::{Engine, EngineError, WriteBatch};
use stator_kit::task::{TaskOwner, blocking};
use tokio::sync::{mpsc, oneshot};

use crate::Execution;

/// Batches that may wait. Each group waits for its own batch, so there are never more than groups.
const QUEUE_LENGTH: usize = 256;

/// The way to the thread that writes to a node's engine. Clones lead to the same thread. It ends with the last clone, or
/// when one of them closes it.
#[derive(Clone)]
pub(crate) struct EngineWriter {
    engine: Arc<dyn Engine>,
    /// `None` in a simulation, which has one thread and its own time: callers write themselves.
    thread: Option<mpsc::Sender<Job>>,
}

enum Job {
    Write { batch: WriteBatch, done: oneshot::Sender<Result<(), EngineError>> },
    Close,
}

impl EngineWriter {
    pub(crate) fn start(engine: Arc<dyn Engine>, execution: Execution, owner: &TaskOwner) -> Self {
        let thread = match execution {
            Execution::Threads => {
                let (thread, jobs) = mpsc::channel(QUEUE_LENGTH);
                let of_thread = Arc::clone(&engine);
                drop(owner.spawn_blocking("engine writer", move || run(&*of_thread, jobs)));
                Some(thread)
            }
            Execution::Simulated { .. } => None,
        };
        Self { engine, thread }
    }

    /// As [`Engine::write`], in the order of the calls of one caller.
    ///
    /// # Cancel safety
    /// The batch may be written when the future is dropped.
    ///
    /// # Errors
    /// As [`Engine::write`], and [`EngineError::Io`] after [`Self::close`].
    pub(crate) async fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        let Some(thread) = &self.thread else {
            return self.engine.write(batch);
        };
        let closed = || EngineError::Io("the engine's writer has stopped".into());
        if thread.is_closed() {
            return Err(closed());
        }
        let Some(batch) = self.engine.try_write(batch)? else { return Ok(()) };
        let (done, written) = oneshot::channel();
        let job = Job::Write { batch, done };
        thread.send(job).await.map_err(|_| closed())?;
        written.await.map_err(|_| closed())?
    }

    /// Ends the thread after the batches that wait.
    pub(crate) async fn close(&self) {
        if let Some(thread) = &self.thread {
            // An error means that the thread has ended: somebody closed it, or it panicked, which was reported.
            drop(thread.send(Job::Close).await);
        }
    }
}

fn run(engine: &dyn Engine, mut jobs: mpsc::Receiver<Job>) {
    while let Some(Job::Write { batch, done }) = blocking::recv(&mut jobs) {
        // A group that has stopped does not wait for the answer.
        drop(done.send(engine.write(batch)));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use stator_engine::{Direction, EngineSnapshot, Keyspace, MemoryEngine, ScanIterator};

    use super::*;

    /// An engine whose writes wait, as for a compaction.
    struct SlowEngine(MemoryEngine);

    impl Engine for SlowEngine {
        fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<bytes::Bytes>, EngineError> {
            self.0.get(keyspace, key)
        }

        fn snapshot(&self) -> Box<dyn EngineSnapshot> {
            self.0.snapshot()
        }

        fn scan(
            &self,
            keyspace: Keyspace,
            lower: std::ops::Bound<&[u8]>,
            upper: std::ops::Bound<&[u8]>,
            direction: Direction,
        ) -> ScanIterator<'_> {
            self.0.scan(keyspace, lower, upper, direction)
        }

        fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
            std::thread::sleep(Duration::from_millis(300));
            self.0.write(batch)
        }

        fn persist(&self) -> Result<(), EngineError> {
            self.0.persist()
        }
    }

    /// On a runtime with one thread, nothing would beat while the engine waits.
    #[tokio::test]
    async fn the_runtime_goes_on_while_the_engine_waits() {
        let owner = TaskOwner::new("test");
        let engine = Arc::new(SlowEngine(MemoryEngine::new()));
        let writer = EngineWriter::start(engine.clone(), Execution::Threads, &owner);
        let mut batch = WriteBatch::new();
        batch.put(Keyspace::Items, "key", "value");
        let mut written = std::pin::pin!(writer.write(batch));
        let mut beats = 0;
        loop {
            tokio::select! {
                biased;
                result = &mut written => break result.unwrap(),
                () = tokio::time::sleep(Duration::from_millis(5)) => beats += 1,
            }
        }
        assert!(beats >= 10, "{beats} beats in 300 ms");
        assert!(engine.get(Keyspace::Items, b"key").unwrap().is_some());
        writer.close().await;
        assert!(writer.write(WriteBatch::new()).await.is_err());
        assert!(owner.shutdown(Duration::from_secs(5)).await.overdue.is_empty());
    }
}
