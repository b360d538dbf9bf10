//! Decides which replicas of a `GlobalTable` are in its namespace, and sums up their status.

use std::collections::BTreeSet;

use jiff::Timestamp;
use kube::ResourceExt as _;

use super::{
    Health,
    absence::MOMENT,
    creation_order,
    replication::{Wanted, holders, region_names},
    table::is_read_only,
};
use crate::{
    crd::{
        GlobalTable, Reason, StorageCluster, Table, TableSpec,
        condition::{self, AckResourceMetadata, Condition},
        global_table::{GlobalTableStatorStatus, GlobalTableStatus},
        replication::LocalReplicaStatus,
        security::Encryption,
        table::DEFAULT_STORAGE_CLUSTER,
    },
    diff::APPLIED_HASH,
    names::{FIELD_MANAGER, MANAGED_BY, StorageNames},
};

/// Holds the object until its local replicas are detached.
pub const FINALIZER: &str = "finalizers.stator.dev/GlobalTable";

/// The object, and the objects of its namespace.
#[derive(Clone, Debug)]
pub struct GlobalObservation {
    /// The object that is reconciled.
    pub object: GlobalTable,
    /// All `GlobalTable` objects of the namespace.
    pub global_tables: Vec<GlobalTable>,
    /// All `Table` objects of the namespace.
    pub tables: Vec<Table>,
    /// All `StorageCluster` objects of the namespace.
    pub clusters: Vec<StorageCluster>,
    /// The Region that a new cluster `default` would get.
    pub default_region: String,
    /// The time of the observation.
    pub now: Timestamp,
}

/// The names of the objects behind a replica. They may not exist yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalReplica {
    /// The Region of the replica.
    pub region: String,
    /// The name of its `StorageCluster`.
    pub cluster: String,
    /// The name of its `Table` object.
    pub table: String,
}

impl GlobalObservation {
    /// Returns the `StorageCluster` called `name`, if it exists.
    pub fn cluster(&self, name: &str) -> Option<&StorageCluster> {
        self.clusters.iter().find(|cluster| cluster.name_any() == name)
    }

    /// Returns the `Table` object called `name`, if it exists.
    pub fn table(&self, name: &str) -> Option<&Table> {
        self.tables.iter().find(|table| table.name_any() == name)
    }

    /// The settings of an encrypted local replica. A new cluster takes them, so that it stores no plain copy.
    pub fn encryption(&self) -> Option<&Encryption> {
        self.clusters
            .iter()
            .filter(|cluster| self.lists(&cluster.spec.region))
            .find_map(|cluster| cluster.spec.encryption.as_ref())
    }

    /// The `reconciliation` of a strict local replica. A new cluster takes it, so that a removed field is reset in every replica.
    pub fn reconciliation(&self) -> Option<&String> {
        let mut listed = self.clusters.iter().filter(|cluster| self.lists(&cluster.spec.region));
        listed.find(|cluster| cluster.spec.is_strict())?.spec.reconciliation.as_ref()
    }

    /// # Errors
    ///
    /// Why the operator applies no part of the manifest.
    pub fn wanted(&self) -> Result<Wanted, Health> {
        let spec = &self.object.spec;
        let invalid = |message: String| terminal(Reason::InvalidSpec, message);
        let regions = region_names(
            spec.replication_group.iter().map(|replica| replica.region_name.as_deref()),
        )
        .map_err(|problem| invalid(format!("spec.replicationGroup: {problem}")))?;
        if let Some(problem) = self.violation(&regions) {
            return Err(invalid(format!("spec.stator.{problem}")));
        }
        let older = self.global_tables.iter().find(|other| {
            other.spec.global_table_name == spec.global_table_name
                && creation_order(&other.metadata) < creation_order(&self.object.metadata)
        });
        if let Some(older) = older {
            let message = format!(
                "the older GlobalTable {} already manages {}",
                older.name_any(),
                spec.global_table_name
            );
            return Err(terminal(Reason::TableNameConflict, message));
        }
        Ok(Wanted {
            table_name: spec.global_table_name.clone(),
            regions,
            merge: spec.stator.as_ref().is_some_and(|stator| stator.merge == Some(true)),
            is_read_only: is_read_only(&self.object),
        })
    }

