//! Reconciles `Role`, `Policy`, `AccessKey` the grants of `Table` and the roles of workers, one namespace at a time.

mod calls;
pub(super) mod discovery;
pub(super) mod grants;
mod guests;
mod keys;
pub(super) mod memory;
pub mod pods;
mod schedule;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Resource as _, ResourceExt as _, api::ObjectMeta};

use super::{
    Context, ReconcileError, database::Database, is_paused, report::report, table::cluster_state,
};
use crate::{
    children::identity::client_settings,
    crd::{Reason, StorageCluster, access::AccessStatus, condition::AckResourceMetadata},
    names::StorageNames,
    plan::{
        EventDraft, Health,
        access::{
            Entities, Entity, Kind,
            wanted::{Objects, Wanted, policy_entity, role_entity, user_entity},
        },
        dependent::{manages_identities, waiting_for},
        table::ClusterState,
    },
    service::{IamService, ServiceError, iam},
};

pub(super) use self::schedule::start;
use self::{
    discovery::Issuer,
    memory::{Clusters, Known},
};

/// What a whole reconcile has read in a namespace whose access equals its manifests.
#[derive(Default)]
pub(super) struct Seen {
    /// For each storage cluster: its IAM, its account, and its entities.
    clusters: Vec<(Arc<dyn IamService>, String, Entities)>,
    issuer: Option<Issuer>,
}

impl Seen {
    async fn is_current(&self, context: &Context) -> bool {
        let mut is_current =
            self.issuer.is_none() || discovery::issuer(context).await.ok() == self.issuer;
        for (iam, account, entities) in &self.clusters {
            is_current &=
                iam::entities(iam.as_ref(), account).await.is_ok_and(|it| it == *entities);
        }
        is_current
    }
}

/// Notes that a manifest of `namespace`, or of one of its guests, was edited or deleted.
///
/// The edit may be a revocation, so a running reconcile ends early, and the next one reads the manifests again.
pub fn note_edit(namespace: &str, context: &Context) {
    context.rests.access.wake(Some(namespace));
    context.access_memory.note_edit(namespace);
}

/// As [`reconcile_access`], but starts from the entities that the last reconcile has left. In a settled namespace it only checks that
/// IAM and the issuer are unchanged.
///
/// # Errors
///
/// Those of the API server.
pub async fn reconcile_watched_access(
    namespace: &str,
    context: &Context,
) -> Result<bool, ReconcileError> {
    let memory = &context.access_memory;
    if let Some(seen) = context.rests.access.seen(&whole(namespace), context) {
        match memory.unless_edited(namespace, seen.is_current(context)).await {
            Some(true) => {
                memory.confirm(namespace, context.now());
                return Ok(true);
            }
            Some(false) => memory.forget(namespace),
            None => (),
        }
    }
    Box::pin(reconcile(namespace, context)).await
}

/// Stands for all objects of a namespace.
fn whole(namespace: &str) -> ObjectMeta {
    ObjectMeta { namespace: Some(namespace.to_owned()), ..ObjectMeta::default() }
}

/// Reads all objects and entities. Returns whether the namespace must be checked again without a change of its objects.
///
/// # Errors
///
/// Those of the API server. An error of IAM becomes a condition or an Event.
///
/// # Cancel safety
///
/// May be dropped at any await: the next call reads again.
pub async fn reconcile_access(namespace: &str, context: &Context) -> Result<bool, ReconcileError> {
    context.access_memory.forget(namespace);
    Box::pin(reconcile(namespace, context)).await
}

