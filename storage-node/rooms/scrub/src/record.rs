//! The record of a volume's scrub, and when the next step is due. Pure. All times are milliseconds since 1970.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stator_admin_api::{Damage, DamageKind, ScrubPass};
use stator_engine::EngineFile;
use stator_replication::PieceStart;

/// A pass is planned as if the files had at least this size. So one over little data does not last for days.
const PLANNED_BYTES_MIN: u64 = 64 << 20;
/// After a hurried pass, a node waits this multiple of its duration before it repeats the pass on
/// its own. It waits at least `REST_MILLIS_MIN`.
const REST_PER_PASS: u64 = 4;
const REST_MILLIS_MIN: u64 = 2_000;

/// The contents of the file `scrub`, in JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Record {
    /// When the volume got this record, or new data; 0 before the node has started.
    since_millis: u64,
    pub(crate) running: Option<Running>,
    pub(super) last: Option<ScrubPass>,
    pub(crate) damage: Option<Damage>,
    /// The id under which the volume has found `damage`.
    pub(super) damaged_node: u64,
    /// Whether the only known damage is that the volume did not open.
    pub(super) prevents_start: bool,
    pub(super) repaired: Option<Damage>,
    pub(super) findings: Findings,
}

/// How many damaged files, diverged replicas and disputes the scrub has found on this volume.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Findings {
    pub(super) file: u64,
    pub(super) replica: u64,
    pub(super) dispute: u64,
}

/// A pass that has not ended. It verifies files first, and then compares groups.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Running {
    pub(crate) pass: ScrubPass,
    /// An estimate of the final [`ScrubPass::checked_bytes`].
    planned_bytes: u64,
    /// The id range of the files left to verify, by keyspace. Newer files wait for the next pass,
    /// because a compaction verifies the data that it writes into them.
    files: BTreeMap<u8, (u64, u64)>,
    /// Groups before this one are done.
    pub(crate) group: u32,
    pub(crate) start: PieceStart,
}

impl Running {
    fn new(now: u64, is_hurried: bool, files: &[EngineFile]) -> Self {
        let size_bytes: u64 = files.iter().map(|file| file.size_bytes).sum();
        Self {
            pass: ScrubPass { started_at_millis: now, is_hurried, ..ScrubPass::default() },
            planned_bytes: size_bytes.max(PLANNED_BYTES_MIN).saturating_mul(2),
            files: files.iter().map(|file| (file.keyspace.code(), (0, file.id))).collect(),
            ..Self::default()
        }
    }

    /// Takes the next one of the engine's `files` that this pass has to verify.
    pub(crate) fn take_file(&mut self, files: &[EngineFile]) -> Option<EngineFile> {
        files.iter().copied().find(|file| match self.files.get_mut(&file.keyspace.code()) {
            Some((first, last)) if (*first..=*last).contains(&file.id) => {
                *first = file.id + 1;
                true
            }
            _ => false,
        })
    }

    /// When the next step is due. The plan takes half of the period. Rows are larger than the files that hold them, so a pass may
    /// take longer, but it makes no long pauses after four fifths.
    fn due(&self, period: u64) -> u64 {
        let share = u128::from(period / 2) * u128::from(self.pass.checked_bytes)
            / u128::from(self.planned_bytes.max(1));
        let after = u64::try_from(share).unwrap_or(u64::MAX).min(period / 5 * 4);
        if self.pass.is_hurried { 0 } else { self.pass.started_at_millis.saturating_add(after) }
    }
}

impl Record {
    /// Begins a pass if it is time for that, and returns the pass if its next step is due.
    pub(crate) fn due(
        &mut self,
        now: u64,
        period: Duration,
        files: impl FnOnce() -> Vec<EngineFile>,
    ) -> Option<Running> {
        self.follow_clock(now);
        let period = u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
        // A node that was just started or upgraded has other things to do.
        let first = self.since_millis.saturating_add(period / 7);
        let last = self.last.as_ref();
        let next = last.map_or(first, |last| last.started_at_millis.saturating_add(period));
        if self.running.is_none() && period > 0 && now >= next {
            self.running = Some(Running::new(now, false, &files()));
        }
        let is_on = |running: &&Running| running.pass.is_hurried || period > 0;
        self.running.as_ref().filter(is_on).filter(|running| now >= running.due(period)).cloned()
    }

