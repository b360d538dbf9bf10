//! IAM's policy language: parses documents, and decides requests. No I/O and no clock.
//!
//! Parse a [`Policy`] and a [`Principal`] once. For each request, borrow the [`Policies`] that apply, and call
//! [`Policies::decide`]. It asks the request's [`Context`] only for the keys that a matching statement uses.
//! [`Policies::explain`] gives the same decision with its reasons.
//!
//! The parser is stricter than IAM where a statement would silently lose its effect. It refuses duplicate JSON keys, condition
//! keys that [`KeyKind`] lacks, and multivalued keys without a set operator. It does not check that actions or principals exist.

mod arn;
mod condition;
mod decide;
mod document;
mod explain;
pub mod fuzzing;
mod key;
mod parse;
mod pattern;
mod principal;
mod request;
mod resource_filter;

pub use self::decide::{Decision, Layer, Policies, StatementId};
pub use self::document::{Effect, Kind, Policy};
pub use self::explain::{Explanation, FailedCondition, Outcome, StatementReport};
pub use self::key::{ACCESS_TOKEN_CLAIMS, CLAIMS, Key, KeyKind, KeyKinds};
pub use self::parse::ParseError;
pub use self::principal::{Named, Principal};
pub use self::request::{Context, ContextValues, Request};

/// Why a part of a policy or request is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(String);

macro_rules! invalid {
    ($($message:tt)*) => { $crate::Invalid(format!($($message)*)) };
}
use invalid;
