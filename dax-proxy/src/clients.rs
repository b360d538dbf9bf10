//! The clients' side: one port for DynamoDB JSON over HTTP and for the native DAX protocol.
//!
//! A request takes these steps:
//!
//! 1. `kit` accepts the connection, if there are not too many.
//! 2. [`protocol`] tells which protocol it speaks.
//! 3. [`http`] or [`native`] finds the operation, reserves memory and verifies the caller.
//! 4. [`crate::operations`] authorises the caller and looks into a cache. Only a request that must wait for the upstream takes a
//!    place among the requests in flight.

mod auto_scaling;
mod http;
mod iam;
mod native;
mod protocol;
mod sidecars;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use stator_front::Front;
use stator_kit::http::Peer;
use stator_kit::memory::Budget;
use stator_model::{ApiError, ErrorCode};

pub(crate) use self::http::{HttpHits, HttpService};
pub(crate) use self::native::{ClientPort, NativeService};
pub(crate) use self::protocol::{Protocol, accept_tls, protocol_of};
pub(crate) use self::sidecars::SidecarService;
use crate::access::Gate;
use crate::operations::Proxy;

/// What clients of both protocols share.
pub(crate) struct Clients {
    pub(crate) proxy: Arc<Proxy>,
    pub(crate) front: Front,
    pub(crate) gate: Gate,
    pub(crate) requires_tls: bool,
    /// The Region of the upstream.
    pub(crate) region: String,
    /// The memory budget of the requests in flight.
    pub(crate) memory: Budget,
    pub(crate) lame_duck: Arc<LameDuck>,
}

/// Whether the node is about to stop. Each answer over HTTP then closes its connection.
///
/// A load balancer moves only new connections. One that the node closed between two requests could fail the next request.
#[derive(Default)]
pub(crate) struct LameDuck(AtomicBool);

impl LameDuck {
    pub(crate) fn begin(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn has_begun(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

impl Clients {
    fn check_transport(&self) -> Result<(), ApiError> {
        if self.requires_tls && !Peer::current().is_tls {
            let advice = "This endpoint requires TLS. Use https:// or daxs:// with the TLS port.";
            return Err(ApiError::new(ErrorCode::AccessDeniedException, advice));
        }
        Ok(())
    }
}
