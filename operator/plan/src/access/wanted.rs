//! Translates `Table`, `Role`, `Policy` and `AccessKey` objects, and the needs of workers, into IAM entities.

mod guests;

use std::collections::{BTreeMap, BTreeSet};

use kube::{ResourceExt as _, core::ObjectMeta};
use serde_json::{Value, json};

use super::{
    Entities, Entity, Kind, Settings,
    admission::{Admission, admit, live_objects},
    boundary,
    grants::{Grants, Layout, layout},
    workers::WorkerAccess,
};
use crate::{
    Health,
    crd::{
        Reason, StorageCluster, Table, Trigger,
        access::{AccessKey, PermissionsSpec, Policy, Role},
        guest::Guest,
        table::DEFAULT_STORAGE_CLUSTER,
    },
    creation_order,
    diff::is_same_json,
    guests::admitted,
    names::{FIELD_MANAGER, StorageNames},
};

const SESSION_SECONDS: i32 = 3600;

/// The objects of one storage cluster, the oldest first.
#[derive(Debug, Default)]
pub struct Objects {
    /// The `Table` objects, including those without grants: their last revocation may still be due.
    pub tables: Vec<Table>,
    /// The `Role` objects. Each asks for an IAM role.
    pub roles: Vec<Role>,
    /// The `Policy` objects. Each asks for a managed policy.
    pub policies: Vec<Policy>,
    /// The `AccessKey` objects. Each asks for an IAM user.
    pub keys: Vec<AccessKey>,
    /// Also those whose objects are being deleted: a worker needs its role to stop.
    pub workers: Vec<WorkerAccess>,
}

impl Objects {
    /// Splits the objects of a namespace. Those that are being deleted grant nothing, nor does a second `Table` for one table.
    pub fn by_cluster(mut self) -> BTreeMap<String, Self> {
        let stays = |metadata: &ObjectMeta| metadata.deletion_timestamp.is_none();
        let cluster =
            |name: &Option<String>| name.as_deref().unwrap_or(DEFAULT_STORAGE_CLUSTER).to_owned();
        self.tables.sort_by_key(|table| creation_order(&table.metadata));
        self.roles.sort_by_key(|role| creation_order(&role.metadata));
        self.policies.sort_by_key(|policy| creation_order(&policy.metadata));
        self.keys.sort_by_key(|key| creation_order(&key.metadata));
        let (mut all, mut seen) = (BTreeMap::<String, Self>::new(), BTreeSet::new());
        for table in self.tables {
            let name = table.spec.storage_cluster().to_owned();
            let is_first = seen.insert((name.clone(), table.spec.table_name.clone()));
            if is_first && stays(&table.metadata) {
                all.entry(name).or_default().tables.push(table);
            }
        }
        for role in self.roles.into_iter().filter(|role| stays(&role.metadata)) {
            all.entry(cluster(&role.spec.stator.storage_cluster)).or_default().roles.push(role);
        }
        for policy in self.policies.into_iter().filter(|policy| stays(&policy.metadata)) {
            all.entry(cluster(&policy.spec.stator.storage_cluster))
                .or_default()
                .policies
                .push(policy);
        }
        for key in self.keys.into_iter().filter(|key| stays(&key.metadata)) {
            all.entry(cluster(&key.spec.stator.storage_cluster)).or_default().keys.push(key);
        }
        for worker in self.workers {
            all.entry(worker.cluster.clone()).or_default().workers.push(worker);
        }
        all
    }

    /// Adds those objects of a guest that are for the cluster `reference`. Of its Tables and `triggers`, only those with the guest's
    /// prefix count. Returns whether they ask for any entity.
    pub fn add_guest(
        &mut self,
        guest: &Guest,
        reference: &str,
        mut own: Self,
        triggers: &[Trigger],
    ) -> bool {
        own.tables.retain(|table| table.spec.table_name.starts_with(&guest.table_prefix));
        own.workers =
            triggers.iter().filter_map(|it| WorkerAccess::of_trigger(it, &own.tables)).collect();
        let own = own.by_cluster().remove(reference).unwrap_or_default();
        // The name belongs to the guest, so the host's Table of that name is refused, and grants nothing.
        self.tables.retain(|table| !table.spec.table_name.starts_with(&guest.table_prefix));
        let asks = !own.is_empty();
        self.tables.extend(own.tables);
        self.roles.extend(own.roles);
        self.keys.extend(own.keys);
        self.workers.extend(own.workers);
        asks
    }

