//! DynamoDB over HTTP, as the storage node and the cache both serve it (docs/internals/dynamodb.md, "HTTP").
//!
//! A service takes a request through these steps, in the order of the real service:
//!
//! 1. [`operation`] finds the operation in the `X-Amz-Target` header.
//! 2. [`read_request`] reads the body and checks its size, the content type and the target.
//! 3. `stator_access` verifies the signature, which covers the body as it was sent.
//! 4. [`decompressed`] undoes the `Content-Encoding`; the service parses the JSON and carries the operation out.
//! 5. [`Front::respond`] writes the answer, compressed if the client takes that.
//!
//! Steps 2, 4 and 5 reserve memory for the request in the budget of the service.
//! A call of another AWS service ([`OtherProtocol`]) goes to [`Front::read_other_call`] instead.
//! The crate knows neither tables nor what an operation does.

mod cors;
mod cost;
mod invocation;
mod other_services;
mod payer;
mod request;
mod response;
mod shortcut;

use http::HeaderMap;

use stator_kit::http::RequestId;
use stator_kit::rng::SharedRandom;
use stator_kit::trace::Trace;
use stator_model::Operation;

pub use self::cors::share_with_any_origin;
pub use self::cost::{REQUEST_COPIES, reserve_for_json, throttled};
pub use self::invocation::{Invocation, REPEATED, REPEATED_HEADER};
pub use self::other_services::{OtherCall, OtherProtocol, query_refusal};
pub use self::payer::{named_table, payer_of_table};
pub use self::request::{ApiCall, Received, content_type, decompressed, operation, read_request};
pub use self::response::ApiAnswer;
pub use self::shortcut::plain_operation;

/// Writes answers, for all requests of a service.
pub struct Front {
    /// For request ids.
    random: SharedRandom,
}

impl Front {
    /// Returns a front that draws its request ids from `random`.
    pub fn new(random: SharedRandom) -> Self {
        Self { random }
    }

    /// Generates a new request id.
    pub fn request_id(&self) -> RequestId {
        RequestId::generate(self.random.as_ref())
    }

    /// Begins the trace of a client's request, under the id in `headers` or else a new one.
    pub fn trace(&self, headers: &HeaderMap, operation: Option<Operation>) -> Trace {
        Trace::begin(headers, operation.map(Operation::as_str), || self.request_id())
    }
}