    fn violation(&self, regions: &[String]) -> Option<&'static str> {
        let spec = &self.object.spec;
        if spec.local_regions().iter().any(|region| !regions.contains(region)) {
            return Some("localRegions: each must be in spec.replicationGroup");
        }
        let table = spec.table()?;
        let names_cluster =
            table.stator.as_ref().is_some_and(|stator| stator.storage_cluster.is_some());
        let rules = [
            (
                table.table_name != spec.global_table_name,
                "table.tableName: must equal globalTableName",
            ),
            (table.table_replicas.is_some(), "table.tableReplicas: use spec.replicationGroup"),
            (table.merges(), "table.stator.merge: use spec.stator.merge"),
            (names_cluster, "table.stator.storageCluster: the Region selects the cluster"),
        ];
        rules.into_iter().find_map(|(is_broken, problem)| is_broken.then_some(problem))
    }

    /// # Errors
    ///
    /// There is no local replica, or a Region is ambiguous.
    pub fn local_replicas(&self, regions: &[String]) -> Result<Vec<LocalReplica>, Health> {
        if let Some(health) = self.awaited_table() {
            return Err(health);
        }
        let mut replicas = Vec::new();
        for region in regions {
            let found = self.candidates(region);
            if let [one, other, ..] = found.as_slice() {
                let message = format!(
                    "the StorageClusters {} and {} are both in Region {region}; each needs its own Region name",
                    one.cluster, other.cluster
                );
                return Err(terminal(Reason::SameRegion, message));
            }
            replicas.extend(found);
        }
        let has_spec = self.object.spec.table().is_some();
        if replicas.is_empty()
            && has_spec
            && regions.contains(&self.default_region)
            && self.cluster(DEFAULT_STORAGE_CLUSTER).is_none()
        {
            replicas.push(self.generated(&self.default_region, DEFAULT_STORAGE_CLUSTER));
        }
        // A Table cannot move, so the user's own clusters get time to arrive.
        let is_incomplete = replicas.is_empty()
            || replicas.iter().any(|replica| self.cluster(&replica.cluster).is_none());
        let created = self.object.metadata.creation_timestamp.as_ref();
        if is_incomplete
            && created
                .is_some_and(|created| self.now.duration_since(created.0).unsigned_abs() < MOMENT)
        {
            let message = "the objects of the local replica do not exist yet".to_owned();
            return Err(Health::Progressing {
                available: false,
                reason: Reason::WaitingForTable,
                message,
            });
        }
        if replicas.is_empty() {
            return Err(self.no_replica(&regions.join(" or ")));
        }
        Ok(replicas)
    }

    /// The health of a new object while one of the user's Tables has no cluster yet. Its Region is unknown, and must not get a second one.
    fn awaited_table(&self) -> Option<Health> {
        let known = self.object.status.as_ref().and_then(|status| status.stator.as_ref());
        if known.is_some_and(|known| !known.replicas.is_empty()) {
            return None;
        }
        let table =
            self.own_tables().find(|table| self.cluster(table.spec.storage_cluster()).is_none())?;
        let cluster = table.spec.storage_cluster();
        if StorageNames::of_host(cluster).is_some() {
            let message = format!(
                "Table {} is in StorageCluster {cluster}, whose guests cannot have global tables",
                table.name_any()
            );
            return Some(terminal(Reason::NotAllowed, message));
        }
        let message = format!(
            "Table {} waits for StorageCluster {}",
            table.name_any(),
            table.spec.storage_cluster()
        );
        let waiting =
            Health::Progressing { available: false, reason: Reason::WaitingForTable, message };
        Some(waiting.worse(self.table_health(&table.name_any())))
    }

    /// Returns the health of a global table that has no local replica in `region`, with the cause and what to do.
    pub fn no_replica(&self, region: &str) -> Health {
        let spec = &self.object.spec;
        let elsewhere = self.own_tables().find_map(|table| {
            let cluster = self.cluster(table.spec.storage_cluster())?;
            (!self.lists(&cluster.spec.region)).then_some((table, cluster))
        });
        let message = match (elsewhere, spec.table()) {
            (Some((table, cluster)), _) => format!(
                "the StorageCluster {} of Table {} is in {home}, which cannot change; add {home} to spec.replicationGroup",
                cluster.name_any(),
                table.name_any(),
                home = cluster.spec.region
            ),
            (None, Some(_)) => format!(
                "no StorageCluster of this namespace is in {region}; create one, or set spec.stator.localRegions"
            ),
            (None, None) => format!(
                "no Table of this namespace declares {} in {region}; create one, or set spec.stator.table",
                spec.global_table_name
            ),
        };
        Health::Recoverable { available: false, reason: Reason::NoLocalReplica, message }
    }

    /// The spec that the operator writes into the `Table` of `replica`. `None` if that is the user's to edit.
    pub fn table_spec(&self, replica: &LocalReplica) -> Option<TableSpec> {
        let spec = &self.object.spec;
        if self.own_tables().any(|table| table.name_any() == replica.table) {
            return None;
        }
        if let Some(table) = spec.table() {
            return Some(table.clone());
        }
        let original = self.original()?;
        let is_copy =
            spec.local_regions().contains(&replica.region) && original.name_any() != replica.table;
        is_copy.then(|| {
            let mut copy = original.spec.clone();
            // A replica gets its items by replication, and the `GlobalTable` manages that.
            let stator = copy.stator.get_or_insert_default();
            (copy.table_replicas, stator.restore, stator.merge) = (None, None, None);
            copy
        })
    }

    /// The `Table` that `localRegions` copies without `spec.stator.table`: the oldest in the listed Regions, and the user's if there is one.
    fn original(&self) -> Option<&Table> {
        let in_group = self.tables.iter().filter(|table| {
            let cluster = self.cluster(table.spec.storage_cluster());
            table.spec.table_name == self.object.spec.global_table_name
                && cluster.is_some_and(|cluster| self.lists(&cluster.spec.region))
        });
        in_group
            .min_by_key(|table| (self.has_written(table), creation_order(&table.metadata)))
            // These would never join.
            .filter(|table| !table.spec.lists_replicas() && !is_read_only(*table))
    }

    /// The `Table` objects of this table that the operator has not written for this object.
    fn own_tables(&self) -> impl Iterator<Item = &Table> {
        let name = &self.object.spec.global_table_name;
        self.tables
            .iter()
            .filter(|table| table.spec.table_name == *name && !self.has_written(table))
    }

    fn has_written(&self, table: &Table) -> bool {
        let is_marked = table.labels().get(MANAGED_BY).is_some_and(|by| by == FIELD_MANAGER)
            || table.annotations().contains_key(APPLIED_HASH);
        let cluster = self.cluster(table.spec.storage_cluster());
        let is_named = |cluster: &StorageCluster| {
            self.generated(&cluster.spec.region, "").table == table.name_any()
        };
        is_marked && cluster.is_none_or(is_named)
    }

    fn lists(&self, region: &str) -> bool {
        let group = &self.object.spec.replication_group;
        group.iter().any(|replica| replica.region_name.as_deref() == Some(region))
    }

    /// Existing tables come first: a second `Table` for the same table would only conflict.
    fn candidates(&self, region: &str) -> Vec<LocalReplica> {
        let spec = &self.object.spec;
        let in_new_cluster = self.generated(region, region);
        let mut found = holders(&spec.global_table_name, region, &self.clusters, &self.tables);
        let written = self.table(&in_new_cluster.table).filter(|_| spec.table().is_some());
        if let Some(written) = written {
            found.retain(|(cluster, _)| cluster.name_any() == written.spec.storage_cluster());
        }
        let is_local = spec.local_regions().contains(&in_new_cluster.region);
        let may_write = spec.table().is_some() || (is_local && self.original().is_some());
        if !found.is_empty() || !may_write {
            let replica = |(cluster, table): (&StorageCluster, &Table)| LocalReplica {
                region: region.to_owned(),
                cluster: cluster.name_any(),
                table: table.name_any(),
            };
            return found.into_iter().map(replica).collect();
        }
        if let Some(table) = self.table(&in_new_cluster.table) {
            return vec![self.generated(region, table.spec.storage_cluster())];
        }
        let clusters = self.clusters.iter().filter(|cluster| cluster.spec.region == region);
        let mut found: Vec<_> =
            clusters.map(|cluster| self.generated(region, &cluster.name_any())).collect();
        if found.is_empty() && is_local {
            found.push(in_new_cluster);
        }
        found
    }

    fn generated(&self, region: &str, cluster: &str) -> LocalReplica {
        let table = format!("{}-{region}", self.object.name_any());
        LocalReplica { region: region.to_owned(), cluster: cluster.to_owned(), table }
    }

    /// Why the object must not manage this replica.
    pub fn conflict(&self, cluster: &str, region: &str) -> Option<Health> {
        if let Some(found) = self.cluster(cluster).filter(|found| found.spec.region != region) {
            return Some(terminal(
                Reason::InvalidSpec,
                format!("StorageCluster {cluster} is in {}, not in {region}", found.spec.region),
            ));
        }
        let rival = self.tables.iter().find(|table| {
            table.spec.table_name == self.object.spec.global_table_name
                && table.spec.storage_cluster() == cluster
                && table.spec.lists_replicas()
        })?;
        Some(terminal(
            Reason::TableNameConflict,
            format!("Table {} manages the replicas with spec.tableReplicas", rival.name_any()),
        ))
    }

    /// Whether the operator may detach `replica`: no object of it is read-only, and no other object manages its replication.
    pub fn may_detach(&self, replica: &LocalReplicaStatus) -> bool {
        let LocalReplicaStatus { storage_cluster, region_name, .. } = replica;
        let tables =
            holders(&self.object.spec.global_table_name, region_name, &self.clusters, &self.tables);
        !is_read_only(&self.object)
            && !tables.iter().any(|(_, table)| is_read_only(*table))
            && self.conflict(storage_cluster, region_name).is_none()
    }

    /// What the conditions of a replica's `Table` mean for the global table.
    pub fn table_health(&self, name: &str) -> Health {
        let status = self.table(name).and_then(|table| {
            table
                .status
                .as_ref()
                .filter(|status| status.observed_generation == table.metadata.generation)
        });
        let find = |kind: &str| status.and_then(|status| condition::find(&status.conditions, kind));
        let is = |kind: &str| find(kind).is_some_and(Condition::is_true);
        let ready = find(condition::READY);
        let why = ready.and_then(|ready| ready.message.as_deref()).unwrap_or("not reconciled yet");
        let (available, message) = (is(condition::AVAILABLE), format!("Table {name}: {why}"));
        if is(condition::READY) {
            Health::Synced
        } else if is(condition::HIBERNATED) {
            Health::Hibernated { message }
        } else if is(condition::ACK_TERMINAL) {
            let reason =
                if is(condition::STALLED) { Reason::TableRefused } else { Reason::TableDegraded };
            Health::Terminal { available, reason, message }
        } else if is(condition::DEGRADED) {
            let differs = ready.is_some_and(|ready| ready.has_reason(Reason::ManifestsDiffer));
            Health::Recoverable {
                available,
                reason: if differs { Reason::ManifestsDiffer } else { Reason::TableDegraded },
                message,
            }
        } else {
            Health::Progressing { available, reason: Reason::WaitingForTable, message }
        }
    }

    /// Without conditions.
    pub fn status(
        &self,
        mut replicas: Vec<LocalReplicaStatus>,
        health: &Health,
    ) -> GlobalTableStatus {
        replicas.sort_by(|one, other| one.region_name.cmp(&other.region_name));
        let before = self.object.status.clone().unwrap_or_default();
        let is_synced = *health == Health::Synced;
        let creation_date_time =
            before.creation_date_time.or_else(|| is_synced.then(|| format!("{:.0}", self.now)));
        let state = match creation_date_time {
            _ if self.object.metadata.deletion_timestamp.is_some() => "DELETING",
            None => "CREATING",
            Some(_) if is_synced => "ACTIVE",
            Some(_) => "UPDATING",
        };
        let home = replicas.first().and_then(|replica| self.cluster(&replica.storage_cluster));
        let peers = || replicas.iter().flat_map(|replica| &replica.peers);
        let local = replicas.iter().map(|replica| replica.region_name.as_str());
        let regions: BTreeSet<&str> =
            peers().map(|peer| peer.region_name.as_str()).chain(local).collect();
        let regions = Vec::from_iter(regions).join(",");
        let lag_seconds = peers().filter_map(|peer| peer.lag_seconds).max();
        GlobalTableStatus {
            ack_resource_metadata: home.map(|cluster| AckResourceMetadata {
                arn: Some(format!(
                    "arn:aws:dynamodb::{}:global-table/{}",
                    cluster.spec.account_id, self.object.spec.global_table_name
                )),
                owner_account_id: cluster.spec.account_id.clone(),
                partition: Some("aws".to_owned()),
                region: cluster.spec.region.clone(),
            }),
            creation_date_time,
            global_table_status: Some(state.to_owned()),
            stator: Some(GlobalTableStatorStatus { regions, lag_seconds, replicas }),
            ..GlobalTableStatus::default()
        }
    }
}

fn terminal(reason: Reason, message: String) -> Health {
    Health::Terminal { available: false, reason, message }
}

#[cfg(test)]
mod tests;
