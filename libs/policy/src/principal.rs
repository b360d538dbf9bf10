//! Who makes a request, and whom a statement names.

use std::str::FromStr;

use crate::{Invalid, KeyKind, arn, invalid};

/// A caller. It parses from the ARN of an account's root, a user, a role, a role session or an identity provider.
///
/// A role stands for one of its sessions that no policy names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    pub(crate) kind: PrincipalKind,
    /// `None` for providers and services, which have no identity policies.
    pub(crate) account: Option<String>,
    /// A session has the ARN of its role here.
    arn: String,
    /// The name of the user or role, without its path.
    name: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PrincipalKind {
    Root,
    User,
    Role,
    /// A session's ARN lacks the path of its role.
    Session {
        name: String,
        is_path_known: bool,
    },
    Provider,
    Service,
}

/// One value of `Principal` or `NotPrincipal`.
#[derive(Clone, Debug)]
pub(crate) enum PrincipalPattern {
    Everyone,
    One(Principal),
}

/// A principal that a policy names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Named<'a> {
    /// A user or a role, which the policy names by its ARN.
    UserOrRole {
        /// The id of the account in the ARN.
        account: &'a str,
        /// The whole ARN, with the path.
        arn: &'a str,
    },
    /// One session of a role, which the policy names by an `assumed-role` ARN.
    Session {
        /// The id of the account in the ARN.
        account: &'a str,
        /// The name of the role, without its path.
        role: &'a str,
        /// The name of the session.
        name: &'a str,
    },
    /// An ARN or a host name.
    Provider(&'a str),
}

/// How closely a statement names the caller. This decides which other layers must also allow the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Naming {
    Account,
    Role,
    Caller,
}

impl Principal {
    /// Unlike a session that is parsed from its ARN, this one has the role's path.
    ///
    /// # Errors
    /// If `role_arn` is not the ARN of a role.
    pub fn session(role_arn: &str, name: &str) -> Result<Self, Invalid> {
        let role = Self::from_arn(role_arn)
            .filter(|role| role.kind == PrincipalKind::Role)
            .ok_or_else(|| invalid!("{role_arn:?} is not the ARN of a role"))?;
        Ok(Self {
            kind: PrincipalKind::Session { name: name.to_owned(), is_path_known: true },
            ..role
        })
    }

    /// The holder of a token. `provider` is an ARN or a host name.
    #[must_use]
    pub fn federated(provider: &str) -> Self {
        Self {
            kind: PrincipalKind::Provider,
            account: None,
            arn: provider.to_owned(),
            name: String::new(),
        }
    }

    /// Returns the principal of an AWS service, such as `dynamodb.amazonaws.com`.
    #[must_use]
    pub fn service(host: &str) -> Self {
        Self { kind: PrincipalKind::Service, ..Self::federated(host) }
    }

    fn from_arn(text: &str) -> Option<Self> {
        let [_, "aws", service, "", account, resource] = arn::split(text)? else { return None };
        let mut path: Vec<_> = resource.split('/').collect();
        // The URL of an issuer may end in a slash.
        if let ["oidc-provider", .., ""] = path.as_slice() {
            path.pop();
        }
        if !is_account(account) || text.contains(['*', '?', '$', ' ']) || path.contains(&"") {
            return None;
        }
        let mut arn = text.to_owned();
        let (kind, name) = match (service, path.as_slice()) {
            ("iam", ["root"]) => (PrincipalKind::Root, ""),
            ("iam", ["user", .., name]) => (PrincipalKind::User, *name),
            ("iam", ["role", .., name]) => (PrincipalKind::Role, *name),
            ("iam", ["oidc-provider" | "saml-provider", _, ..]) => {
                return Some(Self::federated(text));
            }
            ("sts", ["assumed-role", role, name]) => {
                arn = format!("arn:aws:iam::{account}:role/{role}");
                (PrincipalKind::Session { name: (*name).to_owned(), is_path_known: false }, *role)
            }
            _ => return None,
        };
        Some(Self { kind, account: Some(account.to_owned()), arn, name: name.to_owned() })
    }

