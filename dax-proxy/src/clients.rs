//! The clients' side: one port for DynamoDB JSON over HTTP and for the native DAX protocol.
//!
//! A request takes these steps:
//!
//! 1. `kit` accepts the connection, if there are not too many.
//! 2. [`protocol`] tells which protocol it speaks.
//! 3. [`http`] or [`native`] finds the operation, takes a place among the requests in flight, reserves memory
//!    and verifies the caller.
//! 4. [`crate::operations`] authorises the caller and looks into a cache.

mod auto_scaling;
mod http;
mod iam;
mod native;
mod protocol;
mod sidecars;

use std::sync::Arc;

use stator_front::Front;
use stator_kit::http::Peer;
use stator_kit::memory::Budget;
use stator_model::{ApiError, ErrorCode, Operation};
use tokio::sync::{Semaphore, SemaphorePermit};

pub(crate) use self::http::HttpService;
pub(crate) use self::native::{ClientPort, NativeService};
pub(crate) use self::protocol::{Protocol, accept_tls, protocol_of};
pub(crate) use self::sidecars::SidecarService;
use crate::access::Gate;
use crate::answer::throttled;
use crate::operations::Proxy;

/// What clients of both protocols share.
pub(crate) struct Clients {
    pub(crate) proxy: Arc<Proxy>,
    pub(crate) front: Front,
    pub(crate) gate: Gate,
    pub(crate) requires_tls: bool,
    /// The Region of the store.
    pub(crate) region: String,
    /// One for each request in flight.
    pub(crate) permits: Semaphore,
    /// The memory budget of the requests in flight.
    pub(crate) memory: Budget,
}

impl Clients {
    fn check_transport(&self) -> Result<(), ApiError> {
        if self.requires_tls && !Peer::current().is_tls {
            let advice = "This endpoint requires TLS. Use https:// or daxs:// with the TLS port.";
            return Err(ApiError::new(ErrorCode::AccessDeniedException, advice));
        }
        Ok(())
    }

    /// Counts a request and gives it a place among those in flight. `None` is an operation that the API does not have.
    ///
    /// # Errors
    /// There is no place: the request is answered `ThrottlingException` at once.
    fn admit(&self, operation: Option<Operation>) -> Result<SemaphorePermit<'_>, ApiError> {
        let metrics = &self.proxy.metrics;
        if let Some(operation) = operation {
            metrics.count_request(operation);
        }
        self.permits.try_acquire().map_err(|_| {
            metrics.throttled.inc();
            throttled()
        })
    }
}
