//! The sender of an authenticated request.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::SystemTime;

use http::HeaderValue;
use stator_iam::{Caller, Circumstances};
use stator_kit::access::Principal;
use stator_kit::http::Peer;
use stator_kit::sigv4::SigV4Error;

use crate::{IssuedKey, IssuedKeys};

#[derive(Clone, Debug)]
pub struct Requester {
    pub identity: Identity,
    /// The client's own connection, also if a cache has passed the request on.
    pub peer: Peer,
    pub user_agent: Option<HeaderValue>,
    pub route: Route,
}

#[derive(Clone, Debug)]
pub enum Identity {
    /// A caller of `dev` whose key was not issued there. No policy applies.
    Unverified,
    /// A key of the credentials file. Only a Deny in a resource policy applies.
    Administrator(Arc<Principal>),
    Issued(Arc<IssuedKey>),
}

/// How a request has reached this process. Only an administrator's signature can claim another route than the direct one.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Route {
    #[default]
    Direct,
    /// A cache passes the requester's request on, and the receiver authorises it.
    Forwarded,
    /// A cache has authorised the requester's read, and now fetches whole items. No policy applies.
    Fill,
    /// The operator or a cache calls for itself. No policy applies.
    Component,
}

impl Identity {
    #[must_use]
    pub fn is_administrator(&self) -> bool {
        !matches!(self, Self::Issued(_))
    }

    #[must_use]
    pub fn caller(&self, account_id: &str) -> Cow<'_, Arc<Caller>> {
        let administrator = |principal: &Principal| {
            Cow::Owned(Arc::new(Caller::administrator(account_id, principal.name())))
        };
        match self {
            Self::Unverified => administrator(&Principal::anonymous()),
            Self::Administrator(principal) => administrator(principal),
            Self::Issued(key) => Cow::Borrowed(&key.caller),
        }
    }
}

impl Requester {
    /// Looks an issued key up again, to apply newer policies.
    ///
    /// # Errors
    /// If the key is no longer valid.
    pub fn refresh(&mut self, issued: &dyn IssuedKeys, now: SystemTime) -> Result<(), SigV4Error> {
        if let Identity::Issued(key) = &mut self.identity {
            let token = key.session_token.as_ref().map(|token| token.expose().as_bytes());
            *key = issued.issued_key(&key.id, token)?;
            key.check_expiry(now)?;
        }
        Ok(())
    }

    #[must_use]
    pub fn user_agent(&self) -> Option<&str> {
        self.user_agent.as_ref()?.to_str().ok()
    }

    #[must_use]
    pub fn circumstances<'a>(&'a self, region: &'a str, now: SystemTime) -> Circumstances<'a> {
        Circumstances {
            now,
            source_ip: self.peer.address,
            tls: self.peer.is_tls,
            user_agent: self.user_agent(),
            region,
        }
    }
}
