//! What a run has done, as it is printed.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::history::{Action, Recorded};
use crate::sdk::Tally;

/// The counts that a run reports. It displays as the run's summary.
#[derive(Debug, Default)]
pub struct Figures {
    /// How long the run took.
    pub duration: Duration,
    /// The requests and retries of all clients.
    pub tally: Tally,
    /// In the histories of registers, counters and lists.
    pub operations: usize,
    /// Of registers and counters.
    pub acknowledged_writes: usize,
    /// Writes of registers and counters that got no answer, and so may have taken effect.
    pub unknown_writes: usize,
    /// Write transactions on lists that were acknowledged.
    pub transactions: u64,
    /// Writes to the journal table.
    pub journal_writes: u64,
    /// How often each thing has happened to a node.
    pub faults: BTreeMap<&'static str, u32>,
    /// Kills and stops right after the admin API had shown a change of partitions, by its kind.
    pub faults_in_changes: BTreeMap<String, u32>,
    /// How many partitions the table has in the end.
    pub partitions: usize,
    /// How many partitions the global index has in the end.
    pub index_partitions: usize,
    /// How many entries the final check found in the global index.
    pub index_entries: usize,
    /// The most that the journal had at the end of a step, and what it had in the end.
    pub journal_partitions: (usize, usize),
    /// Replica groups with data: at first, the most at the end of a step, and in the end.
    pub groups: (usize, usize, usize),
    /// The records and shards of the table's stream.
    pub stream: StreamFigures,
}

/// The lineage of shards also tells what has happened to the table's partitions. Metrics would not: they begin anew with each
/// restart.
#[derive(Debug, Default)]
pub struct StreamFigures {
    pub records: u64,
    pub shards: usize,
    pub splits: usize,
    pub moves: usize,
}

impl Figures {
    pub(super) fn count_histories(
        &mut self,
        registers: &[Recorded],
        counters: &[Recorded],
        of_lists: usize,
    ) {
        self.operations = registers.len() + counters.len() + of_lists;
        for recorded in registers.iter().chain(counters) {
            match (&recorded.action, recorded.answer) {
                (Action::Read(_) | Action::CompareAndSet { held: Some(false), .. }, _) => {}
                (_, Some(_)) => self.acknowledged_writes += 1,
                (_, None) => self.unknown_writes += 1,
            }
        }
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { duration, tally, operations, acknowledged_writes, unknown_writes, .. } = self;
        let Self { transactions, journal_writes, partitions, index_partitions, .. } = self;
        let Tally { requests, repeated, attempts_max, given_up, slowest } = tally;
        let StreamFigures { records, shards, splits, moves } = self.stream;
        let ((journal_most, journal_last), (groups_first, groups_most, groups_last)) =
            (self.journal_partitions, self.groups);
        write!(
            out,
            "requests: {requests} in {duration:.0?}, {repeated} sent again, {} given up\n\
             longest pause: {slowest:.2?} for one request, with its retries; {attempts_max} attempts at most\n\
             histories: {operations} operations; {acknowledged_writes} acknowledged and {unknown_writes} unknown writes of \
             registers and counters, {transactions} write transactions on lists\n\
             nodes: {}\n\
             kills and stops during changes of partitions: {}\n\
             table: {partitions} partitions after {splits} splits and {moves} moves\n\
             index: {index_partitions} partitions, {} entries\n\
             stream: {records} records in {shards} shards\n\
             journal: {journal_writes} writes, {journal_most} partitions at most, {journal_last} in the end\n\
             groups: {groups_first} at first, {groups_most} at most, {groups_last} in the end",
            given_up.len(),
            counts(&self.faults),
            counts(&self.faults_in_changes),
            self.index_entries,
        )
    }
}

fn counts(counts: &BTreeMap<impl fmt::Display, u32>) -> String {
    let counts: Vec<_> = counts.iter().map(|(what, count)| format!("{count} {what}")).collect();
    if counts.is_empty() { "none".to_owned() } else { counts.join(", ") }
}
