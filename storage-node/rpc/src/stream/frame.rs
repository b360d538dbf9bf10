//! The bytes of a stream (docs/internals/formats.md).

use std::io;

use bytes::{Buf as _, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use crate::{NodeId, Service};

/// The caller sends this first, and then its cluster's id. The first byte differs from that of HTTP/2.
pub(crate) const PREFACE: [u8; 8] = *b"STATOR/3";
/// About a millisecond at 1 Gbit/s.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 128 << 10;
const HEADER_BYTES_MAX: usize = 128;

/// The order of variants and fields is the format.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(super) enum Header {
    Ping,
    Call { id: u64, to: NodeId, service: Service, trace: Option<String> },
    Cancel { id: u64 },
    Answer { id: u64, status: Status },
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(super) enum Status {
    Ok,
    /// The call had no effect. The payload is the reason.
    Refused,
    /// The call may have had an effect. The payload is the reason.
    Failed,
    /// The payload is the ticket for fetching the answer.
    Parked,
}

/// `payload` has at most [`PAYLOAD_BYTES_MAX`].
pub(super) fn encode(header: &Header, payload: &[u8], out: &mut Vec<u8>) {
    let mut buffer = [0; HEADER_BYTES_MAX];
    let header = postcard::to_slice(header, &mut buffer).expect("a request id has 52 bytes");
    let length = u32::try_from(header.len() + payload.len()).expect("a frame is small");
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(header);
    out.extend_from_slice(payload);
}

/// Removes the first frame, if it is complete. The payload is a copy, so that a slow call does not pin the whole buffer.
pub(super) fn decode(buffer: &mut BytesMut) -> io::Result<Option<(Header, Bytes)>> {
    let Some((length, rest)) = buffer.split_first_chunk() else { return Ok(None) };
    let length = u32::from_be_bytes(*length) as usize;
    if length > HEADER_BYTES_MAX + PAYLOAD_BYTES_MAX {
        return Err(io::Error::other("a frame is too large"));
    }
    let Some(frame) = rest.get(..length) else { return Ok(None) };
    let (header, payload) = postcard::take_from_bytes(frame).map_err(io::Error::other)?;
    let payload = Bytes::copy_from_slice(payload);
    buffer.advance(size_of::<u32>() + length);
    Ok(Some((header, payload)))
}
