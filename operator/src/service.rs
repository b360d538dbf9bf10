//! Clients of the storage nodes: of their DynamoDB API and their admin API.

mod admin;
mod dynamodb;
pub mod iam;
mod scaling;
mod signed;
mod state;

use std::{net::SocketAddr, sync::Arc};

use futures::future::BoxFuture;
use jiff::Timestamp;
use stator_admin_api::{Peer, ReplicationChange, ReplicationStatus};
use stator_kit::sigv4::AccessKey;

use crate::{
    crd::TableSpec,
    names::StorageNames,
    plan::{
        access::Call,
        backup::{BackupCopy, ServiceBackup},
        lineage::{Folder, Origin, conclusion::Progress, search::Preview},
        restore::RestoreReport,
        storage_cluster::{ClusterView, ReturningCluster},
        table_changes::{ServiceTable, TableChange},
    },
};

pub use self::signed::SignedClients;
pub use crate::plan::service_error::ServiceError;

/// The tables at one endpoint.
pub trait TableService: Send + Sync {
    /// DescribeTable, and the settings that need calls of their own (such as expiry and tags) if the manifest manages them. Nothing
    /// when the table does not exist.
    fn describe<'a>(
        &'a self,
        spec: &'a TableSpec,
    ) -> BoxFuture<'a, Result<Option<ServiceTable>, ServiceError>>;
    /// The names of all tables.
    fn names(&self) -> BoxFuture<'_, Result<Vec<String>, ServiceError>>;
    /// Calls CreateTable, and returns the new table's description without waiting until it is active.
    fn create<'a>(
        &'a self,
        spec: &'a TableSpec,
    ) -> BoxFuture<'a, Result<ServiceTable, ServiceError>>;
    /// Calls UpdateTable, or the operation that the change needs.
    fn update<'a>(
        &'a self,
        table: &'a str,
        change: &'a TableChange,
    ) -> BoxFuture<'a, Result<(), ServiceError>>;
    /// Calls DeleteTable, without waiting until the table is gone.
    fn delete<'a>(&'a self, table: &'a str) -> BoxFuture<'a, Result<(), ServiceError>>;
}

/// The backups at one endpoint.
pub trait BackupService: Send + Sync {
    /// Calls CreateBackup. Each call makes another backup, even under a `name` that is in use.
    fn create_backup<'a>(
        &'a self,
        table: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<ServiceBackup, ServiceError>>;
    /// Nothing when there is no such backup.
    fn describe_backup<'a>(
        &'a self,
        arn: &'a str,
    ) -> BoxFuture<'a, Result<Option<ServiceBackup>, ServiceError>>;
    /// The backups of a table that have this name and were created at `since` or later, the oldest first.
    fn find_backups<'a>(
        &'a self,
        table: &'a str,
        name: &'a str,
        since: Timestamp,
    ) -> BoxFuture<'a, Result<Vec<ServiceBackup>, ServiceError>>;
    /// The newest backup of any type among those of tables with this name.
    fn newest_backup<'a>(
        &'a self,
        table: &'a str,
    ) -> BoxFuture<'a, Result<Option<ServiceBackup>, ServiceError>>;
    /// It is no error when there is no such backup.
    fn delete_backup<'a>(&'a self, arn: &'a str) -> BoxFuture<'a, Result<(), ServiceError>>;
    /// RestoreTableFromBackup into a new table.
    fn restore_backup<'a>(
        &'a self,
        arn: &'a str,
        table: &'a str,
        key_name: Option<&'a str>,
    ) -> BoxFuture<'a, Result<ServiceTable, ServiceError>>;
    /// RestoreTableToPointInTime into a new table; without a time to the latest one.
    fn restore_to_time<'a>(
        &'a self,
        source: &'a str,
        time: Option<Timestamp>,
        table: &'a str,
        key_name: Option<&'a str>,
    ) -> BoxFuture<'a, Result<ServiceTable, ServiceError>>;
}

