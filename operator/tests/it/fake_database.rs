//! A storage cluster in memory, with tables for the DynamoDB API and a state for the admin API that tests set.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

use futures::future::BoxFuture;
use jiff::Timestamp;
use parking_lot::Mutex;
use stator_admin_api::{NodeState, Peer, ReplicationChange, ReplicationStatus};
use stator_kit::sigv4::AccessKey;
use stator_operator::{
    crd::TableSpec,
    plan::{
        backup::{BackupCopy, ServiceBackup},
        lineage::{Folder, Origin, conclusion::Progress, search::Preview},
        restore::{Contents, RestoreReport, RestoreState},
        storage_cluster::{ClusterView, GroupView, NodeView, ReturningCluster, ReturningTable},
        table_changes::{ServiceTable, TableChange},
    },
    service::{
        AdminService, BackupService, Clients, Endpoint, IamService, ServiceError, StateService,
        TableService,
    },
};

use crate::{
    fake_iam::FakeIam, fake_replication::FakeReplication, fake_state::FakeState,
    fake_store::FakeStore,
};

/// The cluster. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct FakeDatabase {
    state: Arc<Mutex<State>>,
    pub(crate) replication: FakeReplication,
    pub(crate) iam: FakeIam,
    pub(crate) store: FakeStore,
    pub(crate) consumers: FakeState,
    /// The state table at the other endpoint of a migration.
    pub(crate) remote_consumers: FakeState,
    /// The URLs of all clients so far.
    pub(crate) endpoints: Arc<Mutex<Vec<String>>>,
    /// What the ops ports answer, by the address of their pod. All other pods are ready.
    pub(crate) probes: Arc<Mutex<BTreeMap<String, Result<String, String>>>>,
    /// Of an admin client. Regions differ only in `replication`.
    region: String,
}

#[derive(Default)]
struct State {
    tables: BTreeMap<String, ServiceTable>,
    /// Number of tables so far, with the deleted ones.
    created: usize,
    cluster: Option<ClusterView>,
    drained: Vec<String>,
    /// With the names of their tables, the oldest first.
    backups: Vec<(String, FakeBackup)>,
    /// Number of backups so far, with the deleted ones.
    made: i64,
    /// What the second store has of each backup.
    copy: BackupCopy,
    /// What happens to the next answers.
    weather: Weather,
    /// Where restores came from, in order.
    restores: Vec<String>,
    /// The nodes that were to be replaced, in order.
    replaced: Vec<String>,
    /// The nodes that were to leave, in order.
    removed: Vec<String>,
    /// Why no node is replaced, and none leaves.
    refusal: Option<String>,
    /// What happens once, after the next answer about the cluster was put together.
    meanwhile: Option<Box<dyn FnOnce() + Send>>,
}

/// A node that is well.
fn member(name: &str, replicas: u32) -> NodeView {
    let (name, state) = (name.to_owned(), NodeState::Ready);
    NodeView { name, state, replicas, ..NodeView::default() }
}

#[derive(Clone, Debug)]
pub(crate) struct FakeBackup {
    pub(crate) name: String,
    pub(crate) arn: String,
    created: Timestamp,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Weather {
    #[default]
    Fair,
    /// Changes are carried out, and their answers get lost.
    NoAnswer,
    /// Requests for changes get lost.
    NoChange,
    /// No request arrives.
    Away,
    /// Backups, restores, recovery and keys are refused, as by nodes without a backup store or key service.
    NoStore,
    /// Backups and restores get a 503, as from nodes that cannot reach their store.
    StoreAway,
}

impl FakeDatabase {
    /// All nodes are ready, and the first leads the only group.
    pub(crate) fn form(&self, nodes: &[&str]) {
        let cluster = ClusterView {
            cluster_id: "cluster-1".to_owned(),
            nodes: nodes.iter().map(|name| member(name, 1)).collect(),
            groups: vec![GroupView {
                leader: nodes.first().map(|name| (*name).to_owned()),
                voters: nodes.iter().map(|name| (*name).to_owned()).collect(),
                behind: Vec::new(),
            }],
            under_replicated_groups: 0,
            format_level: 2,
            store_problem: None,
            encryption: None,
            store_location: None,
            store_warnings: Some(Vec::new()),
            keys_in_doubt_until: None,
            unprotected_tables: None,
            archive_age: None,
            table_prefixes: Vec::new(),
        };
        self.state.lock().cluster = Some(cluster);
    }