    pub(crate) fn value(&self, key: KeyKind) -> Option<&str> {
        let account = self.account.as_deref()?;
        Some(match (key, &self.kind) {
            (KeyKind::PrincipalAccount, _) => account,
            (KeyKind::PrincipalArn, _) => &self.arn,
            (KeyKind::PrincipalType, PrincipalKind::Root) => "Account",
            (KeyKind::PrincipalType, PrincipalKind::User) => "User",
            (KeyKind::PrincipalType, _) => "AssumedRole",
            (KeyKind::UserName, PrincipalKind::User) => &self.name,
            _ => return None,
        })
    }

    /// `NotPrincipal` exempts a caller only if it also names the caller's role and account.
    pub(crate) fn is_exempted_by(&self, patterns: &[PrincipalPattern]) -> bool {
        let names = |naming| patterns.iter().any(|pattern| pattern.naming(self) == Some(naming));
        patterns.iter().any(|pattern| matches!(pattern, PrincipalPattern::Everyone))
            || match self.kind {
                PrincipalKind::Root | PrincipalKind::Provider | PrincipalKind::Service => {
                    names(Naming::Caller)
                }
                PrincipalKind::User => names(Naming::Caller) && names(Naming::Account),
                PrincipalKind::Role | PrincipalKind::Session { .. } => {
                    names(Naming::Caller) && names(Naming::Role) && names(Naming::Account)
                }
            }
    }
}

impl FromStr for Principal {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        Self::from_arn(text).ok_or_else(|| {
            invalid!("{text:?} is not the ARN of one account, user, role, role session or identity provider, \
                 such as arn:aws:iam::000000000000:user/alice")
        })
    }
}

impl PrincipalPattern {
    pub(crate) fn named(&self) -> Option<Named<'_>> {
        let Self::One(Principal { kind, account, arn, name: role }) = self else { return None };
        let account = account.as_deref().unwrap_or_default();
        match kind {
            PrincipalKind::User | PrincipalKind::Role => Some(Named::UserOrRole { account, arn }),
            PrincipalKind::Session { name, .. } => Some(Named::Session { account, role, name }),
            PrincipalKind::Provider => Some(Named::Provider(arn)),
            PrincipalKind::Root | PrincipalKind::Service => None,
        }
    }

    pub(crate) fn parse(principal_type: &str, text: &str) -> Result<Self, Invalid> {
        let is_host = text.contains('.') && text.split('.').all(crate::request::is_word);
        let principal = match principal_type {
            "AWS" if text == "*" => return Ok(Self::Everyone),
            "AWS" if is_account(text) => format!("arn:aws:iam::{text}:root").parse()?,
            "Federated" if is_host => Principal::federated(text),
            "AWS" | "Federated" => text.parse()?,
            "Service" if is_host => Principal::service(text),
            "Service" => return Err(invalid!("{text:?} is not the host name of a service")),
            _ => return Err(invalid!("{principal_type:?} is not AWS, Federated or Service")),
        };
        if (principal_type == "AWS") != principal.account.is_some() {
            return Err(invalid!("{text:?} is not a principal of the type {principal_type}"));
        }
        Ok(Self::One(principal))
    }

    pub(crate) fn naming(&self, caller: &Principal) -> Option<Naming> {
        use PrincipalKind::{Provider, Role, Root, Session};
        let named = match self {
            // This is enough for a Deny. An Allow must name the provider.
            Self::Everyone if caller.kind == Provider => return Some(Naming::Account),
            Self::Everyone => return Some(Naming::Caller),
            Self::One(named) if named.account != caller.account => return None,
            Self::One(named) => named,
        };
        let (is_named, naming) = match (&named.kind, &caller.kind) {
            (Root, Root) => (true, Naming::Caller),
            (Root, _) => (true, Naming::Account),
            (Role, Session { is_path_known: false, .. }) => {
                (named.name == caller.name, Naming::Role)
            }
            (Role, Role | Session { .. }) => (named.arn == caller.arn, Naming::Role),
            (Session { name: a, .. }, Session { name: b, .. }) => {
                (a == b && named.name == caller.name, Naming::Caller)
            }
            _ => (named == caller, Naming::Caller),
        };
        is_named.then_some(naming)
    }
}

fn is_account(text: &str) -> bool {
    text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit())
}
