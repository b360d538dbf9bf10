//! Plans the IAM entities of a storage cluster from the objects of its namespace (ADR 0043).
//!
//! The operator owns every role, user and policy under [`PATH`], and no others. It deletes those that no object asks for, so a
//! revocation needs no finalizer.

mod admission;
mod boundary;
pub mod changes;
pub mod grants;
pub mod keys;
pub mod pods;
pub mod turns;
pub mod wanted;
pub mod workers;

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use serde_json::json;

use crate::{diff, names::WorkerNames};

/// The IAM path of all roles, users and policies that the operator owns.
pub const PATH: &str = "/stator-operator/";
/// On a user, the uid of its `AccessKey`. It also marks the operator's OIDC provider, which has no path.
pub const OWNER_TAG: &str = "stator.dev/owner";
const SERVICE_ACCOUNT_PREFIX: &str = "serviceaccount_";
const NAME_BYTES_MAX: usize = 64;
/// The characters of a guest's namespace that stay in the name of a role even if it is shortened: before them are the prefix and `@`,
/// behind them `_` and a hash of 16 digits. The hash is not cryptographic, so these must tell two guests apart.
pub(super) const GUEST_NAMESPACE_KEPT_BYTES: usize =
    NAME_BYTES_MAX - SERVICE_ACCOUNT_PREFIX.len() - 18;
/// IAM's quota for the characters of all inline policies of a role, without white space.
const ROLE_INLINE_SIZE_MAX: usize = 10_240;
/// The same for a user.
const USER_INLINE_SIZE_MAX: usize = 2_048;

/// Returns the part of a guest's namespace that stays in a shortened name.
fn kept_start(namespace: &str) -> &str {
    namespace.get(..GUEST_NAMESPACE_KEPT_BYTES).unwrap_or(namespace)
}

/// The kinds of IAM entities that the operator manages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// An OpenID Connect provider, which vouches for the tokens of service accounts.
    Provider,
    /// A managed policy.
    Policy,
    /// A role, which pods assume.
    Role,
    /// A user, which holds the keys of an `AccessKey`.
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

/// Identifies one IAM entity in a storage cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entity {
    /// Whether it is a provider, policy, role or user.
    pub kind: Kind,
    /// For a provider, the issuer without `https://`.
    pub name: String,
}

impl Entity {
    /// Returns the entity of this kind and name, which need not exist.
    pub fn new(kind: Kind, name: &str) -> Self {
        Self { kind, name: name.to_owned() }
    }

    /// The role with the grants of all Tables for a service account.
    pub fn of_service_account(account: &str) -> Self {
        Self::prefixed_role(SERVICE_ACCOUNT_PREFIX, account)
    }

    /// The same for a service account of a guest. No service account has an `@` in its name.
    pub fn of_guest(namespace: &str, account: &str) -> Self {
        Self::of_service_account(&format!("@{namespace}@{account}"))
    }

    /// The role of a service account in `namespace`, for a storage cluster in `host`.
    pub fn of_account(host: &str, namespace: &str, account: &str) -> Self {
        if namespace == host {
            Self::of_service_account(account)
        } else {
            Self::of_guest(namespace, account)
        }
    }

    /// The role of the workers of a `Trigger` or `Migration`, for a storage cluster in `host`.
    pub fn of_worker(host: &str, names: &WorkerNames) -> Self {
        let WorkerNames { kind, name, namespace } = names;
        match namespace == host {
            true => Self::prefixed_role(&format!("{kind}_"), &names.qualified()),
            false => Self::of_guest_object(Kind::Role, kind, namespace, name),
        }
    }

    /// Returns the IAM role of a guest's `Role`. `name` is its `spec.name`, or else the object's name.
    pub fn of_guest_role(namespace: &str, name: &str) -> Self {
        Self::of_guest_object(Kind::Role, "role", namespace, name)
    }

    /// Returns `PREFIX_@NAMESPACE@NAME`. No guest can get the entity of another, because a namespace has no `@`.
    fn of_guest_object(kind: Kind, prefix: &str, namespace: &str, name: &str) -> Self {
        assert!(
            prefix.len() < SERVICE_ACCOUNT_PREFIX.len(),
            "it must leave space for the namespace"
        );
        Self { kind, ..Self::prefixed_role(&format!("{prefix}_"), &format!("@{namespace}@{name}")) }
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

    /// Whether this is a role that [`Self::of_service_account`] names.
    pub fn is_of_service_account(&self) -> bool {
        self.kind == Kind::Role && self.name.starts_with(SERVICE_ACCOUNT_PREFIX)
    }

    /// Returns the start of the guest's namespace if this entity belongs to a guest. No two guests of a cluster share that start.
    pub fn guest(&self) -> Option<&str> {
        let rest = self.name.split_once('_')?.1.strip_prefix('@')?;
        rest.split(['@', '_']).next().map(kept_start)
    }

    /// Whether this entity belongs to the guest with this namespace.
    pub fn is_of_guest(&self, namespace: &str) -> bool {
        self.guest() == Some(kept_start(namespace))
    }

    /// A managed policy with those grants of this role that its inline policies have no space for. Numbers start at 1.
    pub fn overflow_policy(&self, number: usize) -> Self {
        Self { kind: Kind::Policy, name: format!("{}+{number}", self.name) }
    }

    /// The role for which [`Self::overflow_policy`] names this entity, if any.
    pub fn role_of_overflow_policy(&self) -> Option<Self> {
        let (role, number) = self.name.rsplit_once('+')?;
        let role = Self::new(Kind::Role, role);
        let is_one = self.kind == Kind::Policy && number.parse::<usize>().is_ok();
        (is_one && role.is_of_service_account()).then_some(role)
    }

    /// Returns the entity's ARN in the account with the id `account`.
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
    /// The action, such as `CreateRole`.
    pub action: String,
    /// The parameters by name, without `Action` and `Version`.
    pub parameters: BTreeMap<String, String>,
}

impl Call {
    /// Returns a call of `action` without parameters.
    pub fn new(action: &str) -> Self {
        Self { action: action.to_owned(), parameters: BTreeMap::new() }
    }

    /// Returns the call with the parameter `name` set to `value`.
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

/// The IAM entities of a storage cluster with their settings, either live or wanted.
pub type Entities = BTreeMap<Entity, Settings>;

/// An entity as it is, or as it should be. The fields that its kind lacks are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// A policy's document, or a role's trust policy.
    pub document: Option<String>,
    /// The documents of the inline policies, by name.
    pub inline: BTreeMap<String, String>,
    /// ARNs.
    pub attached: BTreeSet<String>,
    /// The ARN of the permissions boundary.
    pub boundary: Option<String>,
    /// A role's `MaxSessionDuration`.
    pub session_seconds: Option<String>,
    /// The value of [`OWNER_TAG`].
    pub owner: Option<String>,
    /// A provider's client ids: the audiences whose tokens it accepts.
    pub audiences: BTreeSet<String>,
    /// All versions of a policy but the default.
    pub old_versions: Vec<String>,
    /// A user's access keys.
    pub keys: Vec<LiveKey>,
}

/// An access key as IAM lists it, without its secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveKey {
    /// The `AccessKeyId`.
    pub id: String,
    /// When IAM issued the key.
    pub created: Timestamp,
    /// Whether IAM accepts requests that the key signs.
    pub is_active: bool,
}

#[cfg(test)]
mod tests;