    /// Changes the state in the admin API.
    pub(crate) fn change(&self, change: impl FnOnce(&mut ClusterView)) {
        change(self.state.lock().cluster.as_mut().unwrap());
    }

    /// Lets something happen between the operator's next look at the cluster and its step.
    pub(crate) fn meanwhile(&self, event: impl FnOnce() + Send + 'static) {
        self.state.lock().meanwhile = Some(Box::new(event));
    }

    pub(crate) fn table(&self, name: &str) -> Option<ServiceTable> {
        self.state.lock().tables.get(name).cloned()
    }

    pub(crate) fn change_table(&self, name: &str, change: impl FnOnce(&mut ServiceTable)) {
        change(self.state.lock().tables.get_mut(name).unwrap());
    }

    /// The nodes form another cluster, with empty volumes.
    pub(crate) fn lose_everything(&self, new_id: &str) {
        let mut state = self.state.lock();
        state.tables.clear();
        state.backups.clear();
        state.cluster.as_mut().unwrap().cluster_id = new_id.to_owned();
    }

    /// Removes a table in the name of somebody else.
    pub(crate) fn lose_tables(&self) {
        self.state.lock().tables.clear();
    }

    pub(crate) fn set_weather(&self, weather: Weather) {
        self.state.lock().weather = weather;
    }

    pub(crate) fn set_copy(&self, copy: BackupCopy) {
        self.state.lock().copy = copy;
    }

    pub(crate) fn backups(&self) -> Vec<FakeBackup> {
        self.state.lock().backups.iter().map(|(_, backup)| backup.clone()).collect()
    }

    pub(crate) fn restores(&self) -> Vec<String> {
        self.state.lock().restores.clone()
    }

    pub(crate) fn replaced(&self) -> Vec<String> {
        self.state.lock().replaced.clone()
    }

    pub(crate) fn removed(&self) -> Vec<String> {
        self.state.lock().removed.clone()
    }

    /// A node joins, without any copies yet.
    pub(crate) fn join(&self, node: &str) {
        self.change(|cluster| cluster.nodes.push(member(node, 0)));
    }

    /// A node has handed its copies over, and is not listed any more.
    pub(crate) fn leave(&self, node: &str) {
        self.change(|cluster| cluster.nodes.retain(|known| known.name != node));
    }

    /// Refuses to replace or to remove nodes for this reason; `None` ends that.
    pub(crate) fn refuse_changes_of_nodes(&self, why: Option<&str>) {
        self.state.lock().refusal = why.map(str::to_owned);
    }

    fn id(&self) -> String {
        self.state.lock().cluster.as_ref().unwrap().cluster_id.clone()
    }

    fn read<T>(&self, request: impl FnOnce(&mut State) -> T) -> Result<T, ServiceError> {
        let mut state = self.state.lock();
        if state.weather == Weather::Away { lost() } else { Ok(request(&mut state)) }
    }

    /// Carries a change out, or lets it or its answer get lost.
    fn carry_out<T>(&self, request: impl FnOnce(&mut State) -> T) -> Result<T, ServiceError> {
        let mut state = self.state.lock();
        match state.weather {
            Weather::Away | Weather::NoChange => lost(),
            Weather::NoAnswer => {
                request(&mut state);
                lost()
            }
            Weather::NoStore => no_store(),
            Weather::StoreAway => Err(ServiceError::Unreachable("answered 503".to_owned())),
            Weather::Fair => Ok(request(&mut state)),
        }
    }

