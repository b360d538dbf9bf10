//! Drains a replica that is deleted or disassociated, and releases a restored one that has no other Regions left (ADR 0052).
//!
//! The leaving replica takes the ends of its change logs, and waits until the receipts of other Regions have passed them. A deleted
//! replica accepts no writes by then, so those ends are final. It needs one Region that stays, which relays to the others. A
//! disassociated replica needs all of them.

use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use stator_admin_api::text::counted;
use stator_catalog::Table;
use stator_catalog::life::Event;
use stator_catalog::message::ControlOperation;
use stator_catalog::message::global::GlobalAsk;
use stator_catalog::rows::global::{Cursor, Departure, GlobalRow, PhaseRow, ReceiptRow};
use stator_group::faults::{self, Fault};
use stator_model::error::ApiError;
use tokio::time::{Instant, sleep};

use super::adopt::change_member;
use super::incarnation::detach;
use super::protocol::{Answer, Ask, Problem, Reply, Request};
use super::{GlobalTables, soon};

const STEP_EVERY: Duration = Duration::from_millis(250);
/// A drain that takes longer is a problem, and its steps get rarer.
const USUAL_TIME: Duration = Duration::from_secs(5);
const STATE_TIMEOUT: Duration = Duration::from_secs(4);
/// One count of unconfirmed writes reads at most so many pages of the change logs.
const COUNTED_PAGES_MAX: usize = 64;

/// Why a replica has not left yet.
#[derive(Debug, Clone)]
pub(super) struct Holdup {
    /// What the replica waits for, and the remedies. `None` during the first seconds.
    pub(super) problem: Option<String>,
    /// At most this many of its writes have reached no other Region. `None` if that is unknown.
    pub(super) unsent_writes: Option<u64>,
}

/// What a leaving replica knows of one other Region.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    /// It no longer lists this replica, so it will fetch nothing.
    Gone,
    /// It has all writes of this replica. If it `stays`, it is not being deleted itself.
    Confirmed { stays: bool },
    /// It may lack some.
    Lacking,
}

/// Whether a replica may go, given the standings of all other Regions. Pure.
pub(super) fn is_drained(departure: Departure, standings: &[Standing]) -> bool {
    let is_kept = departure == Departure::Deletion
        && standings.contains(&Standing::Confirmed { stays: true });
    is_kept || !standings.contains(&Standing::Lacking) || faults::has(Fault::NothingDrained)
}

/// Ends the drain. A disassociated replica now reports itself as removed, so that the other Regions drop it. Pure.
pub(super) fn note_drained(global: &mut GlobalRow, now_millis: u64) {
    if global.phase == PhaseRow::Draining(Departure::Disassociation) {
        change_member(global, &global.region.clone(), now_millis).is_removed = true;
    }
    global.advance(Event::Drained);
}

impl GlobalTables {
    /// Takes a leaving replica to its end. The supervisor cancels the task when the table has gone or is detached.
    pub(super) async fn leave(&self, table: &Table) -> Infallible {
        let (began, mut heads) = (Instant::now(), Vec::new());
        loop {
            let step = Box::pin(self.leave_step(table, &mut heads)).await;
            let (reason, unsent_writes) = step.unwrap_or_else(|problem| (problem.text, None));
            let is_late = began.elapsed() >= USUAL_TIME && !reason.is_empty();
            let problem = is_late.then(|| holdup_text(&table.row.name, &reason, unsent_writes));
            self.departures.lock().insert(table.storage_id(), Holdup { problem, unsent_writes });
            sleep(if is_late { STEP_EVERY * 8 } else { STEP_EVERY }).await;
        }
    }

