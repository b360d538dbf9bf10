//! When a job retries, and when it fails.

use std::fmt;
use std::time::Duration;

use stator_model::error::ApiError;
use tokio::time::{Instant, sleep};

use crate::backup_files::StoreError;
use crate::backup_files::read::FileError;
use crate::cluster::message::Refusal;

/// A job fails after this long without progress, so it survives a shorter outage of the store.
const PATIENCE: Duration = Duration::from_secs(3_600);
/// Pauses between attempts. Each is twice as long as the one before it.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The pause for steps that take minutes or hours and restart from the beginning.
const LONG_PAUSE: Duration = Duration::from_secs(60);

/// Why a step of a job did not succeed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::cluster) enum Obstacle {
    /// Another attempt may succeed.
    Passing(String),
    /// No attempt ever will.
    Final(String),
}

/// Why a job has failed, for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::cluster) struct Failure(pub(in crate::cluster) String);

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<Refusal> for Obstacle {
    fn from(refusal: Refusal) -> Self {
        Self::Passing(match refusal {
            Refusal::Api { status, body } => {
                let error = ApiError::from_json_body(status, &body);
                error.message.unwrap_or_else(|| error.code.as_str().to_owned())
            }
            _ => "a storage node does not answer".to_owned(),
        })
    }
}

impl From<Failure> for Obstacle {
    fn from(Failure(reason): Failure) -> Self {
        Self::Final(reason)
    }
}

/// Why a task stopped early. The leader retries it after a pause.
///
/// [`Obstacle`] has no conversion to [`Failure`]: a failure is final for the user, so the job must retry first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::cluster) struct Later(pub(in crate::cluster) String);

impl From<Obstacle> for Later {
    fn from(obstacle: Obstacle) -> Self {
        let (Obstacle::Passing(reason) | Obstacle::Final(reason)) = obstacle;
        Self(reason)
    }
}

impl From<Failure> for Later {
    fn from(Failure(reason): Failure) -> Self {
        Self(reason)
    }
}

impl From<StoreError> for Obstacle {
    fn from(problem: StoreError) -> Self {
        if problem.may_pass() {
            Self::Passing(problem.to_string())
        } else {
            Self::Final(problem.to_string())
        }
    }
}

impl From<FileError> for Obstacle {
    fn from(problem: FileError) -> Self {
        match problem {
            FileError::Store(problem) => problem.into(),
            FileError::Scratch(_) => Self::Passing(problem.to_string()),
            _ => Self::Final(problem.to_string()),
        }
    }
}

/// Retries a step of a job until it succeeds.
///
/// # Errors
/// The error is permanent, or the retry budget is spent.
pub(in crate::cluster) async fn persist<T, E, F>(mut step: impl FnMut() -> F) -> Result<T, Failure>
where
    E: Into<Obstacle>,
    F: Future<Output = Result<T, E>>,
{
    let mut patience = Patience::new();
    loop {
        match step().await {
            Ok(done) => return Ok(done),
            Err(problem) => patience.wait(problem).await?,
        }
    }
}

/// As [`persist`], for a step that takes long. The time until it fails for the first time does not count.
pub(in crate::cluster) async fn persist_long<T, F>(
    mut step: impl FnMut() -> F,
) -> Result<T, Failure>
where
    F: Future<Output = Result<T, Obstacle>>,
{
    let mut patience = None::<Patience>;
    loop {
        match step().await {
            Ok(done) => return Ok(done),
            Err(obstacle) => {
                patience.get_or_insert_with(Patience::for_long_steps).wait(obstacle).await?;
            }
        }
    }
}

/// Tracks a job's time without progress, and its backoff.
#[derive(Debug)]
pub(in crate::cluster) struct Patience {
    since: Instant,
    pause: Duration,
    /// Whether the log says that the job waits.
    is_told: bool,
}

impl Patience {
    pub(in crate::cluster) fn new() -> Self {
        Self { since: Instant::now(), pause: PAUSE_MIN, is_told: false }
    }

    pub(in crate::cluster) fn for_long_steps() -> Self {
        Self { pause: LONG_PAUSE, ..Self::new() }
    }

    /// Notes that the job has come further.
    pub(in crate::cluster) fn renew(&mut self) {
        *self = Self::new();
    }

    /// Waits before the next attempt.
    ///
    /// # Errors
    /// There is no point in another attempt.
    pub(in crate::cluster) async fn wait(
        &mut self,
        obstacle: impl Into<Obstacle>,
    ) -> Result<(), Failure> {
        let reason = match obstacle.into() {
            Obstacle::Passing(reason) if self.since.elapsed() < PATIENCE => reason,
            Obstacle::Passing(reason) | Obstacle::Final(reason) => return Err(Failure(reason)),
        };
        if self.pause >= PAUSE_MAX && !self.is_told {
            tracing::warn!(reason, "a backup, restore, export, import or bulk put waits");
            self.is_told = true;
        }
        sleep(self.pause).await;
        self.pause = (self.pause * 2).min(PAUSE_MAX.max(self.pause));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_store_may_be_away_for_less_than_an_hour() {
        let away = || StoreError::Unavailable { store: "s".to_owned(), reason: "away".to_owned() };
        let mut patience = Patience::new();
        let began = Instant::now();
        while patience.wait(away()).await.is_ok() {}
        assert!(began.elapsed() >= PATIENCE && began.elapsed() < PATIENCE + PAUSE_MAX);
        patience.renew();
        assert_eq!(patience.wait(away()).await, Ok(()));
        let missing = StoreError::Missing { path: "a/b".to_owned() };
        assert!(
            patience.wait(missing).await.unwrap_err().to_string().starts_with("a/b is missing")
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_step_waits_for_room_on_the_disk_for_an_hour() {
        let full = || FileError::Scratch(std::io::ErrorKind::StorageFull.into());
        let (began, mut attempts) = (Instant::now(), 0);
        let step = || {
            attempts += 1;
            async move {
                // Longer than the patience.
                sleep(2 * PATIENCE).await;
                if attempts < 2 { Err(full().into()) } else { Ok(attempts) }
            }
        };
        assert_eq!(persist_long(step).await, Ok(2));
        assert_eq!(began.elapsed(), 4 * PATIENCE + LONG_PAUSE);
        let began = Instant::now();
        let failed = persist_long(|| async { Err::<(), _>(full().into()) }).await.unwrap_err();
        assert!(failed.to_string().contains("scratch directory"), "{failed}");
        assert!(began.elapsed() >= PATIENCE && began.elapsed() <= PATIENCE + LONG_PAUSE);
    }

    #[tokio::test(start_paused = true)]
    async fn a_step_is_repeated_while_the_store_is_away() {
        let mut attempts = 0;
        let step = || {
            attempts += 1;
            let away = StoreError::Unavailable { store: "s".to_owned(), reason: "away".to_owned() };
            std::future::ready(if attempts < 5 { Err(away) } else { Ok(attempts) })
        };
        assert_eq!(persist(step).await, Ok(5));
    }
}
