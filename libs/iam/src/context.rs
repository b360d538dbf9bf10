//! The values of condition keys.

use std::cell::OnceCell;
use std::fmt::Display;
use std::io::Write as _;
use std::net::IpAddr;
use std::time::SystemTime;

use stator_policy::{Context, Key, KeyKind};

use crate::WebIdentity;
use crate::caller::Profile;
use crate::entity::Tags;
use crate::time::{seconds, timestamp};

/// When, where and how a request arrived.
#[derive(Clone, Copy, Debug)]
pub struct Circumstances<'a> {
    /// `aws:CurrentTime` and `aws:EpochTime`.
    pub now: SystemTime,
    /// `aws:SourceIp`. `None` if the client's address is unknown.
    pub source_ip: Option<IpAddr>,
    /// `aws:SecureTransport`.
    pub tls: bool,
    /// `aws:UserAgent`. `None` if the client sent no readable header.
    pub user_agent: Option<&'a str>,
    /// `aws:RequestedRegion`.
    pub region: &'a str,
}

/// The context of a request that has only global keys.
#[derive(Clone, Copy, Debug)]
pub struct NoKeys;

/// Adds the global keys to those of a service.
pub(crate) struct Globals<'a> {
    profile: &'a Profile,
    /// The simulator has none.
    circumstances: Option<&'a Circumstances<'a>>,
    service: &'a dyn Context,
    current_time: LazyText,
    epoch_time: LazyText,
    issue_time: LazyText,
    source_ip: LazyText,
}

/// The keys of an IAM or STS call: kind, qualifier and value.
#[derive(Default)]
pub(crate) struct CallKeys(Vec<(KeyKind, String, String)>);

/// A key of the first context hides that of the second.
pub(crate) struct Overlay<'a>(pub(crate) &'a dyn Context, pub(crate) &'a dyn Context);

/// Formats on the stack. The longest value is an IPv6 address, with 39 bytes.
#[derive(Default)]
struct LazyText(OnceCell<([u8; 40], usize)>);

impl<'a> Globals<'a> {
    pub(crate) fn new(
        profile: &'a Profile,
        circumstances: Option<&'a Circumstances<'a>>,
        service: &'a dyn Context,
    ) -> Self {
        let [current_time, epoch_time, issue_time, source_ip] = <[LazyText; 4]>::default();
        Self { profile, circumstances, service, current_time, epoch_time, issue_time, source_ip }
    }
}

impl Context for Globals<'_> {
    fn value(&self, key: &Key, index: usize) -> Option<&str> {
        let (profile, request) = (self.profile, self.circumstances);
        let session = profile.session.as_ref();
        let value = match key.kind() {
            KeyKind::CurrentTime => self.current_time.get(&timestamp(seconds(request?.now)))?,
            KeyKind::EpochTime => self.epoch_time.get(&seconds(request?.now))?,
            KeyKind::SourceIp => self.source_ip.get(&request?.source_ip?.to_canonical())?,
            KeyKind::RequestedRegion => request?.region,
            KeyKind::SecureTransport if request?.tls => "true",
            KeyKind::SecureTransport => "false",
            KeyKind::UserAgent => request?.user_agent?,
            KeyKind::PrincipalIsAwsService | KeyKind::ViaAwsService => "false",
            KeyKind::PrincipalArn => Some(profile.principal_arn()).filter(|arn| !arn.is_empty())?,
            KeyKind::UserId => Some(&profile.id).filter(|id| !id.is_empty())?,
            KeyKind::PrincipalTag => profile.tags.get(key.qualifier())?,
            // As in IAM, only temporary credentials have this key.
            KeyKind::MultiFactorAuthPresent => session.map(|_| "false")?,
            KeyKind::SourceIdentity => session?.source_identity.as_ref()?,
            KeyKind::TokenIssueTime => self.issue_time.get(&timestamp(seconds(session?.issued)))?,
            KeyKind::Claim | KeyKind::FederatedProvider => {
                return session?.web_identity.as_ref()?.value(key, index);
            }
            // Stator has no MFA, and no service calls it on behalf of a resource.
            KeyKind::MultiFactorAuthAge | KeyKind::SourceAccount | KeyKind::SourceArn => {
                return None;
            }
            // The evaluator derives these from the ARNs.
            KeyKind::PrincipalAccount
            | KeyKind::PrincipalType
            | KeyKind::ResourceAccount
            | KeyKind::UserName => return None,
            _ => return self.service.value(key, index),
        };
        (index == 0).then_some(value)
    }
}

impl Context for WebIdentity {
    fn value(&self, key: &Key, index: usize) -> Option<&str> {
        let (_, issuer) = self.provider.split_once('/')?;
        let value = match (key.kind(), key.qualifier().rsplit_once(':')) {
            (KeyKind::FederatedProvider, _) => &self.provider,
            (KeyKind::Claim, Some((named, claim))) if named.eq_ignore_ascii_case(issuer) => {
                match claim {
                    "sub" => &self.subject,
                    "aud" | "oaud" => &self.audience,
                    _ => return self.claims.get(claim)?.get(index).map(String::as_str),
                }
            }
            _ => return None,
        };
        (index == 0).then_some(value)
    }
}

impl Context for NoKeys {
    fn value(&self, _: &Key, _: usize) -> Option<&str> {
        None
    }
}

impl Context for Overlay<'_> {
    fn value(&self, key: &Key, index: usize) -> Option<&str> {
        let context = if self.0.value(key, 0).is_some() { self.0 } else { self.1 };
        context.value(key, index)
    }
}

impl CallKeys {
    pub(crate) fn add<'a>(&mut self, kind: KeyKind, values: impl IntoIterator<Item = &'a str>) {
        self.0.extend(values.into_iter().map(|value| (kind, String::new(), value.to_owned())));
    }

    pub(crate) fn add_tags(&mut self, kind: KeyKind, tags: &Tags) {
        self.0.extend(tags.iter().map(|(key, value)| (kind, key.to_lowercase(), value.clone())));
    }
}

impl Context for CallKeys {
    fn value(&self, key: &Key, index: usize) -> Option<&str> {
        let mut values = self
            .0
            .iter()
            .filter(|(kind, qualifier, _)| *kind == key.kind() && qualifier == key.qualifier());
        values.nth(index).map(|(.., value)| value.as_str())
    }
}

impl LazyText {
    fn get(&self, value: &dyn Display) -> Option<&str> {
        let (bytes, unused) = self.0.get_or_init(|| {
            let mut bytes = [0; 40];
            let mut rest = bytes.as_mut_slice();
            write!(rest, "{value}").expect("a time or an address fits");
            let unused = rest.len();
            (bytes, unused)
        });
        str::from_utf8(bytes.get(..bytes.len() - unused)?).ok()
    }
}
