//! Passes requests of callers whose key is not the sidecar's (ADR 0020) on to the cluster, which decides who they are
//! and what they may do.
//!
//! What a client signs names neither host nor connection (docs/internals/dax-protocol.md, "What is signed"), so a cache
//! node accepts it as this process would. Each such connection gets its own connection to the cluster, on which the
//! client's bytes go unchanged. Nothing is cached.
//!
//! The sidecar itself answers only the question for the nodes, after the cluster has accepted the caller. Else the
//! client would connect to nodes past the sidecar, which it may not even reach.

use std::io::ErrorKind;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use futures::FutureExt as _;
use stator_dax_codec::native::{FRAME_HEADER_BYTES, Method, REQUEST_BYTES_MAX, Scanner};
use stator_dax_upstream::{AnswerMemory, RawConnection, Upstream, UpstreamError};
use stator_kit::memory::{Intake, Reservation};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use tracing::debug;

use super::READ_BYTES;
use crate::operations::answer_memory;

/// From a request to its whole answer. A cache node may have to send a batch several times.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The connection to the cluster that belongs to one connection of a client.
pub(super) struct Relay {
    /// What the client has sent first. The cluster gets the same, so that it answers in the form that the client wants.
    preamble: Bytes,
    /// Bytes in front of each answer.
    header_bytes: usize,
    /// The last authorizeConnection, if the cluster must judge it.
    authorization: Option<Bytes>,
    /// The open connection, and whether the last authorisation was sent on it.
    line: Option<(RawConnection, bool)>,
}

impl Relay {
    pub(super) fn new(preamble: &[u8], layered: bool) -> Self {
        Self {
            preamble: Bytes::copy_from_slice(preamble),
            header_bytes: if layered { FRAME_HEADER_BYTES } else { 0 },
            authorization: None,
            line: None,
        }
    }

    /// The client has authorised the connection again. `None`: the sidecar answers the following requests itself.
    pub(super) fn authorize(&mut self, authorization: Option<&[u8]>) {
        self.authorization = authorization.map(Bytes::copy_from_slice);
        match (&self.authorization, &mut self.line) {
            (Some(_), Some((_, heard))) => *heard = false,
            _ => self.line = None,
        }
    }

    /// Whether requests go to the cluster.
    pub(super) fn is_open(&self) -> bool {
        self.authorization.is_some()
    }

    /// Returns the cluster's answer without its frame header.
    pub(super) async fn ask(
        &mut self,
        upstream: &Upstream,
        method: Method,
        request: &[u8],
        memory: &Reservation,
    ) -> Result<Bytes, UpstreamError> {
        let of_operation = |operation| answer_memory(operation, memory);
        let intake = method.operation().map_or(AnswerMemory::Write(memory), of_operation).intake();
        let authorization = self.authorization.clone().unwrap_or_default();
        let standing = self.line.take().and_then(still_quiet);
        let (mut line, start) = match standing {
            Some((line, heard)) => {
                let start = if heard { Bytes::new() } else { authorization };
                (line, start)
            }
            None => {
                let start = [self.preamble.as_ref(), &authorization].concat();
                (upstream.dial().await?, start.into())
            }
        };
        let asked = timeout(TIMEOUT, async {
            line.write_all(&start).await?;
            line.write_all(request).await?;
            line.flush().await?;
            self.answer(&mut line, method, &intake).await
        });
        let failure = match asked.await {
            Ok(Ok(answer)) => {
                self.line = Some((line, true));
                return Ok(answer);
            }
            Ok(Err(error)) if error.kind() == ErrorKind::OutOfMemory => {
                return Err(UpstreamError::NoMemory);
            }
            Ok(Err(error)) => Some(error),
            Err(_) => None,
        };
        debug!(error = ?failure, "the cluster did not answer a forwarded request");
        Err(UpstreamError::Lost)
    }

    async fn answer(
        &self,
        line: &mut RawConnection,
        method: Method,
        intake: &Intake,
    ) -> std::io::Result<Bytes> {
        let (mut buffer, mut scanner) = (BytesMut::new(), Scanner::default());
        loop {
            let answer = buffer.get(self.header_bytes..).unwrap_or_default();
            let found = scanner.answer(method, answer);
            if let Some(length) = found.map_err(std::io::Error::other)? {
                buffer.advance(self.header_bytes);
                buffer.truncate(length);
                return Ok(buffer.freeze());
            }
            let reserved = intake.at_least(buffer.len(), REQUEST_BYTES_MAX).await;
            reserved.map_err(|_| ErrorKind::OutOfMemory)?;
            buffer.reserve(READ_BYTES);
            if line.read_buf(&mut buffer).await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

/// The connection, unless the cluster has closed it or sent something without a request.
fn still_quiet((mut line, heard): (RawConnection, bool)) -> Option<(RawConnection, bool)> {
    let quiet = line.read(&mut [0]).now_or_never().is_none();
    quiet.then_some((line, heard))
}
