//! Keeps a read that waits for the disk from holding up other work (ADR 0086).
//!
//! Another thread takes over the other tasks of the runtime's worker. If the read is one of many keys, a helper thread goes on
//! with the next keys. So a batch has as many reads in flight as it has misses, and one that is in memory starts no thread.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};

use bytes::Bytes;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;

use crate::disk_queue::{READS_MAX, Reader};
use crate::{Engine, EngineError, EngineSnapshot, Keyspace};

/// One permit for each helper of the process. Batches so leave most of tokio's 512 blocking threads to other reads.
static HELPERS: Semaphore = Semaphore::const_new(READS_MAX);

thread_local! {
    /// The batch for which this thread reads.
    static BATCH: RefCell<Option<Arc<Batch>>> = const { RefCell::new(None) };
}

type Found = Result<Option<Bytes>, EngineError>;

struct Batch {
    state: Arc<dyn EngineSnapshot>,
    keys: Vec<Bytes>,
    /// The index of the first key that no thread has taken.
    next: AtomicUsize,
    /// It has space for all keys. It closes when the last thread has dropped the batch.
    found: SyncSender<(usize, Found)>,
}

/// Returns the values of `keys` in [`Keyspace::Items`], in their order.
///
/// # Errors
/// As [`EngineSnapshot::get`].
pub fn get_items(
    state: &Arc<dyn EngineSnapshot>,
    keys: Vec<Bytes>,
) -> Result<Vec<Option<Bytes>>, EngineError> {
    if keys.len() < 2 || runtime_with_workers().is_none() {
        return keys.iter().map(|key| state.get(Keyspace::Items, key)).collect();
    }
    let mut values = vec![None; keys.len()];
    let (found, results) = sync_channel(keys.len());
    Arc::new(Batch { state: Arc::clone(state), keys, next: AtomicUsize::new(0), found }).read();
    for _ in 0..values.len() {
        let result = results.try_recv().or_else(|_| off_runtime(|| results.recv()));
        let (index, value) = result.map_err(|_| EngineError::Io("a reader has panicked".into()))?;
        *values.get_mut(index).expect("the index is that of a key") = value?;
    }
    Ok(values)
}

/// Brings the items of `keys` into the block cache, for a caller that then reads them one after another.
pub fn prefetch_items(engine: &dyn Engine, keys: Vec<Bytes>) {
    if keys.len() > 1 && runtime_with_workers().is_some() {
        // The caller's own read meets the same error.
        drop(get_items(&engine.snapshot().into(), keys));
    }
}

/// Starts a helper, if this thread reads for a batch that has keys left.
pub(crate) fn before_disk_read() {
    let has_keys_left = |batch: &Arc<Batch>| batch.next.load(Ordering::Relaxed) < batch.keys.len();
    if let Some(batch) = BATCH.with_borrow(Clone::clone).filter(has_keys_left)
        && let Some(runtime) = runtime_with_workers()
        && let Ok(permit) = HELPERS.try_acquire()
    {
        let reader = Reader::current();
        // The batch's caller waits for each key that the helper takes.
        runtime.spawn_blocking(move || {
            reader.run(|| batch.read());
            drop(permit);
        });
    }
}

/// Runs slow `work` on this thread. If that is a worker of the runtime, another thread takes over its tasks meanwhile.
pub(crate) fn off_runtime<T>(work: impl FnOnce() -> T) -> T {
    if runtime_with_workers().is_some() { tokio::task::block_in_place(work) } else { work() }
}

/// A simulation has no workers, and must run on one thread.
fn runtime_with_workers() -> Option<Handle> {
    Handle::try_current().ok().filter(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread)
}

impl Batch {
    /// Reads keys until none is left.
    fn read(self: Arc<Self>) {
        /// Also after a panic, the thread must not keep the batch.
        struct Leave;
        impl Drop for Leave {
            fn drop(&mut self) {
                BATCH.take();
            }
        }
        BATCH.set(Some(Arc::clone(&self)));
        let _leave = Leave;
        loop {
            let index = self.next.fetch_add(1, Ordering::Relaxed);
            let Some(key) = self.keys.get(index) else { return };
            if self.found.send((index, self.state.get(Keyspace::Items, key))).is_err() {
                return;
            }
        }
    }
}
