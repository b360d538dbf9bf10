//! Remembers how far the callers of GetRecords have read, so that a trim can name those who lose records.
//!
//! DynamoDB's readers do not register, and keep their own checkpoints. So a node knows only those that have called it since its start.

use std::collections::BTreeMap;
use std::net::IpAddr;

use parking_lot::Mutex;
use stator_admin_api::StreamReader;
use stator_catalog::message::ReaderProgress;
use stator_replication::PartitionId;
use stator_table::keys::StorageId;

/// The most pairs of a reader and a partition that a node remembers, about 2 MB. At the limit it forgets the older half.
const ENTRIES_MAX: usize = 8_192;

/// One reader of one partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reader {
    /// The table.
    pub storage_id: StorageId,
    /// The partition.
    pub partition_id: u64,
    /// The ARN of the caller.
    pub caller: String,
    /// Its IP address.
    pub address: Option<IpAddr>,
}

/// What one call of GetRecords has shown of its caller's position.
#[derive(Clone, Copy, Debug)]
pub enum Reached {
    /// It has got the records up to this time.
    Time(u64),
    /// It has got the last record of a partition that gets no more.
    End,
    /// The call has returned no record, although later ones may exist.
    Unknown,
}

#[derive(Clone, Copy)]
struct Progress {
    called_millis: u64,
    read_until_millis: u64,
}

/// The readers that have called this node.
#[derive(Default)]
pub struct Readers(Mutex<BTreeMap<Reader, Progress>>);

impl Readers {
    /// Notes a call of GetRecords at the time `called_millis`.
    pub fn note(&self, reader: Reader, reached: Reached, called_millis: u64) {
        let read_until_millis = match reached {
            Reached::Time(millis) => millis,
            Reached::End => u64::MAX,
            Reached::Unknown => return,
        };
        let mut all = self.0.lock();
        all.insert(reader, Progress { called_millis, read_until_millis });
        if all.len() > ENTRIES_MAX {
            let mut by_age = Vec::from_iter(std::mem::take(&mut *all));
            by_age.sort_by_key(|(_, progress)| progress.called_millis);
            all.extend(by_age.into_iter().skip(ENTRIES_MAX / 2));
        }
    }

    /// Returns the readers of a table's streams.
    pub fn of(&self, storage_id: StorageId) -> Vec<ReaderProgress> {
        let progress = |(reader, progress): (&Reader, &Progress)| ReaderProgress {
            caller: reader.caller.clone(),
            address: reader.address.map(|address| address.to_string()),
            partition_id: PartitionId(reader.partition_id),
            called_millis: progress.called_millis,
            read_until_millis: progress.read_until_millis,
        };
        let all = self.0.lock();
        all.iter().filter(|(reader, _)| reader.storage_id == storage_id).map(progress).collect()
    }
}

/// Returns the readers that have not got all records older than `before_millis`, from what all nodes have `reported`.
pub(super) fn losers(mut reported: Vec<ReaderProgress>, before_millis: u64) -> Vec<StreamReader> {
    // A reader may call any node, and its latest call counts.
    reported.sort_by_key(|progress| progress.called_millis);
    let latest = BTreeMap::from_iter(
        reported.iter().map(|it| ((&it.caller, &it.address, it.partition_id), it)),
    );
    let mut readers = BTreeMap::new();
    for ((caller, address, _), progress) in latest {
        let reader = readers.entry((caller, address)).or_insert_with(|| StreamReader {
            caller: caller.clone(),
            address: address.clone(),
            read_until_millis: u64::MAX,
            last_call_millis: 0,
        });
        reader.read_until_millis = reader.read_until_millis.min(progress.read_until_millis);
        reader.last_call_millis = reader.last_call_millis.max(progress.called_millis);
    }
    let mut losers = Vec::from_iter(readers.into_values());
    losers.retain(|reader| reader.read_until_millis < before_millis);
    losers.sort_by_key(|reader| reader.read_until_millis);
    losers
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: StorageId = StorageId(5);

    fn reader(caller: &str, partition_id: u64) -> Reader {
        Reader { storage_id: TABLE, partition_id, caller: caller.to_owned(), address: None }
    }

    #[test]
    fn a_reader_loses_records_if_its_slowest_partition_is_behind() {
        let (one, other) = (Readers::default(), Readers::default());
        one.note(reader("slow", 1), Reached::Time(90), 100);
        other.note(reader("slow", 2), Reached::Time(10), 101);
        other.note(reader("slow", 2), Reached::Unknown, 102);
        one.note(reader("moved on", 1), Reached::Time(10), 100);
        other.note(reader("moved on", 1), Reached::Time(60), 101);
        one.note(reader("moved on", 3), Reached::End, 20);
        one.note(
            Reader { storage_id: StorageId(6), ..reader("another table", 9) },
            Reached::Time(1),
            100,
        );
        let found = losers([other.of(TABLE), one.of(TABLE)].concat(), 50);
        let found = Vec::from_iter(
            found.iter().map(|it| (&*it.caller, it.read_until_millis, it.last_call_millis)),
        );
        assert_eq!(found, [("slow", 10, 101)]);
    }

    #[test]
    fn the_readers_that_called_longest_ago_are_forgotten() {
        let readers = Readers::default();
        let last = ENTRIES_MAX as u64;
        (0..=last).for_each(|call| readers.note(reader("a", call), Reached::Time(0), call));
        let calls = Vec::from_iter(readers.of(TABLE).iter().map(|it| it.called_millis));
        assert_eq!(calls, Vec::from_iter(last / 2..=last));
    }
}
