//! Builds item files without slowing clients: in small steps with pauses, and at a low thread
//! priority.
//!
//! Items are read on one thread and compressed on another. Only the second one has a low priority. While it waits for a processor it
//! must not hold a lock of the engine, which clients would then wait for.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use bytes::Bytes;
use stator_backup_files::{FinishedFile, ItemFileWriter};
use stator_engine::{Budget, Direction, Engine, Keyspace, ScanIterator};
use stator_table::codec::CodecError;
use stator_table::{StoredItem, TableKey};
use tokio::time::Instant;

use super::copier::Stop;

/// Items and bytes that one step reads.
const STEP_ITEMS_MAX: usize = 256;
const STEP_SIZE_BYTES_MAX: usize = 64 << 10;
/// Bytes of stored items in one file. As JSON they are somewhat longer.
pub(super) const FILE_SIZE_BYTES_MAX: usize = 16 << 20;
/// A pause lasts this many times as long as the step before it: reading takes a quarter of a processor at most, compressing half of
/// one.
const PAUSE_PER_READ: u32 = 3;
const PAUSE_PER_WRITE: u32 = 1;
/// Under CPU contention, all copies of a node together compress with 1/N of its processors. That throttles reading too.
const PARTS_WHILE_BUSY: u32 = 50;
/// The sums in `Pace` decay by 1/N at each step.
const FORGOTTEN_PART: u32 = 16;
/// The default nice(2) value of the compression thread.
const NICE_MAX: i32 = 17;
/// If a file takes longer than this, the nice value drops by `NICE_STEP`. This prevents starvation
/// under CPU contention.
const FILE_WITHIN: Duration = Duration::from_secs(60);
const NICE_STEP: i32 = 5;

/// Items of a partition that were not copied yet.
pub(super) enum ItemScan {
    /// A scan that may see concurrent writes.
    Live { engine: Arc<dyn Engine>, lower: Bound<Bytes>, upper: Bound<Bytes> },
    /// They are read as they were when the engine began to hold them.
    Held(ScanIterator<'static>),
}

/// The scheduling priority of a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Priority {
    nice: i32,
}

impl Default for Priority {
    fn default() -> Self {
        Self { nice: NICE_MAX }
    }
}

impl Priority {
    /// Returns the priority for the next file, given how long the last one took.
    fn after(self, took: Duration) -> Self {
        if took > FILE_WITHIN {
            Self { nice: (self.nice - NICE_STEP).max(0) }
        } else {
            Self::default()
        }
    }
}

/// The next items of a partition in a file.
pub(super) struct FileOfItems {
    /// `None` if there were no more items.
    pub(super) file: Option<FinishedFile>,
    /// DynamoDB's size of the items.
    pub(super) size_bytes: u64,
    /// Whether there may be more items.
    pub(super) has_more: bool,
}

