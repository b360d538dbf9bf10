//! What Regions ask each other. `docs/internals/formats.md` has the bytes.
//!
//! Requests and the heads of answers are JSON. Readers ignore unknown members, so neighbouring releases work together as long as a
//! new member has a default.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_admin_api::LinkState;
use stator_catalog::message::Refusal;
use stator_catalog::rows::global::{Cursor, MemberRow, PhaseRow, Span, StampRow};
use stator_model::error::ApiError;
use stator_replication::NodeId;
use stator_table::replicated::VersionedItem;
use tokio::time::Instant;

use super::{GlobalTables, RegionError};

/// How long a source holds a request for changes while it has none.
pub(super) const LONG_POLL: Duration = Duration::from_secs(5);

#[derive(Debug, Serialize, Deserialize)]
pub struct Request {
    pub table: String,
    /// Of the caller's replica.
    pub incarnation: u64,
    /// Of the [`ReplicaState`] that the caller has accepted. If the state has changed, it is the only answer.
    pub state_digest: u64,
    pub ask: Ask,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Ask {
    State,
    /// Create the table as a replica of the caller's.
    Create(Box<ReplicaState>),
    Heads,
    Changes {
        cursors: Vec<Cursor>,
        /// Also return the caller's own writes, which it lacks if it was rolled back.
        echoes: bool,
        waits: bool,
    },
    Compare {
        span: Span,
        digest: u64,
    },
    AutoScaling(ScalingStep),
    ScalingUpdate(Ticket),
}

/// With a ticket, the Region fetches that update from the caller. Each step is answered with the Region's settings.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum ScalingStep {
    Describe,
    Check(Ticket),
    Apply(Ticket),
}

/// Names an UpdateTableReplicaAutoScaling request, which `node` holds while it runs.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Ticket {
    pub(super) node: NodeId,
    pub(super) id: u128,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Answer {
    /// The source's time before it read anything.
    pub(super) clock_millis: u64,
    pub reply: Reply,
    #[serde(skip)]
    pub items: Vec<VersionedItem>,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    State(Box<ReplicaState>),
    Created,
    Heads(Vec<Cursor>),
    Changes {
        cursors: Vec<Cursor>,
        is_complete: bool,
    },
    /// The change log lacks records after the cursors.
    Trimmed,
    /// The span has the caller's digest.
    Equal,
    Items {
        next: Option<Bytes>,
    },
    NoTable {
        cluster_id: u128,
    },
    /// The table exists, and does not list the caller.
    NotShared,
    /// The source has not read and accepted the caller's state yet.
    NotAdmitted,
    Failed(String),
    /// An element of `Replicas` in the response of DescribeTableReplicaAutoScaling.
    AutoScaling(Result<serde_json::Value, stator_scaling::Error>),
    /// The request body, unless the ticket is unknown.
    ScalingUpdate(Option<String>),
}

/// What a replica tells one other replica about itself. It changes rarely.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicaState {
    /// Of the other fields. The reader only sends it back, because an older release does not know all fields.
    pub digest: u64,
    pub(super) region: String,
    pub(super) cluster_id: u128,
    pub(super) phase: PhaseRow,
    pub(super) members: BTreeMap<String, MemberRow>,
    /// Also true if it is about to copy items. It is current only until the reader is admitted.
    pub(super) has_items: bool,
    pub(super) merges: bool,
    pub(super) is_commanded: bool,
    /// A CreateTable request.
    pub(super) definition: String,
    pub(super) ttl_attribute: Option<String>,
    pub(super) stamps: BTreeMap<String, StampRow>,
    pub(super) horizon_millis: u64,
    /// It has the changes of all members up to this time.
    pub(super) synced_millis: u64,
    /// It has missed no older deletion of the reader. 0 if it is new.
    pub(super) current_millis: u64,
    /// The incarnation of the reader whose items it has copied, or 0.
    pub(super) filled_from: u64,
    pub(super) comparison: u64,
    /// Why it has received nothing from the reader for a long time.
    pub(super) problem: Option<String>,
    pub(super) created_by: Option<String>,
    pub(super) is_protected: bool,
    /// It asks the reader to delete its table.
    pub(super) wants_deletion: bool,
    /// The table has a data key, and no unencrypted backup.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_encrypted: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_customer_key: bool,
}

