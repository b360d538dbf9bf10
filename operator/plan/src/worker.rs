//! What `Trigger` and `Migration` share: which Secrets workers get, and how far their pods and reports can be trusted.

pub mod gateway;
pub mod migration;
pub mod trigger;

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::{apps::v1::Deployment, core::v1::Secret};
use serde::{Deserialize, de::DeserializeOwned};

use super::{
    Health,
    storage_cluster::PodView,
    table::{LATER, SOON},
};
use crate::{crd::Reason, names::WORKER_SECRET_LABEL};

/// A Secret that the workers get.
#[derive(Clone, Debug)]
pub struct SecretUse {
    /// The path of the field that names it.
    pub field: String,
    /// The name of the Secret, in the workers' namespace.
    pub name: String,
    /// The members that it must have.
    pub members: &'static [&'static str],
    /// How the pods get its content.
    pub delivery: Delivery,
}

/// How a pod gets the content of a Secret.
#[derive(Clone, Debug)]
pub enum Delivery {
    /// A volume of this name.
    Volume(String),
    /// An access key, as files and in variables that have this prefix in place of `AWS_`.
    Key(&'static str),
}

/// A worker reports at least every 10 seconds. The rest allows for elections and clock skew.
const STALE_AFTER: SignedDuration = SignedDuration::from_secs(60);

/// The time within which a worker becomes ready if its databases answer.
const START_MAX: SignedDuration = SignedDuration::from_secs(10);

const UNKNOWN: &str = "Unknown";

/// The workers of one object.
#[derive(Clone, Debug)]
pub struct Observation {
    /// How their preconditions and their pods stand.
    pub health: Health,
    /// Their status entry, as JSON. `None` if there is none, or if it was not read.
    pub entry: Option<String>,
}

impl From<Health> for Observation {
    fn from(health: Health) -> Self {
        Self { health, entry: None }
    }
}

/// Returns the Secret if workers may have it.
///
/// # Errors
///
/// The health that names the remedy.
pub fn admit(wanted: &SecretUse, live: Option<Secret>) -> Result<Secret, Health> {
    let SecretUse { field, name, members, .. } = wanted;
    let Some(secret) = live else {
        return Err(problem(
            Reason::SecretNotUsable,
            format!("{field}: there is no Secret {name}"),
        ));
    };
    let label = secret.metadata.labels.as_ref().and_then(|labels| labels.get(WORKER_SECRET_LABEL));
    if label.is_none_or(|value| value != "true") {
        let namespace = secret.metadata.namespace.unwrap_or_default();
        let message = format!(
            "{field}: workers get only labelled Secrets; to allow this one, run \
             `kubectl label secret {name} --namespace {namespace} {WORKER_SECRET_LABEL}=true`"
        );
        return Err(problem(Reason::SecretNotAllowed, message));
    }
    let has = |member: &str| secret.data.as_ref().is_some_and(|data| data.contains_key(member));
    match members.iter().find(|member| !has(member)) {
        Some(member) => {
            Err(problem(Reason::SecretNotUsable, format!("{field}: Secret {name} lacks {member}")))
        }
        None => Ok(secret),
    }
}

/// `Synced` once exactly the wanted pods of the present template are ready.
pub fn rollout(deployment: &Deployment, pods: &[PodView]) -> Health {
    let wanted = deployment.spec.as_ref().and_then(|spec| spec.replicas);
    let status = deployment.status.clone().unwrap_or_default();
    let is_observed = status.observed_generation == deployment.metadata.generation;
    if is_observed
        && [status.replicas, status.updated_replicas, status.ready_replicas] == [wanted; 3]
    {
        return Health::Synced;
    }
    let unready = pods.iter().filter(|pod| !pod.is_ready && !pod.is_terminating);
    let mut troubles = unready.filter_map(|pod| pod.trouble.clone());
    let of_pod = troubles.find(|trouble| trouble != "ContainerCreating");
    let of_deployment = status.conditions.into_iter().flatten().find(|condition| {
        let kind = (condition.type_.as_str(), condition.status.as_str());
        matches!(kind, ("ReplicaFailure", "True") | ("Progressing", "False"))
    });
    match of_pod.or_else(|| of_deployment?.message).filter(|_| is_observed) {
        Some(message) => Health::Recoverable {
            available: status.ready_replicas > Some(0),
            reason: Reason::WorkerNotReady,
            message,
        },
        None => starting("the workers are starting"),
    }
}

/// Whether a worker that runs since `started` should be ready by now, so that it is asked why it is not.
pub fn is_overdue(pod: &PodView, started: Option<Timestamp>, now: Timestamp) -> bool {
    let is_late = started.is_some_and(|started| now.duration_since(started) >= START_MAX);
    is_late && !pod.is_ready && !pod.is_terminating
}

/// When to check again. `None`: after the usual time.
pub fn recheck_after(health: &Health) -> Option<Duration> {
    match health {
        Health::Progressing { reason: Reason::Starting, .. } => Some(SOON),
        Health::Progressing { .. } | Health::Recoverable { .. } => Some(LATER),
        Health::Synced | Health::Terminal { .. } | Health::Hibernated { .. } => None,
    }
}

/// Returns the health of an object whose workers are still starting.
pub fn starting(message: &str) -> Health {
    Health::Progressing { available: false, reason: Reason::Starting, message: message.to_owned() }
}

/// The health of an object that cannot use the storage cluster of its table.
pub fn without_cluster(reference: &str) -> Health {
    problem(Reason::StorageClusterNotFound, super::guests::not_found(reference))
}

/// Returns the health of an object whose workers are unavailable, for a reason that may pass.
pub fn problem(reason: Reason, message: String) -> Health {
    Health::Recoverable { available: false, reason, message }
}

/// The entry of an observation.
struct Report<T> {
    entry: Option<T>,
    /// `Synced` if the pods are well and the entry is recent.
    health: Health,
    is_recent: bool,
}

impl<T: DeserializeOwned> Report<T> {
    fn new(observed: &Observation, now: Timestamp) -> Self {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Dated<T> {
            updated_at: String,
            #[serde(flatten)]
            entry: T,
        }
        let unknown = |message: &str| problem(Reason::StatusUnknown, message.to_owned());
        let (entry, doubt) = match observed.entry.as_deref().map(serde_json::from_str::<Dated<T>>) {
            None => (None, Some(starting("no worker has reported yet"))),
            Some(Err(_)) => (None, Some(unknown("the workers' report cannot be read"))),
            Some(Ok(Dated { updated_at, entry })) => {
                let age = updated_at.parse().map(|time| now.duration_since(time).abs());
                let is_recent = age.is_ok_and(|age| age <= STALE_AFTER);
                let stale = || unknown(&format!("no worker has reported since {updated_at}"));
                (Some(entry), (!is_recent).then(stale))
            }
        };
        let is_recent = doubt.is_none();
        let health = match (&observed.health, doubt) {
            (Health::Synced, Some(doubt)) => doubt,
            (health, _) => health.clone(),
        };
        Self { entry, health, is_recent }
    }
}

/// In steps of five seconds, so that the jitter of an idle worker causes no writes.
fn lag_seconds(millis: i64) -> i64 {
    millis / 5_000 * 5
}

#[cfg(test)]
pub(crate) mod tests;
