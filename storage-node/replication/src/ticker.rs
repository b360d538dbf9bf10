//! Common deadlines for the periodic tasks of a node. Waking an idle process costs more than most of these tasks do.

use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// Tasks whose periods are multiples of each other wake together.
#[derive(Clone, Copy, Debug)]
pub struct Ticker {
    origin: Instant,
}

impl Ticker {
    pub(crate) fn new() -> Self {
        Self { origin: Instant::now() }
    }

    /// Waits for the next multiple of `period`, which is at most one period away.
    pub fn tick(self, period: Duration) -> Sleep {
        let now = Instant::now();
        let into_period = (now - self.origin).as_nanos().checked_rem(period.as_nanos());
        let into_period = into_period.and_then(|nanos| u64::try_from(nanos).ok()).unwrap_or(0);
        sleep_until(now + period.saturating_sub(Duration::from_nanos(into_period)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn ticks_fall_on_multiples_of_their_period() {
        let (ticker, mut ticks) = (Ticker::new(), Vec::new());
        tokio::time::sleep(Duration::from_millis(70)).await;
        for period in [250, 250, 1_000, 500, 0] {
            ticker.tick(Duration::from_millis(period)).await;
            ticks.push(ticker.origin.elapsed().as_millis());
        }
        assert_eq!(ticks, [250, 500, 1_000, 1_500, 1_500]);
    }
}
