//! Fires the scheduled actions that are due, and chooses the capacity of one table or index.

use crate::command::check_bounds;
use crate::meter::SAMPLES;
use crate::{Capacity, Kind, Meter, Resource, Target, Targets};

/// Consecutive samples above the target value that scale out.
const HIGH_SAMPLES: usize = 2;
/// Percentage points below the target value at which a sample counts as low.
const BAND: f64 = 20.0;

/// A capacity that a target asks for.
struct DesiredCapacity {
    units: u64,
    cause: String,
    is_by_policy: bool,
}

/// Returns the targets of `resource` that have changed. The caller must store them atomically with the accepted capacity.
///
/// `capacity` is `None` while it cannot be changed. `meter` is given right after a measurement. `update` plans an UpdateTable, or
/// gives the reason against it. At most one of its calls succeeds.
pub fn step(
    resource: &Resource,
    targets: &Targets,
    capacity: Option<Capacity>,
    meter: Option<&Meter>,
    units_max: u64,
    now_millis: u64,
    update: &mut dyn FnMut(Capacity) -> Result<(), String>,
) -> Vec<Target> {
    let held = Kind::ALL.iter().filter_map(|kind| targets.get(&resource.dimension(*kind).id()));
    let mut own: Vec<Target> = held.map(|target| Target::clone(target)).collect();
    own.iter_mut().for_each(|target| target.fire_actions(units_max, now_millis));
    if let Some(capacity) = capacity {
        scale(&mut own, capacity, meter, units_max, now_millis, update);
    }
    own.retain(|target| targets.get(&target.id()).is_none_or(|held| **held != *target));
    own
}

/// Reads and writes change together, because DynamoDB counts that as one decrease.
fn scale(
    targets: &mut [Target],
    capacity: Capacity,
    meter: Option<&Meter>,
    units_max: u64,
    now: u64,
    update: &mut dyn FnMut(Capacity) -> Result<(), String>,
) {
    let (mut changes, mut wanted) = (Vec::new(), capacity);
    for target in targets {
        let (kind, units) = (target.dimension.kind, capacity.of(target.dimension.kind));
        target.progress.has_fitted |= (target.min..=target.max).contains(&units);
        if let Some(desired) =
            target.fit(units).or_else(|| target.track(units, units_max, meter?, now))
        {
            wanted = wanted.with(kind, desired.units);
            changes.push((target, desired));
        }
    }
    if changes.is_empty() {
        return;
    }
    let all = update(wanted);
    // A used-up quota of decreases must not hold an increase back.
    let raised =
        Capacity { read: wanted.read.max(capacity.read), write: wanted.write.max(capacity.write) };
    let is_mixed = raised != wanted && raised != capacity;
    let increases = if all.is_err() && is_mixed { update(raised) } else { all.clone() };
    for (target, desired) in changes {
        let is_increase = desired.units > capacity.of(target.dimension.kind);
        let outcome = if is_increase { &increases } else { &all };
        target.note(desired, is_increase, outcome.clone(), now);
    }
}

impl Target {
    /// Whether [`step`] has something to do even without a new measurement. A refused change waits for the next one.
    pub fn has_work(&self, capacity: Option<Capacity>, now_millis: u64) -> bool {
        let must_fit = !self.progress.has_fitted && self.progress.refusal.is_none();
        let mut due = self.actions.values().filter_map(|action| action.due_millis);
        (must_fit && capacity.is_some()) || due.any(|due| due <= now_millis)
    }

    /// After an outage each overdue action fires once, in the order of their latest runs. So the last one decides.
    fn fire_actions(&mut self, units_max: u64, now: u64) {
        let mut due = Vec::new();
        for (name, action) in &mut self.actions {
            let Some(since) = action.due_millis.filter(|due| *due <= now) else { continue };
            let advanced = action.timing.advance(since, now);
            action.due_millis = advanced.as_ref().ok().and_then(|(_, next)| *next);
            let latest = advanced.as_ref().map_or(since, |(latest, _)| *latest);
            due.push((latest, name.clone(), action.min, action.max, advanced.map(drop)));
        }
        due.retain(|_| !self.suspended.scheduled);
        due.sort_by_key(|(latest, ..)| *latest);
        for (_, name, min, max, readable) in due {
            let named = [("min", min), ("max", max)].into_iter();
            let named: Vec<String> = named
                .filter_map(|(bound, units)| Some(format!("{bound} capacity to {}", units?)))
                .collect();
            let (what, min, max) =
                (named.join(" and "), min.unwrap_or(self.min), max.unwrap_or(self.max));
            let outcome =
                match readable.and_then(|()| check_bounds(Some(min), Some(max), units_max)) {
                    Ok(()) => {
                        self.set_bounds(min, max);
                        Ok(format!("Successfully set {what}"))
                    }
                    Err(error) => Err(format!("Failed to set {what}. Reason: {}", error.message)),
                };
            let cause = format!("scheduled action name {name} was triggered");
            self.record(now, format!("Setting {what}"), cause, outcome);
        }
    }

