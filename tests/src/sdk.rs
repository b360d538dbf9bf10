//! Clients that retry and tell the outcome of every attempt, which a history needs. They are [`Boto3`], or else imitate the standard
//! mode of the AWS SDKs behind a load balancer.

mod boto3;
mod proxy;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Result, bail};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::Value;
use tokio::time::{Instant, sleep, sleep_until};

pub use self::boto3::Boto3;
pub use self::proxy::Proxy;
use crate::client::{Answer, Client};

/// As many as the SDKs' standard mode makes by default. No SDK makes fewer.
pub const STANDARD_ATTEMPTS: u32 = 3;

/// The pause before the second attempt is random, and at most this long. Each further attempt doubles that.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// The same after an error that SDKs take for throttling.
const FIRST_PAUSE_THROTTLED: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(20);
/// So that a client does not spin on a node that is down.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(20);

const THROTTLING: [&str; 5] = [
    "LimitExceededException",
    "ProvisionedThroughputExceededException",
    "RequestLimitExceeded",
    "ThrottlingException",
    "TransactionInProgressException",
];

/// The endpoints of a cluster, and what its clients have met. Clones share both.
#[derive(Clone)]
pub struct Balancer {
    endpoints: Arc<Mutex<Vec<Client>>>,
    tally: Arc<Mutex<Tally>>,
    attempts: u32,
    boto3: Option<Arc<Boto3>>,
    start: Instant,
}

/// Counts the requests and retries of all clients of a [`Balancer`].
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// All requests. Each counts once, however often it was sent.
    pub requests: u64,
    /// Requests that were sent more than once.
    pub repeated: u64,
    /// The most attempts of one request.
    pub attempts_max: usize,
    /// Requests that ended with an error, each with all its answers.
    pub given_up: Vec<String>,
    /// The longest time from the first attempt of a request to its last answer.
    pub slowest: Duration,
}

/// The clients of one workload.
#[derive(Clone)]
pub struct Clients {
    /// The endpoints and the tally that the clients share.
    pub balancer: Balancer,
    /// The table, with one string partition key `pk`.
    pub table: String,
    /// How many clients run at once.
    pub count: u32,
    /// Seeds the random choices of each client, together with its number.
    pub seed: u64,
    /// All begin an operation together, once in this time, so that even few operations overlap. With zero they never wait.
    pub pace: Duration,
}

/// One client. It stays with an endpoint until that fails.
pub struct Sdk {
    balancer: Balancer,
    endpoint: usize,
    pace: Duration,
    /// The client's own generator, for its choices of keys and operations.
    pub random: StdRng,
}

/// One sending of a request. Times are nanoseconds since the balancer was made.
#[derive(Debug)]
pub struct Attempt {
    /// Just before the request was sent.
    pub call: i64,
    /// Just after the answer came, or the attempt failed.
    pub end: i64,
    /// What became of this attempt.
    pub answer: Answer,
}

impl Balancer {
    /// Its clients send a request `attempts` times before they give it up.
    #[must_use]
    pub fn new(endpoints: Vec<Client>, attempts: u32) -> Self {
        Self {
            endpoints: Arc::new(Mutex::new(endpoints)),
            tally: Arc::default(),
            attempts: attempts.max(1),
            boto3: None,
            start: Instant::now(),
        }
    }

    /// Its clients leave all requests and retries to `boto3`, which has an endpoint of its own.
    #[must_use]
    pub fn with_boto3(self, boto3: Boto3) -> Self {
        Self { boto3: Some(Arc::new(boto3)), ..self }
    }

    /// Returns the endpoints that requests currently go to.
    #[must_use]
    pub fn endpoints(&self) -> Vec<Client> {
        locked(&self.endpoints).clone()
    }

    /// Replaces the endpoints for all clones of this balancer.
    pub fn set_endpoints(&self, endpoints: Vec<Client>) {
        *locked(&self.endpoints) = endpoints;
    }

    /// Returns a copy of the counts so far.
    #[must_use]
    pub fn tally(&self) -> Tally {
        locked(&self.tally).clone()
    }

    /// Returns the time since the balancer was made.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// The clock of histories: nanoseconds since the balancer was made.
    #[must_use]
    pub fn now(&self) -> i64 {
        i64::try_from(self.elapsed().as_nanos()).unwrap_or(i64::MAX)
    }

    fn endpoint(&self, turn: usize) -> Option<Client> {
        let endpoints = locked(&self.endpoints);
        endpoints.get(turn.checked_rem(endpoints.len())?).cloned()
    }
}

impl Clients {
    /// Returns the client with this number. The number chooses its first endpoint and its random sequence.
    #[must_use]
    pub fn sdk(&self, number: u32) -> Sdk {
        Sdk {
            balancer: self.balancer.clone(),
            endpoint: number as usize,
            pace: self.pace,
            random: StdRng::seed_from_u64(self.seed ^ u64::from(number)),
        }
    }
}

impl Sdk {
    /// Waits until the next operation is due.
    pub async fn keep_pace(&self) {
        let elapsed = self.balancer.elapsed().as_nanos();
        let Some(beats) = elapsed.checked_div(self.pace.as_nanos()) else { return };
        let next = self.pace * u32::try_from(beats + 1).unwrap_or(u32::MAX);
        sleep_until(self.balancer.start + next).await;
    }