    /// Takes the next step. Returns what the replica still waits for, and how many writes are unconfirmed.
    async fn leave_step(
        &self,
        table: &Table,
        heads: &mut Vec<Cursor>,
    ) -> Result<(String, Option<u64>), Problem> {
        let table = self.newest(table)?;
        let global = table.row.global().ok_or_else(ApiError::not_found)?;
        let done = Ok((String::new(), Some(0)));
        match global.phase {
            PhaseRow::Draining(departure) => self.drain(&table, global, departure, heads).await,
            PhaseRow::Drained(Departure::Deletion) => {
                self.delete_table(&table).await.map_or_else(|error| Err(error.into()), |()| done)
            }
            PhaseRow::Drained(Departure::Disassociation) => {
                let answers = self.ask_for_states(&table, global).await;
                if let Some((region, _)) = answers.iter().find(|(_, answer)| !is_gone(answer)) {
                    return Ok((format!("{region} still lists this replica"), Some(0)));
                }
                self.detach_if(&table, global.phase).await.and(done)
            }
            _ => done,
        }
    }

    /// Ends the drain if enough Regions have the replica's writes. `heads` are the ends of its change logs, once they are known.
    async fn drain(
        &self,
        table: &Table,
        global: &GlobalRow,
        departure: Departure,
        heads: &mut Vec<Cursor>,
    ) -> Result<(String, Option<u64>), Problem> {
        if !table.row.readers_settled {
            return Ok(("a partition has not stopped its writes yet".to_owned(), None));
        }
        let partitions = &table.row.partitions;
        if heads.len() != partitions.len()
            || !partitions
                .iter()
                .all(|row| heads.iter().any(|head| head.partition_id == row.partition_id))
        {
            let ask = if departure == Departure::Deletion {
                GlobalAsk::FinalHeads
            } else {
                GlobalAsk::Heads
            };
            *heads = self.heads(table, ask).await?;
        }
        let (mut standings, mut reasons, mut counts) = (Vec::new(), Vec::new(), Vec::new());
        for (region, answer) in self.ask_for_states(table, global).await {
            if global.member(region).incarnation == 0 || is_gone(&answer) {
                standings.push(Standing::Gone);
                continue;
            }
            let (receipt, confirmed, reason) = match answer {
                Ok(Answer { reply: Reply::State(other), receipt, .. }) => {
                    let reason = match (&receipt, &other.problem) {
                        (_, Some(problem)) => format!("{region} does not receive them: {problem}"),
                        (Some(_), None) => format!("{region} is still fetching them"),
                        (None, None) => format!(
                            "{region} confirms none, because it is not replicating or runs release 0.3"
                        ),
                    };
                    (
                        receipt,
                        Standing::Confirmed { stays: other.departure != Some(Departure::Deletion) },
                        reason,
                    )
                }
                // The last receipt of a silent Region only serves for the count. That Region may have been rolled back since.
                answer => {
                    let problem = answer.map_or_else(
                        |problem| problem,
                        |answer| Problem::of_reply(region, answer.reply),
                    );
                    (global.extras.receipts.get(region).cloned(), Standing::Lacking, problem.text)
                }
            };
            let unsent = match receipt
                .filter(|receipt| receipt.compared == Some(global.link(region).comparison))
            {
                Some(receipt) if has_passed(&receipt, heads) => Some(0),
                Some(receipt) => self.count_unsent(table, receipt.cursors).await?,
                None => None,
            };
            let standing = if unsent == Some(0) { confirmed } else { Standing::Lacking };
            reasons.extend((standing == Standing::Lacking).then_some(reason));
            standings.push(standing);
            counts.extend(unsent);
        }
        if is_drained(departure, &standings) {
            let (phase, now_millis) = (global.phase, self.cluster.now_millis());
            self.edit(table, |global| {
                if global.phase == phase {
                    note_drained(global, now_millis)
                }
            })
            .await?;
            return Ok((String::new(), Some(0)));
        }
        Ok((reasons.join("; "), counts.into_iter().min()))
    }

