//! The admin API of a storage node: `model::admin` over signed HTTP.

mod lineage;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::Method;
use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;
use serde_json::{Value, json};
use stator_admin_api::{
    ClusterStatus, DrainLeadersResponse, NodeState, Peer, ReplicationChange, ReplicationStatus,
    SessionKeyRequest, TablePrefix, TablePrefixesRequest,
};
use stator_model::ErrorCode;

use super::{AdminService, ServiceError, dynamodb::timestamp, signed::SignedClient};
use crate::crd::storage_cluster::UnprotectedTables;
use crate::plan::{
    backup::BackupCopy,
    figures,
    lineage::{Folder, Origin, conclusion::Progress, search::Preview},
    restore::{Contents, RestoreReport, RestoreState},
    storage_cluster::{
        ClusterView, DiskView, GroupView, NodeView, ReturningCluster, ReturningTable, RollbackView,
    },
};

pub(super) struct AdminClient {
    pub(super) client: SignedClient,
}

impl AdminService for AdminClient {
    fn cluster(&self) -> BoxFuture<'_, Result<ClusterView, ServiceError>> {
        Box::pin(async {
            let body = self.client.send(Method::GET, "/v1/cluster", &[], Bytes::new()).await?;
            let status: ClusterStatus = read(&body)?;
            let StoreStatus { backup_store: store } = read(&body)?;
            let mut view = ClusterView {
                keys_in_doubt_until: keys_in_doubt_until(&store),
                unprotected_tables: store.unprotected_tables,
                store_problem: store.problem,
                store_location: store.location,
                store_warnings: (!store.is_unknown).then_some(store.warnings),
                ..view(status)
            };
            let answer: Value = read(&body)?;
            view.encryption =
                answer.get("encryption").and_then(|said| serde_json::from_value(said.clone()).ok());
            let nodes = answer.get("nodes").and_then(Value::as_array).into_iter().flatten();
            for (node, said) in view.nodes.iter_mut().zip(nodes) {
                node.damage = damage(said);
            }
            Ok(view)
        })
    }

    fn drain_leaders<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<u32, ServiceError>> {
        Box::pin(async move {
            let path = format!("/v1/nodes/{node}/drain-leaders");
            let body = self.client.send(Method::POST, &path, &[], Bytes::new()).await?;
            Ok(read::<DrainLeadersResponse>(&body)?.moved_leaders)
        })
    }

    fn replace_node<'a>(
        &'a self,
        node: &'a str,
    ) -> BoxFuture<'a, Result<Option<u64>, ServiceError>> {
        Box::pin(async move {
            let path = format!("/v1/nodes/{node}/replace");
            let body = self.client.if_known(Method::POST, &path).await?;
            body.map(|body| Ok(read::<stator_admin_api::ReplaceNodeResponse>(&body)?.incarnation))
                .transpose()
        })
    }

    fn remove_node<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            let path = format!("/v1/nodes/{node}/remove");
            self.client.send(Method::POST, &path, &[], Bytes::new()).await.map(drop)
        })
    }

    fn keep_node<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            let path = format!("/v1/nodes/{node}/keep");
            self.client.send(Method::POST, &path, &[], Bytes::new()).await.map(drop)
        })
    }

    fn restore_table<'a>(
        &'a self,
        location: &'a str,
        time: Option<Timestamp>,
        table: &'a str,
    ) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            let mut request = location_request(location, time);
            if let Some(members) = request.as_object_mut() {
                members.insert("tableName".to_owned(), json!(table));
            }
            let body = Bytes::from(request.to_string());
            self.client.send(Method::POST, "/v1/restore-table", &JSON, body).await.map(drop)
        })
    }

    fn restore_cluster<'a>(
        &'a self,
        location: &'a str,
        time: Option<Timestamp>,
    ) -> BoxFuture<'a, Result<ReturningCluster, ServiceError>> {
        Box::pin(async move {
            let request = Bytes::from(location_request(location, time).to_string());
            let body =
                self.client.send(Method::POST, "/v1/restore-cluster", &JSON, request).await?;
            let answer: RestoredCluster = read(&body)?;
            let tables = answer.tables.into_iter().map(RestoredTable::into).collect();
            Ok(ReturningCluster { tables, warnings: answer.warnings })
        })
    }

    fn set_table_prefixes(
        &self,
        table_prefixes: Vec<TablePrefix>,
    ) -> BoxFuture<'_, Result<(), ServiceError>> {
        let body = Bytes::from(json!(TablePrefixesRequest { table_prefixes }).to_string());
        Box::pin(async {
            self.client.send(Method::POST, "/v1/table-prefixes", &JSON, body).await.map(drop)
        })
    }

    fn pin_session_key(&self, secret: String) -> BoxFuture<'_, Result<(), ServiceError>> {
        let body = Bytes::from(json!(SessionKeyRequest { secret }).to_string());
        Box::pin(async {
            self.client.send(Method::POST, "/v1/keys/sessions", &JSON, body).await.map(drop)
        })
    }

    fn folders(&self) -> BoxFuture<'_, Result<Vec<Folder>, ServiceError>> {
        Box::pin(lineage::folders(&self.client))
    }

    fn record_origin<'a>(&'a self, origin: &'a Origin) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(lineage::record(&self.client, origin))
    }

    fn preview_restore<'a>(
        &'a self,
        location: &'a str,
    ) -> BoxFuture<'a, Result<Preview, ServiceError>> {
        Box::pin(lineage::preview(&self.client, location))
    }

    fn restore_progress(&self) -> BoxFuture<'_, Result<Progress, ServiceError>> {
        Box::pin(lineage::progress(&self.client))
    }

    fn restored<'a>(
        &'a self,
        table: &'a str,
        compare: bool,
    ) -> BoxFuture<'a, Result<Option<RestoreReport>, ServiceError>> {
        Box::pin(async move {
            let path = format!("/v1/restored?compare={compare}&table={table}");
            let body = self.client.look_for(&path).await?;
            body.map(|body| Ok(read::<Restored>(&body)?.into())).transpose()
        })
    }

    fn replication(&self) -> BoxFuture<'_, Result<Option<ReplicationStatus>, ServiceError>> {
        Box::pin(async move {
            let body = self.client.look_for("/v1/replication").await?;
            body.map(|body| read(&body)).transpose()
        })
    }

    fn replication_identity(&self) -> BoxFuture<'_, Result<Peer, ServiceError>> {
        Box::pin(async move {
            let path = "/v1/replication/identity";
            read(&self.client.send(Method::POST, path, &[], Bytes::new()).await?)
        })
    }

    fn add_peer<'a>(&'a self, peer: &'a Peer) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            let body = Bytes::from(json!(peer).to_string());
            self.client.send(Method::POST, "/v1/peers", &JSON, body).await.map(drop)
        })
    }

    fn change_replication<'a>(
        &'a self,
        table: &'a str,
        change: &'a ReplicationChange,
    ) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            let path = format!("/v1/tables/{table}/replication");
            let body = Bytes::from(json!(change).to_string());
            self.client.send(Method::POST, &path, &JSON, body).await.map(drop)
        })
    }

    fn backup_copy<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<BackupCopy, ServiceError>> {
        Box::pin(async move {
            let path = format!("/v1/backups/{id}/copy");
            let body = self.client.send(Method::GET, &path, &[], Bytes::new()).await?;
            let copy: stator_admin_api::BackupCopyResponse = read(&body)?;
            let copied_at = copy.copied_date_time.and_then(timestamp);
            Ok(BackupCopy { copied_at, location: copy.location, problem: copy.problem })
        })
    }
}

