//! The IAM calls that bring live entities to their wanted state.

use serde_json::json;

use super::{
    Call, Entities, Entity, Kind, OWNER_TAG, PATH, ROLE_INLINE_SIZE_MAX, Settings,
    USER_INLINE_SIZE_MAX,
    wanted::{Wanted, document},
};
use crate::{diff::is_same_json, names::FIELD_MANAGER};

/// The inline policy that denies everything while a role or user lacks a part of its policies.
const LOCK: &str = "stator-operator-deny-all";

/// The next calls, in order. After a refused call, those of the same entity are safe only under its [`lock`].
///
/// A new entity gets its permissions only from the next plan: the name may turn out to be somebody else's.
pub fn changes(wanted: &Wanted, live: &Entities, account: &str) -> Vec<(Entity, Call)> {
    let mut all = Vec::new();
    for (entity, settings) in &wanted.entities {
        let is_blocked = wanted.blocked.contains_key(entity);
        let calls = match live.get(entity) {
            None if is_blocked => Vec::new(),
            None => create(entity, settings).into_iter().collect(),
            // A user's object was deleted and created again, which revokes its keys. A provider's keys have another source.
            Some(live)
                if live.owner != settings.owner
                    && (entity.kind == Kind::User
                        || (is_declared(entity, settings) && live.owner.is_some())) =>
            {
                delete(entity, live, account)
            }
            Some(live) if is_blocked => match lock(entity, live) {
                Some(call) => vec![call],
                None => [update(entity, settings, live, account), removals(entity, settings, live)]
                    .concat(),
            },
            Some(live) => {
                let mut calls = update(entity, settings, live, account);
                calls.extend(additions(entity, settings, live));
                calls.extend(removals(entity, settings, live));
                if calls.is_empty() {
                    calls.extend(unlock(entity, settings, live));
                }
                calls
            }
        };
        all.extend(calls.into_iter().map(|call| (entity.clone(), call)));
    }
    let mut providers = wanted.entities.iter().filter(|(entity, _)| entity.kind == Kind::Provider);
    let knows_issuer = providers.any(|(entity, settings)| !is_declared(entity, settings));
    // Users and roles go before the policies that they use.
    for (entity, live) in
        live.iter().rev().filter(|(entity, _)| !wanted.entities.contains_key(entity))
    {
        let is_former_issuer = knows_issuer && live.owner.is_some();
        if entity.kind != Kind::Provider || is_former_issuer || is_declared(entity, live) {
            all.extend(
                delete(entity, live, account).into_iter().map(|call| (entity.clone(), call)),
            );
        }
    }
    all
}

/// The call that denies the entity everything. `None` if it is locked already, or needs no lock: the grants of Tables contain no
/// `Deny`.
///
/// If the inline policies leave no space for the lock, it takes the place of the largest one.
pub fn lock(entity: &Entity, live: &Settings) -> Option<Call> {
    let size_max = match entity.kind {
        Kind::Role if !entity.is_of_service_account() => ROLE_INLINE_SIZE_MAX,
        Kind::User => USER_INLINE_SIZE_MAX,
        _ => return None,
    };
    let deny = deny_all();
    if live.inline.values().any(|text| is_same_json(text, &deny)) {
        return None;
    }
    let size = |text: &str| text.chars().filter(|it| !it.is_ascii_whitespace()).count();
    let used: usize = live.inline.values().map(|text| size(text)).sum();
    let largest = live.inline.iter().max_by_key(|(_, text)| size(text));
    let name = largest.filter(|_| used + size(&deny) > size_max).map_or(LOCK, |(name, _)| name);
    Some(put(entity, name, &deny))
}

/// The call that ends all grants of a policy, after IAM has refused the call that only takes some of them away.
///
/// A new version of a managed policy needs space in the account. The next plans add the remaining grants again.
pub fn withdrawal(wanted: &Wanted, entity: &Entity, refused: &Call, account: &str) -> Option<Call> {
    match refused.action.as_str() {
        "PutRolePolicy" if wanted.narrowing.contains(entity) => Some(
            entity.call("Delete*Policy").with("PolicyName", refused.parameters.get("PolicyName")?),
        ),
        "CreatePolicyVersion" => {
            let role = entity.role_of_overflow_policy()?;
            let detach = role.call("Detach*Policy").with("PolicyArn", &entity.arn(account));
            wanted.narrowing.contains(&role).then_some(detach)
        }
        _ => None,
    }
}

/// Whether this is a provider of `spec.identityProviders`.
fn is_declared(entity: &Entity, settings: &Settings) -> bool {
    entity.kind == Kind::Provider && settings.owner.as_ref().is_some_and(|it| it != FIELD_MANAGER)
}

fn deny_all() -> String {
    document(&json!({"Effect": "Deny", "Action": "*", "Resource": "*"}))
}

/// The name of the inline policy that is the entity's [`lock`].
fn lock_name<'a>(wanted: &Settings, live: &'a Settings) -> Option<&'a String> {
    let deny = deny_all();
    let mut denying = live.inline.iter().filter(|(_, text)| is_same_json(text, &deny));
    denying.find(|(name, _)| differs(&deny, wanted.inline.get(*name))).map(|(name, _)| name)
}

