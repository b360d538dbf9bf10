//! Resolves an access key to its secret, and to the caller with all its policies.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use zeroize::Zeroizing;

use crate::caller::{Profile, Source};
use crate::directory::ACCESS_KEY_ROWS;
use crate::document::Document;
use crate::entity::{Entity, EntityKind};
use crate::token::Token;
use crate::{Caller, Directory, Session, time};

/// Valid for the directory that resolved it.
#[derive(Clone)]
pub struct Credential {
    /// The secret access key.
    pub secret: Zeroizing<String>,
    /// The directory also resolves expired sessions, so the verifier must check this.
    pub expires: Option<SystemTime>,
    /// The user or session that the key belongs to.
    pub caller: Arc<Caller>,
}

/// Clients get the same answer for both variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("The security token included in the request is invalid.")]
pub enum CredentialError {
    /// A newer directory may accept the credential.
    Unknown,
    /// No directory accepts it.
    Malformed,
}

impl Directory {
    /// # Errors
    /// If the key is unknown or inactive, the token is not that of the key, or the role no longer exists.
    pub fn credential(
        &self,
        access_key_id: &str,
        session_token: Option<&str>,
    ) -> Result<Credential, CredentialError> {
        let is_session = access_key_id.starts_with(crate::ids::SESSION_KEY_PREFIX);
        if !crate::is_issued_key_id(access_key_id) || is_session != session_token.is_some() {
            return Err(CredentialError::Malformed);
        }
        let found = match session_token {
            Some(token) => self.session_key(access_key_id, token),
            None => self.user_key(access_key_id),
        };
        let (secret, profile) = found.ok_or(CredentialError::Unknown)?;
        let caller = Arc::new(Caller::new(profile).ok_or(CredentialError::Unknown)?);
        Ok(Credential {
            secret: secret.into(),
            expires: caller.session().map(|session| session.expires),
            caller,
        })
    }

    fn user_key(&self, id: &str) -> Option<(String, Profile)> {
        let secret = self.secret(ACCESS_KEY_ROWS, id)?;
        let user = self
            .all(EntityKind::User)
            .find(|user| user.access_keys.get(id).is_some_and(|key| !key.is_inactive))?;
        Some((secret.secret.clone(), self.profile(user)))
    }

    fn session_key(&self, id: &str, token: &str) -> Option<(String, Profile)> {
        let token = Token::open(self, id, token)?;
        let role = self.with_id(EntityKind::Role, &token.role_id)?;
        let profile = self.session_profile(role, &token);
        Some((token.secret, profile))
    }

    pub(crate) fn session_profile(&self, role: &Entity, token: &Token) -> Profile {
        let mut profile = self.profile(role);
        profile.name.clone_from(&token.name);
        profile.id = format!("{}:{}", role.id, token.name);
        profile.arn =
            format!("arn:aws:sts::{}:assumed-role/{}/{}", self.account(), role.name, token.name);
        profile
            .tags
            .extend(token.tags.iter().map(|(key, value)| (key.to_lowercase(), value.clone())));
        profile.transitive.clone_from(&token.transitive);
        let inline =
            token.policy.iter().map(|policy| Source::new("Policy", "none", policy.clone()));
        let managed = token
            .policy_ids
            .iter()
            .map(|id| self.managed(id, self.with_id(EntityKind::Policy, id)));
        profile.session_policies = inline.chain(managed).collect();
        profile.session = Some(Session {
            role_arn: self.arn(role),
            role_id: role.id.clone(),
            issued: time::timestamp(token.issued).into(),
            expires: time::timestamp(token.expires).into(),
            source_identity: token.source_identity.clone(),
            web_identity: token.web_identity.clone(),
        });
        profile
    }

    pub(crate) fn profile(&self, entity: &Entity) -> Profile {
        let mut policies = self.sources(entity);
        for id in &entity.group_ids {
            match self.with_id(EntityKind::Group, id) {
                Some(group) => policies.extend(self.sources(group)),
                None => policies.push(missing(id)),
            }
        }
        Profile {
            account: self.account().to_owned(),
            name: entity.name.clone(),
            arn: self.arn(entity),
            id: entity.id.clone(),
            tags: entity
                .tags
                .iter()
                .map(|(key, value)| (key.to_lowercase(), value.clone()))
                .collect(),
            policies,
            boundary: entity.boundary.as_deref().map(|arn| self.attached(arn)),
            ..Profile::default()
        }
    }

    fn sources(&self, entity: &Entity) -> Vec<Source> {
        let kind = entity.kind.word();
        let inline = entity.inline.iter().map(|(name, document)| {
            Source::new(&format!("{kind}_{}_{name}", entity.name), kind, document.clone())
        });
        inline.chain(entity.attached.iter().map(|arn| self.attached(arn))).collect()
    }

    fn attached(&self, arn: &str) -> Source {
        self.managed(arn, self.with_arn(EntityKind::Policy, arn))
    }

    fn managed(&self, reference: &str, policy: Option<&Entity>) -> Source {
        let Some(policy) = policy else { return missing(reference) };
        let kind = if policy.is_built_in { "aws-managed" } else { "user-managed" };
        Source {
            arn: Some(self.arn(policy)),
            ..Source::new(&policy.name, kind, policy.default_document())
        }
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credential({})", self.caller.arn())
    }
}

/// A missing group or policy may have had a Deny, so it denies everything.
fn missing(reference: &str) -> Source {
    Source::new(reference, "none", Document::default())
}
