//! Works through a source: as a preview, or with writes and a journal.

use std::collections::BTreeSet;
use std::mem::take;

use anyhow::Result;
use futures::future::try_join_all;
use indicatif::ProgressBar;
use stator_client::Attempts;

use super::goal::{Change, Decision, Intent};
use super::image::Image;
use super::journal::{Journal, Record, State, identity};
use super::source::{BATCH_ITEMS_MAX, Batch, Source, Task};
use super::tally::Tally;
use super::write::{Outcome, Writer};
use crate::progress;

/// How many writes a run sends at a time. A kill leaves at most that many in doubt.
const WRITES_IN_FLIGHT: usize = 8;
/// How often a write is decided anew because the application was faster. Then the item is a conflict.
const ROUNDS_MAX: usize = 10;

/// Returns what a run would do.
pub(super) async fn preview(writer: &Writer<'_>, source: &mut Source<'_>) -> Result<Tally> {
    let bar = progress::items(0);
    let mut tally = Tally::default();
    while let Some(Batch { mut tasks, .. }) = source.next().await? {
        let items = present(writer, &mut tasks).await?;
        for (task, now) in tasks.iter().zip(&items) {
            match task.goal.decide(&task.key, now) {
                Decision::Leave => {}
                Decision::Write(change, _) => tally.add(&Record::Written(change)),
                Decision::Conflict(conflict) => tally.add(&Record::Conflict(conflict)),
            }
        }
        bar.inc(tasks.len() as u64);
    }
    bar.finish_and_clear();
    Ok(tally)
}

/// Returns the items of `tasks` as they are now. What the source has seen counts only the first time.
async fn present(writer: &Writer<'_>, tasks: &mut [Task]) -> Result<Vec<Image>> {
    if tasks.iter().all(|task| task.seen.is_some()) {
        return Ok(tasks.iter_mut().map(|task| task.seen.take()).collect());
    }
    writer.read(&Vec::from_iter(tasks.iter().map(|task| &task.key))).await
}

/// A run that writes.
pub(super) struct Run<'a> {
    writer: &'a Writer<'a>,
    journal: Journal,
    state: State,
    /// Whether the writes add to numbers.
    adds: bool,
    bar: ProgressBar,
}

impl<'a> Run<'a> {
    pub(super) fn new(writer: &'a Writer<'a>, journal: Journal, state: State, adds: bool) -> Self {
        Self { writer, journal, state, adds, bar: progress::items(0) }
    }

    /// Settles the writes that a kill has left in doubt, and then works to the end of `source`.
    pub(super) async fn finish(mut self, source: &mut Source<'_>) -> Result<(Journal, Tally)> {
        let in_doubt = Vec::from_iter(take(&mut self.state.in_doubt).into_values());
        let (outcomes, _) = self.send(in_doubt, true).await?;
        self.state.done.extend(outcomes.iter().filter_map(Record::key).map(identity));
        // A later resumption must skip these keys too, whatever checkpoints follow.
        self.record(&Vec::from_iter(outcomes.into_iter().chain([Record::Resumed])))?;
        while let Some(Batch { mut tasks, position }) = source.next().await? {
            tasks.retain(|task| !self.state.done.contains(&identity(&task.key)));
            while !tasks.is_empty() {
                let rest = tasks.split_off(tasks.len().min(BATCH_ITEMS_MAX));
                self.bar.inc(tasks.len() as u64);
                self.work(tasks).await?;
                tasks = rest;
            }
            self.record(&Vec::from_iter(position.map(Record::Checkpoint)))?;
        }
        self.bar.finish_and_clear();
        Ok((self.journal, self.state.tally))
    }

    /// Brings each task to an outcome. A write that finds its item changed is decided again in the next round.
    async fn work(&mut self, mut tasks: Vec<Task>) -> Result<()> {
        for round in 0..=ROUNDS_MAX {
            let items = present(self.writer, &mut tasks).await?;
            let mut records = Vec::new();
            let mut writes = Vec::new();
            for (task, now) in tasks.iter().zip(&items) {
                match task.goal.decide(&task.key, now) {
                    Decision::Leave => {}
                    Decision::Conflict(conflict) => records.push(Record::Conflict(conflict)),
                    Decision::Write(change, _) if round == ROUNDS_MAX => {
                        records
                            .push(Record::Conflict(change.conflict(now, "it changes too often")));
                    }
                    Decision::Write(change, guard) => {
                        writes.push(Intent { change, guard, call: Attempts::default().id() });
                    }
                }
            }
            self.record(&records)?;
            let mut outdated = BTreeSet::new();
            for intents in writes.chunks(WRITES_IN_FLIGHT) {
                self.record(&Vec::from_iter(intents.iter().cloned().map(Record::Intent)))?;
                self.journal.sync()?;
                let (outcomes, not_written) = self.send(intents.to_vec(), false).await?;
                self.record(&outcomes)?;
                outdated.extend(not_written);
            }
            tasks.retain(|task| outdated.contains(&identity(&task.key)));
            if tasks.is_empty() {
                break;
            }
        }
        Ok(())
    }

    /// Sends writes side by side. Returns the records of their outcomes, and the keys whose writes did not happen.
    async fn send(
        &self,
        intents: Vec<Intent>,
        were_sent: bool,
    ) -> Result<(Vec<Record>, BTreeSet<Vec<u8>>)> {
        let write = async |intent: Intent| {
            let key = identity(&intent.change.key);
            self.writer.write(intent, were_sent).await.map(|outcome| (key, outcome))
        };
        let outcomes = try_join_all(intents.into_iter().map(write)).await?;
        let mut records = Vec::new();
        let mut outdated = BTreeSet::new();
        let mut in_doubt = Vec::new();
        for (key, outcome) in outcomes {
            match outcome {
                Outcome::Written(change) => records.push(Record::Written(change)),
                Outcome::Outdated => drop(outdated.insert(key)),
                Outcome::Unknown(change) => in_doubt.push(change),
                Outcome::Refused(change, reason) => {
                    let now = change.old.clone();
                    records.push(Record::Conflict(change.conflict(&now, &reason)));
                }
            }
        }
        let (judged, not_written) = self.judge(in_doubt).await?;
        records.extend(judged.into_iter().chain([Record::Settled]));
        outdated.extend(not_written);
        Ok((records, outdated))
    }

    /// Judges writes without an answer by their items. Returns the outcomes, and the keys whose writes did not happen.
    async fn judge(&self, changes: Vec<Change>) -> Result<(Vec<Record>, Vec<Vec<u8>>)> {
        let items = self.writer.read(&Vec::from_iter(changes.iter().map(|it| &it.key))).await?;
        let mut records = Vec::new();
        let mut not_written = Vec::new();
        for (change, now) in changes.into_iter().zip(&items) {
            match change.has_happened(now) {
                Some(true) if !self.adds => records.push(Record::Written(change)),
                Some(false) => not_written.push(identity(&change.key)),
                // The application may have added the same number.
                Some(true) | None => {
                    let reason = "the answer to its write was lost, and its value does not tell whether the write happened";
                    records.push(Record::Conflict(change.conflict(now, reason)));
                }
            }
        }
        Ok((records, not_written))
    }

    fn record(&mut self, records: &[Record]) -> Result<()> {
        if records.is_empty() {
            return Ok(());
        }
        records.iter().for_each(|record| self.state.tally.add(record));
        self.journal.append(records)
    }
}
