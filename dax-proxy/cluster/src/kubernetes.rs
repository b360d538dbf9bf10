//! The lease in Kubernetes: a `coordination.k8s.io` Lease in the pod's namespace. A write names the resourceVersion
//! that was last read or written (docs/internals/formats.md, "Messages between cache nodes").

use futures::future::BoxFuture;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::{Api, Client};
use parking_lot::Mutex;
use stator_kit::clock::SharedClock;

use super::election::{LeaseError, LeaseRecord, LeaseStore, Roster, Term, Voucher};

/// Annotation of the Lease: the names of the replicas that may take over with their entries, separated by commas.
const IN_SYNC: &str = "stator.dev/in-sync";
/// Annotation: the vouchers as `NAME=TOKEN`, separated by commas.
const VOUCHERS: &str = "stator.dev/vouchers";
/// Annotation: the peers that release 0.4 takes for release 0.3. This release empties it, so that no stale list is inherited.
const DOUBTED: &str = "stator.dev/doubted";
/// Annotation: the random id of the holder's process.
const PROCESS: &str = "stator.dev/process";

/// `leaseDurationSeconds` encodes the [`Term`], because every release overwrites that field. Releases before 0.4 write 1 or 2.
const CURRENT_SECONDS: i32 = 15;

/// [`LeaseStore`] in the API server.
pub struct KubernetesLease {
    api: Api<Lease>,
    name: String,
    clock: SharedClock,
    /// The Lease as last read or written. A write preserves its labels and owner references, which other programs manage.
    read: Mutex<Lease>,
}

impl KubernetesLease {
    /// The lease `name` in the pod's own namespace. The node uses the pod's service account.
    ///
    /// # Errors
    /// There is neither a service account's token nor a kubeconfig.
    pub async fn in_cluster(name: &str, clock: SharedClock) -> Result<Self, LeaseError> {
        let client = Client::try_default().await.map_err(error)?;
        Ok(Self {
            api: Api::default_namespaced(client),
            name: name.to_owned(),
            clock,
            read: Mutex::default(),
        })
    }

    /// Keeps the Lease for the next write, and returns its version.
    fn remember(&self, lease: Lease) -> String {
        let version = lease.metadata.resource_version.clone().unwrap_or_default();
        *self.read.lock() = lease;
        version
    }

    /// The Lease with this record, at the version that was read.
    fn with(&self, record: &LeaseRecord, version: Option<String>) -> Lease {
        let now = MicroTime(Timestamp::try_from(self.clock.now()).unwrap_or(Timestamp::UNIX_EPOCH));
        let mut lease = match version {
            Some(_) => self.read.lock().clone(),
            None => Lease::default(),
        };
        lease.metadata.name = Some(self.name.clone());
        lease.metadata.resource_version = version;
        lease.metadata.managed_fields = None;
        let annotations = lease.metadata.annotations.get_or_insert_default();
        annotations.extend(annotations_of(record).map(|(key, value)| (key.to_owned(), value)));
        let before = lease.spec.take();
        let ours = before
            .filter(|before| before.holder_identity.as_deref() == Some(record.holder.as_str()));
        lease.spec = Some(LeaseSpec {
            holder_identity: Some(record.holder.clone()),
            lease_duration_seconds: match record.term {
                Term::Blank => None,
                Term::Current => Some(CURRENT_SECONDS),
            },
            acquire_time: ours.and_then(|before| before.acquire_time).or_else(|| Some(now.clone())),
            renew_time: Some(now),
            lease_transitions: i32::try_from(record.transitions).ok(),
            ..LeaseSpec::default()
        });
        lease
    }
}

impl LeaseStore for KubernetesLease {
    fn read(&self) -> BoxFuture<'_, Result<Option<(LeaseRecord, String)>, LeaseError>> {
        Box::pin(async {
            let Some(lease) = self.api.get_opt(&self.name).await.map_err(error)? else {
                return Ok(None);
            };
            Ok(Some((record_of(&lease), self.remember(lease))))
        })
    }

    fn write(
        &self,
        record: LeaseRecord,
        version: Option<String>,
    ) -> BoxFuture<'_, Result<Option<String>, LeaseError>> {
        Box::pin(async move {
            let parameters = PostParams::default();
            let exists = version.is_some();
            let lease = self.with(&record, version);
            let written = if exists {
                self.api.replace(&self.name, &parameters, &lease).await
            } else {
                self.api.create(&parameters, &lease).await
            };
            match written {
                Ok(lease) => Ok(Some(self.remember(lease))),
                // Another node was faster.
                Err(kube::Error::Api(status)) if status.code == 409 => Ok(None),
                Err(failed) => Err(error(failed)),
            }
        })
    }
}

fn annotations_of(record: &LeaseRecord) -> [(&'static str, String); 4] {
    let Roster { in_sync, vouchers } = &record.roster;
    let vouchers = vouchers.iter().map(|Voucher { name, token }| format!("{name}={token}"));
    [
        (IN_SYNC, in_sync.join(",")),
        (VOUCHERS, vouchers.collect::<Vec<_>>().join(",")),
        (DOUBTED, String::new()),
        (PROCESS, record.process.map(|process| process.to_string()).unwrap_or_default()),
    ]
}

/// Parses a Lease. It skips a malformed voucher, whose node must then wait for the Lease to expire.
fn record_of(lease: &Lease) -> LeaseRecord {
    let annotation = |key: &str| {
        let annotations = lease.metadata.annotations.as_ref();
        annotations.and_then(|annotations| annotations.get(key)).map_or("", String::as_str)
    };
    let list = |key| annotation(key).split(',').filter(|part| !part.is_empty());
    let voucher = |text: &str| {
        let (name, token) = text.split_once('=')?;
        Some(Voucher { name: name.to_owned(), token: token.parse().ok()? })
    };
    let spec = lease.spec.clone().unwrap_or_default();
    let holder = spec.holder_identity.unwrap_or_default();
    LeaseRecord {
        term: match spec.lease_duration_seconds {
            Some(1 | 2) => Term::Blank,
            None if holder.is_empty() => Term::Blank,
            _ => Term::Current,
        },
        holder,
        process: annotation(PROCESS).parse().ok(),
        transitions: u64::try_from(spec.lease_transitions.unwrap_or_default()).unwrap_or_default(),
        roster: Roster {
            in_sync: list(IN_SYNC).map(ToOwned::to_owned).collect(),
            vouchers: list(VOUCHERS).filter_map(voucher).collect(),
        },
    }
}

fn error(error: kube::Error) -> LeaseError {
    LeaseError(error.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn record(seconds: i32) -> LeaseRecord {
        let annotations = json!({IN_SYNC: "b", VOUCHERS: "b=7", DOUBTED: "c", PROCESS: "1"});
        let spec = json!({"holderIdentity": "a", "leaseDurationSeconds": seconds});
        let lease = json!({"metadata": {"annotations": annotations}, "spec": spec});
        record_of(&serde_json::from_value(lease).unwrap())
    }

    #[test]
    fn a_lease_of_a_release_before_0_4_is_blank() {
        let terms = [1, 2, 15].map(|seconds| record(seconds).term);
        assert_eq!(terms, [Term::Blank, Term::Blank, Term::Current]);
    }

    #[test]
    fn a_lease_of_release_0_4_keeps_its_annotations_and_loses_its_doubts() {
        let expected = [(IN_SYNC, "b"), (VOUCHERS, "b=7"), (DOUBTED, ""), (PROCESS, "1")];
        assert_eq!(annotations_of(&record(15)), expected.map(|(key, text)| (key, text.to_owned())));
    }
}