async fn reconcile(namespace: &str, context: &Context) -> Result<bool, ReconcileError> {
    let reading = context.rests.access.begin(&whole(namespace), context);
    let (mut before, mut after) = (context.access_memory.take(namespace), Clusters::default());
    let clusters: Vec<StorageCluster> = context.kubernetes.list(namespace, None).await?;
    let mut is_used = Vec::new();
    for cluster in &clusters {
        // The ConfigMap is written before the first entity, and stays with the volumes.
        let maps = context.kubernetes.namespaced::<ConfigMap>(namespace);
        is_used.push(maps.get_opt(&StorageNames::of(cluster).client_settings()).await?.is_some());
    }
    let mut all =
        discovery::objects(namespace, is_used.contains(&true), context).await?.by_cluster();
    // The reconcile of the host's namespace plans the grants of its guests.
    let elsewhere =
        Vec::from_iter(all.extract_if(.., |name, _| StorageNames::of_host(name).is_some()));
    let is_guest = elsewhere.iter().any(|(_, it)| !it.roles.is_empty() || !it.keys.is_empty());
    let mut unreached = BTreeMap::new();
    for cluster in &clusters {
        let objects = all.entry(cluster.name_any()).or_default();
        unreached
            .insert(cluster.name_any(), Box::pin(guests::add(cluster, objects, context)).await?);
    }
    // A restore brings entities back whose objects may be gone.
    let used = clusters.iter().zip(is_used).filter(|(it, is_used)| {
        *is_used || is_restored(it) || !it.spec.identity_providers.is_empty()
    });
    let used: Vec<String> = used.map(|(cluster, _)| cluster.name_any()).collect();
    all.retain(|name, objects| !objects.is_empty() || used.contains(name));
    // No watch reports that another namespace has admitted this one, so a guest is checked at every resync.
    let (mut reports, mut result) = (grants::Reports::default(), Ok(is_guest || !all.is_empty()));
    let mut seen = Some(Seen::default()).filter(|_| !is_guest && !all.is_empty());
    for (name, objects) in &all {
        let cluster = clusters.iter().find(|cluster| cluster.name_any() == *name);
        let mut outcome = match cluster {
            Some(cluster) => {
                let known = before.take(cluster);
                Box::pin(converge(cluster, objects, known, &mut after, context)).await
            }
            None => Err(problem(
                Reason::StorageClusterNotFound,
                format!("there is no StorageCluster {name} in this namespace"),
            )),
        };
        if let (Ok(outcome), Some(unreached)) = (&mut outcome, unreached.remove(name)) {
            outcome.unreached = unreached;
        }
        let reported =
            Box::pin(report_all(cluster, objects, &outcome, &mut reports, context)).await;
        result = reported.and(result);
        // No watch reports that the Secret of an `AccessKey` was deleted to replace the key.
        let settled = outcome.ok().filter(|it| it.is_settled() && objects.keys.is_empty());
        seen = seen.zip(settled).zip(cluster).map(|((mut seen, outcome), cluster)| {
            let account = cluster.spec.account_id.clone();
            seen.clusters.extend(outcome.iam.map(|iam| (iam, account, outcome.live)));
            Seen { issuer: outcome.issuer.or(seen.issuer), ..seen }
        });
    }
    context.access_memory.keep(namespace, after);
    for (reference, objects) in &elsewhere {
        let reported =
            guests::report_strangers(namespace, reference, objects, &mut reports, context);
        result = Box::pin(reported).await.and(result);
    }
    grants::publish(namespace, reports, context);
    if let Some(seen) = seen.filter(|_| result.is_ok()) {
        reading.keep(&whole(namespace), seen);
    }
    result
}

fn is_restored(cluster: &StorageCluster) -> bool {
    cluster.spec.restore.is_some() || cluster.status.as_ref().is_some_and(|it| it.restore.is_some())
}

#[derive(Default)]
struct Outcome {
    wanted: Wanted,
    live: Entities,
    unfinished: BTreeMap<Entity, Health>,
    /// The key in the Secret of each user.
    published: BTreeMap<Entity, String>,
    /// The users whose keys were not checked, because an edit was waiting.
    postponed: BTreeSet<Entity>,
    /// Why the pods of a guest lack the cluster's settings, by its namespace.
    unreached: BTreeMap<String, Health>,
    /// The IAM that has `live`.
    iam: Option<Arc<dyn IamService>>,
    /// The issuer whose keys IAM was given.
    issuer: Option<Issuer>,
}

