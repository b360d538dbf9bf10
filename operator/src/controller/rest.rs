//! Remembers what the last whole reconcile of a settled object has read, so that a resync can be a short check (ADR 0079).
//!
//! A short check asks only what no watch reports: the storage nodes, and the Secrets with keys. It decides nothing. If anything
//! differs, a whole reconcile follows.

use std::{collections::BTreeMap, sync::Arc};

use futures::StreamExt as _;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Service;
use kube::{
    Api,
    api::ObjectMeta,
    runtime::{WatchStreamExt as _, watcher},
};
use parking_lot::Mutex;
use stator_kit::task::TaskOwner;

use super::{CHILDREN, Context, access, dax_cluster, storage_cluster};
use crate::client::watch_config;

/// After this many resync periods a reconcile is whole again. That repairs the children that no watch covers.
const RESYNCS_MAX: u32 = 10;

/// The settled objects of all kinds.
#[derive(Default)]
pub(super) struct Rests {
    pub(super) storage: Rest<storage_cluster::Seen>,
    pub(super) caches: Rest<dax_cluster::Seen>,
    pub(super) access: Rest<access::Seen>,
}

impl Rests {
    /// Makes the next reconciles in `namespace` whole, or those in all namespaces.
    pub(super) fn wake(&self, namespace: Option<&str>) {
        self.storage.wake(namespace);
        self.caches.wake(namespace);
        self.access.wake(namespace);
    }
}

/// The settled objects of one kind, by namespace and name.
pub(super) struct Rest<T>(Mutex<BTreeMap<Key, State<T>>>);

type Key = (Option<String>, Option<String>);

enum State<T> {
    /// A whole reconcile runs. A change that arrives meanwhile removes this state.
    Reading,
    Settled {
        /// The `resourceVersion` of the object.
        version: Option<String>,
        since: Timestamp,
        seen: Arc<T>,
    },
}

impl<T> Default for Rest<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> Rest<T> {
    /// Notes that a whole reconcile begins to read.
    pub(super) fn begin(&self, object: &ObjectMeta) {
        self.0.lock().insert(key(object), State::Reading);
    }

    /// Ends a whole reconcile. `seen` is what it has read, if the object needs nothing.
    pub(super) fn end(&self, object: &ObjectMeta, seen: Option<T>, context: &Context) {
        let mut all = self.0.lock();
        if let (Some(State::Reading), Some(seen)) = (all.remove(&key(object)), seen) {
            let (version, since) = (object.resource_version.clone(), context.now());
            all.insert(key(object), State::Settled { version, since, seen: Arc::new(seen) });
        }
    }

    /// What was read for this version of the object, unless a whole reconcile is due.
    pub(super) fn seen(&self, object: &ObjectMeta, context: &Context) -> Option<Arc<T>> {
        let all = self.0.lock();
        let State::Settled { version, since, seen } = all.get(&key(object))? else { return None };
        let age = context.now().duration_since(*since).unsigned_abs();
        (*version == object.resource_version && age < context.resync * RESYNCS_MAX)
            .then(|| Arc::clone(seen))
    }

    pub(super) fn wake(&self, namespace: Option<&str>) {
        self.0.lock().retain(|(own, _), _| namespace.is_some() && own.as_deref() != namespace);
    }
}

fn key(object: &ObjectMeta) -> Key {
    (object.namespace.clone(), object.name.clone())
}

/// Wakes a namespace when one of the operator's Services changes, because clients need that repaired within one resync.
pub(super) fn follow_services(api: Api<Service>, context: &Arc<Context>, tasks: &TaskOwner) {
    let changes = watcher(api, watch_config().labels(CHILDREN)).default_backoff().touched_objects();
    let changes = changes.take_until(tasks.token().cancelled_owned());
    let context = Arc::clone(context);
    tasks.spawn("changes of Services", async move {
        let mut changes = std::pin::pin!(changes);
        while let Some(change) = changes.next().await {
            // A watch that fails may miss a change anywhere.
            let namespace = change.ok().and_then(|service| service.metadata.namespace);
            context.rests.wake(namespace.as_deref());
        }
    });
}
