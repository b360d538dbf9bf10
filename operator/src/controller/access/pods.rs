//! Tells pods by an Event which grant they lack.
//!
//! The webhook's warning reaches only the creator of a pod, which is mostly a controller, and an Event needs the uid that the pod gets
//! later. So the webhook sets a label, and the leading operator looks for it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Resource as _, ResourceExt as _, api::ListParams};

use crate::{
    children::identity::{Identity, LACKS_GRANT_LABEL},
    controller::{Context, Scope},
    observe,
    plan::{EventDraft, access::pods::Grantors},
};

/// The polling interval. The operator's RBAC rules allow it to list pods, but not to watch them.
const PERIOD: Duration = Duration::from_secs(10);
/// The time after which a warning is published again, because Kubernetes deletes an Event after an hour.
const REPEAT_AFTER: SignedDuration = SignedDuration::from_mins(30);

/// What each pod that lacks a grant was last told, and when, by its uid.
#[derive(Debug, Default)]
pub struct Told(BTreeMap<String, (String, Timestamp)>);

impl Told {
    /// Warns the pods that still lack a grant, and takes the label off the others.
    ///
    /// # Errors
    ///
    /// The last error of the API server. After an error in one namespace, the others still get their Events.
    pub async fn tell_pods(&mut self, scope: &Scope, context: &Context) -> kube::Result<()> {
        let api: Api<Pod> = scope.api(context.kubernetes.client());
        // From the API server's cache.
        let marked = ListParams::default().labels(&format!("{LACKS_GRANT_LABEL}=true")).match_any();
        let pods = api.list(&marked).await?.items;
        let uids = BTreeSet::from_iter(pods.iter().filter_map(Pod::uid));
        self.0.retain(|uid, _| uids.contains(uid));
        let mut namespaces = BTreeMap::<String, Vec<Pod>>::new();
        for pod in pods.into_iter().filter(|pod| !has_ended(pod)) {
            namespaces.entry(pod.namespace().unwrap_or_default()).or_default().push(pod);
        }
        let mut result = Ok(());
        for (namespace, pods) in &namespaces {
            match observe::grantors(&context.kubernetes, namespace).await {
                Ok(grantors) => {
                    for pod in pods {
                        result = self.tell(pod, namespace, &grantors, context).await.and(result);
                    }
                }
                Err(error) => result = Err(error),
            }
        }
        result
    }

    async fn tell(
        &mut self,
        pod: &Pod,
        namespace: &str,
        grantors: &Grantors,
        context: &Context,
    ) -> kube::Result<()> {
        let (kubernetes, now) = (&context.kubernetes, context.now());
        let (uid, about) = (pod.uid().unwrap_or_default(), pod.object_ref(&()));
        let identity = Identity::read(pod, namespace).ok().flatten();
        let Some(note) = identity.and_then(|it| grantors.missing_grant(&it.request(pod))) else {
            kubernetes.unlabel_pod(pod, LACKS_GRANT_LABEL).await?;
            if self.0.remove(&uid).is_some() {
                let event = EventDraft::normal("Granted", "the missing grant exists now");
                kubernetes.publish(&about, &event).await;
            }
            return Ok(());
        };
        let is_known = self.0.get(&uid).is_some_and(|(told, time)| {
            *told == note && now.duration_since(*time).abs() < REPEAT_AFTER
        });
        if !is_known {
            kubernetes.publish(&about, &EventDraft::warning("GrantMissing", &note)).await;
            self.0.insert(uid, (note, now));
        }
        Ok(())
    }
}

/// Looks for such pods until it is dropped.
pub(super) async fn follow(scope: &Scope, context: &Context) {
    let mut told = Told::default();
    loop {
        if let Err(error) = Box::pin(told.tell_pods(scope, context)).await {
            tracing::warn!(%error, "cannot tell pods which grants they lack");
        }
        tokio::time::sleep(PERIOD).await;
    }
}

fn has_ended(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    pod.metadata.deletion_timestamp.is_some() || matches!(phase, Some("Succeeded" | "Failed"))
}