    /// The nodes whose leaders were moved away, in order.
    pub(crate) fn drained(&self) -> Vec<String> {
        self.state.lock().drained.clone()
    }
}

fn lost<T>() -> Result<T, ServiceError> {
    Err(ServiceError::Unreachable("no answer".to_owned()))
}

fn no_store<T>() -> Result<T, ServiceError> {
    let (code, message) = ("ValidationException".to_owned(), "no backup store".to_owned());
    Err(ServiceError::Refused { code, message })
}

impl Clients for FakeDatabase {
    fn readiness(&self, ops: SocketAddr) -> BoxFuture<'_, Result<Option<String>, ServiceError>> {
        let answer = self.probes.lock().get(&ops.to_string()).cloned();
        Box::pin(async { answer.transpose().map_err(ServiceError::Unreachable) })
    }

    fn iam(&self, endpoint: &Endpoint, _: &str, _: AccessKey) -> Arc<dyn IamService> {
        self.endpoints.lock().push(endpoint.url.clone());
        Arc::new(self.iam.clone())
    }

    fn state(&self, _: &Endpoint, _: &str, _: AccessKey) -> Arc<dyn StateService> {
        Arc::new(self.consumers.clone())
    }

    fn remote_state(&self, _: &Endpoint, _: &str, key: AccessKey) -> Arc<dyn StateService> {
        assert_eq!(key.id, "a", "only the user's key may leave the cluster");
        Arc::new(self.remote_consumers.clone())
    }

    fn tables(&self, endpoint: &Endpoint, _: &str, _: AccessKey) -> Arc<dyn TableService> {
        self.endpoints.lock().push(endpoint.url.clone());
        Arc::new(self.clone())
    }

    fn backups(&self, endpoint: &Endpoint, _: &str, _: AccessKey) -> Arc<dyn BackupService> {
        self.endpoints.lock().push(endpoint.url.clone());
        Arc::new(self.clone())
    }

    fn admin(&self, endpoint: &Endpoint, region: &str, _: AccessKey) -> Arc<dyn AdminService> {
        self.endpoints.lock().push(endpoint.url.clone());
        Arc::new(Self { region: region.to_owned(), ..self.clone() })
    }
}

