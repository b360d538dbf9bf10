//! What a link does beside fetching items: it saves its progress, follows the source's settings, and advances a deletion.

use std::convert::Infallible;
use std::time::Duration;

use stator_admin_api::LinkCause;
use stator_catalog::life::{Event, Life};
use stator_catalog::rows::global::{DutyRow, GlobalRow, PhaseRow, ProgressRow};

use super::adopt::{adopt, outgoing_problem, remove_member};
use super::link::{Interrupt, Link};
use super::plan::GlobalCommand;
use super::protocol::{Problem, ReplicaState};
use super::settings;
use super::upkeep::millis;

/// How often a session saves its progress and looks at the source's settings.
const TEND_EVERY: Duration = Duration::from_millis(500);
/// The steps that one pass takes towards the source's settings. The billing mode and TTL come first.
const SETTING_STEPS_MAX: usize = 4;

impl Link {
    /// Repeats the periodic work of a session with the state `other`.
    pub(super) async fn maintain(&self, other: &ReplicaState) -> Result<Infallible, Interrupt> {
        loop {
            self.save(other).await?;
            let has_all = self.caught_up_millis.lock().is_some()
                && self.progress.lock().uncompared.is_empty();
            // A comparison that was asked for during another begins after it, so that the first copy always ends.
            if has_all && self.progress.lock().comparison != other.comparison {
                return Err(Interrupt::State(Box::new(other.clone())));
            }
            if has_all {
                self.advance_deletion(other).await?;
            }
            let own = self.follow_settings(other).await?.or(self.obey_deletion(other).await?);
            let outgoing = outgoing_problem(other).map(|text| (text, Some(LinkCause::NotReceived)));
            self.note(|health| health.warning = outgoing.or_else(|| own.map(|text| (text, None))));
            let _due = tokio::time::timeout(TEND_EVERY, self.advanced.notified()).await;
        }
    }

    /// Takes the next steps towards the source's settings. Returns why one cannot be applied.
    pub(super) async fn follow_settings(
        &self,
        other: &ReplicaState,
    ) -> Result<Option<String>, Problem> {
        for _ in 0..SETTING_STEPS_MAX {
            let (table, global) = self.current()?;
            if matches!(global.life(), Life::Leaving(_)) || !settings::is_behind(&table.row, other)
            {
                break;
            }
            let command = GlobalCommand::FollowSettings {
                table: table.row.name.clone(),
                state: Box::new(other.clone()),
            };
            if let Err(error) = self.room.submit(&command).await {
                return Ok(Some(format!(
                    "a setting of {} cannot be applied here: {error}",
                    self.region
                )));
            }
        }
        Ok(None)
    }

    /// Advances this Region's request to delete the other replica, whose writes so far have arrived.
    async fn advance_deletion(&self, other: &ReplicaState) -> Result<(), Problem> {
        let (global, since_millis) = (self.current()?.1, self.room.cluster.now_millis());
        let refuses = other.is_protected || other.created_by.as_ref() != Some(&global.region);
        match global.link(&self.region).duty {
            // The other Region keeps its table.
            Some(DutyRow::Drain { .. } | DutyRow::Delete { .. })
                if refuses && other.departure.is_none() =>
            {
                self.edit(|global| remove_member(global, &self.region, since_millis)).await
            }
            Some(drain @ DutyRow::Drain { .. }) => {
                self.next_duty(drain, DutyRow::Delete { since_millis }).await
            }
            _ => Ok(()),
        }
    }

    /// Deletes this replica if the Region that created it asks for that. Returns why it cannot.
    async fn obey_deletion(&self, other: &ReplicaState) -> Result<Option<String>, Problem> {
        let (table, global) = self.current()?;
        let is_asked = other.wants_deletion
            && global.created_by.as_ref() == Some(&self.region)
            && other.member(&global.region).incarnation == global.incarnation();
        if !is_asked || matches!(global.life(), Life::Leaving(_)) {
            return Ok(None);
        }
        let refusal = self.room.delete_table(&table).await.err();
        Ok(refusal.map(|error| {
            format!("{} asks to delete this replica, which fails: {error}", self.region)
        }))
    }

    /// Writes the link's progress into the catalog if that is due, and ends a copy or a rejoin that is complete.
    async fn save(&self, other: &ReplicaState) -> Result<(), Problem> {
        let (timing, now_millis) = (self.room.timing, self.room.cluster.now_millis());
        // In coarse steps, because each is a change of the catalog and ends the other Region's session.
        let progress = self.synced_progress(millis(timing.tombstone_retention) / 8);
        let (table, global) = self.current()?;
        if progress.synced_millis > 0
            && global.link(&self.region).is_copying()
            && global.created_by.as_ref() == Some(&self.region)
        {
            self.room.inherit_auto_scaling(&table, &self.region).await?;
        }
        // A leaving Region waits for its receipt.
        let mut is_due = other.departure.is_some();
        self.note(|health| is_due |= health.is_checkpoint_due(timing.checkpoint_every));
        let receipt =
            self.receipt.lock().take_if(|_| is_due && other.phase == PhaseRow::Replicating);
        self.edit(|global| {
            if is_due || global.link(&self.region).progress.synced_millis != progress.synced_millis
            {
                note_progress(global, &self.region, &progress);
            }
            global
                .extras
                .receipts
                .extend(receipt.clone().map(|receipt| (self.region.clone(), receipt)));
            note_synced(global, other, now_millis);
        })
        .await?;
        self.progress.lock().synced_millis = progress.synced_millis;
        Ok(())
    }

    /// Saves exactly how far the link had come when it failed. So a later leader knows the lag, and which writes are unconfirmed.
    pub(super) async fn save_after_failure(&self) {
        let (progress, receipt) = (self.synced_progress(0), self.receipt.lock().take());
        let saved = self.edit(|global| {
            let link = global.link(&self.region);
            if link.progress.incarnation == progress.incarnation
                && link.progress.synced_millis > 0
                && !link.is_returning
            {
                note_progress(global, &self.region, &progress);
                global
                    .extras
                    .receipts
                    .extend(receipt.clone().map(|receipt| (self.region.clone(), receipt)));
            }
        });
        if saved.await.is_ok() {
            let mut held = self.progress.lock();
            if held.synced_millis > 0 {
                held.synced_millis = progress.synced_millis;
            }
        }
    }

    /// Returns the link's progress. Its time advances to when the link has last caught up, if that is at least `step_millis` later.
    fn synced_progress(&self, step_millis: u64) -> ProgressRow {
        let progress = self.progress.lock().clone();
        let caught_up = self.caught_up_millis.lock().filter(|_| progress.uncompared.is_empty());
        let caught_up = caught_up.filter(|millis| *millis >= progress.synced_millis + step_millis);
        ProgressRow { synced_millis: caught_up.unwrap_or(progress.synced_millis), ..progress }
    }
}

fn note_progress(global: &mut GlobalRow, region: &str, progress: &ProgressRow) {
    global.link_mut(region).progress.clone_from(progress);
}

/// Ends a copy or a rejoin that the saved progress of the link to `other` completes, and adopts that replica's state. Pure.
pub(super) fn note_synced(global: &mut GlobalRow, other: &ReplicaState, now_millis: u64) {
    if global.link(&other.region).progress.synced_millis > 0 {
        global.advance(Event::Compared(&other.region));
    }
    adopt(global, other, now_millis);
}