    /// Whether a request may be sent more than once.
    #[must_use]
    pub fn retries(&self) -> bool {
        self.balancer.attempts > 1 || self.balancer.boto3.is_some()
    }

    /// Sends a request until an SDK stops. There is at least one attempt.
    pub async fn attempts(&mut self, operation: &str, body: &Value) -> Vec<Attempt> {
        let (began, call) = (Instant::now(), self.balancer.now());
        let attempts = match &self.balancer.boto3 {
            Some(boto3) => {
                let (answers, end) = (boto3.call(operation, body).await, self.balancer.now());
                answers.into_iter().map(|answer| Attempt { call, end, answer }).collect()
            }
            None => self.imitate(operation, body).await,
        };
        let is_given_up = attempts.last().is_none_or(|last| !is_answered(&last.answer));
        {
            let mut tally = locked(&self.balancer.tally);
            tally.requests += 1;
            tally.repeated += u64::from(attempts.len() > 1);
            tally.attempts_max = tally.attempts_max.max(attempts.len());
            tally.slowest = tally.slowest.max(began.elapsed());
            if is_given_up {
                tally.given_up.push(format!("{operation} {body}: {attempts:?}"));
            }
        }
        if is_given_up {
            sleep(PAUSE_AFTER_FAILURE).await;
        }
        attempts
    }

    /// Each attempt after a failure goes to the next endpoint.
    async fn imitate(&mut self, operation: &str, body: &Value) -> Vec<Attempt> {
        let mut attempts = Vec::new();
        for number in 1..=self.balancer.attempts {
            let call = self.balancer.now();
            let answer = match self.balancer.endpoint(self.endpoint) {
                Some(client) => client.call(operation, body).await,
                None => Answer::NotSent,
            };
            let (is_answered, pause) = (is_answered(&answer), first_pause(&answer));
            self.endpoint += usize::from(!is_answered);
            attempts.push(Attempt { call, end: self.balancer.now(), answer });
            let Some(pause) = pause.filter(|_| !is_answered && number < self.balancer.attempts)
            else {
                break;
            };
            let longest = pause.saturating_mul(2_u32.saturating_pow(number - 1)).min(PAUSE_MAX);
            sleep(longest.mul_f64(self.random.random())).await;
        }
        attempts
    }

    /// Sends a request that counts once however often it is sent, and takes all attempts for one. The outcome is unknown if
    /// none has succeeded and one may have.
    pub async fn once(&mut self, operation: &str, body: &Value) -> Attempt {
        let call = self.balancer.now();
        let mut answer = Answer::NotSent;
        for attempt in self.attempts(operation, body).await {
            if matches!(attempt.answer, Answer::Ok(_)) || !matches!(answer, Answer::Unknown { .. })
            {
                answer = attempt.answer;
            }
        }
        Attempt { call, end: self.balancer.now(), answer }
    }

    /// For an application that cannot go on without the answer: it makes the request again when the SDK has given it up, which
    /// stays in the tally.
    ///
    /// # Errors
    /// The last answer, after `limit`.
    pub async fn insist(
        &mut self,
        operation: &str,
        body: &Value,
        limit: Duration,
    ) -> Result<Value> {
        let began = Instant::now();
        loop {
            match self.once(operation, body).await.answer {
                Answer::Ok(body) => return Ok(body),
                other if began.elapsed() > limit => bail!("{operation} {body}: {other:?}"),
                _ => sleep(FIRST_PAUSE_THROTTLED).await,
            }
        }
    }
}

/// Whether an application expects this answer: a success, a condition that is false, or an item that a transaction has.
fn is_answered(answer: &Answer) -> bool {
    match answer {
        Answer::Ok(_) | Answer::Refused { conditional: true, .. } => true,
        Answer::Refused { code, message, .. } if code == "TransactionCanceledException" => {
            let reasons = message.rsplit('[').next().unwrap_or_default().trim_end_matches(']');
            let expected = ["None", "ConditionalCheckFailed", "TransactionConflict"];
            reasons.split(", ").all(|reason| expected.contains(&reason))
        }
        Answer::Refused { code, .. } => code == "TransactionConflictException",
        Answer::NotSent | Answer::Unknown { .. } => false,
    }
}

/// `None` if SDKs do not send the request again.
fn first_pause(answer: &Answer) -> Option<Duration> {
    match answer {
        Answer::Ok(_) => None,
        Answer::Refused { code, .. } => {
            THROTTLING.contains(&code.as_str()).then_some(FIRST_PAUSE_THROTTLED)
        }
        Answer::NotSent | Answer::Unknown { .. } => Some(FIRST_PAUSE),
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no client panicked")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(code: &str, message: &str) -> Answer {
        Answer::Refused { conditional: false, code: code.to_owned(), message: message.to_owned() }
    }

    #[test]
    fn only_conditions_and_conflicts_may_cancel_a_transaction() {
        let cancelled = |message| is_answered(&refused("TransactionCanceledException", message));
        assert!(cancelled("for specific reasons [None, TransactionConflict]"));
        assert!(!cancelled("for specific reasons [ThrottlingError, TransactionConflict]"));
        assert!(!cancelled(""));
    }

    #[test]
    fn a_table_that_is_not_found_is_an_error_that_nobody_retries() {
        let answer = refused("ResourceNotFoundException", "");
        assert!(!is_answered(&answer));
        assert_eq!(first_pause(&answer), None);
    }
}