impl TableService for FakeDatabase {
    fn describe<'a>(
        &'a self,
        spec: &'a TableSpec,
    ) -> BoxFuture<'a, Result<Option<ServiceTable>, ServiceError>> {
        Box::pin(async move { self.read(|state| state.tables.get(&spec.table_name).cloned()) })
    }

    fn names(&self) -> BoxFuture<'_, Result<Vec<String>, ServiceError>> {
        Box::pin(async move { self.read(|state| state.tables.keys().cloned().collect()) })
    }

    fn create<'a>(
        &'a self,
        spec: &'a TableSpec,
    ) -> BoxFuture<'a, Result<ServiceTable, ServiceError>> {
        Box::pin(async move {
            let mut state = self.state.lock();
            state.created += 1;
            let table = ServiceTable {
                table_id: format!("table-{}", state.created),
                arn: format!("arn:aws:dynamodb:us-east-1:000000000000:table/{}", spec.table_name),
                status: "ACTIVE".to_owned(),
                key_schema: spec.key_schema.clone(),
                attribute_definitions: spec.attribute_definitions.clone(),
                billing_mode: spec.billing_mode.clone().unwrap_or_else(|| "PROVISIONED".to_owned()),
                table_class: "STANDARD".to_owned(),
                on_demand_throughput: spec.on_demand_throughput.clone(),
                ..ServiceTable::default()
            };
            state.tables.insert(spec.table_name.clone(), table.clone());
            Ok(table)
        })
    }

    fn update<'a>(
        &'a self,
        table: &'a str,
        change: &'a TableChange,
    ) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            let mut state = self.state.lock();
            let has_store = state.weather != Weather::NoStore;
            match (change, state.tables.get_mut(table)) {
                (TableChange::Recovery { .. } | TableChange::Key(_), _) if !has_store => {
                    return no_store();
                }
                (TableChange::DeletionProtection(enabled), Some(table)) => {
                    table.deletion_protection_enabled = *enabled
                }
                (TableChange::Tag { tags, .. }, Some(table)) => {
                    table.tags.get_or_insert_default().extend(tags.clone())
                }
                (TableChange::Untag { keys, .. }, Some(table)) => {
                    table.tags.get_or_insert_default().retain(|key, _| !keys.contains(key))
                }
                (TableChange::Policy { policy, .. }, Some(table)) => {
                    table.policy = Some(policy.clone())
                }
                (TableChange::Key(name), Some(table)) => {
                    // As with Vault, an ARN resolves to the cluster's own Region.
                    let arn = name
                        .as_ref()
                        .map(|name| format!("key of {name}").replace(":far:", ":own:"));
                    if arn == table.key_arn {
                        return Err(ServiceError::Refused {
                            code: "ValidationException".to_owned(),
                            message: "Table is already encrypted with given KMSMasterKeyId."
                                .to_owned(),
                        });
                    }
                    table.key_arn = arn;
                }
                _ => (),
            }
            Ok(())
        })
    }

    fn delete<'a>(&'a self, table: &'a str) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            self.state.lock().tables.remove(table);
            Ok(())
        })
    }
}

fn described(backup: &FakeBackup) -> ServiceBackup {
    ServiceBackup {
        arn: backup.arn.clone(),
        status: "AVAILABLE".to_owned(),
        creation_date_time: Some(backup.created.to_string()),
        ..ServiceBackup::default()
    }
}

impl State {
    fn set_leaving(&mut self, node: &str, is_leaving: bool) -> Result<(), ServiceError> {
        let refused = |message| ServiceError::Refused { code: "Conflict".to_owned(), message };
        if let Some(message) = self.refusal.clone() {
            return Err(refused(message));
        }
        let mut nodes = self.cluster.as_mut().unwrap().nodes.iter_mut();
        let found = nodes.find(|found| found.name == node);
        let found = found.ok_or_else(|| refused(format!("This cluster has no node {node}")))?;
        found.is_leaving = is_leaving;
        Ok(())
    }

    fn restore(&mut self, source: &str, table: &str, key_name: Option<&str>) -> ServiceTable {
        self.restores.push(source.to_owned());
        let orders = include_str!("../../../examples/orders.yaml");
        let orders: stator_operator::crd::Table = stator_yaml::from_str(orders).unwrap();
        let restored = ServiceTable {
            key_arn: key_name.map(|name| format!("key of {name}")),
            table_id: format!("restored-{}", self.restores.len()),
            arn: format!("arn:aws:dynamodb:us-east-1:000000000000:table/{table}"),
            status: "ACTIVE".to_owned(),
            key_schema: orders.spec.key_schema,
            attribute_definitions: orders.spec.attribute_definitions,
            billing_mode: "PAY_PER_REQUEST".to_owned(),
            table_class: "STANDARD".to_owned(),
            ..ServiceTable::default()
        };
        self.tables.insert(table.to_owned(), restored.clone());
        restored
    }
}

impl BackupService for FakeDatabase {
    fn create_backup<'a>(
        &'a self,
        table: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<ServiceBackup, ServiceError>> {
        Box::pin(async move {
            self.carry_out(|state| {
                state.made += 1;
                let id = format!("{:014}-0a1b2c3d", state.made);
                let arn =
                    format!("arn:aws:dynamodb:us-east-1:000000000000:table/{table}/backup/{id}");
                let created = Timestamp::from_second(1_700_000_000 + state.made).unwrap();
                let backup = FakeBackup { name: name.to_owned(), arn, created };
                state.backups.push((table.to_owned(), backup.clone()));
                described(&backup)
            })
        })
    }

