//! ARNs and their patterns. A wildcard stays within its segment; the last segment may contain colons.

use crate::pattern::{Pattern, Syntax};
use crate::{Invalid, Key, Request, invalid};

const SEGMENTS: usize = 6;

/// `arn`, partition, service, Region, account and resource.
pub(crate) type Segments<'a> = [&'a str; SEGMENTS];

#[derive(Clone, Debug)]
pub(crate) enum ArnPattern {
    /// `*`, or a pattern without wildcards.
    Whole(Pattern),
    Segments(Vec<Pattern>),
}

pub(crate) fn split(text: &str) -> Option<Segments<'_>> {
    let mut rest = text.strip_prefix("arn:")?;
    let mut next = || {
        let (segment, after) = rest.split_at(rest.bytes().position(|byte| byte == b':')?);
        rest = after.strip_prefix(':')?;
        Some(segment)
    };
    Some(["arn", next()?, next()?, next()?, next()?, rest])
}

pub(crate) fn malformed(text: &str) -> Invalid {
    invalid!("{text:?} is neither * nor an ARN, such as arn:aws:dynamodb:REGION:ACCOUNT:table/NAME")
}

impl ArnPattern {
    /// Parses a value of a condition such as `ArnLike`.
    pub(crate) fn parse(text: &str, variables: bool) -> Result<Self, Invalid> {
        let pattern = Pattern::parse(text, Syntax { wildcards: true, variables })?;
        let is_exact = !pattern.has_wildcard() && (pattern.has_variable() || split(text).is_some());
        if text == "*" || is_exact {
            return Ok(Self::Whole(pattern));
        }
        let mut segments = pattern.split_at_colons(SEGMENTS);
        // A final `*` also stands for the segments that are left out. With a slash, an earlier segment was forgotten.
        if text.ends_with('*') && !text.contains('/') && !pattern.has_variable() {
            segments.resize(SEGMENTS, Pattern::any());
        }
        if segments.len() < SEGMENTS || !text.starts_with("arn:") {
            return Err(malformed(text));
        }
        Ok(Self::Segments(segments))
    }

    /// A value of `Resource` or `NotResource`.
    pub(crate) fn parse_resource(text: &str, variables: bool) -> Result<Self, Invalid> {
        if text.split_once("${").is_some_and(|(before, _)| split(before).is_none()) {
            return Err(invalid!("{text:?}: a variable must come after the fifth colon of an ARN"));
        }
        Self::parse(text, variables)
    }

    /// `segments` is the [`split`] of `text`.
    pub(crate) fn matches(
        &self,
        text: &str,
        segments: Option<&Segments<'_>>,
        request: &Request<'_>,
    ) -> bool {
        match self {
            Self::Whole(pattern) => pattern.matches(text, request),
            // The last segment is the likeliest to differ.
            Self::Segments(patterns) => segments.is_some_and(|segments| {
                patterns
                    .iter()
                    .zip(segments)
                    .rev()
                    .all(|(pattern, text)| pattern.matches(text, request))
            }),
        }
    }

    /// Whether all of the request's S3 objects match or, without `needs_all`, at least one may.
    pub(crate) fn matches_s3_prefix(
        &self,
        prefix: &str,
        needs_all: bool,
        request: &Request<'_>,
    ) -> bool {
        if self.keys().any(|key| request.is_unknown(key)) {
            return !needs_all;
        }
        let matches = if needs_all { Pattern::covers_prefix } else { Pattern::overlaps_prefix };
        match self {
            Self::Whole(pattern) => {
                request.resource.strip_suffix('*').is_some_and(|arn| matches(pattern, arn, request))
            }
            Self::Segments(patterns) => patterns.split_last().is_some_and(|(path, others)| {
                let mut others = others.iter().zip(request.segments.iter().flatten());
                others.all(|(pattern, text)| pattern.matches(text, request))
                    && matches(path, prefix, request)
            }),
        }
    }

    /// The last segment, if it has no wildcard or variable.
    pub(crate) fn literal_resource(&self) -> Option<&str> {
        match self {
            Self::Whole(pattern) => split(pattern.literal()?).map(|[.., resource]| resource),
            Self::Segments(patterns) => patterns.last()?.literal(),
        }
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.patterns().iter().flat_map(Pattern::keys)
    }

    pub(crate) fn patterns(&self) -> &[Pattern] {
        match self {
            Self::Whole(pattern) => std::slice::from_ref(pattern),
            Self::Segments(patterns) => patterns,
        }
    }
}