/// The admin API of one storage node.
pub trait AdminService: Send + Sync {
    /// The state of the cluster, as this node sees it.
    fn cluster(&self) -> BoxFuture<'_, Result<ClusterView, ServiceError>>;
    /// Moves the leaders of `node` to other nodes. Returns how many have moved.
    fn drain_leaders<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<u32, ServiceError>>;
    /// Gives `node`, which has lost its volume, a new place in the cluster. Returns how many volumes it has had; nothing when the storage
    /// nodes' release cannot do this.
    fn replace_node<'a>(
        &'a self,
        node: &'a str,
    ) -> BoxFuture<'a, Result<Option<u64>, ServiceError>>;
    /// Has the other nodes take over the copies of `node`, which leaves the cluster then.
    fn remove_node<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<(), ServiceError>>;
    /// Takes [`Self::remove_node`] back, as long as the node has not left.
    fn keep_node<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<(), ServiceError>>;
    /// Restores a new table from a folder in the object store; without a time to the latest one.
    fn restore_table<'a>(
        &'a self,
        location: &'a str,
        time: Option<Timestamp>,
        table: &'a str,
    ) -> BoxFuture<'a, Result<(), ServiceError>>;
    /// Restores all tables of a lost cluster. Asked again, it answers the same.
    fn restore_cluster<'a>(
        &'a self,
        location: &'a str,
        time: Option<Timestamp>,
    ) -> BoxFuture<'a, Result<ReturningCluster, ServiceError>>;
    /// Replaces the table prefixes whose quotas the nodes enforce.
    fn set_table_prefixes(
        &self,
        prefixes: Vec<stator_admin_api::TablePrefix>,
    ) -> BoxFuture<'_, Result<(), ServiceError>>;
    /// Makes the nodes encrypt new session tokens under `secret`.
    fn pin_session_key(&self, secret: String) -> BoxFuture<'_, Result<(), ServiceError>>;
    /// The folders of all clusters in the backup store.
    fn folders(&self) -> BoxFuture<'_, Result<Vec<Folder>, ServiceError>>;
    /// Writes `origin` into the cluster's own folder.
    fn record_origin<'a>(&'a self, origin: &'a Origin) -> BoxFuture<'a, Result<(), ServiceError>>;
    /// What [`Self::restore_cluster`] without a time would do.
    fn preview_restore<'a>(
        &'a self,
        location: &'a str,
    ) -> BoxFuture<'a, Result<Preview, ServiceError>>;
    /// How far the tables of [`Self::restore_cluster`] are.
    fn restore_progress(&self) -> BoxFuture<'_, Result<Progress, ServiceError>>;
    /// What the restore of this table has done; nothing when the storage nodes do not know it. With `compare` they also read the new
    /// table, which takes a while.
    fn restored<'a>(
        &'a self,
        table: &'a str,
        compare: bool,
    ) -> BoxFuture<'a, Result<Option<RestoreReport>, ServiceError>>;
    /// The copy of a backup in the second store, by the backup's id. Older storage nodes refuse this.
    fn backup_copy<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<BackupCopy, ServiceError>>;
    /// `None` if the storage nodes' release has no global tables.
    fn replication(&self) -> BoxFuture<'_, Result<Option<ReplicationStatus>, ServiceError>>;
    /// The cluster as a peer, without an address.
    fn replication_identity(&self) -> BoxFuture<'_, Result<Peer, ServiceError>>;
    /// Makes the cluster trust the cluster of another Region.
    fn add_peer<'a>(&'a self, peer: &'a Peer) -> BoxFuture<'a, Result<(), ServiceError>>;
    /// Makes one change to the replication of `table`.
    fn change_replication<'a>(
        &'a self,
        table: &'a str,
        change: &'a ReplicationChange,
    ) -> BoxFuture<'a, Result<(), ServiceError>>;
}

/// IAM at one endpoint.
pub trait IamService: Send + Sync {
    /// Returns the XML of a successful answer.
    fn call<'a>(&'a self, call: &'a Call) -> BoxFuture<'a, Result<String, ServiceError>>;
}

/// The state table of workers at one endpoint.
pub trait StateService: Send + Sync {
    /// The JSON of an entry. While the table is missing or not active, the call is refused with ResourceNotFoundException.
    fn entry<'a>(
        &'a self,
        consumer: &'a str,
        entry: &'a str,
    ) -> BoxFuture<'a, Result<Option<String>, ServiceError>>;
    /// It is no error when the table exists.
    fn create_table(&self) -> BoxFuture<'_, Result<(), ServiceError>>;
    /// Deletes a page of entries. Returns whether that was the last one.
    fn delete_some<'a>(&'a self, consumer: &'a str) -> BoxFuture<'a, Result<bool, ServiceError>>;
}

/// Where a client reaches an API of the storage nodes.
#[derive(Clone, Debug)]
pub struct Endpoint {
    /// The URL, `http` or `https`, without a path.
    pub url: String,
    /// For `https`: the only CAs to trust, in PEM.
    pub authority: Option<String>,
}

impl Endpoint {
    /// Returns the DynamoDB API behind the cluster's Service. With an `authority` it uses TLS.
    pub fn api(names: &StorageNames, authority: Option<String>) -> Self {
        Self { url: names.endpoint(authority.is_some()), authority }
    }

    /// Returns the admin API of one pod. With an `authority` it uses TLS.
    pub fn admin(names: &StorageNames, pod: &str, authority: Option<&str>) -> Self {
        Self {
            url: names.admin_endpoint(pod, authority.is_some()),
            authority: authority.map(str::to_owned),
        }
    }
}

/// Creates clients. Tests have an implementation of their own.
pub trait Clients: Send + Sync {
    /// Of the DynamoDB API at `endpoint`.
    fn tables(&self, endpoint: &Endpoint, region: &str, key: AccessKey) -> Arc<dyn TableService>;
    /// Of the same API, for backups.
    fn backups(&self, endpoint: &Endpoint, region: &str, key: AccessKey) -> Arc<dyn BackupService>;
    /// Of the admin API at `endpoint`.
    fn admin(&self, endpoint: &Endpoint, region: &str, key: AccessKey) -> Arc<dyn AdminService>;

    /// Asks the ops port of a pod whether it is ready. Returns why it is not, in the pod's words.
    fn readiness(&self, ops: SocketAddr) -> BoxFuture<'_, Result<Option<String>, ServiceError>>;

    /// A client of IAM at `endpoint`.
    fn iam(&self, endpoint: &Endpoint, region: &str, key: AccessKey) -> Arc<dyn IamService>;
    /// Of the state table of a storage cluster.
    fn state(&self, endpoint: &Endpoint, region: &str, key: AccessKey) -> Arc<dyn StateService>;
    /// Of the state table at a user's endpoint. Without an authority, it trusts the public CAs.
    fn remote_state(
        &self,
        endpoint: &Endpoint,
        region: &str,
        key: AccessKey,
    ) -> Arc<dyn StateService>;
}
