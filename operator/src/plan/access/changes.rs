//! The IAM calls that bring live entities to their wanted state.

use serde_json::json;

use super::{
    Call, Entities, Entity, Kind, OWNER_TAG, PATH, Settings,
    wanted::{Wanted, document},
};
use crate::diff::is_same_json;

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
            // The object was deleted and created again, which revokes its keys.
            Some(live) if entity.kind == Kind::User && live.owner != settings.owner => {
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
                if calls.is_empty() && !settings.inline.contains_key(LOCK) {
                    calls.extend(unlock(entity, live));
                }
                calls
            }
        };
        all.extend(calls.into_iter().map(|call| (entity.clone(), call)));
    }
    let knows_issuer = wanted.entities.keys().any(|entity| entity.kind == Kind::Provider);
    // Users and roles go before the policies that they use.
    for (entity, live) in
        live.iter().rev().filter(|(entity, _)| !wanted.entities.contains_key(entity))
    {
        if entity.kind != Kind::Provider || (knows_issuer && live.owner.is_some()) {
            all.extend(
                delete(entity, live, account).into_iter().map(|call| (entity.clone(), call)),
            );
        }
    }
    all
}

/// `None` if the entity is locked already, or needs no lock: the grants of Tables contain no `Deny`.
pub fn lock(entity: &Entity, live: &Settings) -> Option<Call> {
    let deny = document(&json!({"Effect": "Deny", "Action": "*", "Resource": "*"}));
    let can_deny =
        matches!(entity.kind, Kind::Role | Kind::User) && !entity.is_of_service_account();
    (can_deny && differs(&deny, live.inline.get(LOCK)))
        .then(|| entity.call("Put*Policy").with("PolicyName", LOCK).with("PolicyDocument", &deny))
}

fn unlock(entity: &Entity, live: &Settings) -> Option<Call> {
    live.inline.contains_key(LOCK).then(|| entity.call("Delete*Policy").with("PolicyName", LOCK))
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
    let changed = wanted.inline.iter().filter(|(name, text)| differs(text, live.inline.get(*name)));
    let put = changed.map(|(name, text)| {
        entity.call("Put*Policy").with("PolicyName", name).with("PolicyDocument", text)
    });
    attach.chain(put).collect()
}

fn removals(entity: &Entity, wanted: &Settings, live: &Settings) -> Vec<Call> {
    let detach = live
        .attached
        .difference(&wanted.attached)
        .map(|arn| entity.call("Detach*Policy").with("PolicyArn", arn));
    let gone =
        live.inline.keys().filter(|name| *name != LOCK && !wanted.inline.contains_key(*name));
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
                .chain(unlock(entity, live))
                .chain([entity.call("Delete*")])
                .collect()
        }
    }
}
