//! IAM in memory, with its conflicts and its quotas. Lists of entities have one entry a page.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::BoxFuture;
use jiff::Timestamp;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use stator_operator::{
    plan::access::{Call, Kind, LiveKey, OWNER_TAG, Settings},
    service::{IamService, ServiceError},
};

#[derive(Clone, Default)]
pub(crate) struct FakeIam(pub(crate) Arc<Mutex<State>>);

#[derive(Default)]
pub(crate) struct State {
    /// By the part of the ARN after the account.
    pub(crate) entities: BTreeMap<String, Settings>,
    pub(crate) calls: Vec<Call>,
    pub(crate) now: Timestamp,
    /// Actions that are refused, as by an account that has used up its space.
    pub(crate) refused: Vec<&'static str>,
    /// The quota of attached policies, if the storage nodes have an older one.
    pub(crate) attached_max: Option<usize>,
    /// Whether each call lets other futures run, as one over a network does.
    pub(crate) yields: bool,
}

const PREFIX: &str = "arn:aws:iam::000000000000:";

impl IamService for FakeIam {
    fn call<'a>(&'a self, call: &'a Call) -> BoxFuture<'a, Result<String, ServiceError>> {
        let answer = self.0.lock().answer(call);
        let yields = self.0.lock().yields;
        Box::pin(async move {
            if yields {
                tokio::task::yield_now().await;
            }
            answer.map_err(|code| ServiceError::Refused {
                code: code.to_owned(),
                message: String::new(),
            })
        })
    }
}

fn xml(name: &str, values: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    values.into_iter().map(|value| format!("<{name}>{}</{name}>", value.as_ref())).collect()
}

fn encoded(text: Option<&String>) -> Option<String> {
    Some(utf8_percent_encode(text?, NON_ALPHANUMERIC).to_string())
}

