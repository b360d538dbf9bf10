//! Plans the IAM entities of a storage cluster from the objects of its namespace (ADR 0043).
//!
//! The operator owns every role, user and policy under [`PATH`], and no others. It deletes those that no object asks for, so a
//! revocation needs no finalizer.

pub mod changes;
pub mod keys;
pub mod wanted;
pub mod workers;

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use serde_json::json;

use crate::{diff, names::WorkerNames};

pub const PATH: &str = "/stator-operator/";
/// On a user, the uid of its `AccessKey`. It also marks the operator's OIDC provider, which has no path.
pub const OWNER_TAG: &str = "stator.dev/owner";
const SERVICE_ACCOUNT_PREFIX: &str = "serviceaccount_";
const NAME_BYTES_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Provider,
    Policy,
    Role,
    User,
}

impl Kind {
    /// As in the names of IAM's actions and parameters.
    pub fn word(self) -> &'static str {
        match self {
            Self::Provider => "OpenIDConnectProvider",
            Self::Policy => "Policy",
            Self::Role => "Role",
            Self::User => "User",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entity {
    pub kind: Kind,
    /// For a provider, the issuer without `https://`.
    pub name: String,
}

impl Entity {
    pub fn new(kind: Kind, name: &str) -> Self {
        Self { kind, name: name.to_owned() }
    }

    /// The role with the grants of all Tables for a service account.
    pub fn of_service_account(account: &str) -> Self {
        Self::prefixed_role(SERVICE_ACCOUNT_PREFIX, account)
    }

    /// The role of the workers of a `Trigger` or `Migration`.
    pub fn of_worker(names: &WorkerNames) -> Self {
        Self::prefixed_role(&format!("{}_", names.kind), &names.qualified())
    }

    fn prefixed_role(prefix: &str, rest: &str) -> Self {
        let mut name = format!("{prefix}{rest}");
        if name.len() > NAME_BYTES_MAX {
            let hash = diff::hash(&json!(rest));
            let start: String = name.chars().take(NAME_BYTES_MAX - hash.len() - 1).collect();
            name = format!("{start}_{hash}");
        }
        Self { kind: Kind::Role, name }
    }

    pub fn is_of_service_account(&self) -> bool {
        self.kind == Kind::Role && self.name.starts_with(SERVICE_ACCOUNT_PREFIX)
    }

    pub fn arn(&self, account: &str) -> String {
        let prefix = match self.kind {
            Kind::Provider => "oidc-provider/".to_owned(),
            kind => format!("{}{PATH}", kind.word().to_lowercase()),
        };
        format!("arn:aws:iam::{account}:{prefix}{}", self.name)
    }

    /// A call that names this entity. `*` in `action` stands for its kind.
    pub fn call(&self, action: &str) -> Call {
        let word = self.kind.word();
        Call::new(&action.replace('*', word)).with(&format!("{word}Name"), &self.name)
    }

    /// As [`Self::call`], for the actions that take an ARN.
    pub fn call_by_arn(&self, action: &str, account: &str) -> Call {
        let word = self.kind.word();
        Call::new(&action.replace('*', word)).with(&format!("{word}Arn"), &self.arn(account))
    }
}

/// A request of IAM's query protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    pub action: String,
    pub parameters: BTreeMap<String, String>,
}

impl Call {
    pub fn new(action: &str) -> Self {
        Self { action: action.to_owned(), parameters: BTreeMap::new() }
    }

    #[must_use]
    pub fn with(mut self, name: &str, value: &str) -> Self {
        self.parameters.insert(name.to_owned(), value.to_owned());
        self
    }

    fn with_some(self, name: &str, value: Option<&str>) -> Self {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }
}

pub type Entities = BTreeMap<Entity, Settings>;

/// An entity as it is, or as it should be. The fields that its kind lacks are empty.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// A policy's document, or a role's trust policy.
    pub document: Option<String>,
    pub inline: BTreeMap<String, String>,
    /// ARNs.
    pub attached: BTreeSet<String>,
    pub boundary: Option<String>,
    pub session_seconds: Option<String>,
    /// The value of [`OWNER_TAG`].
    pub owner: Option<String>,
    pub audiences: BTreeSet<String>,
    /// All versions of a policy but the default.
    pub old_versions: Vec<String>,
    pub keys: Vec<LiveKey>,
}

#[derive(Clone, Debug)]
pub struct LiveKey {
    pub id: String,
    pub created: Timestamp,
    pub is_active: bool,
}

#[cfg(test)]
mod tests;
