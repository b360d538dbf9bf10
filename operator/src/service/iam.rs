//! IAM's query protocol, and reading the operator's entities with it.

use futures::future::BoxFuture;
use http::Method;
use percent_encoding::percent_decode_str;
use stator_client::{
    query::{FORM, iam_form},
    xml::{elements, text, texts},
};

use super::{IamService, ServiceError, signed::SignedClient};
use crate::{
    children::secrets::KeyPair,
    plan::access::{Call, Entities, Entity, Kind, LiveKey, OWNER_TAG, PATH, Settings},
};

/// At 100 entries a page, this is more than IAM's quotas allow.
const PAGES_MAX: usize = 200;

impl IamService for SignedClient {
    fn call<'a>(&'a self, call: &'a Call) -> BoxFuture<'a, Result<String, ServiceError>> {
        let members: Vec<(&str, &str)> =
            call.parameters.iter().map(|(name, value)| (name.as_ref(), value.as_ref())).collect();
        let form = iam_form(&call.action, &members);
        Box::pin(async move {
            let headers = [("content-type", FORM)];
            let body = self.send(Method::POST, "/", &headers, form).await?;
            Ok(String::from_utf8_lossy(&body).into_owned())
        })
    }
}

/// The entities under the operator's path, and all OIDC providers.
///
/// # Errors
///
/// [`ServiceError`], if any part cannot be read.
pub async fn entities(iam: &dyn IamService, account: &str) -> Result<Entities, ServiceError> {
    let mut all = Entities::new();
    for (kind, action) in
        [(Kind::Policy, "ListPolicies"), (Kind::Role, "ListRoles"), (Kind::User, "ListUsers")]
    {
        let listed = pages(iam, Call::new(action).with("PathPrefix", PATH)).await?;
        for arn in texts(&listed, "Arn") {
            let entity = Entity::new(kind, arn.rsplit('/').next().unwrap_or_default());
            if entity.arn(account) == arn {
                refresh(iam, &entity, account, &mut all).await?;
            }
        }
    }
    for arn in texts(&iam.call(&Call::new("ListOpenIDConnectProviders")).await?, "Arn") {
        let entity = Entity::new(Kind::Provider, arn.split_once('/').unwrap_or_default().1);
        refresh(iam, &entity, account, &mut all).await?;
    }
    Ok(all)
}

/// Reads one entity into `all`, or removes it if IAM has none of its name under the operator's path. Returns whether `all` has changed.
///
/// # Errors
///
/// [`ServiceError`], if any part cannot be read.
pub async fn refresh(
    iam: &dyn IamService,
    entity: &Entity,
    account: &str,
    all: &mut Entities,
) -> Result<bool, ServiceError> {
    let found = match entity.kind {
        Kind::Provider => provider(iam, entity, account).await.map(Some),
        Kind::Policy => policy(iam, entity, account).await.map(Some),
        Kind::Role | Kind::User => principal(iam, entity, account).await,
    };
    let found = match found {
        Err(error) if error.is("NoSuchEntity") => None,
        found => found?,
    };
    let has_changed = all.get(entity) != found.as_ref();
    match found {
        Some(settings) => all.insert(entity.clone(), settings),
        None => all.remove(entity),
    };
    Ok(has_changed)
}

async fn provider(
    iam: &dyn IamService,
    entity: &Entity,
    account: &str,
) -> Result<Settings, ServiceError> {
    let answer = iam.call(&entity.call_by_arn("Get*", account)).await?;
    let lists = elements(&answer, "ClientIDList").into_iter();
    let audiences = lists.flat_map(|list| texts(list, "member")).collect();
    Ok(Settings { audiences, owner: owner(&answer), ..Settings::default() })
}

/// # Errors
///
/// [`ServiceError`]. The key may exist nonetheless.
pub async fn create_key(iam: &dyn IamService, user: &Entity) -> Result<KeyPair, ServiceError> {
    let answer = iam.call(&user.call("CreateAccessKey")).await?;
    Ok(KeyPair {
        id: required(&answer, "AccessKeyId")?,
        secret: required(&answer, "SecretAccessKey")?,
    })
}

async fn policy(
    iam: &dyn IamService,
    entity: &Entity,
    account: &str,
) -> Result<Settings, ServiceError> {
    let mut settings = Settings::default();
    let versions = pages(iam, entity.call_by_arn("List*Versions", account)).await?;
    for version in elements(&versions, "member") {
        let id = required(version, "VersionId")?;
        if required(version, "IsDefaultVersion")? == "true" {
            let answer = iam
                .call(&entity.call_by_arn("Get*Version", account).with("VersionId", &id))
                .await?;
            settings.document = document(&answer, "Document");
        } else {
            settings.old_versions.push(id);
        }
    }
    Ok(settings)
}

/// `None` if the name belongs to a role or user under another path.
async fn principal(
    iam: &dyn IamService,
    entity: &Entity,
    account: &str,
) -> Result<Option<Settings>, ServiceError> {
    let answer = iam.call(&entity.call("Get*")).await?;
    if required(&answer, "Arn")? != entity.arn(account) {
        return Ok(None);
    }
    let attached = pages(iam, entity.call("ListAttached*Policies")).await?;
    let mut settings = Settings {
        document: document(&answer, "AssumeRolePolicyDocument"),
        attached: texts(&attached, "PolicyArn").into_iter().collect(),
        boundary: text(&answer, "PermissionsBoundaryArn"),
        session_seconds: text(&answer, "MaxSessionDuration"),
        owner: owner(&answer),
        ..Settings::default()
    };
    for name in texts(&pages(iam, entity.call("List*Policies")).await?, "member") {
        let answer = iam.call(&entity.call("Get*Policy").with("PolicyName", &name)).await?;
        settings.inline.insert(name, document(&answer, "PolicyDocument").unwrap_or_default());
    }
    if entity.kind == Kind::User {
        for key in elements(&pages(iam, entity.call("ListAccessKeys")).await?, "member") {
            settings.keys.push(LiveKey {
                id: required(key, "AccessKeyId")?,
                created: required(key, "CreateDate")?
                    .parse()
                    .map_err(|_| unreadable("CreateDate"))?,
                is_active: required(key, "Status")? == "Active",
            });
        }
    }
    Ok(Some(settings))
}

/// All pages, concatenated.
async fn pages(iam: &dyn IamService, mut call: Call) -> Result<String, ServiceError> {
    let mut all = String::new();
    for _ in 0..PAGES_MAX {
        let page = iam.call(&call).await?;
        all.push_str(&page);
        if text(&page, "IsTruncated").as_deref() != Some("true") {
            return Ok(all);
        }
        call = call.with("Marker", &required(&page, "Marker")?);
    }
    Err(unreadable("last page"))
}

fn owner(xml: &str) -> Option<String> {
    let mut tags = elements(xml, "member").into_iter();
    text(tags.find(|tag| text(tag, "Key").as_deref() == Some(OWNER_TAG))?, "Value")
}

fn document(xml: &str, name: &str) -> Option<String> {
    Some(percent_decode_str(&text(xml, name)?).decode_utf8_lossy().into_owned())
}

fn required(xml: &str, name: &str) -> Result<String, ServiceError> {
    text(xml, name).ok_or_else(|| unreadable(name))
}

fn unreadable(what: &str) -> ServiceError {
    ServiceError::Unreachable(format!("IAM's answer has no valid {what}"))
}