fn unlock(entity: &Entity, wanted: &Settings, live: &Settings) -> Option<Call> {
    let name = lock_name(wanted, live)?;
    Some(match wanted.inline.get(name) {
        Some(text) => put(entity, name, text),
        None => entity.call("Delete*Policy").with("PolicyName", name),
    })
}

fn put(entity: &Entity, name: &str, document: &str) -> Call {
    entity.call("Put*Policy").with("PolicyName", name).with("PolicyDocument", document)
}

fn create(entity: &Entity, wanted: &Settings) -> Option<Call> {
    let named = entity.call("Create*").with("Path", PATH);
    let call = match entity.kind {
        Kind::Provider => Call::new("CreateOpenIDConnectProvider")
            .with("Url", &format!("https://{}", entity.name))
            .with("ClientIDList.member.1", wanted.audiences.first()?),
        Kind::Policy => named.with("PolicyDocument", wanted.document.as_ref()?),
        Kind::Role => named.with("AssumeRolePolicyDocument", wanted.document.as_ref()?),
        Kind::User => named,
    };
    let call = call
        .with_some("MaxSessionDuration", wanted.session_seconds.as_deref())
        .with_some("PermissionsBoundary", wanted.boundary.as_deref())
        .with_some("Tags.member.1.Key", wanted.owner.as_ref().map(|_| OWNER_TAG))
        .with_some("Tags.member.1.Value", wanted.owner.as_deref());
    Some(call)
}

fn differs(wanted: &str, live: Option<&String>) -> bool {
    live.is_none_or(|live| !is_same_json(wanted, live))
}

fn update(entity: &Entity, wanted: &Settings, live: &Settings, account: &str) -> Vec<Call> {
    let by_arn = |action| entity.call_by_arn(action, account);
    let mut calls: Vec<Call> =
        live.old_versions.iter().map(|id| by_arn("Delete*Version").with("VersionId", id)).collect();
    if let Some(document) =
        wanted.document.as_ref().filter(|wanted| differs(wanted, live.document.as_ref()))
    {
        let call = match entity.kind {
            Kind::Policy => by_arn("Create*Version").with("SetAsDefault", "true"),
            _ => entity.call("UpdateAssume*Policy"),
        };
        calls.push(call.with("PolicyDocument", document));
    }
    if wanted.session_seconds != live.session_seconds {
        calls.push(
            entity
                .call("Update*")
                .with_some("MaxSessionDuration", wanted.session_seconds.as_deref()),
        );
    }
    if wanted.boundary != live.boundary {
        calls.push(match &wanted.boundary {
            Some(arn) => entity.call("Put*PermissionsBoundary").with("PermissionsBoundary", arn),
            None => entity.call("Delete*PermissionsBoundary"),
        });
    }
    let revoked =
        live.audiences.difference(&wanted.audiences).filter(|_| is_declared(entity, wanted));
    calls.extend(revoked.map(|id| by_arn("RemoveClientIDFrom*").with("ClientID", id)));
    calls.extend(
        wanted
            .audiences
            .difference(&live.audiences)
            .map(|id| by_arn("AddClientIDTo*").with("ClientID", id)),
    );
    calls
}

fn additions(entity: &Entity, wanted: &Settings, live: &Settings) -> Vec<Call> {
    let attach = wanted
        .attached
        .difference(&live.attached)
        .map(|arn| entity.call("Attach*Policy").with("PolicyArn", arn));
    let lock = lock_name(wanted, live);
    let changed = wanted
        .inline
        .iter()
        .filter(|(name, text)| Some(*name) != lock && differs(text, live.inline.get(*name)));
    attach.chain(changed.map(|(name, text)| put(entity, name, text))).collect()
}

fn removals(entity: &Entity, wanted: &Settings, live: &Settings) -> Vec<Call> {
    let detach = live
        .attached
        .difference(&wanted.attached)
        .map(|arn| entity.call("Detach*Policy").with("PolicyArn", arn));
    let lock = lock_name(wanted, live);
    let gone =
        live.inline.keys().filter(|name| Some(*name) != lock && !wanted.inline.contains_key(*name));
    detach.chain(gone.map(|name| entity.call("Delete*Policy").with("PolicyName", name))).collect()
}

fn delete(entity: &Entity, live: &Settings, account: &str) -> Vec<Call> {
    match entity.kind {
        Kind::Provider => vec![entity.call_by_arn("Delete*", account)],
        Kind::Policy => {
            // IAM keeps a policy that somebody else has attached, so it first loses its effect. No table has so short a name.
            let void = json!({"Effect": "Deny", "Action": "dynamodb:GetItem", "Resource": "arn:aws:dynamodb:*:*:table/-"});
            let void = Settings { document: Some(document(&void)), ..Settings::default() };
            let calls = update(entity, &void, live, account);
            if calls.is_empty() { vec![entity.call_by_arn("Delete*", account)] } else { calls }
        }
        Kind::Role | Kind::User => {
            let keys = live
                .keys
                .iter()
                .map(|key| entity.call("DeleteAccessKey").with("AccessKeyId", &key.id));
            keys.chain(removals(entity, &Settings::default(), live))
                .chain(unlock(entity, &Settings::default(), live))
                .chain([entity.call("Delete*")])
                .collect()
        }
    }
}
