//! The stages of a request on items, as types: a check out of order does not compile.
//!
//! Clients match on which of several errors comes first, so the order of the checks belongs to the API
//! (docs/internals/dynamodb.md, "Validation order"):
//!
//! 1. Parsed: `PutItemRequest::parse` and its like check what the body alone tells: JSON types, the
//!    model's constraints, attribute values, and whether expressions and placeholders go together.
//! 2. Authorised: [`Authorized::new`] asks whether the caller may do that to each table of the request.
//! 3. Validated: `Authorized<PutItemRequest>::validate` and its like parse the expressions, check what
//!    they ask for, and refuse unused placeholders. Nothing else hands out the parsed expressions.
//!
//! What remains needs the table: sizes, keys, and what expressions say about key attributes.

use std::ops::Deref;

use crate::error::ApiError;

/// A parsed request that the caller may only make with permission.
pub trait NeedsPermission {
    /// The actions that the caller must be allowed, each with the name or ARN of its table as the request
    /// gives it, in the order of the request.
    fn permissions(&self) -> impl Iterator<Item = (&'static str, &str)>;
}

impl<R: NeedsPermission> NeedsPermission for &R {
    fn permissions(&self) -> impl Iterator<Item = (&'static str, &str)> {
        R::permissions(self)
    }
}

/// A parsed request that the caller is allowed to make.
#[derive(Clone, Copy, Debug)]
pub struct Authorized<R>(R);

impl<R: NeedsPermission> Authorized<R> {
    /// Asks `allow` for each action and table of the request.
    ///
    /// # Errors
    /// The first error of `allow`.
    pub fn new(
        request: R,
        allow: impl FnMut((&'static str, &str)) -> Result<(), ApiError>,
    ) -> Result<Authorized<R>, ApiError> {
        request.permissions().try_for_each(allow)?;
        Ok(Authorized(request))
    }
}

impl<R> Authorized<R> {
    /// The parsed request.
    pub fn into_request(self) -> R {
        self.0
    }
}

impl<R> Deref for Authorized<R> {
    type Target = R;

    fn deref(&self) -> &R {
        &self.0
    }
}
