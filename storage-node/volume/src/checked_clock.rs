//! The wall clock of a node, as far as the other nodes confirm it.
//!
//! When the wall clock jumps, the node does not follow it at once. Its time goes on with the monotonic clock, until it has
//! asked the other nodes which of the two is right (`rooms/health/src/clocks.rs`). So in these seconds no group gets timestamps from
//! the future, and nothing is deleted early. A node without others always follows its wall clock.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use stator_kit::clock::{WallClock, unix_millis};
use tokio::time::Instant;

/// How far the clocks of two nodes may be apart. Machines that synchronize their clocks differ by milliseconds, or by a second
/// when some of them smear a leap second. More than this is a mistake that somebody has to correct.
pub const APART_MAX: Duration = Duration::from_secs(5);

/// A wall clock that does not follow a jump of more than [`APART_MAX`] until the node has confirmed the new time.
pub struct CheckedClock {
    wall: Arc<dyn WallClock>,
    /// A moment whose time was known. `None` until then: the node believes its wall clock.
    known: Mutex<Option<Known>>,
}

/// A time, and when it was that time.
#[derive(Clone, Copy, Debug)]
pub struct Known {
    time: SystemTime,
    at: Instant,
}

impl Known {
    /// The time, in milliseconds since 1970.
    #[must_use]
    pub fn millis(self) -> u64 {
        unix_millis(self.time)
    }

    /// How long ago that was, by the monotonic clock.
    #[must_use]
    pub fn elapsed(self) -> Duration {
        self.at.elapsed()
    }
}

impl CheckedClock {
    /// Believes `wall` until the first [`Self::confirm`] or [`Self::correct`].
    #[must_use]
    pub fn new(wall: Arc<dyn WallClock>) -> Self {
        Self { wall, known: Mutex::new(None) }
    }

    /// The time of the wall clock itself, right or wrong, in milliseconds since 1970.
    #[must_use]
    pub fn wall_millis(&self) -> u64 {
        unix_millis(self.wall.now())
    }

    /// What the wall clock shows. Look before the others are asked: the clock may jump while they answer.
    #[must_use]
    pub fn look(&self) -> Known {
        Known { time: self.wall.now(), at: Instant::now() }
    }

    /// Call this when the wall clock was right at `seen`.
    pub fn confirm(&self, seen: Known) {
        *self.known.lock() = Some(seen);
    }

    /// Call this when the wall clock was `ahead_millis` ahead at `seen`. A negative number means that it was behind.
    pub fn correct(&self, seen: Known, ahead_millis: i64) {
        let off = Duration::from_millis(ahead_millis.unsigned_abs());
        let wall = seen.time;
        let time = if ahead_millis < 0 { wall.checked_add(off) } else { wall.checked_sub(off) };
        self.confirm(Known { time: time.unwrap_or(wall), ..seen });
    }

    /// Whether anybody has ever confirmed or corrected the clock.
    #[must_use]
    pub fn is_known(&self) -> bool {
        self.known.lock().is_some()
    }
}

impl WallClock for CheckedClock {
    fn now(&self) -> SystemTime {
        let wall = self.wall.now();
        let Some(Known { time, at }) = *self.known.lock() else {
            return wall;
        };
        let expected = time + at.elapsed();
        let apart = wall.duration_since(expected).unwrap_or_else(|behind| behind.duration());
        if apart <= APART_MAX { wall } else { expected }
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use stator_kit::clock::ManualWallClock;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    fn at(seconds: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(seconds)
    }

    #[tokio::test(start_paused = true)]
    async fn a_jump_is_followed_when_it_is_confirmed_and_not_before() {
        let wall = ManualWallClock::new(at(10_000));
        let clock = CheckedClock::new(Arc::new(wall.clone()));
        clock.confirm(clock.look());
        wall.advance(HOUR);
        assert_eq!(clock.now(), at(10_000));
        tokio::time::advance(Duration::from_secs(7)).await;
        assert_eq!(clock.now(), at(10_007), "time goes on");
        assert_eq!(clock.wall_millis(), 13_600_000);
        clock.confirm(clock.look());
        assert_eq!(clock.now(), at(13_600));
        wall.set(at(13_597));
        assert_eq!(clock.now(), at(13_597), "a small step is followed");
        wall.set(at(10_000));
        assert_eq!(clock.now(), at(13_600), "a large one back is not");
        wall.set(at(13_600));
        let seen = clock.look();
        wall.advance(HOUR);
        clock.confirm(seen);
        assert_eq!(clock.now(), at(13_600), "it has jumped while the others answered");
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_is_known_to_be_wrong_shows_the_right_time() {
        let wall = ManualWallClock::new(at(13_600));
        let clock = CheckedClock::new(Arc::new(wall.clone()));
        assert_eq!(clock.now(), at(13_600), "nobody has said anything yet");
        clock.correct(clock.look(), 3_600_000);
        assert_eq!(clock.now(), at(10_000));
        wall.set(at(10_002));
        assert_eq!(clock.now(), at(10_002), "mended");
        clock.correct(clock.look(), -1_000_000);
        assert_eq!(clock.now(), at(11_002));
    }
}
