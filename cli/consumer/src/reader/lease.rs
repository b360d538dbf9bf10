//! Runs a processor on one shard while the worker holds its lease.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stator_client::Pause;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::cursor::Cursor;
use super::entries::Origin;
use super::plan::FENCE;
use super::progress::Activity;
use super::streams::Stream;
use super::{OnExpiry, Processor, Progress, RecordsExpired, Shard};
use crate::renewal::chain_with_remedy;
use crate::state::{StateTable, Version};

/// Between two writes of a checkpoint. After a kill, the records of this time are delivered again.
const SAVE_EVERY: Duration = Duration::from_millis(100);

pub(super) struct Held<P> {
    pub(super) name: String,
    pub(super) is_inherited: bool,
    pub(super) stream: Arc<Stream>,
    pub(super) state: StateTable,
    pub(super) origin: Origin,
    pub(super) on_expiry: OnExpiry,
    pub(super) processor: Arc<P>,
    pub(super) progress: Progress,
    /// Until when no other worker takes the shard. Each heartbeat moves it.
    pub(super) fence: Arc<Mutex<Instant>>,
    pub(super) release: CancellationToken,
}

impl<P: Processor> Held<P> {
    /// Returns when the shard is finished, released or lost.
    pub(super) async fn run(self, version: Version) -> Result<(), RecordsExpired> {
        let process = async {
            let outcome = tokio::select! {
                biased;
                () = self.release.cancelled() => Ok(()),
                () = self.fenced() => Ok(()),
                outcome = Box::pin(self.process()) => outcome,
            };
            self.release.cancel();
            outcome
        };
        futures::join!(process, Box::pin(self.save(version))).0
    }

    async fn fenced(&self) {
        loop {
            let until = *self.fence.lock();
            if Instant::now() >= until {
                return;
            }
            sleep_until(until).await;
        }
    }

    async fn process(&self) -> Result<(), RecordsExpired> {
        let Self { stream, origin, on_expiry, progress, .. } = self;
        let mut pause = Pause::default();
        loop {
            let budget = self.processor.budget();
            let cursor = Cursor::new(
                Arc::clone(stream),
                origin.clone(),
                *on_expiry,
                progress.clone(),
                budget,
            );
            let mut shard = Shard {
                id: progress.lease().shard_id,
                is_inherited: self.is_inherited,
                start: origin.start,
                progress: progress.clone(),
                pages: Mutex::new(cursor.pages()),
            };
            let Err(error) = self.processor.process(&mut shard).await else {
                let now = Some(stream.now());
                progress.change_lease(|lease| (lease.is_finished, lease.finished_at) = (true, now));
                return Ok(());
            };
            let message = match error.downcast::<RecordsExpired>() {
                Ok(expired) => return Err(expired),
                Err(error) => chain_with_remedy(&error),
            };
            tracing::warn!(shard = shard.id, "{message}; will retry from the checkpoint");
            progress.failed(Activity::Processing, &message);
            progress.rewind();
            pause.wait().await;
        }
    }

    /// Writes checkpoints, and last the release. A write that fails ends the lease, because its outcome is unknown.
    async fn save(&self, mut version: Version) {
        let failed = |message: &str| self.progress.failed(Activity::Processing, message);
        loop {
            tokio::select! {
                biased;
                () = self.release.cancelled() => {}
                () = self.progress.changed() => {}
            }
            let is_last = self.release.is_cancelled();
            let mut lease = self.progress.lease();
            lease.owner.take_if(|_| is_last);
            match timeout(FENCE, self.state.swap(&self.name, Some(&version), &lease)).await {
                Ok(Ok(Some(new))) if !is_last => version = new,
                Ok(Ok(_)) => break,
                Ok(Err(error)) => break failed(&format!("{error:#}")),
                Err(_) => break failed("the state table does not answer"),
            }
            self.release.run_until_cancelled(sleep(SAVE_EVERY)).await;
        }
        self.release.cancel();
    }
}
