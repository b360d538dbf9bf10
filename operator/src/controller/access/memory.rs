//! A cache of each namespace's IAM entities, so that a revocation does not wait until all roles are read.
//!
//! Reading all entities takes five calls for each role. So a reconcile that a watch has caused starts from the entities that the last
//! one left, and reads again only those that it changes. The resync reads all of them, and so finds what somebody else has changed.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{crd::StorageCluster, plan::access::Entities};

/// The entities and the unread edits of all namespaces.
#[derive(Default)]
pub(in crate::controller) struct Memory {
    /// By namespace. A reconcile takes its entry, so one that fails or is dropped leaves nothing outdated.
    known: Mutex<BTreeMap<String, Clusters>>,
    /// The namespaces with an edit that no reconcile has read yet.
    edited: Mutex<BTreeSet<String>>,
    edits: Notify,
}

/// The entities of the storage clusters of one namespace, by the cluster id of their nodes.
#[derive(Default)]
pub(super) struct Clusters(BTreeMap<String, Known>);

/// The entities of one storage cluster.
pub(super) struct Known {
    pub(super) live: Entities,
    /// When the operator last read all entities from IAM, and not only those that it had changed.
    pub(super) read_at: Timestamp,
    /// Whether a manifest was edited since the last reconcile.
    pub(super) is_edited: bool,
}

impl Clusters {
    pub(super) fn take(&mut self, cluster: &StorageCluster) -> Option<Known> {
        self.0.remove(cluster_id(cluster)?)
    }

    pub(super) fn insert(&mut self, cluster: &StorageCluster, known: Known) {
        self.0.extend(cluster_id(cluster).map(|id| (id.to_owned(), known)));
    }
}

fn cluster_id(cluster: &StorageCluster) -> Option<&str> {
    cluster.status.as_ref()?.cluster_id.as_deref()
}

impl Memory {
    /// Returns and forgets the entities of a namespace. The caller reads the namespace's objects next, so its edits count as read.
    pub(super) fn take(&self, namespace: &str) -> Clusters {
        let is_edited = self.edited.lock().remove(namespace);
        let mut clusters = self.known.lock().remove(namespace).unwrap_or_default();
        clusters.0.values_mut().for_each(|known| known.is_edited = is_edited);
        clusters
    }

    /// Notes that a read of all entities has found them unchanged.
    pub(super) fn confirm(&self, namespace: &str, now: Timestamp) {
        if let Some(clusters) = self.known.lock().get_mut(namespace) {
            clusters.0.values_mut().for_each(|known| known.read_at = now);
        }
    }

    pub(super) fn keep(&self, namespace: &str, clusters: Clusters) {
        if !clusters.0.is_empty() {
            self.known.lock().insert(namespace.to_owned(), clusters);
        }
    }

    /// Makes the next reconcile of a namespace read all entities.
    pub(super) fn forget(&self, namespace: &str) {
        self.known.lock().remove(namespace);
    }

    pub(super) fn note_edit(&self, namespace: &str) {
        self.edited.lock().insert(namespace.to_owned());
        self.edits.notify_waiters();
    }

    pub(super) fn is_edited(&self, namespace: &str) -> bool {
        self.edited.lock().contains(namespace)
    }

    /// Returns the output of `work`, or `None` as soon as the namespace has an unread edit.
    pub(super) async fn unless_edited<T>(
        &self,
        namespace: &str,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut work = Box::pin(work);
        loop {
            let edit = self.edits.notified();
            if self.is_edited(namespace) {
                return None;
            }
            tokio::select! {
                biased;
                () = edit => (),
                output = &mut work => return Some(output),
            }
        }
    }
}
