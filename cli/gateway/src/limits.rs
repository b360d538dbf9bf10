//! What keeps one caller from exhausting the gateway.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::time::Duration;

use axum::response::Response;
use http::StatusCode;
use parking_lot::Mutex;
use stator_admission::{Admission, AdmissionMetrics, Outcome, Request, id_of};
use stator_model::limits::ITEM_SIZE_BYTES_MAX;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use crate::problem::Problem;

/// Requests that wait for the database. Each may hold a body or a page. Further ones wait for admission, where users take turns.
const REQUESTS_MAX: usize = 256;
/// The longest wait for admission. It is the database's own deadline.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(5);
/// Bodies that are arriving, or wait for admission. They are counted apart, because their callers set the pace.
const UPLOADS_MAX: usize = 256;
const UPLOADS_OF_SUBJECT_MAX: usize = 64;
/// The memory for parsed bodies. A body that needs more is handled alone.
const PARSED_BYTES_MAX: u32 = 32 << 20;
const MEMORY_TIMEOUT: Duration = Duration::from_secs(10);
/// A B-tree node, which even a map of one member has.
const MAP_BYTES: usize = 640;
const VALUE_BYTES: usize = 64;

pub(crate) struct Limits {
    requests: Admission,
    /// The bodies that are arriving, by subject. It has no zeros.
    uploads: Mutex<BTreeMap<String, usize>>,
    parsed_bytes: Semaphore,
}

/// Counts a body while it arrives.
pub(crate) struct Upload<'a> {
    limits: &'a Limits,
    subject: &'a str,
}

impl Limits {
    pub(crate) fn new(metrics: AdmissionMetrics) -> Self {
        // The connection limit bounds the requests that wait.
        let limits =
            stator_admission::Limits { requests_max: usize::MAX, running_max: Some(REQUESTS_MAX) };
        Self {
            requests: Admission::new(limits, metrics),
            uploads: Mutex::default(),
            parsed_bytes: Semaphore::new(PARSED_BYTES_MAX as usize),
        }
    }

    /// Runs `work` when a request of `subject` may start (ADR 0066).
    pub(crate) async fn admitted(
        &self,
        subject: &str,
        work: Pin<&mut impl Future<Output = Result<Response, Problem>>>,
    ) -> Result<Response, Problem> {
        let request =
            Request { flow: 0, key: None, caller: id_of(subject), size_bytes: 0, origin: None };
        let permit = self.requests.admit(request, ADMISSION_TIMEOUT).await.map_err(|_| busy())?;
        let result = work.await;
        permit.end(result.as_ref().map_or_else(|problem| problem.outcome, |_| Outcome::Answered));
        result
    }

    pub(crate) fn upload<'a>(&'a self, subject: &'a str) -> Result<Upload<'a>, Problem> {
        let mut uploads = self.uploads.lock();
        if uploads.get(subject).is_some_and(|count| *count >= UPLOADS_OF_SUBJECT_MAX) {
            let detail = format!(
                "this user has {UPLOADS_OF_SUBJECT_MAX} requests whose bodies have not arrived"
            );
            return Err(Problem::new(StatusCode::TOO_MANY_REQUESTS, detail));
        }
        if uploads.values().sum::<usize>() >= UPLOADS_MAX {
            return Err(busy());
        }
        *uploads.entry(subject.to_owned()).or_default() += 1;
        Ok(Upload { limits: self, subject })
    }

    /// Reserves the memory that `json` needs when it is parsed. Refuses a body whose structure alone is too large for an item.
    pub(crate) async fn memory_for(&self, json: &[u8]) -> Result<SemaphorePermit<'_>, Problem> {
        let (mut maps, mut lists, mut members, mut commas) = (0, 0, 0, 0);
        let (mut is_in_string, mut is_escaped) = (false, false);
        for byte in json {
            match (is_in_string, byte) {
                (true, _) if is_escaped => is_escaped = false,
                (true, b'\\') => is_escaped = true,
                (_, b'"') => is_in_string = !is_in_string,
                (false, b'{') => maps += 1,
                (false, b'[') => lists += 1,
                (false, b':') => members += 1,
                (false, b',') => commas += 1,
                _ => {}
            }
        }
        // In an item, a map or list has three bytes, and a member has at least one beside its value.
        if 3 * (maps + lists) + members > ITEM_SIZE_BYTES_MAX {
            return Err(Problem::bad_request("Item size has exceeded the maximum allowed size"));
        }
        let bytes = json.len() + maps * MAP_BYTES + (lists + commas) * VALUE_BYTES;
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(PARSED_BYTES_MAX);
        let permit = timeout(MEMORY_TIMEOUT, self.parsed_bytes.acquire_many(bytes)).await;
        permit.ok().and_then(Result::ok).ok_or_else(busy)
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        let mut uploads = self.limits.uploads.lock();
        if let Some((subject, count @ 2..)) = uploads.remove_entry(self.subject) {
            uploads.insert(subject, count - 1);
        }
    }
}

pub(crate) fn busy() -> Problem {
    Problem::new(StatusCode::TOO_MANY_REQUESTS, "the gateway is busy")
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::task::JoinSet;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_user_with_many_requests_holds_up_another_for_one_turn() {
        let limits = std::sync::Arc::new(Limits::new(AdmissionMetrics::default()));
        let (began, cost, mut tasks) = (Instant::now(), Duration::from_secs(1), JoinSet::new());
        for subject in ["loud"; 3 * REQUESTS_MAX].into_iter().chain(["quiet"]) {
            let limits = std::sync::Arc::clone(&limits);
            tasks.spawn(async move {
                let work = pin!(async {
                    sleep(cost).await;
                    Ok(Response::default())
                });
                let is_answered = limits.admitted(subject, work).await.is_ok();
                (subject, is_answered, began.elapsed())
            });
        }
        assert!(tasks.join_all().await.contains(&("quiet", true, 2 * cost)));
    }
}