impl Outcome {
    fn is_settled(&self) -> bool {
        self.unfinished.is_empty() && self.unreached.is_empty() && self.wanted.blocked.is_empty()
    }
}

/// Adds the cluster's entities to `after`. The caller reports an error in the status of every object of the cluster.
async fn converge(
    cluster: &StorageCluster,
    objects: &Objects,
    known: Option<Known>,
    after: &mut Clusters,
    context: &Context,
) -> Result<Outcome, Health> {
    let waiting = |state: &str| Health::Progressing {
        available: false,
        reason: Reason::WaitingForStorageCluster,
        message: format!("StorageCluster {} is {state}", cluster.name_any()),
    };
    if is_paused(cluster) {
        return Err(waiting("paused"));
    }
    if !manages_identities(cluster) {
        return Err(waiting_for(cluster));
    }
    let database = Database::connect(cluster, context).await.map_err(apply_failed)?;
    let iam = database.ok_or_else(|| waiting("without the operator's key"))?.iam(context);
    let known = entities(cluster, known, iam.as_ref(), context).await;
    let Known { live, read_at, .. } = known.map_err(|error| {
        let mut health = call_failed(&error);
        if matches!(error, ServiceError::Refused { .. }) {
            health.append("; access control needs current storage nodes and format level 3");
        }
        health
    })?;
    if objects.is_empty() && live.is_empty() && cluster.spec.identity_providers.is_empty() {
        return Ok(Outcome { iam: Some(iam), ..Outcome::default() });
    }
    let settings = context.kubernetes.converge(&client_settings(cluster)).await;
    let settings = settings.map(drop).map_err(apply_failed);
    // The ConfigMap comes before the first entity. Later, a refusal of it must not hold up revocations.
    if live.is_empty() {
        settings.clone()?;
    }
    let mut outcome = calls::apply(cluster, objects, live, iam.as_ref(), context)
        .await
        .map_err(|error| call_failed(&error))?;
    for key in &objects.keys {
        let user = user_entity(key);
        // The edit may be a revocation, and a guest may have many keys.
        if context.access_memory.is_edited(&StorageNames::of(cluster).namespace) {
            outcome.postponed.insert(user);
            continue;
        }
        let Some(live) = outcome.live.get(&user).filter(|live| live.owner == key.uid()) else {
            continue;
        };
        let result = keys::converge(key, &live.keys, iam.as_ref(), context).await;
        let (id, health) = result.unwrap_or_else(|health| (None, health));
        let refreshed =
            iam::refresh(iam.as_ref(), &user, &cluster.spec.account_id, &mut outcome.live);
        refreshed.await.map_err(|error| call_failed(&error))?;
        outcome.published.extend(id.map(|id| (user.clone(), id)));
        outcome.unfinished.entry(user).or_insert(health);
    }
    for (entity, health) in &outcome.unfinished {
        if entity.kind == Kind::Provider && health.is_degraded() {
            let note = format!("the OIDC provider {}: {}", entity.name, health.words().1);
            let event = EventDraft::warning("ProviderRefused", note);
            context.kubernetes.publish(&cluster.object_ref(&()), &event).await;
        } else if !outcome.wanted.entities.contains_key(entity) && health.is_degraded() {
            let note = format!(
                "{} {} has no object: {}",
                entity.kind.word(),
                entity.name,
                health.words().1
            );
            context
                .kubernetes
                .publish(&cluster.object_ref(&()), &EventDraft::warning("NotDeleted", note))
                .await;
        }
    }
    after.insert(cluster, Known { live: outcome.live.clone(), read_at, is_edited: false });
    settings.map(|()| Outcome { iam: Some(iam), ..outcome })
}

/// Returns the entities to plan from. It reads all of them once in a resync period, unless an edit is waiting.
async fn entities(
    cluster: &StorageCluster,
    known: Option<Known>,
    iam: &dyn IamService,
    context: &Context,
) -> Result<Known, ServiceError> {
    let now = context.now();
    let read = async {
        let live = iam::entities(iam, &cluster.spec.account_id).await?;
        Ok(Known { live, read_at: now, is_edited: false })
    };
    let age = |known: &Known| now.duration_since(known.read_at).unsigned_abs();
    match known {
        None => read.await,
        Some(known) if known.is_edited || age(&known) < context.resync => Ok(known),
        Some(known) => {
            let namespace = cluster.namespace().unwrap_or_default();
            context.access_memory.unless_edited(&namespace, read).await.unwrap_or(Ok(known))
        }
    }
}