    /// New bounds apply at once, whatever is suspended.
    fn fit(&self, units: u64) -> Option<DesiredCapacity> {
        let (bound, units) = match units {
            _ if self.progress.has_fitted => return None,
            units if units < self.min => ("minimum", self.min),
            _ => ("maximum", self.max),
        };
        let cause = format!("{bound} capacity was set to {units}");
        Some(DesiredCapacity { units, cause, is_by_policy: false })
    }

    fn track(
        &self,
        units: u64,
        units_max: u64,
        meter: &Meter,
        now: u64,
    ) -> Option<DesiredCapacity> {
        let policy = self.policy.as_ref()?;
        let (tracking, id) = (policy.tracking, self.id());
        let share = |percent: f64| units as f64 * percent / 100.0;
        let has_cooled = |since: Option<u64>, seconds: Option<i32>| {
            let millis = u64::from(seconds.unwrap_or(0).unsigned_abs()) * 1_000;
            since.is_none_or(|since| now.saturating_sub(since) >= millis)
        };
        let desired = |rate: f64| DesiredCapacity {
            units: units_for(rate, tracking.target_value).clamp(self.min, self.max).min(units_max),
            cause: format!(
                "consumption of {rate:.1} units a second triggered policy {}",
                policy.name
            ),
            is_by_policy: true,
        };
        let recent = meter.last(id, HIGH_SAMPLES)?;
        if recent.iter().all(|sample| sample.rate > share(tracking.target_value)) {
            let may = !self.suspended.scale_out
                && has_cooled(self.progress.scaled_out_millis, tracking.scale_out_cooldown);
            return Some(desired(recent.first()?.rate))
                .filter(|desired| may && desired.units > units);
        }
        let may = !self.suspended.scale_in
            && tracking.disable_scale_in != Some(true)
            && has_cooled(self.progress.scaled_in_millis, tracking.scale_in_cooldown);
        let (samples, low) = (meter.last(id, SAMPLES)?, (tracking.target_value - BAND).max(0.0));
        let is_low = samples
            .iter()
            .all(|sample| sample.is_complete && sample.units == units && sample.rate <= share(low));
        // The busiest sample decides, because decreases are scarce and an increase takes minutes.
        let peak = samples.iter().map(|sample| sample.rate).fold(0.0, f64::max);
        Some(desired(peak)).filter(|desired| may && is_low && desired.units < units)
    }

    fn note(
        &mut self,
        desired: DesiredCapacity,
        is_increase: bool,
        outcome: Result<(), String>,
        now: u64,
    ) {
        let kind = if self.dimension.kind == Kind::Read { "read" } else { "write" };
        let what = format!("{kind} capacity units to {}", desired.units);
        let progress = &mut self.progress;
        let outcome = match outcome {
            Ok(()) => {
                (progress.has_fitted, progress.refusal) = (true, None);
                match (desired.is_by_policy, is_increase) {
                    (true, true) => {
                        (progress.scaled_out_millis, progress.scaled_in_millis) = (Some(now), None);
                    }
                    (true, false) => progress.scaled_in_millis = Some(now),
                    (false, _) => {}
                }
                Ok(format!("Successfully set {what}. Change successfully fulfilled by dynamodb."))
            }
            Err(reason) if progress.refusal.as_ref() == Some(&reason) => return,
            Err(reason) => {
                Err(format!("Failed to set {what}. Reason: {}", progress.refusal.insert(reason)))
            }
        };
        self.record(now, format!("Setting {what}."), desired.cause, outcome);
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the number is whole, and the cast saturates")]
fn units_for(rate: f64, percent: f64) -> u64 {
    (rate * 100.0 / percent).ceil() as u64
}