/// Why a link delivers nothing.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Problem {
    pub(super) state: LinkState,
    pub(super) text: String,
}

impl ReplicaState {
    pub(super) fn with_digest(self) -> Self {
        Self { digest: xxhash_rust::xxh3::xxh3_64(&to_json(&self)), ..self }
    }

    pub(super) fn member(&self, region: &str) -> MemberRow {
        self.members.get(region).copied().unwrap_or_default()
    }

    pub(super) fn incarnation(&self) -> u64 {
        self.member(&self.region).incarnation
    }
}

impl Answer {
    pub(super) fn encode(&self) -> Bytes {
        let size_bytes: usize = self.items.iter().map(VersionedItem::size_bytes).sum();
        let encoded = postcard::to_extend(
            &(to_json(self), &self.items),
            Vec::with_capacity(size_bytes + 1_024),
        );
        assert!(encoded.is_ok(), "answers hold only types that postcard can write");
        encoded.unwrap_or_default().into()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (head, items): (&[u8], _) = postcard::from_bytes(bytes).ok()?;
        Some(Self { items, ..serde_json::from_slice(head).ok()? })
    }
}

impl Problem {
    pub(super) fn waiting(text: String) -> Self {
        Self { state: LinkState::WaitingForPeer, text }
    }

    pub(super) fn stopped(text: String) -> Self {
        Self { state: LinkState::Stopped, text }
    }

    fn unreachable(text: String) -> Self {
        Self { state: LinkState::Unreachable, text }
    }

    /// For a reply that is not the expected one.
    pub(super) fn of_reply(region: &str, reply: Reply) -> Self {
        match reply {
            Reply::NoTable { .. } => Self::waiting(format!("{region} has no table of this name")),
            Reply::NotShared => Self::waiting(format!(
                "the table in {region} does not list this Region as a replica; add it there, with `stator replica join` or in the manifest"
            )),
            Reply::NotAdmitted => Self::waiting(format!(
                "{region} has not accepted this replica yet; if that lasts, see the status there"
            )),
            Reply::Failed(reason) => Self::unreachable(format!("{region} cannot answer: {reason}")),
            _ => Self::unreachable(format!("{region} sent an unexpected type of answer")),
        }
    }
}

impl From<ApiError> for Problem {
    fn from(error: ApiError) -> Self {
        Self {
            state: LinkState::Unknown,
            text: format!("this Region cannot take changes now: {error}"),
        }
    }
}

impl From<Refusal> for Problem {
    fn from(_: Refusal) -> Self {
        ApiError::unavailable("the catalog cannot be changed").into()
    }
}

impl GlobalTables {
    pub(super) async fn call(
        &self,
        region: &str,
        request: &Request,
        within: Duration,
    ) -> Result<Answer, Problem> {
        let answered = match self.transport.get() {
            Some(transport) => {
                transport.call(region, to_json(request), Instant::now() + within).await
            }
            None => Err(RegionError::NotPaired),
        };
        let bytes = answered.map_err(|error| match error {
            RegionError::NotPaired => Problem::waiting(format!(
                "Region {region} is not paired with this cluster; pair them with `stator peer`"
            )),
            RegionError::Unreachable(reason) => {
                Problem::unreachable(format!("{region} is unreachable: {reason}"))
            }
        })?;
        Answer::decode(&bytes).ok_or_else(|| {
            Problem::stopped(format!(
                "the answer of {region} cannot be read; it may run a much newer release"
            ))
        })
    }
}

pub fn to_json(value: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(value);
    assert!(json.is_ok(), "all maps of the protocol have text keys");
    json.unwrap_or_default().into()
}
