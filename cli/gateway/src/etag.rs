//! ETags, and the headers that compare them (RFC 9110, section 13).
//!
//! An ETag is a hash of the whole item, so it changes whoever writes. DynamoDB has no condition for "no attribute was added". So each
//! write of a gateway also sets [`VERSION`] to a random value, and two of them can never both pass one `If-Match`.

use aws_lc_rs::digest::{SHA256, digest};
use http::header::{IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, HeaderName, StatusCode};
use stator_kit::rng::{OsRandom, RandomSource as _};
use stator_model::json::item_to_json;
use stator_model::{AttributeValue, Item};

use crate::problem::Problem;

/// The attribute that the gateway adds to items, and hides from its callers.
pub(crate) const VERSION: &str = "_etag";

pub(crate) struct Preconditions {
    pub(crate) if_match: Option<Tags>,
    pub(crate) if_none_match: Option<Tags>,
}

pub(crate) enum Tags {
    Any,
    Listed(Vec<String>),
}

pub(crate) fn new_version() -> AttributeValue {
    AttributeValue::S(format!("{:016x}", OsRandom.next_u128() >> 64))
}

pub(crate) fn etag_of(item: &Item) -> String {
    format!("\"{:.32}\"", hex::encode(digest(&SHA256, &item_to_json(item))))
}

impl Preconditions {
    pub(crate) fn of(headers: &HeaderMap) -> Result<Self, Problem> {
        Ok(Self {
            if_match: Tags::of(headers, &IF_MATCH)?,
            if_none_match: Tags::of(headers, &IF_NONE_MATCH)?,
        })
    }

    /// Fails with 412 unless `If-Match` holds for the present item.
    pub(crate) fn check_match(&self, item: Option<&Item>) -> Result<(), Problem> {
        match &self.if_match {
            Some(tags) if !tags.include(item) => Err(Problem::new(
                StatusCode::PRECONDITION_FAILED,
                "If-Match failed: the item has changed, or does not exist",
            )),
            _ => Ok(()),
        }
    }

    /// Fails with 412 unless `If-None-Match` holds for the present item.
    pub(crate) fn check_none_match(&self, item: Option<&Item>) -> Result<(), Problem> {
        match &self.if_none_match {
            Some(tags) if tags.include(item) => Err(Problem::new(
                StatusCode::PRECONDITION_FAILED,
                "If-None-Match failed: the item exists",
            )),
            _ => Ok(()),
        }
    }
}

impl Tags {
    fn of(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Self>, Problem> {
        let malformed =
            || Problem::bad_request(format!("{name} must be *, or ETags with their double quotes"));
        let mut tags = Vec::new();
        for value in headers.get_all(name) {
            // A proxy that compresses an answer marks its ETag as weak. The tag still names one version.
            tags.extend(
                value
                    .to_str()
                    .map_err(|_| malformed())?
                    .split(',')
                    .map(|tag| tag.trim().trim_start_matches("W/")),
            );
        }
        match tags[..] {
            [] => Ok(None),
            ["*"] => Ok(Some(Self::Any)),
            _ if tags
                .iter()
                .all(|tag| tag.strip_prefix('"').is_some_and(|rest| rest.ends_with('"'))) =>
            {
                Ok(Some(Self::Listed(tags.into_iter().map(str::to_owned).collect())))
            }
            _ => Err(malformed()),
        }
    }

    fn include(&self, item: Option<&Item>) -> bool {
        item.is_some_and(|item| match self {
            Self::Any => true,
            Self::Listed(tags) => tags.contains(&etag_of(item)),
        })
    }
}
