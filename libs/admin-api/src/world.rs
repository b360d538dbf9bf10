//! What a node reports about its surroundings: jumps of its clock, and processes that call it under a member's name.

use serde::{Deserialize, Serialize};

/// A jump of a node's clock that nobody has confirmed. The node deletes nothing by age meanwhile.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ClockJump {
    /// How far the clock is ahead of the last trusted time.
    pub seconds: u64,
    /// Whether only `POST /v1/trust-clock` ends the wait. Otherwise it ends within an hour.
    pub needs_command: bool,
}

/// The answer to `POST /v1/trust-clock`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TrustClockResponse {
    /// The time that the node now trusts, in milliseconds since 1970.
    pub now_millis: u64,
}

/// A process that calls under a member's name, but does not answer at that member's address. The cluster ignores it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Stranger {
    /// The member's name.
    pub name: String,
    /// The address in the flags of the process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The name of its machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Whether its volume is empty, so that it can replace the member. Otherwise it has a copy of the member's volume.
    pub has_empty_volume: bool,
}

/// The body of `POST /v1/nodes/{name}/replace`. It may be left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct ReplaceNodeRequest {
    /// Where the process with the empty volume runs, `host:port`, if that is not the node's present address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
}
