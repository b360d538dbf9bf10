//! A request, and the values of its condition keys.

use std::net::IpAddr;

use crate::arn::{self, Segments};
use crate::condition::value;
use crate::resource_filter::ResourceFilter;
use crate::{Invalid, Key, KeyKind, Principal, invalid};

/// The values of a request's condition keys. An implementation may compute them on first use.
///
/// `aws:PrincipalArn`, `aws:PrincipalAccount`, `aws:PrincipalType`, `aws:username` and `aws:ResourceAccount` default to what the
/// ARNs of the request say.
pub trait Context {
    /// The key's value at `index`, or `None` past the last one. A key without values is absent. Binary values are in base64.
    fn value(&self, key: &Key, index: usize) -> Option<&str>;
}

/// A context that a user has written down, as for a simulation.
#[derive(Clone, Debug, Default)]
pub struct ContextValues(Vec<(Key, Vec<String>)>);

/// One action on one resource.
///
/// An S3 ARN that ends in `*` stands for all objects with that prefix. An Allow must cover all of them, and a Deny applies if it
/// may cover one.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub(crate) principal: &'a Principal,
    pub(crate) service: &'a str,
    /// Without the service's prefix.
    pub(crate) action: &'a str,
    pub(crate) resource: &'a str,
    /// `None` for the resource `*`.
    pub(crate) segments: Option<Segments<'a>>,
    /// `BUCKET/PREFIX`, if the resource stands for many S3 objects.
    pub(crate) s3_prefix: Option<&'a str>,
    pub(crate) resource_filter: ResourceFilter,
    context: &'a dyn Context,
}

impl ContextValues {
    /// # Errors
    /// If no request could have this value: its type is wrong, or the key is single-valued and has one.
    pub fn add(&mut self, key: Key, text: &str) -> Result<(), Invalid> {
        let (is_valid, expected) = match key.kind() {
            KeyKind::CurrentTime | KeyKind::TokenIssueTime => {
                (value::date(text).is_some(), value::DATE)
            }
            KeyKind::EpochTime | KeyKind::MultiFactorAuthAge => {
                (value::number(text).is_some(), value::NUMBER)
            }
            KeyKind::SourceIp => (text.parse::<IpAddr>().is_ok(), "an IP address"),
            KeyKind::FullTableScan
            | KeyKind::MultiFactorAuthPresent
            | KeyKind::PrincipalIsAwsService
            | KeyKind::SecureTransport
            | KeyKind::ViaAwsService => (value::boolean(text).is_some(), value::BOOLEAN),
            _ => (true, ""),
        };
        if !is_valid {
            return Err(invalid!("{key}: {text:?} is not {expected}"));
        }
        let takes_several = key.is_multivalued() || key.kind() == KeyKind::Foreign;
        match self.0.iter_mut().find(|(known, _)| *known == key) {
            Some((_, values)) if takes_several => values.push(text.to_owned()),
            Some(_) => return Err(invalid!("{key} takes only one value")),
            None => self.0.push((key, vec![text.to_owned()])),
        }
        Ok(())
    }
}

impl Context for ContextValues {
    fn value(&self, key: &Key, index: usize) -> Option<&str> {
        let (_, values) = self.0.iter().find(|(known, _)| known == key)?;
        values.get(index).map(String::as_str)
    }
}

impl<'a> Request<'a> {
    /// # Errors
    /// If `action` is not `service:Name`, or `resource` is neither an ARN nor `*`.
    pub fn new(
        principal: &'a Principal,
        action: &'a str,
        resource: &'a str,
        context: &'a dyn Context,
    ) -> Result<Self, Invalid> {
        let (service, action) = action
            .split_once(':')
            .filter(|(service, name)| is_word(service) && is_word(name))
            .ok_or_else(|| invalid!("{action:?} is not one action, such as dynamodb:GetItem"))?;
        let segments = arn::split(resource);
        if segments.is_none() && resource != "*" {
            return Err(arn::malformed(resource));
        }
        let s3_prefix =
            resource.strip_prefix("arn:aws:s3:::").and_then(|path| path.strip_suffix('*'));
        let resource_filter = match (segments, s3_prefix) {
            (Some([.., last]), None) => ResourceFilter::of_segment(last),
            _ => ResourceFilter::ALL,
        };
        Ok(Self {
            principal,
            service,
            action,
            resource,
            segments,
            s3_prefix,
            resource_filter,
            context,
        })
    }

    /// Whether the key has no value here, but may have one in S3.
    pub(crate) fn is_unknown(&self, key: &Key) -> bool {
        matches!(key.kind(), KeyKind::Foreign | KeyKind::ResourceAccount | KeyKind::ResourceTag)
            && self.value(key).is_none()
    }

    pub(crate) fn value(&self, key: &Key) -> Option<&'a str> {
        self.context.value(key, 0).or_else(|| match key.kind() {
            KeyKind::ResourceAccount => self.resource_account(),
            kind => self.principal.value(kind),
        })
    }

    pub(crate) fn values(&self, key: &Key) -> impl Iterator<Item = &'a str> {
        (0..).map_while(move |index| match index {
            0 => self.value(key),
            _ => self.context.value(key, index),
        })
    }

    pub(crate) fn resource_account(&self) -> Option<&'a str> {
        // AWS managed policies have `aws` in place of an account.
        self.segments
            .map(|[.., account, _]| account)
            .filter(|account| !matches!(*account, "" | "aws"))
    }

    pub(crate) fn needs_trust(&self) -> bool {
        const ACTIONS: [&str; 5] = [
            "AssumeRole",
            "AssumeRoleWithSAML",
            "AssumeRoleWithWebIdentity",
            "SetSourceIdentity",
            "TagSession",
        ];
        self.service.eq_ignore_ascii_case("sts")
            && ACTIONS.iter().any(|action| action.eq_ignore_ascii_case(self.action))
    }
}

pub(crate) fn is_word(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}
