//! DynamoDB over HTTP, as the storage node and the cache both serve it (docs/internals/dynamodb.md, "HTTP").
//!
//! A service takes a request through these steps, in the order of the real service:
//!
//! 1. [`operation`] finds the operation in the `X-Amz-Target` header.
//! 2. [`read_request`] reads the body and checks its size, the content type and the target.
//! 3. [`Front::caller`] verifies the signature, which covers the body as it was sent.
//! 4. [`decompressed`] undoes the `Content-Encoding`; the service parses the JSON and carries the operation out.
//! 5. [`Front::respond`] writes the answer, compressed if the client takes that.
//!
//! Steps 2, 4 and 5 reserve memory for the request in the budget of the service.
//! A call of another AWS service ([`OtherProtocol`]) goes to [`Front::read_other_call`] instead.
//! The crate knows neither tables nor what an operation does.

mod access;
mod cost;
mod other_services;
mod request;
mod response;

use std::sync::Arc;

use http::HeaderMap;
use stator_kit::access::Principal;
use stator_kit::clock::SharedClock;
use stator_kit::http::RequestId;
use stator_kit::rng::SharedRandom;
use stator_kit::trace::Trace;
use stator_model::Operation;

pub use self::access::{Access, Caller, not_verified};
pub use self::cost::{REQUEST_COPIES, reserve_for_json, throttled};
pub use self::other_services::{OtherCall, OtherProtocol, Sts};
pub use self::request::{ApiCall, Received, content_type, decompressed, operation, read_request};
pub use self::response::ApiAnswer;

/// What verifies requests and writes answers, for all requests of a service.
pub struct Front {
    access: Access,
    anonymous: Arc<Principal>,
    clock: SharedClock,
    /// For request ids.
    random: SharedRandom,
}

impl Front {
    pub fn new(access: Access, clock: SharedClock, random: SharedRandom) -> Self {
        Self { access, anonymous: Arc::new(Principal::anonymous()), clock, random }
    }

    pub fn trace(&self, headers: &HeaderMap, operation: Option<Operation>) -> Trace {
        let new_id = || RequestId::generate(self.random.as_ref());
        Trace::begin(headers, operation.map(Operation::as_str), new_id)
    }
}