    fn describe_backup<'a>(
        &'a self,
        arn: &'a str,
    ) -> BoxFuture<'a, Result<Option<ServiceBackup>, ServiceError>> {
        Box::pin(async move {
            self.read(|state| {
                let found = state.backups.iter().find(|(_, backup)| backup.arn == arn);
                found.map(|(_, backup)| described(backup))
            })
        })
    }

    fn find_backups<'a>(
        &'a self,
        table: &'a str,
        name: &'a str,
        _: Timestamp,
    ) -> BoxFuture<'a, Result<Vec<ServiceBackup>, ServiceError>> {
        Box::pin(async move {
            self.read(|state| {
                let found = state.backups.iter();
                let found = found.filter(|(of, backup)| of == table && backup.name == name);
                found.map(|(_, backup)| described(backup)).collect()
            })
        })
    }

    fn newest_backup<'a>(
        &'a self,
        table: &'a str,
    ) -> BoxFuture<'a, Result<Option<ServiceBackup>, ServiceError>> {
        Box::pin(async move {
            self.read(|state| {
                let found = state.backups.iter().rfind(|(of, _)| of == table);
                found.map(|(_, backup)| described(backup))
            })
        })
    }

    fn delete_backup<'a>(&'a self, arn: &'a str) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            self.carry_out(|state| state.backups.retain(|(_, backup)| backup.arn != arn))
        })
    }

    fn restore_backup<'a>(
        &'a self,
        arn: &'a str,
        table: &'a str,
        key_name: Option<&'a str>,
    ) -> BoxFuture<'a, Result<ServiceTable, ServiceError>> {
        Box::pin(async move { self.carry_out(|state| state.restore(arn, table, key_name)) })
    }

    fn restore_to_time<'a>(
        &'a self,
        source: &'a str,
        _: Option<Timestamp>,
        table: &'a str,
        key_name: Option<&'a str>,
    ) -> BoxFuture<'a, Result<ServiceTable, ServiceError>> {
        Box::pin(async move { self.carry_out(|state| state.restore(source, table, key_name)) })
    }
}