impl State {
    fn answer(&mut self, call: &Call) -> Result<String, &'static str> {
        self.calls.push(call.clone());
        let get = |name: &str| call.parameters.get(name).cloned();
        if get("PolicyDocument").is_some_and(|text| !text.starts_with('{')) {
            return Err("MalformedPolicyDocument");
        }
        let (kind, prefix) = match call.action.as_str() {
            action if action.contains("OpenID") => (Kind::Provider, "oidc-provider"),
            action if action.contains("Role") => (Kind::Role, "role"),
            action if action.contains("User") || action.contains("AccessKey") => {
                (Kind::User, "user")
            }
            _ => (Kind::Policy, "policy"),
        };
        let is_too_large = get("PolicyDocument").is_some_and(|text| text.len() > 6_144);
        if self.refused.contains(&call.action.as_str()) || (kind == Kind::Policy && is_too_large) {
            return Err("LimitExceeded");
        }
        let mut all = self.entities.keys().filter(|key| key.starts_with(prefix));
        if call.parameters.is_empty() {
            return Ok(xml("Arn", all.map(|key| format!("{PREFIX}{key}"))));
        }
        if get("PathPrefix").is_some() {
            // Short pages, so that every test turns them.
            let rest = all.filter(|key| Some(*key) > get("Marker").as_ref());
            let page = Vec::from_iter(rest.take(1 + self.entities.len() / 100));
            let next = page.last().copied();
            return Ok(xml("Arn", page.iter().map(|key| format!("{PREFIX}{key}")))
                + &xml("Marker", next)
                + &xml("IsTruncated", next.map(|_| "true")));
        }
        let name = get(&format!("{}Name", kind.word()))
            .or_else(|| get(&format!("{}Arn", kind.word())))
            .or_else(|| get("Url"))
            .unwrap();
        let name = name.rsplit('/').next().unwrap();
        let arn = get("PolicyArn").filter(|_| kind == Kind::Policy);
        let has_arn = |key: &str| arn.as_ref().is_none_or(|arn| arn.ends_with(key));
        let found = all.find(|key| key.ends_with(&format!("/{name}")) && has_arn(key)).cloned();
        match (call.action.replace(kind.word(), "*").as_str(), found) {
            ("Create*", Some(_)) => return Err("EntityAlreadyExists"),
            ("Create*", None) => {
                let settings = Settings {
                    document: get("PolicyDocument").or_else(|| get("AssumeRolePolicyDocument")),
                    session_seconds: get("MaxSessionDuration"),
                    owner: get("Tags.member.1.Value"),
                    boundary: get("PermissionsBoundary"),
                    audiences: get("ClientIDList.member.1").into_iter().collect(),
                    ..Settings::default()
                };
                self.entities.insert(
                    format!("{prefix}{}{name}", get("Path").as_deref().unwrap_or("/")),
                    settings,
                );
            }
            (_, None) => return Err("NoSuchEntity"),
            ("Delete*", Some(key)) => {
                let own = &self.entities[&key];
                let parts =
                    own.inline.len() + own.attached.len() + own.keys.len() + own.old_versions.len();
                if parts > 0
                    || self
                        .entities
                        .values()
                        .any(|other| other.attached.contains(&format!("{PREFIX}{key}")))
                {
                    return Err("DeleteConflict");
                }
                self.entities.remove(&key);
            }
            ("Get*", Some(key)) => {
                let arn = xml("Arn", [format!("{PREFIX}{key}")]);
                return Ok(arn + &read("Get*", &self.entities[&key], call));
            }
            (action, Some(key)) => return self.with_entity(action, &key, call),
        }
        Ok(String::new())
    }

    fn with_entity(
        &mut self,
        action: &str,
        key: &str,
        call: &Call,
    ) -> Result<String, &'static str> {
        let (own, id) = (self.entities.get_mut(key).unwrap(), self.calls.len().to_string());
        let get = |name: &str| call.parameters[name].clone();
        match action {
            "Put*Keys" => (),
            "AddClientIDTo*" => assert!(own.audiences.insert(get("ClientID"))),
            "RemoveClientIDFrom*" => assert!(own.audiences.remove(&get("ClientID"))),
            "Put*Policy" => {
                let mut inline = own.inline.clone();
                inline.insert(get("PolicyName"), get("PolicyDocument"));
                let size_max = if key.starts_with("user") { 2_048 } else { 10_240 };
                if inline.values().map(String::len).sum::<usize>() > size_max {
                    return Err("LimitExceeded");
                }
                own.inline = inline;
            }
            "Attach*Policy" if own.attached.len() == self.attached_max.unwrap_or(320) => {
                return Err("LimitExceeded");
            }
            "Delete*Policy" => drop(own.inline.remove(&get("PolicyName"))),
            "Attach*Policy" => assert!(own.attached.insert(get("PolicyArn"))),
            "Detach*Policy" => assert!(own.attached.remove(&get("PolicyArn"))),
            "UpdateAssume*Policy" => own.document = Some(get("PolicyDocument")),
            "Create*Version" => {
                own.document = Some(get("PolicyDocument"));
                own.old_versions.push(id);
            }
            "Delete*Version" => own.old_versions.retain(|id| *id != get("VersionId")),
            "DeleteAccessKey" => own.keys.retain(|key| key.id != get("AccessKeyId")),
            "CreateAccessKey" if own.keys.len() == 2 => return Err("LimitExceeded"),
            "CreateAccessKey" => {
                own.keys.push(LiveKey { id: id.clone(), created: self.now, is_active: true });
                return Ok(xml("AccessKeyId", [id]) + &xml("SecretAccessKey", ["secret"]));
            }
            _ => return Ok(read(action, own, call)),
        }
        Ok(String::new())
    }
}

fn read(action: &str, own: &Settings, call: &Call) -> String {
    let version =
        |id: &str, is_default| xml("VersionId", [id]) + &xml("IsDefaultVersion", [is_default]);
    let key = |key: &LiveKey| {
        xml("AccessKeyId", [&key.id])
            + &xml("CreateDate", [key.created.to_string()])
            + &xml("Status", ["Active"])
    };
    match action {
        "Get*" => [
            xml("AssumeRolePolicyDocument", encoded(own.document.as_ref())),
            xml("MaxSessionDuration", &own.session_seconds),
            xml("PermissionsBoundaryArn", &own.boundary),
            xml("ClientIDList", [xml("member", &own.audiences)]),
            xml(
                "member",
                own.owner.iter().map(|owner| xml("Key", [OWNER_TAG]) + &xml("Value", [owner])),
            ),
        ]
        .concat(),
        "Get*Version" => xml("Document", encoded(own.document.as_ref())),
        "Get*Policy" => {
            xml("PolicyDocument", encoded(own.inline.get(&call.parameters["PolicyName"])))
        }
        "List*Policies" => xml("member", own.inline.keys()),
        "ListAttached*Policies" => xml("PolicyArn", &own.attached),
        "List*Versions" => xml(
            "member",
            own.old_versions.iter().map(|id| version(id, "false")).chain([version("v", "true")]),
        ),
        "ListAccessKeys" => xml("member", own.keys.iter().map(key)),
        _ => panic!("{call:?}"),
    }
}
