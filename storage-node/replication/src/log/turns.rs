//! Hands the log's requests to the [`Writer`] in turns (ADR 0056).
//!
//! A task gathers what all groups have submitted, and wakes the writer's thread once. After the sync, the thread wakes only that task,
//! which answers all requests from inside the runtime. So a batch costs two wake-ups of threads, however many requests it has.

use std::io;
use std::time::Duration;

use stator_kit::task::{TaskOwner, blocking};
use tokio::sync::mpsc;

use super::writer::{Request, Writer, closes};

/// Bytes after which no more requests join a batch. Enough for throughput, and few enough that a sync takes some tens of
/// milliseconds on a slow disk.
const BATCH_SIZE_BYTES: usize = 4 << 20;

/// Serves `requests` until the log is closed or all handles are gone.
pub(super) fn spawn(mut writer: Writer, mut requests: mpsc::Receiver<Request>, owner: &TaskOwner) {
    let ((to_disk, mut batches), (to_task, mut synced)) =
        (mpsc::channel::<Vec<Request>>(1), mpsc::channel(1));
    drop(owner.spawn_blocking("log writer", move || {
        while let Some(batch) = blocking::recv(&mut batches) {
            let written = writer.begin(&batch);
            let result = writer.finish(&batch, written);
            if blocking::send(&to_task, (batch, result)).is_err() {
                return;
            }
        }
    }));
    owner.spawn("log turns", async move {
        let mut is_busy = false;
        while let Some(first) = requests.recv().await {
            // Lets every task run that can, so that all groups have seen what has arrived in this turn. A lone write saves that system call.
            if is_busy || !requests.is_empty() {
                tokio::task::yield_now().await;
            }
            if to_disk.send(gather(first, &mut requests)).await.is_err() {
                return;
            }
            let Some((batch, result)) = synced.recv().await else { return };
            is_busy = batch.len() > 1 || !requests.is_empty();
            if !complete(batch, &result) {
                return;
            }
        }
    });
}

/// Serves `requests` with a pause in place of the disk's sync time. For the simulation, whose clock a thread would not follow.
pub(super) async fn run_simulated(
    mut writer: Writer,
    mut requests: mpsc::Receiver<Request>,
    sync_time: Duration,
) {
    while let Some(first) = requests.recv().await {
        let batch = gather(first, &mut requests);
        let written = writer.begin(&batch);
        tokio::time::sleep(sync_time + writer.simulated_delay()).await;
        let result = writer.finish(&batch, written);
        if !complete(batch, &result) {
            return;
        }
    }
}

/// Returns a batch of `first` and the requests that wait behind it.
fn gather(first: Request, requests: &mut mpsc::Receiver<Request>) -> Vec<Request> {
    let (mut size_bytes, mut batch) = (first.size_bytes(), Vec::with_capacity(1 + requests.len()));
    batch.push(first);
    while size_bytes < BATCH_SIZE_BYTES
        && let Ok(next) = requests.try_recv()
    {
        size_bytes += next.size_bytes();
        batch.push(next);
    }
    batch
}

/// Answers the requests of a batch. Returns whether the log stays open.
fn complete(batch: Vec<Request>, result: &io::Result<()>) -> bool {
    let stays_open = !closes(&batch);
    // The newest request first. Its answer covers the earlier appends of its group, so that Raft commits and applies all
    // of them at once.
    for request in batch.into_iter().rev() {
        (request.completion)(
            result
                .as_ref()
                .copied()
                .map_err(|error| io::Error::new(error.kind(), error.to_string())),
        );
    }
    stays_open
}