    /// Resets times recorded by a clock that was far ahead. They would otherwise stall the scrub
    /// until the clock reaches them.
    fn follow_clock(&mut self, now: u64) {
        if self.since_millis == 0 {
            self.since_millis = now;
        }
        let passes = self.running.iter_mut().map(|running| &mut running.pass).chain(&mut self.last);
        let times = passes
            .flat_map(|pass| pass.ended_at_millis.iter_mut().chain([&mut pass.started_at_millis]))
            .chain(self.damage.iter_mut().map(|damage| &mut damage.found_at_millis))
            .chain([&mut self.since_millis]);
        for time in times.filter(|time| **time > now.saturating_add(60_000)) {
            *time = now;
        }
    }

    /// Begins a pass without long pauses, in place of one that runs.
    pub(crate) fn hurry(&mut self, now: u64, files: &[EngineFile]) {
        self.running = Some(Running::new(now, true, files));
    }

    /// Whether the node must start a new pass to get a clean one that began at `since` or later.
    pub(crate) fn needs_pass_since(&self, since: u64, now: u64) -> bool {
        let is_fresh = |pass: &ScrubPass| pass.started_at_millis >= since;
        let running = self.running.as_ref().map(|running| &running.pass);
        if now < since || running.is_some_and(|pass| pass.is_hurried && is_fresh(pass)) {
            return false;
        }
        let last = self.last.as_ref().filter(|last| is_fresh(last));
        last.is_none_or(|last| !last.is_clean() && self.is_rested(now))
    }

    /// Whether no hurried pass is running or has ended recently.
    pub(crate) fn is_rested(&self, now: u64) -> bool {
        let rests = |last: &ScrubPass| {
            let ended = last.ended_at_millis.unwrap_or_default();
            let rest = ended.saturating_sub(last.started_at_millis).saturating_mul(REST_PER_PASS);
            last.is_hurried && now < ended.saturating_add(rest.max(REST_MILLIS_MIN))
        };
        !self.running.as_ref().is_some_and(|running| running.pass.is_hurried)
            && !self.last.as_ref().is_some_and(rests)
    }

    /// Stores a step's progress, unless another pass has begun meanwhile. Returns whether it was
    /// stored.
    pub(crate) fn advance(&mut self, before: &Running, after: Running) -> bool {
        let is_same = self.running.as_ref() == Some(before);
        if is_same {
            self.running = Some(after);
        }
        is_same
    }

    /// Ends the pass. Damage that it has not found again is gone: its table was deleted, or somebody has restored the file.
    pub(crate) fn end(&mut self, now: u64) -> Option<&ScrubPass> {
        let pass = ScrubPass { ended_at_millis: Some(now), ..self.running.take()?.pass };
        self.findings.dispute += pass.disputed_groups.len() as u64;
        self.damage.take_if(|damage| {
            let is_checked = pass.is_clean() || damage.group_id.is_none() && !pass.found_damage;
            is_checked && pass.started_at_millis > damage.found_at_millis
        });
        Some(self.last.insert(pass))
    }

    /// Records damage that the node `node_id` has found.
    /// Returns whether the damage is new. A later finding never replaces a diverged replica, whose
    /// reads must stay blocked.
    pub(super) fn note_damage(&mut self, node_id: u64, damage: Damage) -> bool {
        let stays = |known: &Damage| {
            known.kind == DamageKind::Replica || known.description == damage.description
        };
        if self.damage.as_ref().is_some_and(stays) {
            return false;
        }
        match damage.kind {
            DamageKind::Replica => self.findings.replica += 1,
            DamageKind::File | DamageKind::Other => self.findings.file += 1,
        }
        (self.damage, self.damaged_node) = (Some(damage), node_id);
        true
    }

    /// Records the repair and forgets earlier passes, which say nothing about the new data.
    pub(super) fn note_repair(&mut self, now: u64) {
        let repaired = self.damage.take().map(|damage| Damage {
            repair_waits_for: None,
            repaired_at_millis: Some(now),
            ..damage
        });
        *self = Self { since_millis: now, repaired, findings: self.findings, ..Self::default() };
    }

    /// Returns the time since the last pass ended, or since the record began if none has.
    pub(super) fn age(&self, now: u64) -> Duration {
        let ended = self.last.as_ref().and_then(|last| last.ended_at_millis);
        Duration::from_millis(now.saturating_sub(ended.unwrap_or(self.since_millis)))
    }
}

#[cfg(test)]
mod tests;