    /// Counts this Region's writes after `cursors`. `None` if the change logs no longer have them all, or if they are very many.
    async fn count_unsent(
        &self,
        table: &Table,
        mut cursors: Vec<Cursor>,
    ) -> Result<Option<u64>, ApiError> {
        let mut count = 0;
        for _ in 0..COUNTED_PAGES_MAX {
            if cursors.is_empty() {
                break;
            }
            let (Reply::Changes { cursors: next, is_complete }, items) =
                self.changes(table, cursors, None, usize::MAX).await?
            else {
                break;
            };
            (count, cursors) = (count + items.len() as u64, next);
            if is_complete {
                return Ok(Some(count));
            }
        }
        Ok(None)
    }

    /// Detaches an outdated replica once no other Region has the table. Nothing is left then that it could rejoin.
    pub(super) async fn release_orphan(&self, table: &Table) -> Infallible {
        loop {
            if let Ok(table) = self.newest(table)
                && let Some(global) = table.row.global()
            {
                let answers = self.ask_for_states(&table, global).await;
                let has_none = |(_, answer): &(_, Result<Answer, _>)| {
                    matches!(answer, Ok(Answer { reply: Reply::NoTable { .. }, .. }))
                };
                if answers.iter().all(has_none)
                    && self.detach_if(&table, PhaseRow::Outdated).await.is_ok()
                {
                    tracing::info!(
                        table = table.row.name,
                        "no other Region has this table, so its replica is detached"
                    );
                }
            }
            sleep(USUAL_TIME).await;
        }
    }

    /// Asks all other Regions of the table for their states.
    async fn ask_for_states<'a>(
        &self,
        table: &Table,
        global: &'a GlobalRow,
    ) -> Vec<(&'a String, Result<Answer, Problem>)> {
        let request = Request::first(&table.row.name, Some(global), Ask::State);
        let regions = Vec::from_iter(global.replicas().map(|(region, _)| region));
        let calls = Vec::from_iter(regions.iter().map(|region| {
            self.call_through(self.relay_of(table, region), region, &request, STATE_TIMEOUT)
        }));
        regions.into_iter().zip(join_all(calls).await).collect()
    }

    /// Detaches the replica, unless it has left `phase`.
    async fn detach_if(&self, table: &Table, phase: PhaseRow) -> Result<(), Problem> {
        let now_millis = self.cluster.now_millis();
        Ok(self
            .edit(table, |global| {
                if global.phase == phase {
                    detach(global, now_millis)
                }
            })
            .await?)
    }

    /// Sends DeleteTable for this replica. It then drains, or goes if it has drained.
    pub(super) async fn delete_table(&self, table: &Table) -> Result<(), ApiError> {
        let request = stator_tables::own_deletion::body_for(&table.row).into();
        self.cluster.control(ControlOperation::DeleteTable, request, soon()).await.map(drop)
    }
}

/// Whether a Region has answered that it does not replicate with this one. An administrator has ended that, or deleted its table.
fn is_gone(answer: &Result<Answer, Problem>) -> bool {
    matches!(answer, Ok(Answer { reply: Reply::NoTable { .. } | Reply::NotShared, .. }))
}

/// Whether the receipt confirms every record up to `heads`.
fn has_passed(receipt: &ReceiptRow, heads: &[Cursor]) -> bool {
    heads.iter().all(|head| {
        receipt.cursors.iter().any(|cursor| {
            cursor.partition_id == head.partition_id && cursor.position >= head.position
        })
    })
}

fn holdup_text(table: &str, reason: &str, unsent_writes: Option<u64>) -> String {
    let stake = match unsent_writes {
        Some(0) => "No write is".to_owned(),
        Some(count) => {
            format!("Up to {} {}", counted(count, "write"), if count == 1 { "is" } else { "are" })
        }
        None => "An unknown number of writes is".to_owned(),
    };
    format!(
        "this replica leaves when other Regions have its writes, but {reason}. {stake} at stake. Wait for the link, keep the table with \
         `stator replica detach {table}`, or give the writes up with `stator replica force {table}`"
    )
}
