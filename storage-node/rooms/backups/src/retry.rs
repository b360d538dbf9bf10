//! When a job retries, and when it fails.

use std::fmt;
use std::time::Duration;

use stator_backup_files::StoreError;
use stator_backup_files::read::FileError;
use stator_catalog::message::Refusal;
use stator_keys::KeyError;
use stator_model::error::ApiError;
use tokio::time::{Instant, sleep};

/// A job fails after this long without progress, so it survives a shorter outage of the store.
const STALL_MAX: Duration = Duration::from_secs(3_600);
/// The bounds of the exponential backoff between attempts.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The pause for steps that take minutes or hours and restart from the beginning.
const LONG_PAUSE: Duration = Duration::from_secs(60);

/// Why a step of a job did not succeed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JobError {
    /// Another attempt may succeed.
    Transient(String),
    /// No retry can succeed.
    Permanent(String),
    /// A key is missing or revoked. The job fails, but its files do not count as damaged.
    Key(String),
}

/// The human-readable reason why a job has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure(pub String);

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<Refusal> for JobError {
    fn from(refusal: Refusal) -> Self {
        Self::Transient(match refusal {
            Refusal::Api { status, body } => {
                let error = ApiError::from_json_body(status, &body);
                error.message.unwrap_or_else(|| error.code.as_str().to_owned())
            }
            _ => "a storage node does not answer".to_owned(),
        })
    }
}

impl From<Failure> for JobError {
    fn from(Failure(reason): Failure) -> Self {
        Self::Permanent(reason)
    }
}

/// Why a task stopped early. The leader retries it after a pause.
///
/// [`JobError`] has no conversion to [`Failure`]: a failure is final for the user, so the job must retry first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetryLater(pub String);

impl From<JobError> for RetryLater {
    fn from(obstacle: JobError) -> Self {
        let (JobError::Transient(reason) | JobError::Permanent(reason) | JobError::Key(reason)) =
            obstacle;
        Self(reason)
    }
}

impl From<Failure> for RetryLater {
    fn from(Failure(reason): Failure) -> Self {
        Self(reason)
    }
}

impl From<StoreError> for JobError {
    fn from(problem: StoreError) -> Self {
        if problem.may_pass() {
            Self::Transient(problem.to_string())
        } else {
            Self::Permanent(problem.to_string())
        }
    }
}

impl From<FileError> for JobError {
    fn from(problem: FileError) -> Self {
        match problem {
            FileError::Store(problem) => problem.into(),
            FileError::Scratch(_) | FileError::Key { problem: KeyError::Unreachable(_), .. } => {
                Self::Transient(problem.to_string())
            }
            FileError::Key { .. } => Self::Key(problem.to_string()),
            _ => Self::Permanent(problem.to_string()),
        }
    }
}

/// Retries a step of a job until it succeeds.
///
/// # Errors
/// The error is permanent, or the retry budget is spent.
pub async fn retry<T, E, F>(mut step: impl FnMut() -> F) -> Result<T, Failure>
where
    E: Into<JobError>,
    F: Future<Output = Result<T, E>>,
{
    let mut retry_budget = RetryBudget::new();
    loop {
        match step().await {
            Ok(done) => return Ok(done),
            Err(problem) => retry_budget.wait(problem).await?,
        }
    }
}

/// Like [`retry`], for a long-running step. The retry budget starts at the first failure.
pub(crate) async fn retry_long<T, F>(mut step: impl FnMut() -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, JobError>>,
{
    let mut retry_budget = None::<RetryBudget>;
    loop {
        match step().await {
            Ok(done) => return Ok(done),
            Err(obstacle) => {
                retry_budget.get_or_insert_with(RetryBudget::for_long_steps).wait(obstacle).await?;
            }
        }
    }
}

/// Tracks a job's time without progress, and its backoff.
#[derive(Debug)]
pub struct RetryBudget {
    since: Instant,
    pause: Duration,
    /// Whether the stall has been logged.
    is_logged: bool,
}

impl Default for RetryBudget {
    fn default() -> Self {
        Self::new()
    }
}

impl RetryBudget {
    /// Starts a full budget, with the shortest backoff.
    pub fn new() -> Self {
        Self { since: Instant::now(), pause: PAUSE_MIN, is_logged: false }
    }

    /// Starts a full budget with a long pause, for steps that take minutes and restart from the beginning.
    pub fn for_long_steps() -> Self {
        Self { pause: LONG_PAUSE, ..Self::new() }
    }

    /// Resets the budget and the backoff after the job has made progress.
    pub fn renew(&mut self) {
        *self = Self::new();
    }

    /// Waits before the next attempt.
    ///
    /// # Errors
    /// The error is permanent, or the retry budget is spent.
    pub async fn wait(&mut self, obstacle: impl Into<JobError>) -> Result<(), Failure> {
        let reason = match obstacle.into() {
            JobError::Transient(reason) if self.since.elapsed() < STALL_MAX => reason,
            JobError::Transient(reason) | JobError::Permanent(reason) | JobError::Key(reason) => {
                return Err(Failure(reason));
            }
        };
        if self.pause >= PAUSE_MAX && !self.is_logged {
            tracing::warn!(
                reason,
                "a backup, restore, export, import or bulk put is stalled; will retry"
            );
            self.is_logged = true;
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
        let mut retry_budget = RetryBudget::new();
        let began = Instant::now();
        while retry_budget.wait(away()).await.is_ok() {}
        assert!(began.elapsed() >= STALL_MAX && began.elapsed() < STALL_MAX + PAUSE_MAX);
        retry_budget.renew();
        assert_eq!(retry_budget.wait(away()).await, Ok(()));
        let missing = StoreError::Missing { path: "a/b".to_owned() };
        assert!(
            retry_budget.wait(missing).await.unwrap_err().to_string().starts_with("a/b is missing")
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_step_waits_for_space_on_the_disk_for_an_hour() {
        let full = || FileError::Scratch(std::io::ErrorKind::StorageFull.into());
        let (began, mut attempts) = (Instant::now(), 0);
        let step = || {
            attempts += 1;
            async move {
                // Longer than the retry budget.
                sleep(2 * STALL_MAX).await;
                if attempts < 2 { Err(full().into()) } else { Ok(attempts) }
            }
        };
        assert_eq!(retry_long(step).await, Ok(2));
        assert_eq!(began.elapsed(), 4 * STALL_MAX + LONG_PAUSE);
        let began = Instant::now();
        let failed = retry_long(|| async { Err::<(), _>(full().into()) }).await.unwrap_err();
        assert!(failed.to_string().contains("scratch directory"), "{failed}");
        assert!(began.elapsed() >= STALL_MAX && began.elapsed() <= STALL_MAX + LONG_PAUSE);
    }

    #[tokio::test(start_paused = true)]
    async fn a_step_is_repeated_while_the_store_is_away() {
        let mut attempts = 0;
        let step = || {
            attempts += 1;
            let away = StoreError::Unavailable { store: "s".to_owned(), reason: "away".to_owned() };
            std::future::ready(if attempts < 5 { Err(away) } else { Ok(attempts) })
        };
        assert_eq!(retry(step).await, Ok(5));
    }
}