async fn report_all(
    cluster: Option<&StorageCluster>,
    objects: &Objects,
    outcome: &Result<Outcome, Health>,
    reports: &mut grants::Reports,
    context: &Context,
) -> Result<(), ReconcileError> {
    let health = |object: &ObjectMeta| match outcome {
        Ok(outcome) => {
            let health = outcome.wanted.health(object, &outcome.unfinished);
            let unreached = object.namespace.as_ref().and_then(|it| outcome.unreached.get(it));
            unreached.cloned().into_iter().fold(health, Health::worse)
        }
        Err(health) => health.clone(),
    };
    let status = |before: &Option<AccessStatus>, entity: Entity| {
        let mut status = before.clone().unwrap_or_default();
        if let (Ok(outcome), Some(StorageCluster { spec, .. })) = (outcome, cluster) {
            status.access_key_id = outcome.published.get(&entity).cloned().or(status.access_key_id);
            status.ack_resource_metadata =
                outcome.live.contains_key(&entity).then(|| AckResourceMetadata {
                    arn: Some(entity.arn(&spec.account_id)),
                    owner_account_id: spec.account_id.clone(),
                    partition: Some("aws".to_owned()),
                    region: spec.region.clone(),
                });
        }
        status
    };
    reports.add(objects, outcome.is_ok(), &health);
    if let (Some(cluster), Err(Health::Recoverable { message, .. })) = (cluster, outcome)
        && cluster_state(cluster) == ClusterState::Available
        && objects.is_empty()
        && !is_restored(cluster)
    {
        tracing::warn!(
            namespace = cluster.namespace(),
            error = message,
            "cannot check for access to revoke"
        );
    }
    let host = cluster.and_then(|cluster| cluster.metadata.namespace.as_deref());
    let is_own = |object: &ObjectMeta| host.is_none() || object.namespace.as_deref() == host;
    // An error with one object holds up no other.
    let mut result = Ok(());
    for policy in &objects.policies {
        let status = status(&policy.status, policy_entity(policy));
        result = result.and(report(policy, status, &health(&policy.metadata), context).await);
    }
    // Guests come last, and an edit ends their turn: it may be a revocation, and the next reconcile reports about the rest.
    for is_hosts_turn in [true, false] {
        let is_due = |object: &ObjectMeta| {
            let is_edited = || host.is_some_and(|host| context.access_memory.is_edited(host));
            is_own(object) == is_hosts_turn && (is_hosts_turn || !is_edited())
        };
        for key in &objects.keys {
            let user = user_entity(key);
            let is_postponed = outcome.as_ref().is_ok_and(|it| it.postponed.contains(&user));
            if is_due(&key.metadata) && !is_postponed {
                let status = status(&key.status, user);
                result = result.and(report(key, status, &health(&key.metadata), context).await);
            }
        }
        for role in &objects.roles {
            if is_due(&role.metadata) {
                let status = status(&role.status, role_entity(role));
                result = result.and(report(role, status, &health(&role.metadata), context).await);
            }
        }
    }
    result
}

fn problem(reason: Reason, message: String) -> Health {
    Health::Recoverable { available: false, reason, message }
}

fn apply_failed(error: impl Into<ReconcileError>) -> Health {
    let error = error.into();
    error.health(false).unwrap_or_else(|| problem(Reason::ApplyFailed, error.to_string()))
}

fn call_failed(error: &ServiceError) -> Health {
    match error {
        ServiceError::Refused { .. } => problem(Reason::Refused, error.to_string()),
        ServiceError::NotSent(_) | ServiceError::Unreachable(_) => {
            problem(Reason::StorageUnreachable, error.to_string())
        }
    }
}