    /// Whether no object asks for any entity, or waits for a revocation.
    pub fn is_empty(&self) -> bool {
        !self.tables.iter().any(Table::uses_grants)
            && self.roles.is_empty()
            && self.policies.is_empty()
            && self.keys.is_empty()
            && self.workers.is_empty()
    }
}

/// The IAM entities that the objects of one storage cluster ask for.
#[derive(Debug, Default)]
pub struct Wanted {
    /// The entities that should exist, with their settings.
    pub entities: Entities,
    /// Entities that cannot be as wanted, and why. Such a role or user is denied everything: a missing policy might contain a `Deny`.
    pub blocked: BTreeMap<Entity, Health>,
    /// The roles of service accounts that are only losing rights in this plan.
    pub narrowing: BTreeSet<Entity>,
    /// The public keys that the manifest gives for its identity providers.
    pub key_sets: BTreeMap<Entity, String>,
    /// What each object depends on, by its uid.
    needs: BTreeMap<String, Vec<Entity>>,
    /// The objects that are not ready even if no call is refused, by their uids.
    unready: BTreeMap<String, Health>,
}

impl Wanted {
    /// `issuer` is the API server's, without `https://`, or why it is unknown.
    pub fn new(
        cluster: &StorageCluster,
        objects: &Objects,
        issuer: Result<&str, &str>,
        live: &Entities,
    ) -> Self {
        let mut builder = Builder {
            cluster,
            issuer,
            live,
            policies: BTreeMap::new(),
            used: BTreeMap::new(),
            wanted: Self::default(),
        };
        for policy in &objects.policies {
            let (entity, document) =
                (policy_entity(policy), Some(policy.spec.policy_document.clone()));
            if entity.role_of_overflow_policy().is_some() {
                builder.name_is_taken(&policy.metadata);
            } else if builder.claim(&policy.metadata, &entity) {
                builder.policies.insert(policy.name_any(), entity.clone());
                builder
                    .wanted
                    .entities
                    .insert(entity, Settings { document, ..Settings::default() });
            }
        }
        builder.add_identity_providers();
        builder.add_grants(objects);
        for worker in &objects.workers {
            builder.add_worker(worker);
        }
        for role in &objects.roles {
            builder.add_role(role);
        }
        for key in &objects.keys {
            builder.add_key(key);
        }
        builder.keep_suspended_keys();
        builder.add_provider();
        builder.wanted
    }

    /// `unfinished` are the entities that are not as wanted.
    pub fn health(&self, object: &ObjectMeta, unfinished: &BTreeMap<Entity, Health>) -> Health {
        let uid = object.uid.as_deref().unwrap_or_default();
        let needs = self.needs.get(uid).into_iter().flatten();
        let problems =
            needs.filter_map(|entity| self.blocked.get(entity).or_else(|| unfinished.get(entity)));
        self.unready
            .get(uid)
            .into_iter()
            .chain(problems)
            .cloned()
            .fold(Health::Synced, Health::worse)
    }
}

/// Returns the IAM role of a `Role`. It has the name in `spec.name`, or else the object's. That of a guest also has its namespace.
pub fn role_entity(role: &Role) -> Entity {
    let name = role.spec.name.clone().unwrap_or_else(|| role.name_any());
    match guest_namespace(&role.metadata, role.spec.stator.storage_cluster.as_deref()) {
        Some(namespace) => Entity::of_guest_role(namespace, &name),
        None => Entity { kind: Kind::Role, name },
    }
}

/// Returns the namespace of an object that names its cluster as a guest does.
fn guest_namespace<'a>(object: &'a ObjectMeta, cluster: Option<&str>) -> Option<&'a str> {
    StorageNames::of_host(cluster?)?;
    Some(object.namespace.as_deref().unwrap_or_default())
}

/// Returns the managed policy of a `Policy`. It has the name in `spec.name`, or else the object's.
pub fn policy_entity(policy: &Policy) -> Entity {
    Entity {
        kind: Kind::Policy,
        name: policy.spec.name.clone().unwrap_or_else(|| policy.name_any()),
    }
}

