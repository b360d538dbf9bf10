//! Processes that call this node under a member's name, but do not answer at that member's address.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use stator_admin_api::Stranger;
use tokio::time::Instant;

/// A member that restarts may be unreachable for a moment, so a stranger is reported only when it has called for this long.
const REPORTED_AFTER: Duration = Duration::from_secs(4);
/// A stranger that has not called for this long is gone.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(15);
const STRANGERS_MAX: usize = 16;

/// The strangers that have called lately, with the times of their first and last call.
#[derive(Debug, Default)]
pub struct Strangers(Mutex<BTreeMap<Stranger, (Instant, Instant)>>);

impl Strangers {
    /// Notes a call.
    pub fn note(&self, stranger: Stranger) {
        let (mut known, now) = (self.0.lock(), Instant::now());
        known.retain(|_, (_, last)| now - *last < FORGOTTEN_AFTER);
        if known.len() < STRANGERS_MAX || known.contains_key(&stranger) {
            known.entry(stranger).or_insert((now, now)).1 = now;
        }
    }

    /// Forgets a process that has turned out to be the member.
    pub fn forget(&self, stranger: &Stranger) {
        self.0.lock().remove(stranger);
    }

    /// Returns the strangers that keep calling.
    pub fn reported(&self) -> Vec<Stranger> {
        let is_lasting = |(first, last): &(Instant, Instant)| {
            *last - *first >= REPORTED_AFTER && last.elapsed() < FORGOTTEN_AFTER
        };
        let known = self.0.lock();
        known.iter().filter(|(_, times)| is_lasting(times)).map(|(one, _)| one.clone()).collect()
    }

    /// Returns the address of the latest stranger that has an empty volume and calls as `name`.
    pub fn applicant_for(&self, name: &str) -> Option<String> {
        let known = self.0.lock();
        let asking = known.iter().filter(|(one, _)| one.name == name && one.has_empty_volume);
        asking.max_by_key(|(_, (_, last))| *last).and_then(|(one, _)| one.address.clone())
    }
}
