//! Makes the IAM calls that bring the entities of one storage cluster to their wanted state.

use std::{collections::BTreeSet, time::Duration};

use kube::ResourceExt as _;

use super::{Outcome, call_failed, discovery};
use crate::{
    controller::Context,
    crd::{Reason, StorageCluster},
    names::StorageNames,
    plan::{
        Health,
        access::{
            Call, Entities, Entity, Kind, Settings,
            changes::{changes, lock, withdrawal},
            turns::turns,
            wanted::{Objects, Wanted},
        },
    },
    service::{IamService, ServiceError, iam},
};

/// Enough to revoke, create a policy, create a role, attach the one to the other, clean up, unlock the role, and see the result.
const ROUNDS_MAX: usize = 7;
/// As long as a session.
const IDLE_ROLE_LIFETIME: Duration = Duration::from_secs(3600);

/// Plans and calls until nothing is left but what IAM refuses, or until a manifest is edited.
pub(super) async fn apply(
    cluster: &StorageCluster,
    objects: &Objects,
    live: Entities,
    iam: &dyn IamService,
    context: &Context,
) -> Result<Outcome, ServiceError> {
    let (account, namespace) = (&cluster.spec.account_id, cluster.namespace().unwrap_or_default());
    let is_edited = || context.access_memory.is_edited(&namespace);
    let issuer = discovery::issuer(context).await;
    let name = issuer.as_ref().map(|issuer| issuer.name.as_str()).map_err(String::as_str);
    let mut outcome = Outcome { live, ..Outcome::default() };
    for _ in 0..ROUNDS_MAX {
        outcome.wanted = Wanted::new(cluster, objects, name, &outcome.live);
        keep_idle_roles(&mut outcome, cluster, context);
        outcome.unfinished.clear();
        let has_changed = round(&mut outcome, cluster, iam, &is_edited).await?;
        if !has_changed || is_edited() {
            break;
        }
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

/// Makes the calls of one plan, but begins no further turn after an edit. Returns whether the live entities have changed.
async fn round(
    outcome: &mut Outcome,
    cluster: &StorageCluster,
    iam: &dyn IamService,
    is_edited: &(dyn Fn() -> bool + Sync),
) -> Result<bool, ServiceError> {
    let account = &cluster.spec.account_id;
    let all = changes(&outcome.wanted, &outcome.live, account);
    for (entity, _) in &all {
        let message = format!("{} is being changed", entity.name);
        let health = Health::Progressing { available: true, reason: Reason::Updating, message };
        outcome.unfinished.insert(entity.clone(), health);
    }
    let (mut has_changed, mut has_new_policy) = (false, false);
    for turn in turns(&outcome.wanted, all) {
        let (mut touched, mut refused) = (BTreeSet::new(), BTreeSet::new());
        for (entity, call) in turn {
            // The new policy may be the missing one, and a needless lock would interrupt applications.
            let is_lockable = entity.kind != Kind::Policy
                && !entity.is_of_service_account()
                && outcome.wanted.entities.contains_key(&entity);
            if refused.contains(&entity) || (has_new_policy && is_lockable) {
                continue;
            }
            touched.insert(entity.clone());
            match iam.call(&call).await {
                Ok(_) => {
                    let (namespace, action) = (cluster.namespace(), &call.action);
                    tracing::info!(namespace, action, name = entity.name, "IAM changed");
                    // No manifest can name the policy of a guest.
                    has_new_policy |= action == "CreatePolicy" && entity.guest().is_none();
                }
                Err(error @ ServiceError::Refused { .. }) => {
                    touched.extend(entity.role_of_overflow_policy());
                    if contain(outcome, &entity, &call, &error, iam, account).await {
                        refused.insert(entity);
                    }
                }
                Err(error) => return Err(error),
            }
        }
        for entity in touched {
            has_changed |= iam::refresh(iam, &entity, account, &mut outcome.live).await?;
        }
        if is_edited() {
            break;
        }
    }
    Ok(has_changed)
}

/// Handles a `call` that IAM has refused. The entity may now have more rights than its manifest gives, so this withdraws the grants
/// or adds a deny-all policy (the [`lock`]). Returns whether the caller must skip the entity's other calls in this round.
async fn contain(
    outcome: &mut Outcome,
    entity: &Entity,
    call: &Call,
    error: &ServiceError,
    iam: &dyn IamService,
    account: &str,
) -> bool {
    let (mut health, mut needs_lock) = (call_failed(error), false);
    if let Some(call) = withdrawal(&outcome.wanted, entity, call, account) {
        if let Err(error) = iam.call(&call).await {
            health.append(&format!("; the previous permissions still apply: {error}"));
        }
    } else if call.action == "CreatePolicyVersion" {
        health.append("; the previous document still applies");
    } else if outcome.wanted.entities.contains_key(entity)
        && let Some(lock) = outcome.live.get(entity).and_then(|live| lock(entity, live))
    {
        needs_lock = true;
        if let Err(error) = iam.call(&lock).await {
            health.append(&format!("; the previous permissions still apply: {error}"));
            outcome.wanted.blocked.insert(entity.clone(), health.clone());
        }
    }
    outcome.unfinished.insert(entity.clone(), health);
    needs_lock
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