/// Returns the IAM user that holds the keys of an `AccessKey`.
pub fn user_entity(key: &AccessKey) -> Entity {
    let name = key.name_any();
    match guest_namespace(&key.metadata, key.spec.stator.storage_cluster.as_deref()) {
        Some(namespace) => Entity::of_guest_object(Kind::User, "accesskey", namespace, &name),
        None => Entity { kind: Kind::User, name: format!("accesskey_{name}") },
    }
}

struct Builder<'a> {
    cluster: &'a StorageCluster,
    issuer: Result<&'a str, &'a str>,
    live: &'a Entities,
    /// By the names of their objects.
    policies: BTreeMap<String, Entity>,
    /// The number of identities that count towards the quota of each guest, by its namespace.
    used: BTreeMap<String, usize>,
    wanted: Wanted,
}

impl Builder<'_> {
    /// Returns whether the name was free.
    fn claim(&mut self, object: &ObjectMeta, entity: &Entity) -> bool {
        let is_free = !self.wanted.entities.contains_key(entity);
        if is_free {
            self.need(object, entity.clone());
        } else {
            self.name_is_taken(object);
        }
        is_free
    }

    fn name_is_taken(&mut self, object: &ObjectMeta) {
        let message = "spec.name: another object of this namespace has this name in IAM".to_owned();
        self.hold(
            object,
            Health::Terminal { available: false, reason: Reason::NameTaken, message },
        );
    }

    /// Keeps the object from being ready.
    fn hold(&mut self, object: &ObjectMeta, health: Health) {
        let uid = object.uid.clone().unwrap_or_default();
        let known = self.wanted.unready.remove(&uid).unwrap_or(Health::Synced);
        self.wanted.unready.insert(uid, known.worse(health));
    }

    fn need(&mut self, object: &ObjectMeta, entity: Entity) {
        self.wanted.needs.entry(object.uid.clone().unwrap_or_default()).or_default().push(entity);
    }

    fn block(&mut self, entity: &Entity, reason: Reason, message: String) {
        self.wanted
            .blocked
            .insert(entity.clone(), Health::Recoverable { available: false, reason, message });
    }

    fn provider(&self) -> Entity {
        Entity::new(Kind::Provider, self.issuer.unwrap_or_default())
    }

    fn add_provider(&mut self) {
        let (provider, audience) = (self.provider(), StorageNames::of(self.cluster).audience());
        let live = self.live.get(&provider);
        if let Err(why) = self.issuer {
            self.block(&provider, Reason::IssuerNotUsable, why.to_owned());
        } else if let Some(foreign) = live.filter(|live| live.owner.is_none()) {
            if !foreign.audiences.contains(&audience) {
                let message = format!(
                    "the operator has not created the OIDC provider {}: delete it, or add the client ID {audience}",
                    provider.name
                );
                self.block(&provider, Reason::NameTaken, message);
            }
        } else if live.is_some()
            || self.wanted.entities.keys().any(|entity| entity.kind == Kind::Role)
        {
            let owner = Some(FIELD_MANAGER.to_owned());
            self.wanted.entities.insert(
                provider,
                Settings { owner, audiences: [audience].into(), ..Settings::default() },
            );
        }
    }

    /// Adds `spec.identityProviders`, except the API server: its client ids keep the namespaces apart.
    fn add_identity_providers(&mut self) {
        for given in &self.cluster.spec.identity_providers {
            let provider = Entity::new(Kind::Provider, given.url.trim_start_matches("https://"));
            let owner = self.live.get(&provider).and_then(|live| live.owner.as_deref());
            if provider == self.provider() || owner == Some(FIELD_MANAGER) {
                continue;
            }
            // Another owner replaces the provider, and so drops the keys that the manifest no longer has.
            let owner = if given.keys.is_some() { "manifest-with-keys" } else { "manifest" };
            let settings = Settings {
                owner: Some(owner.to_owned()),
                audiences: given.client_ids.iter().cloned().collect(),
                ..Settings::default()
            };
            self.wanted.key_sets.extend(given.keys.clone().map(|keys| (provider.clone(), keys)));
            self.wanted.entities.insert(provider, settings);
        }
    }

    fn add_grants(&mut self, objects: &Objects) {
        let host = self.cluster.namespace().unwrap_or_default();
        let Admission { accounts, held } = admit(self.cluster, &objects.tables, self.live);
        for (table, health) in held {
            self.hold(&table.metadata, health);
        }
        for Guest { namespace, .. } in admitted(self.cluster) {
            let granted = accounts.keys().filter(|(own, _)| own == namespace).count();
            self.used.insert(namespace.clone(), granted + live_objects(namespace, self.live));
        }
        for table in objects.tables.iter().filter(|table| !table.spec.grants().is_empty()) {
            self.need(&table.metadata, self.provider());
        }
        let (live, spec) = (self.live, &self.cluster.spec);
        for ((namespace, account), grants) in &accounts {
            let role = Entity::of_account(&host, namespace, account);
            let layout = layout(&role, grants, live, spec);
            let document = self.trust(namespace, &[(*account).to_owned()]);
            let live_trust = live.get(&role).and_then(|live| live.document.as_ref());
            let is_trusted = document
                .as_ref()
                .zip(live_trust)
                .is_some_and(|(ours, live)| is_same_json(ours, live));
            for table in &objects.tables {
                let name = &table.spec.table_name;
                if layout.unplaced.contains(name) {
                    self.hold(&table.metadata, too_many_grants(account));
                } else if grants.contains_key(name)
                    && (!is_trusted || layout.held.get(name) != grants.get(name))
                {
                    let message = format!("the grant for {account} is not in force yet");
                    self.await_role(table, &role, &layout, message);
                }
            }
            self.await_revocations(&objects.tables, &role, &layout);
            for (policy, document) in layout.overflow {
                let settings = Settings { document: Some(document), ..Settings::default() };
                self.wanted.entities.insert(policy, settings);
            }
            let settings = Settings {
                document,
                session_seconds: Some(SESSION_SECONDS.to_string()),
                inline: layout.inline,
                attached: layout.attached,
                ..Settings::default()
            };
            self.wanted.entities.insert(role, settings);
        }
        // These have lost their last grant.
        for role in live.keys().filter(|entity| entity.is_of_service_account()) {
            let has_object = objects.roles.iter().any(|object| role_entity(object) == *role);
            if !has_object && !self.wanted.entities.contains_key(role) {
                let layout = layout(role, &Grants::new(), live, spec);
                self.await_revocations(&objects.tables, role, &layout);
            }
        }
    }

    fn await_revocations(&mut self, tables: &[Table], role: &Entity, layout: &Layout) {
        if !layout.excess.is_empty() {
            self.wanted.narrowing.insert(role.clone());
        }
        for table in tables.iter().filter(|it| layout.excess.contains(&it.spec.table_name)) {
            let message = format!("the role {} still has a revoked grant", role.name);
            self.await_role(table, role, layout, message);
        }
    }

    /// Keeps a Table from being ready, and lets it show why IAM refuses a change of the role or its policies.
    fn await_role(&mut self, table: &Table, role: &Entity, layout: &Layout, message: String) {
        let health = Health::Progressing { available: true, reason: Reason::Updating, message };
        self.hold(&table.metadata, health);
        for entity in layout.overflow.keys().chain([role]) {
            self.need(&table.metadata, entity.clone());
        }
    }

    fn add_worker(&mut self, worker: &WorkerAccess) {
        let entity =
            Entity::of_worker(&self.cluster.namespace().unwrap_or_default(), &worker.names);
        if !self.admits(&worker.object, &entity) {
            return;
        }
        self.need(&worker.object, self.provider());
        self.need(&worker.object, entity.clone());
        let settings = Settings {
            document: self.trust(&worker.names.namespace, &[worker.names.deployment()]),
            session_seconds: Some(SESSION_SECONDS.to_string()),
            inline: [("worker".to_owned(), worker.document(&self.cluster.spec))].into(),
            ..Settings::default()
        };
        self.wanted.entities.insert(entity, settings);
    }

    fn add_role(&mut self, role: &Role) {
        let (entity, spec) = (role_entity(role), &role.spec);
        if !self.claim(&role.metadata, &entity) || !self.admits(&role.metadata, &entity) {
            return;
        }
        let namespace = role.namespace().unwrap_or_default();
        let given = spec.assume_role_policy_document.as_ref();
        let trusted = self.wanted.entities.keys().filter(|other| {
            let arn = || other.arn(&self.cluster.spec.account_id);
            other.kind == Kind::Provider && given.is_some_and(|text| text.contains(&arn()))
        });
        for provider in Vec::from_iter(trusted.cloned()) {
            self.need(&role.metadata, provider);
        }
        let document = given
            .map(|text| self.confined(text, &namespace).unwrap_or_else(|| text.clone()))
            .or_else(|| {
                self.need(&role.metadata, self.provider());
                self.trust(&namespace, &spec.stator.service_accounts)
            });
        let session_seconds =
            Some(spec.max_session_duration.unwrap_or(SESSION_SECONDS).to_string());
        let settings = Settings {
            document,
            session_seconds,
            ..self.permissions(&role.metadata, &entity, &spec.permissions)
        };
        self.wanted.entities.insert(entity, settings);
    }

    fn add_key(&mut self, key: &AccessKey) {
        let entity = user_entity(key);
        if self.claim(&key.metadata, &entity) && self.admits(&key.metadata, &entity) {
            let permissions = self.permissions(&key.metadata, &entity, &key.spec.permissions);
            self.wanted.entities.insert(entity, Settings { owner: key.uid(), ..permissions });
        }
    }

    fn permissions(
        &mut self,
        object: &ObjectMeta,
        entity: &Entity,
        spec: &PermissionsSpec,
    ) -> Settings {
        if let Some(guest) = self.guest_of(object) {
            // The object then shows why IAM refuses the boundary, if it does.
            self.need(object, boundary::entity(guest));
            return self.guest_permissions(guest, entity, spec);
        }
        let mut attached: BTreeSet<String> = spec.policies.iter().cloned().collect();
        for name in spec.policy_refs.iter().map(|reference| &reference.from.name) {
            if let Some(policy) =
                self.policies.get(name).filter(|policy| self.live.contains_key(policy))
            {
                attached.insert(policy.arn(&self.cluster.spec.account_id));
            } else {
                let message = format!(
                    "spec.policyRefs: this storage cluster has no valid Policy {name}, so all requests are denied"
                );
                self.block(entity, Reason::PolicyNotFound, message);
            }
        }
        Settings {
            attached,
            inline: spec.inline_policies.clone(),
            boundary: spec.permissions_boundary.clone(),
            ..Settings::default()
        }
    }

    /// Adds a `Deny` for the service accounts of other namespaces. `None` without a provider, or for a text that IAM will refuse.
    fn confined(&self, trust: &str, namespace: &str) -> Option<String> {
        let names = StorageNames::of(self.cluster);
        let live = self.live.iter().find(|(_, live)| live.audiences.contains(&names.audience()));
        let issuer = self.issuer.ok().or_else(|| Some(live?.0.name.as_str()))?;
        let deny = json!({
            "Effect": "Deny",
            "Principal": {"Federated": Entity::new(Kind::Provider, issuer).arn(&self.cluster.spec.account_id)},
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Condition": {"StringNotLike": {format!("{issuer}:sub"): format!("system:serviceaccount:{namespace}:*")}},
        });
        let mut trust: Value = serde_json::from_str(trust).ok()?;
        match trust.get_mut("Statement")? {
            Value::Array(statements) => statements.push(deny),
            single => *single = Value::Array(vec![single.take(), deny]),
        }
        Some(trust.to_string())
    }

    /// `None` while the issuer is unknown.
    fn trust(&self, namespace: &str, accounts: &[String]) -> Option<String> {
        let (issuer, names) = (self.issuer.ok()?, StorageNames::of(self.cluster));
        let subjects: Vec<String> = accounts
            .iter()
            .map(|account| format!("system:serviceaccount:{namespace}:{account}"))
            .collect();
        Some(document(&json!({
            "Effect": "Allow",
            "Principal": {"Federated": self.provider().arn(&self.cluster.spec.account_id)},
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Condition": {"StringEquals": {format!("{issuer}:sub"): subjects, format!("{issuer}:aud"): names.audience()}},
        })))
    }
}

fn too_many_grants(account: &str) -> Health {
    let message = format!(
        "the role of service account {account} has no space for another table: remove other grants, or give its pods a Role whose \
         policy names the tables by a wildcard"
    );
    Health::Recoverable { available: true, reason: Reason::TooManyGrants, message }
}

pub(super) fn document(statement: &Value) -> String {
    json!({"Version": "2012-10-17", "Statement": [statement]}).to_string()
}
