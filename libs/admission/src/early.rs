//! Picks the requests of a flood that are refused before the service verifies and parses them. Pure.
//!
//! That work is over half of a refusal's cost. The service knows a request's *origin* without it: the claimed sender, the operation and
//! the table. Each held request has the next few of its origin refused early. The others are examined, so early refusals end with the
//! overload. Only verified requests are held, so nobody can get another sender refused.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// The early refusals that follow one held request.
const FOR_EACH_HELD: u32 = 8;
/// They lapse after this time, because the queue has moved on.
const VALID_FOR: Duration = Duration::from_millis(50);

/// The pending early refusals of each origin. Each new origin removes those that have lapsed.
#[derive(Debug, Default)]
pub(crate) struct EarlyRefusals(BTreeMap<u64, Pending>);

#[derive(Debug)]
struct Pending {
    left: u32,
    until: Instant,
    delay: Duration,
}

impl EarlyRefusals {
    /// Notes that a request of `origin` is held for `delay`.
    pub(crate) fn note_held(&mut self, origin: u64, delay: Duration, now: Instant) {
        let pending = Pending { left: FOR_EACH_HELD, until: now + VALID_FOR, delay };
        if self.0.insert(origin, pending).is_none() {
            self.0.retain(|_, pending| now < pending.until);
        }
    }

    /// Returns the delay of the refusal, if the next request of `origin` is refused.
    pub(crate) fn take(&mut self, origin: u64, now: Instant) -> Option<Duration> {
        let pending = self.0.get_mut(&origin).filter(|pending| now < pending.until)?;
        pending.left = pending.left.checked_sub(1)?;
        Some(pending.delay)
    }
}
