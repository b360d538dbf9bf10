//! Reconciles `Role`, `Policy`, `AccessKey` the grants of `Table` and the roles of workers, one namespace at a time.

pub(super) mod discovery;
pub(super) mod grants;
mod guests;
mod keys;
pub mod pods;
mod schedule;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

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
            Entities, Entity, Kind, Settings,
            changes::{changes, lock, withdrawal},
            wanted::{Objects, Wanted, policy_entity, role_entity, user_entity},
        },
        dependent::waiting_for,
        table::ClusterState,
    },
    service::{IamService, ServiceError, iam},
};

use self::discovery::Issuer;
pub(super) use self::schedule::start;

/// Enough to revoke, create a policy, create a role, attach the one to the other, clean up, unlock the role, and see the result.
const ROUNDS_MAX: usize = 7;
/// As long as a session.
const IDLE_ROLE_LIFETIME: Duration = Duration::from_secs(3600);

/// What a whole reconcile has read in a namespace whose access equals its manifests.
#[derive(Default)]
pub(super) struct Seen {
    /// For each storage cluster: its IAM, its account, and its entities.
    clusters: Vec<(Arc<dyn IamService>, String, Entities)>,
    issuer: Option<Issuer>,
}

/// As [`reconcile_access`]. In a settled namespace it only checks that IAM and the issuer are unchanged.
///
/// # Errors
///
/// Those of the API server.
pub async fn reconcile_watched_access(
    namespace: &str,
    context: &Context,
) -> Result<bool, ReconcileError> {
    if let Some(seen) = context.rests.access.seen(&whole(namespace), context) {
        let mut is_unchanged =
            seen.issuer.is_none() || discovery::issuer(context).await.ok() == seen.issuer;
        for (iam, account, entities) in &seen.clusters {
            is_unchanged &=
                iam::entities(iam.as_ref(), account).await.is_ok_and(|it| it == *entities);
        }
        if is_unchanged {
            return Ok(true);
        }
    }
    Box::pin(reconcile_access(namespace, context)).await
}

/// Stands for all objects of a namespace.
fn whole(namespace: &str) -> ObjectMeta {
    ObjectMeta { namespace: Some(namespace.to_owned()), ..ObjectMeta::default() }
}