impl ItemScan {
    /// Gives the next items to `take`, until that returns `false`. Returns whether there may be more.
    fn read(
        &mut self,
        mut take: impl FnMut(&[u8], Bytes) -> Result<bool, Stop>,
    ) -> Result<bool, Stop> {
        match self {
            Self::Live { engine, lower, upper } => {
                let bounds = (lower.as_ref().map(|key| &**key), upper.as_ref().map(|key| &**key));
                let rows = engine.scan(Keyspace::Items, bounds.0, bounds.1, Direction::Forward);
                let mut last = None;
                for row in rows {
                    let (key, value) = row?;
                    if !take(&key, value)? {
                        last = Some(key);
                        break;
                    }
                }
                let has_more = last.is_some();
                if let Some(last) = last {
                    *lower = Bound::Excluded(last);
                }
                Ok(has_more)
            }
            Self::Held(rows) => {
                for row in rows {
                    let (key, value) = row?;
                    if !take(&key, value)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
        }
    }
}

/// Makes a file of the next items, of about `size_bytes_max`. `check` is called after each step and may end the work. What was read
/// before it counts only if it succeeds. `copies` returns how many copies the node is making. Each pause lasts at least as long
/// as the node's `budget` says.
pub(super) fn next_file(
    items: &mut ItemScan,
    priority: &mut Priority,
    table: &str,
    table_key: &TableKey,
    size_bytes_max: usize,
    (copies, budget): (impl Fn() -> u32 + Copy + Send, &Budget),
    check: impl Fn() -> Result<(), Stop>,
) -> Result<FileOfItems, Stop> {
    let (started, nice) = (Instant::now(), priority.nice);
    let made = std::thread::scope(|scope| {
        let (sender, receiver) = sync_channel(1);
        let writer = scope.spawn(move || write(table, &receiver, nice, copies, budget));
        let read = read(items, table_key, size_bytes_max, &sender, budget, check);
        drop(sender);
        let written = writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        // Report the writer's error first: the reader then only saw a closed channel.
        let file = written?;
        let (size_bytes, has_more) = read?;
        Ok(FileOfItems { file: (file.entry.items > 0).then_some(file), size_bytes, has_more })
    });
    // Waiting for the other copies' share is no starvation.
    *priority = priority.after(started.elapsed() / copies().max(1));
    made
}

/// Returns DynamoDB's size of the items, and whether there may be more.
fn read(
    items: &mut ItemScan,
    table_key: &TableKey,
    size_bytes_max: usize,
    sender: &SyncSender<Vec<StoredItem>>,
    budget: &Budget,
    check: impl Fn() -> Result<(), Stop>,
) -> Result<(u64, bool), Stop> {
    let (mut in_file, mut size_bytes) = (0, 0);
    loop {
        let started = Instant::now();
        let (mut step, mut bytes) = (Vec::new(), 0);
        let has_more = items.read(|key, value| {
            bytes += stator_table::ItemHeader::opened_len(&value);
            let stored = table_key.open_item(key, value)?;
            size_bytes += stored.size_bytes as u64;
            step.push(stored);
            Ok(step.len() < STEP_ITEMS_MAX && bytes < STEP_SIZE_BYTES_MAX)
        })?;
        check()?;
        in_file += bytes;
        let took = started.elapsed();
        if sender.send(step).is_err() || !has_more {
            return Ok((size_bytes, false));
        }
        if in_file >= size_bytes_max {
            return Ok((size_bytes, true));
        }
        pause(budget.spend(took, bytes).max(took * PAUSE_PER_READ));
    }
}

/// Encodes the batches from `items` into one file, until the channel closes.
/// The thread lowers its priority and pauses after each batch, to leave the processor to requests.
fn write(
    table: &str,
    items: &Receiver<Vec<StoredItem>>,
    nice: i32,
    copies: impl Fn() -> u32,
    budget: &Budget,
) -> Result<FinishedFile, CodecError> {
    give_way(nice);
    let mut file = ItemFileWriter::new(table);
    let mut pace = Pace::new();
    while let Ok(items) = items.recv() {
        let (started, before) = (Instant::now(), processor_time());
        for item in items {
            file.push(item.hlc, item.origin(), &item.attributes())?;
        }
        let computed = processor_time().saturating_sub(before);
        pause(
            pace.pause_after(computed, started.elapsed(), copies()).max(budget.spend(computed, 0)),
        );
    }
    Ok(file.finish())
}

/// Computes the pause after each compression step.
///
/// A low priority alone is not enough. Client writes leave the processors idle while they wait for
/// the disk. A thread that starts to run then delays them when the I/O completes.
struct Pace {
    processors: u32,
    /// Decaying sums of the steps' CPU time, and of their time spent waiting for a processor.
    computed: Duration,
    waited: Duration,
}

impl Pace {
    fn new() -> Self {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let processors = u32::try_from(processors).unwrap_or(u32::MAX);
        Self { processors, computed: Duration::ZERO, waited: Duration::ZERO }
    }

    /// Returns the pause after a step with CPU time `computed` and wall time `took`.
    fn pause_after(&mut self, computed: Duration, took: Duration, copies: u32) -> Duration {
        let with = |held: Duration, new| held - held / FORGOTTEN_PART + new;
        self.computed = with(self.computed, computed);
        self.waited = with(self.waited, took.saturating_sub(computed));
        // Concurrent copies also delay each other, but stay below this threshold.
        if self.waited <= self.computed {
            return computed * PAUSE_PER_WRITE;
        }
        computed * (PARTS_WHILE_BUSY * copies / self.processors).max(PAUSE_PER_WRITE)
    }
}

fn pause(time: Duration) {
    std::thread::sleep(time);
}

/// Returns this thread's CPU time, which excludes waiting for a processor.
fn processor_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::try_from(time).unwrap_or_default()
}

/// Gives this thread a low priority, until it ends. On Linux each thread has its own.
pub fn give_way(nice: i32) {
    if !cfg!(target_os = "linux") {
        return;
    }
    if let Err(problem) = rustix::process::nice(nice) {
        tracing::debug!(%problem, "cannot lower the priority of a thread");
    }
}

#[cfg(test)]
mod tests {
    use stator_engine::{MemoryEngine, WriteBatch};
    use stator_model::value::AttributeValue;
    use stator_types::Hlc;

