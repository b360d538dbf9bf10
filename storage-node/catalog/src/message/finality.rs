//! Messages that keep a late or repeated request from taking effect (ADR 0090).

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_replication::{GroupId, PartitionId, RequestId};

use super::{DataRequest, MessageError, decode, encode};

/// A reading of the monotonic clock of one process. Other nodes make their [`Stamp`]s from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockReading {
    /// A random number that identifies the process.
    pub process: u64,
    /// Milliseconds since the process started.
    pub millis: u64,
}

/// Says which process may execute a request, and until when.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The receiver, and the time on its clock after which it refuses the request.
    pub expires: ClockReading,
    /// Identifies the request across its attempts.
    pub call: u64,
    /// The number of the attempt. The receiver executes only one that is newer than all before.
    pub attempt: u32,
}

/// Asks a leader to log the answer to a request that took no effect, so that no attempt ever does.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FinalizeMessage {
    /// The group in which the request would take effect.
    pub group: GroupId,
    /// The id under which the group would log the request.
    pub request_id: RequestId,
    /// The partition and the engine key, if the request writes one item.
    pub item: Option<(PartitionId, Bytes)>,
    /// The answer, as a group remembers it (`storage-node/group/src/outcome.rs`).
    pub outcome: Bytes,
    /// Time left for the request.
    pub deadline_millis: u32,
}

/// The answer to a [`FinalizeMessage`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Finality {
    /// The router's answer is final.
    Final,
    /// Another attempt took effect meanwhile, or the item has moved. The router must ask again.
    Superseded,
}

/// Writes a request. A stamp goes before it, as [`DataRequest::Stamped`].
pub fn encode_request(stamp: Option<Stamp>, request: &DataRequest) -> Bytes {
    match stamp {
        Some(stamp) => encode(&(DataRequest::Stamped(stamp), request)),
        None => encode(request),
    }
}

/// Reads what [`encode_request`] has written.
///
/// # Errors
/// [`MessageError`] for another version, or bytes that are no request.
pub fn decode_request(bytes: &[u8]) -> Result<(Option<Stamp>, DataRequest), MessageError> {
    match decode(bytes)? {
        DataRequest::Stamped(stamp) => {
            let (_, request): (DataRequest, DataRequest) = decode(bytes)?;
            Ok((Some(stamp), request))
        }
        request => Ok((None, request)),
    }
}
