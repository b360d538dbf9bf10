//! The stages of a request on items, as types: a check out of order does not compile.
//!
//! Clients match on which of several errors comes first, so the order of the checks belongs to the API
//! (docs/internals/dynamodb.md, "Validation order"):
//!
//! 1. Parsed: `PutItemRequest::parse` and its like check what the body alone tells: JSON types, the
//!    model's constraints, attribute values, and whether expressions and placeholders go together.
//! 2. Authorised: [`Authorized::new`] asks whether the caller may do that to each table of the request.
//! 3. Validated: `Authorized<PutItemRequest>::validate` and its like parse the expressions, check what
//!    they ask for, and refuse unused placeholders.
//!
//! What remains needs the table: sizes, keys, and what expressions say about key attributes.

use std::ops::Deref;

use crate::error::ApiError;

/// A parsed request that the caller is allowed to make.
#[derive(Clone, Copy, Debug)]
pub struct Authorized<R>(R);

impl<R> Authorized<R> {
    /// # Errors
    /// That of `authorize`, which checks every permission that the request needs.
    pub fn new(
        request: R,
        authorize: impl FnOnce(&R) -> Result<(), ApiError>,
    ) -> Result<Authorized<R>, ApiError> {
        authorize(&request)?;
        Ok(Authorized(request))
    }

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
