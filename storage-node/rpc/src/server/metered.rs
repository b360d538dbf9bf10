//! Counts a call of another node against the memory budget of the RPC port (ADR 0037).
//!
//! No call waits here. Its unread bytes would fill the window of the connection, and stop the calls that have their memory. A call
//! without space is refused, and its sender retries with backoff.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, Incoming};
use stator_kit::memory::{Pace, Reservation};
use tonic::Status;

use crate::{RpcError, Service};

/// A forwarded write is in memory as it arrived, decoded, and in two encodings on its way to the log.
const CALL_COPIES: usize = 4;

/// The memory of one call.
#[derive(Clone)]
pub(crate) struct Meter {
    memory: Reservation,
    /// Raft's messages count, but are never refused. Raft itself bounds how many are in flight.
    is_raft: bool,
}

/// The body of a call, which reserves as it arrives.
pub(super) struct MeteredBody {
    body: Incoming,
    meter: Meter,
    arrived_bytes: usize,
    pace: Pace,
}

impl Meter {
    pub(crate) fn new(memory: Reservation, service: Option<Service>) -> Self {
        Self { memory, is_raft: service == Some(Service::Raft) }
    }

    pub(super) fn request(&self, body: Incoming) -> MeteredBody {
        MeteredBody { body, meter: self.clone(), arrived_bytes: 0, pace: Pace::default() }
    }

    pub(crate) fn admit_call(&self, length: usize) -> Result<(), RpcError> {
        match self.reserve(length, CALL_COPIES) {
            true => Ok(()),
            false => Err(RpcError::Refused(self.memory.refuse().to_string())),
        }
    }

    /// Reserves for the answer of a call that has been executed.
    ///
    /// # Errors
    /// The caller sees a lost answer. It repeats a write under the same request id.
    pub(crate) fn admit_answer(&self, answer: &Bytes) -> Result<(), RpcError> {
        match self.reserve(answer.len(), 1) {
            true => Ok(()),
            false => Err(RpcError::Failed(self.memory.refuse().to_string())),
        }
    }

    /// Keeps the reservation until the answer is written.
    pub(super) fn response(self, body: tonic::body::Body) -> tonic::body::Body {
        let attach = move |data| self.memory.clone().attach(data);
        tonic::body::Body::new(body.map_frame(move |frame| frame.map_data(&attach)))
    }

    fn reserve(&self, length: usize, copies: usize) -> bool {
        if self.is_raft {
            self.memory.force(length);
            return true;
        }
        self.memory.try_reserve(length.saturating_mul(copies))
    }
}

impl Body for MeteredBody {
    type Data = Bytes;
    type Error = Status;

    /// `FailedPrecondition` tells the caller that its call has had no effect.
    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { body, meter, arrived_bytes, pace } = &mut *self;
        let Poll::Ready(frame) = Pin::new(body).poll_frame(cx) else {
            // Raft has its own timeouts, and a snapshot may share a slow link with many others.
            if meter.is_raft {
                return Poll::Pending;
            }
            let too_slow = ready!(pace.poll_too_slow(cx, meter.memory.budget()));
            return Poll::Ready(Some(Err(Status::failed_precondition(too_slow.to_string()))));
        };
        Poll::Ready(frame.map(|frame| {
            let frame = frame.map_err(|error| Status::from_error(error.into()))?;
            let length = frame.data_ref().map_or(0, Bytes::len);
            pace.moved(length);
            *arrived_bytes += length;
            meter.admit_call(*arrived_bytes).map_err(super::status_of)?;
            Ok(frame)
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