const JSON: [(&str, &str); 1] = [("content-type", "application/json")];

fn location_request(location: &str, time: Option<Timestamp>) -> Value {
    match time {
        Some(time) => json!({"location": location, "restoreDateTime": time.as_second()}),
        None => json!({"location": location}),
    }
}

/// The member of the cluster's status that says whether the object store can be used.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct StoreStatus {
    backup_store: StoreState,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct StoreState {
    is_unknown: bool,
    keys_in_doubt_until_millis: Option<u64>,
    problem: Option<String>,
    location: Option<String>,
    unprotected_tables: Option<UnprotectedTables>,
    warnings: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RestoredCluster {
    tables: Vec<RestoredTable>,
    warnings: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct RestoredTable {
    table_name: String,
    restore_date_time: Option<f64>,
    /// Set for a table without point-in-time recovery.
    backup_arn: Option<String>,
    /// Why the table does not come back.
    reason: Option<String>,
}

impl From<RestoredTable> for ReturningTable {
    fn from(table: RestoredTable) -> Self {
        let code = table.reason.as_deref().and_then(error_code);
        Self {
            table_name: table.table_name,
            time: table.restore_date_time.and_then(timestamp),
            is_from_backup: table.backup_arn.is_some(),
            problem: table.reason,
            is_name_taken: code == Some(ErrorCode::TableAlreadyExistsException),
        }
    }
}

/// Reads the code of `Code: message`.
fn error_code(reason: &str) -> Option<ErrorCode> {
    ErrorCode::from_name(reason.split_once(':')?.0)
}

/// The answer of `/v1/restored`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Restored {
    /// `RUNNING`, `DONE` or `FAILED`.
    state: String,
    failure: Option<String>,
    /// What the files have at the time of the restore, as far as they are read.
    files: RestoredContents,
    /// What the nodes have read back from the table.
    table: Option<RestoredContents>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct RestoredContents {
    items: i64,
    size_bytes: i64,
    checksum: String,
}

impl From<RestoredContents> for Contents {
    fn from(contents: RestoredContents) -> Self {
        let RestoredContents { items, size_bytes, checksum } = contents;
        Self { items, size_bytes, checksum }
    }
}

impl From<Restored> for RestoreReport {
    fn from(answer: Restored) -> Self {
        let state = match answer.state.as_str() {
            "DONE" => RestoreState::Done,
            "FAILED" => RestoreState::Failed(answer.failure.unwrap_or_default()),
            _ => RestoreState::Running,
        };
        Self { state, files: answer.files.into(), table: answer.table.map(Contents::from) }
    }
}

fn read<T: serde::de::DeserializeOwned>(body: &[u8]) -> Result<T, ServiceError> {
    serde_json::from_slice(body).map_err(|error| {
        ServiceError::Unreachable(format!("the admin API's answer cannot be read: {error}"))
    })
}

/// What the scrub of a node has found and not repaired yet.
fn damage(node: &Value) -> Option<String> {
    let text = |member: &str| node.pointer("/scrub/damage")?.get(member)?.as_str();
    let description = text("description")?;
    Some(match text("repairWaitsFor") {
        Some(why) => format!("{description}; the repair waits: {why}"),
        None => description.to_owned(),
    })
}

/// Only the leader of a group knows its lag, so the figure needs all nodes.
fn archive_age(status: &ClusterStatus) -> Option<&'static str> {
    let seconds = status.nodes.iter().filter_map(|node| node.archive_age_seconds).max()?;
    let is_known = status.nodes.iter().all(|node| node.state == NodeState::Ready);
    let lag = SignedDuration::from_secs(i64::try_from(seconds).ok()?);
    is_known.then(|| figures::age(lag))
}

fn view(status: ClusterStatus) -> ClusterView {
    ClusterView {
        archive_age: archive_age(&status),
        table_prefixes: status.table_prefixes,
        cluster_id: status.cluster_id,
        nodes: status
            .nodes
            .into_iter()
            .map(|node| NodeView {
                name: node.name,
                state: node.state,
                reason: node.reason,
                is_leaving: node.is_leaving,
                replicas: node.replicas,
                damage: None,
                rollback: node.rollback.map(|_| {
                    if status.needs_state_choice {
                        RollbackView::NeedsChoice
                    } else {
                        RollbackView::Waits
                    }
                }),
                disk: node.disk.map(|disk| DiskView {
                    size_bytes: disk.size_bytes,
                    usable_bytes: disk.free_bytes.saturating_sub(disk.reserved_bytes),
                    is_short: disk.is_short,
                }),
            })
            .collect(),
        groups: status
            .groups
            .into_iter()
            .map(|group| {
                let behind = group.voters.iter().filter(|voter| !voter.caught_up);
                GroupView {
                    leader: group.leader,
                    behind: behind.map(|voter| voter.name.clone()).collect(),
                    voters: group.voters.into_iter().map(|voter| voter.name).collect(),
                }
            })
            .collect(),
        under_replicated_groups: status.under_replicated_groups,
        format_level: status.format_level,
        store_problem: None,
        encryption: None,
        store_location: None,
        store_warnings: None,
        keys_in_doubt_until: None,
        unprotected_tables: None,
    }
}

fn keys_in_doubt_until(store: &StoreState) -> Option<Timestamp> {
    if store.is_unknown {
        return Some(Timestamp::MAX);
    }
    // Rounded up, because the status of a `Backup` may have a rounded time.
    let second = i64::try_from(store.keys_in_doubt_until_millis? / 1_000 + 1).unwrap_or(i64::MAX);
    Some(Timestamp::from_second(second).unwrap_or(Timestamp::MAX))
}

#[cfg(test)]
mod tests {
    use stator_model::operations::job_errors;

    use super::*;

    #[test]
    fn tables_that_come_back_are_read() {
        let body = br#"{"tables":[{"tableName":"a","source":"Archive","restoreDateTime":1700000000.0},
            {"tableName":"b","source":"Backup","restoreDateTime":1700000000.5,"backupArn":"arn"},
            {"tableName":"c","source":"Nothing","reason":"it had neither recovery nor a backup"}]}"#;
        let tables = read::<RestoredCluster>(body).unwrap().tables;
        let tables: Vec<ReturningTable> = tables.into_iter().map(RestoredTable::into).collect();
        assert_eq!(tables[0].time, Timestamp::from_second(1_700_000_000).ok());
        assert!(tables[1].is_from_backup && !tables[0].is_from_backup);
        assert!(tables[2].problem.as_ref().unwrap().contains("nor a backup"));
    }

    #[test]
    fn a_taken_name_is_known_by_its_error_code() {
        let is_taken = |reason: String| {
            let table = RestoredTable { reason: Some(reason), ..RestoredTable::default() };
            ReturningTable::from(table).is_name_taken
        };
        assert!(is_taken(job_errors::restored_table_exists("orders").to_string()));
        assert!(!is_taken("InternalServerError: the file already exists".to_owned()));
    }

    #[test]
    fn the_archives_age_is_that_of_the_worst_node_and_absent_while_one_is_silent() {
        let age = |second: Value| {
            let nodes = json!({"nodes": [{"state": "Ready", "archiveAgeSeconds": 7}, second]});
            archive_age(&serde_json::from_value(nodes).unwrap())
        };
        assert_eq!(age(json!({"state": "Ready"})), Some("<5m"));
        assert_eq!(age(json!({"state": "Ready", "archiveAgeSeconds": 300})), Some("<1h"));
        assert_eq!(age(json!({"state": "Unreachable"})), None);
    }

    #[test]
    fn a_restore_is_read() {
        let body =
            br#"{"tableName":"t","state":"DONE","files":{"items":2,"sizeBytes":9,"checksum":"ab"},
            "table":{"items":1,"sizeBytes":5,"checksum":"cd"}}"#;
        let report = RestoreReport::from(read::<Restored>(body).unwrap());
        assert_eq!((report.files.items, report.table.unwrap().items), (2, 1));
        let failed = read::<Restored>(br#"{"state":"FAILED","failure":"a file is missing"}"#);
        let failed = RestoreReport::from(failed.unwrap());
        assert_eq!(failed.state, RestoreState::Failed("a file is missing".to_owned()));
    }

    #[test]
    fn damage_is_read_until_it_is_repaired() {
        let found = json!({"description": "a file is short", "repairWaitsFor": "b is not ready"});
        let said = damage(&json!({"scrub": {"damage": found}}));
        assert_eq!(said.as_deref(), Some("a file is short; the repair waits: b is not ready"));
        assert_eq!(damage(&json!({"scrub": {"repaired": found}})), None);
    }

    #[test]
    fn a_status_is_read() {
        let body = br#"{"clusterId":"id","formatLevel":2,
            "nodes":[{"name":"a","state":"NotVoting","reason":"empty","isLeaving":true,"replicas":4,
                "disk":{"sizeBytes":100,"freeBytes":30,"reservedBytes":10,"isShort":false}}],
            "groups":[{"groupId":0,"leader":"a","voters":[{"name":"a","caughtUp":true,"lagEntries":0},{"name":"b","caughtUp":false,"lagEntries":9}],"underReplicated":false}],
            "underReplicatedGroups":3}"#;
        let view = view(read(body).unwrap());
        assert_eq!(view.nodes[0].state, NodeState::NotVoting);
        assert_eq!((view.nodes[0].is_leaving, view.nodes[0].replicas), (true, 4));
        let disk = DiskView { size_bytes: 100, usable_bytes: 20, is_short: false };
        assert_eq!(view.nodes[0].disk, Some(disk));
        assert_eq!(view.format_level, 2);
        assert_eq!(view.groups[0].leader.as_deref(), Some("a"));
        assert_eq!(
            (view.groups[0].voters.len(), &*view.groups[0].behind),
            (2, &["b".to_owned()][..])
        );
        assert_eq!(view.under_replicated_groups, 3);
    }

    #[test]
    fn all_keys_are_in_doubt_while_the_catalog_has_no_leader() {
        let until = |status| keys_in_doubt_until(&serde_json::from_value(status).unwrap());
        assert_eq!(until(json!({})), None);
        assert_eq!(until(json!({"keysInDoubtUntilMillis": 7_500})), Timestamp::from_second(8).ok());
        assert_eq!(until(json!({"isUnknown": true})), Some(Timestamp::MAX));
    }
}