    use super::*;

    fn live(engine: &Arc<dyn Engine>) -> ItemScan {
        let engine = Arc::clone(engine);
        ItemScan::Live { engine, lower: Bound::Unbounded, upper: Bound::Unbounded }
    }

    fn held(engine: &Arc<dyn Engine>) -> ItemScan {
        ItemScan::Held(engine.hold(Keyspace::Items, Bound::Unbounded, Bound::Unbounded))
    }

    fn engine(items: u8, value_bytes: usize) -> Arc<dyn Engine> {
        let engine = MemoryEngine::new();
        let mut batch = WriteBatch::new();
        for id in 0..items {
            let value = AttributeValue::S("x".repeat(value_bytes));
            let item = [("pk".to_owned(), value)].into();
            batch.put(Keyspace::Items, vec![id], StoredItem::encode(&item, Hlc(u64::from(id) + 1)));
        }
        engine.write(batch).unwrap();
        Arc::new(engine)
    }

    fn files(mut items: ItemScan) -> Vec<(u64, u64)> {
        let mut files = Vec::new();
        loop {
            let priority = &mut Priority::default();
            let made = next_file(
                &mut items,
                priority,
                "t",
                &TableKey::default(),
                1 << 20,
                (|| 1, &Budget::default()),
                || Ok(()),
            )
            .unwrap();
            files.extend(made.file.map(|file| (file.entry.items, file.entry.last.0)));
            if !made.has_more {
                return files;
            }
        }
    }

    #[test]
    fn compressing_rests_longer_while_others_want_the_processors() {
        let millis = Duration::from_millis;
        let check = |processors, copies, (computed, took), expected| {
            let mut pace = Pace { processors, computed: millis(40), waited: millis(10) };
            let pauses = (0..99).map(|_| pace.pause_after(millis(computed), millis(took), copies));
            assert_eq!(pauses.last(), Some(millis(expected)), "{processors} {computed} {took}");
        };
        check(2, 2, (4, 4), 4);
        check(2, 1, (4, 7), 4);
        check(2, 1, (4, 9), 100);
        check(2, 2, (4, 9), 200);
        check(64, 1, (4, 9), 4);
    }

    #[test]
    fn every_item_is_in_one_file() {
        for items in [live as fn(&Arc<dyn Engine>) -> ItemScan, held] {
            assert_eq!(files(items(&engine(0, 1))), []);
            assert_eq!(files(items(&engine(200, 10))), [(200, 200)]);
            let many = files(items(&engine(100, 30_000)));
            assert!(many.len() > 1, "{many:?}");
            assert_eq!(many.iter().map(|(items, _)| items).sum::<u64>(), 100);
            assert_eq!(many.last().unwrap().1, 100);
        }
    }

    #[test]
    fn a_copy_that_hardly_gets_on_gives_way_less_and_less() {
        let slow = FILE_WITHIN * 2;
        let mut priority = Priority::default();
        let nice = [slow; 5].map(|took| {
            priority = priority.after(took);
            priority.nice
        });
        assert_eq!(nice, [12, 7, 2, 0, 0]);
        assert_eq!(priority.after(FILE_WITHIN / 2), Priority::default());
    }

    #[test]
    fn a_copy_that_may_not_go_on_makes_no_file() {
        let stop = || Err(Stop::Abandoned);
        let priority = &mut Priority::default();
        let made = next_file(
            &mut live(&engine(3, 1)),
            priority,
            "t",
            &TableKey::default(),
            1 << 20,
            (|| 1, &Budget::default()),
            stop,
        );
        assert!(matches!(made, Err(Stop::Abandoned)));
        let engine = MemoryEngine::new();
        let mut batch = WriteBatch::new();
        batch.put(Keyspace::Items, "a", vec![1; 20]);
        engine.write(batch).unwrap();
        let engine: Arc<dyn Engine> = Arc::new(engine);
        let made = next_file(
            &mut live(&engine),
            priority,
            "t",
            &TableKey::default(),
            1 << 20,
            (|| 1, &Budget::default()),
            || Ok(()),
        );
        assert!(matches!(made, Err(Stop::Failed(_))), "the item is damaged");
    }
}
