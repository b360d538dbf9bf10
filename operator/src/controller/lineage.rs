//! Reads what the decisions about a cluster's predecessors need, and records the cluster in its backup store.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use kube::Resource as _;
use parking_lot::Mutex;

use super::{Context, storage_cluster::admin};
use crate::{
    children::secrets::Keys,
    crd::{
        Reason, StorageCluster,
        lineage::{LineageStatus, Phase},
    },
    names::{LIST_TABLE, StorageNames},
    plan::{
        lineage::{
            self, Finding, Origin,
            conclusion::{self, BACKUP_NAME, Step},
            search::{self, Preview, Search},
        },
        storage_cluster::{StorageObservation, StoragePlan, availability, due_restore},
    },
    service::{AdminService, Endpoint, ServiceError},
};

/// A record is sent again after this time, because the store may have lost it.
const REPEAT_AFTER: SignedDuration = SignedDuration::from_hours(1);

/// The record that each cluster's folder was last given, by the cluster's `NAMESPACE/NAME`.
#[derive(Default)]
pub(super) struct Records(Mutex<BTreeMap<String, (Record, Timestamp)>>);

/// The location of a folder, and its origin. The location comes from the nodes, because they adopt a changed spec only when they restart.
type Record = (Option<String>, Origin);

impl Records {
    pub(super) fn forget(&self, names: &StorageNames) {
        self.0.lock().remove(&names.reference());
    }
}

/// Takes the next step towards an established cluster.
pub(super) async fn follow(
    observed: &StorageObservation,
    plan: &StoragePlan,
    keys: &Keys,
    context: &Context,
) -> Finding {
    if observed.object.spec.backup.is_none() {
        return Finding::NoStore;
    }
    let serves =
        plan.health.is_available() && plan.health.reason() != Reason::ClusterIdentityChanged;
    let Some(view) = observed.cluster.as_ref().ok().filter(|_| serves) else {
        return Finding::NotAsked;
    };
    let pass = Pass { observed, keys, context };
    let before = match &plan.status.lineage {
        Some(known) if known.cluster_id == view.cluster_id => known.clone(),
        _ => match pass.first_phase(&view.cluster_id).await {
            Ok(phase) => {
                LineageStatus { cluster_id: view.cluster_id.clone(), phase, ..Default::default() }
            }
            Err(error) => return Finding::MayBeNew(error.to_string()),
        },
    };
    let before = match view.store_location.as_deref().filter(|_| plan.may_restore) {
        Some(folder) => lineage::in_store(before, folder),
        None => before,
    };
    let cluster = &lineage::with_status(&observed.object, Some(&before));
    let (status, step) = match pass.advance(cluster, before.clone(), plan).await {
        Ok((status, step)) => (LineageStatus { problem: None, ..status }, step),
        Err(error) => lineage::failed(cluster, before, &error),
    };
    Finding::Next(Box::new(status), step)
}

struct Pass<'a> {
    observed: &'a StorageObservation,
    keys: &'a Keys,
    context: &'a Context,
}

impl Pass<'_> {
    /// Tells a new cluster from one that has served without a record.
    async fn first_phase(&self, cluster_id: &str) -> Result<Phase, ServiceError> {
        let cluster = &self.observed.object;
        let known = cluster.status.as_ref().and_then(|status| status.cluster_id.as_deref());
        let has_served = (known == Some(cluster_id) && availability(cluster) == Some(true))
            || (self.observed.has_served && due_restore(cluster).is_none() && {
                let (region, key) = (&cluster.spec.region, self.keys.operator.access_key());
                let tables = self.context.clients.tables(&self.endpoint(), region, key);
                tables.names().await?.iter().any(|name| name != LIST_TABLE)
            });
        Ok(if has_served { Phase::Unrecorded } else { Phase::Searching })
    }

    /// Returns the next status once the store has it, and the step that an unfinished restore has taken.
    async fn advance(
        &self,
        cluster: &StorageCluster,
        before: LineageStatus,
        plan: &StoragePlan,
    ) -> Result<(LineageStatus, Option<Step>), ServiceError> {
        let ready = self.observed.pods.iter().find(|pod| pod.is_ready && !pod.is_terminating);
        let admin = admin(cluster, ready.map_or("", |pod| &pod.name), self.keys, self.context);
        let (mut status, mut step) = (before, None);
        if !search::is_due(cluster, &status) {
            status = conclusion::amended(cluster, status);
            if conclusion::is_due(cluster, &status) {
                let progress = admin.restore_progress().await?;
                (status, step) = conclusion::conclude(cluster, status, &progress);
            }
        } else if plan.may_restore {
            status = self.search(cluster, &status, &*admin).await?;
        }
        if let Some(origin) = lineage::origin(cluster, &status) {
            let view = self.observed.cluster.as_ref().ok();
            let folder = view.and_then(|view| view.store_location.clone());
            self.record((folder, origin), &*admin).await?;
        }
        if let Some(Step::BackUp(tables)) = &step {
            let (region, key) = (&cluster.spec.region, self.keys.operator.access_key());
            let backups = self.context.clients.backups(&self.endpoint(), region, key);
            for table in tables {
                backups.create_backup(table, BACKUP_NAME).await?;
            }
        }
        Ok((status, step))
    }

    async fn search(
        &self,
        cluster: &StorageCluster,
        before: &LineageStatus,
        admin: &dyn AdminService,
    ) -> Result<LineageStatus, ServiceError> {
        let folders = admin.folders().await?;
        let search = Search::new(cluster, before, &folders);
        let preview = match search.location() {
            None => Preview::default(),
            Some(location) => match admin.preview_restore(location).await {
                Err(ServiceError::Refused { message, .. }) => {
                    Preview { tables: Vec::new(), damage: vec![message] }
                }
                preview => preview?,
            },
        };
        let (status, event) = search.outcome(&preview);
        if let Some(event) = event {
            self.context.kubernetes.publish(&cluster.object_ref(&()), &event).await;
        }
        Ok(status)
    }

    async fn record(&self, record: Record, admin: &dyn AdminService) -> Result<(), ServiceError> {
        let (key, now) = (StorageNames::of(&self.observed.object).reference(), self.observed.now);
        let records = &self.context.records.0;
        // Removed first: after a lost answer, the store may have either record.
        let last = records.lock().remove(&key);
        let time = match last {
            Some((last, time))
                if last == record && now.duration_since(time).abs() < REPEAT_AFTER =>
            {
                time
            }
            _ => admin.record_origin(&record.1).await.map(|()| now)?,
        };
        records.lock().insert(key, (record, time));
        Ok(())
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::api(&StorageNames::of(&self.observed.object), self.keys.authority.clone())
    }
}
