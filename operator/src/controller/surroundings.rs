//! What the Tables of one storage cluster read alike from the API server, and a cache of it.
//!
//! The operator may neither list nor watch Secrets, so it cannot take all of this from watches. The cache serves only to find that a
//! Table needs nothing. Every write follows fresh reads.

use std::{collections::BTreeMap, sync::Arc};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, ResourceExt as _, api::ObjectMeta};
use parking_lot::Mutex;

use super::{Context, ReconcileError, absence, database::Database, guests};
use crate::{
    crd::{StorageCluster, Table, table::DEFAULT_STORAGE_CLUSTER},
    names::StorageNames,
    plan::{
        absence::{Absence, MOMENT},
        deletion::NAMESPACE_POLICY_ANNOTATION,
        dependent::cluster_state,
        table::ClusterState,
    },
};

/// The objects around a `Table`.
pub(super) struct Surroundings {
    pub(super) namespace_deletion_policy: Option<String>,
    pub(super) cluster: Result<StorageCluster, Absence>,
    /// Set when the DaxCluster `default` is wanted and missing.
    pub(super) default_dax: Option<Absence>,
    /// `None` unless the cluster is available, and the operator has its key.
    pub(super) database: Option<Database>,
}

/// The last surroundings of each storage cluster that exists.
#[derive(Default)]
pub(super) struct Cache(Mutex<State>);

#[derive(Default)]
struct State {
    /// By the namespace of the Tables and their name for the cluster.
    entries: BTreeMap<(String, String), Entry>,
    /// Counts the changes of clusters. A reading that overlaps one may be outdated, and is not kept.
    invalidations: u64,
}

struct Entry {
    found: Arc<Surroundings>,
    /// When its reading began.
    start: Timestamp,
    /// Whether a Table was told to read it again.
    is_renewing: bool,
}

impl Entry {
    fn is_within(&self, resyncs: u32, context: &Context) -> bool {
        context.now().duration_since(self.start).unsigned_abs() < context.resync * resyncs
    }
}

impl Cache {
    /// Drops what was read before this change of a `StorageCluster`.
    pub(super) fn invalidate(&self, cluster: &ObjectMeta) {
        let name = |part: &Option<String>| part.clone().unwrap_or_default();
        let changed = StorageNames::new(&name(&cluster.name), &name(&cluster.namespace));
        let mut state = self.0.lock();
        state.entries.retain(|(namespace, reference), _| {
            StorageNames::referenced(reference, namespace) != changed
        });
        state.invalidations += 1;
    }
}

/// Returns the surroundings that were read within the last resync period, if the cluster has not changed since.
///
/// Only one caller gets `None` for older ones, and reads them again. The others keep them meanwhile, for one more period at most.
pub(super) fn cached(table: &Table, context: &Context) -> Option<Arc<Surroundings>> {
    let mut state = context.surroundings.0.lock();
    let entry = state.entries.get_mut(&key(table))?;
    let is_usable = entry.is_within(if entry.is_renewing { 2 } else { 1 }, context);
    entry.is_renewing |= !is_usable;
    is_usable.then(|| Arc::clone(&entry.found))
}

/// Reads the surroundings from the API server, and keeps them for the other Tables of the cluster.
pub(super) async fn read(
    table: &Table,
    context: &Context,
) -> Result<Arc<Surroundings>, ReconcileError> {
    let (start, invalidations) = (context.now(), context.surroundings.0.lock().invalidations);
    let (namespace, name) = key(table);
    let namespaces: Api<Namespace> = Api::all(context.kubernetes.client());
    let annotations = namespaces.get_opt(&namespace).await?.and_then(|it| it.metadata.annotations);
    let cluster = match StorageNames::of_host(&name) {
        // A guest creates no cluster, and learns nothing about what a deleted one has left.
        Some(_) => guests::cluster(&name, &namespace, context)
            .await?
            .ok_or(Absence { lasts: MOMENT, remains: None }),
        None => {
            absence::storage_cluster(table, &StorageNames::new(&name, &namespace), context).await?
        }
    };
    let default_dax = match name.as_str() {
        DEFAULT_STORAGE_CLUSTER => absence::default_dax(&namespace, context).await?,
        _ => None,
    };
    let database = match &cluster {
        Ok(cluster) if cluster_state(cluster) == ClusterState::Available => {
            Database::connect(cluster, context).await?
        }
        _ => None,
    };
    let namespace_deletion_policy =
        annotations.and_then(|mut annotations| annotations.remove(NAMESPACE_POLICY_ANNOTATION));
    let found =
        Arc::new(Surroundings { namespace_deletion_policy, cluster, default_dax, database });
    let mut state = context.surroundings.0.lock();
    state.entries.retain(|_, entry| entry.is_within(2, context));
    if found.cluster.is_ok() && state.invalidations == invalidations {
        let entry = Entry { found: Arc::clone(&found), start, is_renewing: false };
        state.entries.insert((namespace, name), entry);
    }
    Ok(found)
}

fn key(table: &Table) -> (String, String) {
    (table.namespace().unwrap_or_default(), table.spec.storage_cluster().to_owned())
}