/// Returns whether the namespace must be checked again without a change of its objects.
///
/// # Errors
///
/// Those of the API server. An error of IAM becomes a condition or an Event.
///
/// # Cancel safety
///
/// May be dropped at any await: the next call reads again.
pub async fn reconcile_access(namespace: &str, context: &Context) -> Result<bool, ReconcileError> {
    context.rests.access.begin(&whole(namespace));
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
    all.retain(|reference, _| StorageNames::of_host(reference).is_none());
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
    let (mut reports, mut result) = (grants::Reports::default(), Ok(!all.is_empty()));
    let mut seen = Some(Seen::default()).filter(|_| !all.is_empty());
    for (name, objects) in &all {
        let cluster = clusters.iter().find(|cluster| cluster.name_any() == *name);
        let mut outcome = match cluster {
            Some(cluster) => Box::pin(converge(cluster, objects, context)).await,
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
    grants::publish(namespace, reports, context);
    context.rests.access.end(&whole(namespace), seen.filter(|_| result.is_ok()), context);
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

/// The caller reports an error in the status of every object of the cluster.
async fn converge(
    cluster: &StorageCluster,
    objects: &Objects,
    context: &Context,
) -> Result<Outcome, Health> {
    let waiting = |state: &str| Health::Progressing {
        available: false,
        reason: Reason::WaitingForStorageCluster,
        message: format!("StorageCluster {} is {state}", cluster.name_any()),
    };
    match cluster_state(cluster) {
        _ if is_paused(cluster) => return Err(waiting("paused")),
        ClusterState::Available => (),
        _ => return Err(waiting_for(cluster)),
    }
    let database = Database::connect(cluster, context).await.map_err(apply_failed)?;
    let iam = database.ok_or_else(|| waiting("without the operator's key"))?.iam(context);
    let live = iam::entities(iam.as_ref(), &cluster.spec.account_id).await.map_err(|error| {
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
    let mut outcome = apply(cluster, objects, live, iam.as_ref(), context)
        .await
        .map_err(|error| call_failed(&error))?;
    for key in &objects.keys {
        let user = user_entity(key);
        let Some(live) = outcome.live.get(&user).filter(|live| live.owner == key.uid()) else {
            continue;
        };
        let result = keys::converge(key, &live.keys, iam.as_ref(), context).await;
        let (id, health) = result.unwrap_or_else(|health| (None, health));
        outcome.published.extend(id.map(|id| (user.clone(), id)));
        outcome.unfinished.entry(user).or_insert(health);
    }
    for (entity, health) in &outcome.unfinished {
        if entity.kind == Kind::Provider && health.is_degraded() {
            let note = format!("the OIDC provider {}: {}", entity.name, health.words().1);
            let event = EventDraft::warning("ProviderRefused", note);
            context.kubernetes.publish(&cluster.object_ref(&()), &event).await;
        } else if !outcome.wanted.entities.contains_key(entity) {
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
    settings.map(|()| Outcome { iam: Some(iam), ..outcome })
}

/// Plans and calls until nothing is left but what IAM refuses.
async fn apply(
    cluster: &StorageCluster,
    objects: &Objects,
    live: Entities,
    iam: &dyn IamService,
    context: &Context,
) -> Result<Outcome, ServiceError> {
    let account = &cluster.spec.account_id;
    let issuer = discovery::issuer(context).await;
    let name = issuer.as_ref().map(|issuer| issuer.name.as_str()).map_err(String::as_str);
    let mut outcome = Outcome { live, ..Outcome::default() };
    for _ in 0..ROUNDS_MAX {
        outcome.wanted = Wanted::new(cluster, objects, name, &outcome.live);
        keep_idle_roles(&mut outcome, cluster, context);
        outcome.unfinished.clear();
        if !round(&mut outcome, cluster, iam).await? {
            break;
        }
        outcome.live = iam::entities(iam, account).await?;
    }
    outcome.issuer = issuer.ok();
    let own = outcome.issuer.iter().map(|it| (Entity::new(Kind::Provider, &it.name), &it.keys));
    let own = own.filter(|(it, _)| outcome.live.get(it).is_some_and(|live| live.owner.is_some()));
    let given = outcome.wanted.key_sets.iter().map(|(provider, keys)| (provider.clone(), keys));
    for (provider, keys) in Vec::from_iter(own.chain(given)) {
        if let Err(error) =
            iam.call(&provider.call_by_arn("Put*Keys", account).with("Keys", keys)).await
        {
            outcome.unfinished.insert(provider, call_failed(&error));
        }
    }
    Ok(outcome)
}

/// Makes the calls of one plan. Returns whether IAM has changed.
async fn round(
    outcome: &mut Outcome,
    cluster: &StorageCluster,
    iam: &dyn IamService,
) -> Result<bool, ServiceError> {
    let (mut has_changed, mut has_new_policy, mut refused) = (false, false, None);
    let account = &cluster.spec.account_id;
    for (entity, call) in changes(&outcome.wanted, &outcome.live, account) {
        // The new policy may be the missing one, and a needless lock would interrupt applications.
        if has_new_policy && entity.kind != Kind::Policy {
            break;
        }
        if refused.as_ref() == Some(&entity) {
            continue;
        }
        match iam.call(&call).await {
            Ok(_) => {
                tracing::info!(
                    namespace = cluster.namespace(),
                    action = call.action,
                    name = entity.name,
                    "IAM changed"
                );
                has_changed = true;
                has_new_policy |= call.action == "CreatePolicy";
                let message = format!("{} is being changed", entity.name);
                outcome.unfinished.entry(entity).or_insert(Health::Progressing {
                    available: true,
                    reason: Reason::Updating,
                    message,
                });
            }
            Err(error @ ServiceError::Refused { .. }) => {
                let mut health = call_failed(&error);
                if let Some(call) = withdrawal(&outcome.wanted, &entity, &call, account) {
                    has_changed |= iam.call(&call).await.is_ok();
                } else if call.action == "CreatePolicyVersion" {
                    health.append("; the previous document still applies");
                } else if outcome.wanted.entities.contains_key(&entity)
                    && let Some(lock) =
                        outcome.live.get(&entity).and_then(|live| lock(&entity, live))
                {
                    refused = Some(entity.clone());
                    match iam.call(&lock).await {
                        Ok(_) => has_changed = true,
                        Err(error) => {
                            health.append(&format!(
                                "; the previous permissions still apply: {error}"
                            ));
                            outcome.wanted.blocked.insert(entity.clone(), health.clone());
                        }
                    }
                }
                outcome.unfinished.insert(entity, health);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(has_changed)
}

/// A service account that loses its last grant keeps an empty role for a while. A new role would not honour the sessions of running pods,
/// so deleting and applying a Table would lock them out until their SDK renews its credentials.
fn keep_idle_roles(outcome: &mut Outcome, cluster: &StorageCluster, context: &Context) {
    for (entity, live) in outcome.live.iter().filter(|(entity, _)| entity.is_of_service_account()) {
        let key = format!("{}/{}", StorageNames::of(cluster).audience(), entity.name);
        if outcome.wanted.entities.contains_key(entity)
            || context.missed_for(&key) >= IDLE_ROLE_LIFETIME
        {
            context.found(&key);
        } else {
            let empty =
                Settings { session_seconds: live.session_seconds.clone(), ..Settings::default() };
            outcome.wanted.entities.insert(entity.clone(), empty);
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
    for key in &objects.keys {
        report(key, status(&key.status, user_entity(key)), &health(&key.metadata), context).await?;
    }
    for role in &objects.roles {
        report(role, status(&role.status, role_entity(role)), &health(&role.metadata), context)
            .await?;
    }
    for policy in &objects.policies {
        report(
            policy,
            status(&policy.status, policy_entity(policy)),
            &health(&policy.metadata),
            context,
        )
        .await?;
    }
    Ok(())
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
        ServiceError::Unreachable(_) => problem(Reason::StorageUnreachable, error.to_string()),
    }
}