impl AdminService for FakeDatabase {
    fn set_table_prefixes(
        &self,
        prefixes: Vec<stator_admin_api::TablePrefix>,
    ) -> BoxFuture<'_, Result<(), ServiceError>> {
        self.change(|cluster| cluster.table_prefixes = prefixes);
        Box::pin(async { Ok(()) })
    }

    fn pin_session_key(&self, _: String) -> BoxFuture<'_, Result<(), ServiceError>> {
        Box::pin(async { Ok(()) })
    }

    fn cluster(&self) -> BoxFuture<'_, Result<ClusterView, ServiceError>> {
        Box::pin(async {
            let cluster = self.state.lock().cluster.clone();
            let meanwhile = self.state.lock().meanwhile.take();
            if let Some(event) = meanwhile {
                event();
            }
            cluster.ok_or_else(|| ServiceError::Unreachable("connection refused".to_owned()))
        })
    }

    fn drain_leaders<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<u32, ServiceError>> {
        Box::pin(async move {
            let mut state = self.state.lock();
            state.drained.push(node.to_owned());
            let mut moved = 0;
            for group in &mut state.cluster.as_mut().unwrap().groups {
                if group.leader.as_deref() == Some(node) {
                    group.leader = group.voters.iter().find(|voter| *voter != node).cloned();
                    moved += 1;
                }
            }
            Ok(moved)
        })
    }

    fn replace_node<'a>(
        &'a self,
        node: &'a str,
    ) -> BoxFuture<'a, Result<Option<u64>, ServiceError>> {
        Box::pin(async move {
            let mut state = self.state.lock();
            state.replaced.push(node.to_owned());
            if let Some(message) = state.refusal.clone() {
                return Err(ServiceError::Refused { code: "Conflict".to_owned(), message });
            }
            for found in &mut state.cluster.as_mut().unwrap().nodes {
                if found.name == node {
                    (found.state, found.reason) = (NodeState::Ready, None);
                }
            }
            Ok(Some(2))
        })
    }

    fn remove_node<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            let mut state = self.state.lock();
            state.removed.push(node.to_owned());
            state.set_leaving(node, true)
        })
    }

    fn keep_node<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move { self.state.lock().set_leaving(node, false) })
    }

    fn restore_table<'a>(
        &'a self,
        location: &'a str,
        _: Option<Timestamp>,
        table: &'a str,
    ) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move { self.carry_out(|state| drop(state.restore(location, table, None))) })
    }

    fn restore_cluster<'a>(
        &'a self,
        location: &'a str,
        _: Option<Timestamp>,
    ) -> BoxFuture<'a, Result<ReturningCluster, ServiceError>> {
        Box::pin(async move {
            self.carry_out(|state| {
                drop(state.restore(location, "orders", None));
                let table = ReturningTable {
                    table_name: "orders".to_owned(),
                    time: Some(Timestamp::UNIX_EPOCH),
                    is_from_backup: true,
                    problem: None,
                    is_name_taken: false,
                };
                let warnings = vec!["the manifest of a backup is damaged".to_owned()];
                let archived = ReturningTable {
                    table_name: "ledger".to_owned(),
                    time: Timestamp::from_second(61).ok(),
                    is_from_backup: false,
                    ..table.clone()
                };
                ReturningCluster { tables: vec![table, archived], warnings }
            })
        })
    }

    fn folders(&self) -> BoxFuture<'_, Result<Vec<Folder>, ServiceError>> {
        Box::pin(async { self.store.folders(&self.id()) })
    }

    fn record_origin<'a>(&'a self, origin: &'a Origin) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async { self.store.record(&self.id(), origin) })
    }

    fn preview_restore<'a>(
        &'a self,
        location: &'a str,
    ) -> BoxFuture<'a, Result<Preview, ServiceError>> {
        Box::pin(async move { self.store.preview(location) })
    }

    fn restore_progress(&self) -> BoxFuture<'_, Result<Progress, ServiceError>> {
        Box::pin(async { self.store.progress() })
    }

    fn restored<'a>(
        &'a self,
        table: &'a str,
        compare: bool,
    ) -> BoxFuture<'a, Result<Option<RestoreReport>, ServiceError>> {
        Box::pin(async move {
            self.read(|state| {
                let files = Contents { items: 3, ..Contents::default() };
                let found = compare.then(|| files.clone());
                let report = RestoreReport { state: RestoreState::Done, files, table: found };
                state.tables.contains_key(table).then_some(report)
            })
        })
    }

    fn replication(&self) -> BoxFuture<'_, Result<Option<ReplicationStatus>, ServiceError>> {
        Box::pin(async move { self.read(|_| Some(self.replication.status(&self.region))) })
    }

    fn replication_identity(&self) -> BoxFuture<'_, Result<Peer, ServiceError>> {
        Box::pin(
            async move { self.read(|_| Peer { region: self.region.clone(), ..Peer::default() }) },
        )
    }

    fn add_peer<'a>(&'a self, peer: &'a Peer) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            self.carry_out(|_| {
                self.replication.edit(&self.region, |own| own.peers.push(peer.clone()))
            })
        })
    }

    fn change_replication<'a>(
        &'a self,
        table: &'a str,
        change: &'a ReplicationChange,
    ) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(
            async move { self.carry_out(|_| self.replication.change(&self.region, table, change)) },
        )
    }

    fn backup_copy<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<BackupCopy, ServiceError>> {
        Box::pin(async move { self.read(|state| state.copy.clone()) })
    }
}
