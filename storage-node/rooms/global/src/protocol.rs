//! What Regions ask each other. `docs/internals/formats.md` has the bytes.
//!
//! Requests and the heads of answers are JSON. Readers ignore unknown members, so neighbouring releases work together as long as a
//! new member has a default.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_admin_api::{LinkCause, LinkState};
use stator_catalog::message::Refusal;
use stator_catalog::rows::global::{
    Cursor, Departure, GapRow, GlobalRow, IndexOverridesRow, MemberRow, PhaseRow, ReceiptRow, Span,
    StampRow,
};
use stator_model::error::ApiError;
use stator_replication::NodeId;
use stator_table::replicated::VersionedItem;
use tokio::time::Instant;

use super::{GlobalTables, RegionError};

/// How long a source holds a request for changes while it has none.
pub(super) const LONG_POLL: Duration = Duration::from_secs(5);

/// A request from one Region, the *caller*, to another, the *source*.
#[derive(Debug, Serialize, Deserialize)]
pub struct Request {
    /// The table's name, which is equal in all Regions. Empty in a request about trust.
    pub table: String,
    /// The incarnation of the caller's replica, or 0 if its table is not global.
    pub incarnation: u64,
    /// The digest of the source's [`ReplicaState`] that the caller has accepted, or 0. If the state differs, the source answers
    /// with it and serves no items.
    pub state_digest: u64,
    /// What the caller wants.
    pub ask: Ask,
}

/// What a Region can ask of another.
#[derive(Debug, Serialize, Deserialize)]
pub enum Ask {
    /// Return the replica's state. The caller sends the digest 0 with it. The answer also has a receipt.
    State,
    /// Create the table as a replica of the caller's.
    Create(Box<ReplicaState>),
    /// Return cursors at the ends of the table's change logs.
    Heads,
    /// Return the changes after the cursors.
    Changes {
        /// The last record that the caller has read from each partition.
        cursors: Vec<Cursor>,
        /// Also return the caller's own writes, which it lacks if it was rolled back.
        echoes: bool,
        /// Whether the source holds the request for some seconds while it has no changes.
        waits: bool,
        /// About how many bytes the caller's link carries in time. Release 0.3 neither sends nor reads it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        size_bytes_max: Option<usize>,
        /// Whether the answer should have a receipt. Release 0.3 neither sends nor reads it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        wants_receipt: bool,
    },
    /// Return a page of items and tombstones, unless it equals the caller's.
    Compare {
        /// The positions that the caller's page covers.
        span: Span,
        /// The digest of the caller's page.
        digest: u64,
    },
    /// Take a step of a request about the table's auto scaling.
    AutoScaling(ScalingStep),
    /// Return the body of the update that the ticket names.
    ScalingUpdate(Ticket),
    /// As `Compare`, for a caller that is listed but not admitted, and only counts. Release 0.3 knows none of the next three.
    Preview {
        /// The positions that the caller's page covers.
        span: Span,
        /// The digest of the caller's page.
        digest: u64,
    },
    /// Return the certificates of your authority.
    Authority,
    /// Fetch the certificates of the caller's authority from its paired address, and trust only those.
    RefreshTrust,
}

/// A step of DescribeTableReplicaAutoScaling or UpdateTableReplicaAutoScaling in another Region, which answers with its settings.
///
/// With a ticket, that Region first fetches the update from the caller.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum ScalingStep {
    /// Change nothing.
    Describe,
    /// Validate the Region's part of the update, and change nothing.
    Check(Ticket),
    /// Apply the Region's part of the update.
    Apply(Ticket),
}

/// Names an UpdateTableReplicaAutoScaling request, which `node` holds while it runs.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Ticket {
    pub(super) node: NodeId,
    pub(super) id: u128,
}

/// A source's answer to a [`Request`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Answer {
    /// The source's time before it read anything, in milliseconds since 1970.
    pub(super) clock_millis: u64,
    /// For how long the source held the request before it read anything.
    #[serde(default)]
    pub(super) waited_millis: u64,
    /// What the source has fetched from the caller's incarnation, if the caller has asked for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) receipt: Option<ReceiptRow>,
    /// The outcome of the request.
    pub reply: Reply,
    /// The items and deletions of [`Reply::Changes`] or [`Reply::Items`]. They travel in postcard, after the JSON.
    #[serde(skip)]
    pub items: Vec<VersionedItem>,
    /// Set instead of `items` if another node of this cluster has fetched the answer. That node holds the items.
    #[serde(skip)]
    pub(super) delegated: Option<super::delegate::Delegated>,
}

/// The outcome of a [`Request`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The source's state. It replaces the expected reply if the request's digest is stale.
    State(Box<ReplicaState>),
    /// The replica that [`Ask::Create`] asked for exists.
    Created,
    /// A cursor at the end of each partition's change log.
    Heads(Vec<Cursor>),
    /// The answer's items are the changes after the caller's cursors.
    Changes {
        /// The cursors for the next request. Those of an ended partition's successors replace its own.
        cursors: Vec<Cursor>,
        /// Whether every log was read to its end, so that the caller has caught up with the answer's time.
        is_complete: bool,
    },
    /// The change log lacks records after the cursors.
    Trimmed,
    /// The source's page has the caller's digest.
    Equal,
    /// The pages differ. The answer's items are the source's page.
    Items {
        /// The position at which the next page begins. `None` at the end of the table.
        next: Option<Bytes>,
    },
    /// The source has no active table of this name.
    NoTable {
        /// The source's cluster id, which tells a deleted table from a rebuilt cluster.
        cluster_id: u128,
    },
    /// The table exists, and does not list the caller.
    NotShared,
    /// The source serves no items to the caller now: it has not admitted the caller's incarnation, or is not ready to replicate.
    NotAdmitted,
    /// The source cannot answer, for this human-readable reason.
    Failed(String),
    /// An element of `Replicas` in the response of DescribeTableReplicaAutoScaling.
    AutoScaling(Result<serde_json::Value, stator_scaling::Error>),
    /// The request body, unless the ticket is unknown.
    ScalingUpdate(Option<String>),
    /// In PEM: those of the source for [`Ask::Authority`], and those that it now has of the caller for [`Ask::RefreshTrust`].
    Certificates(String),
}

/// What a replica tells one other replica, the *reader*, about itself. It changes rarely. Times are in milliseconds since 1970.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicaState {
    /// A hash of the other fields. The reader only sends it back, because an older release does not know all fields.
    pub digest: u64,
    pub(super) region: String,
    pub(super) cluster_id: u128,
    /// A leaving replica reports `Replicating`, because release 0.3 knows no phase for it.
    pub(super) phase: PhaseRow,
    /// Whether the replica is still receiving its first copy.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_copying: bool,
    /// Set while the replica is leaving.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) departure: Option<Departure>,
    /// When each Region made writes that the replica may never have had.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) gaps: BTreeMap<String, Vec<GapRow>>,
    /// The read capacity in which the indexes of each Region differ from the others.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) index_overrides: BTreeMap<String, IndexOverridesRow>,
    /// All Regions of the table as this replica knows them, including its own and those that were removed.
    pub(super) members: BTreeMap<String, MemberRow>,
    /// Whether the replica has items, or is about to copy some. The value is current only until the reader is admitted.
    pub(super) has_items: bool,
    /// Whether the replica may join a table that has items, too.
    pub(super) merges: bool,
    /// Whether an administrator has asked for this incarnation to rejoin, and it has not met all of its Regions yet.
    pub(super) is_commanded: bool,
    /// The table's settings, as the JSON of a CreateTable request.
    pub(super) definition: String,
    /// The attribute that holds the items' expiry time. `None` while TTL is off.
    pub(super) ttl_attribute: Option<String>,
    /// The last change of each shared setting, by the setting's name.
    pub(super) stamps: BTreeMap<String, StampRow>,
    /// Tombstones from before this time may be gone, in any Region.
    pub(super) horizon_millis: u64,
    /// The replica has the changes of all members up to this time.
    pub(super) synced_millis: u64,
    /// The replica has missed no deletion that the reader made before this time. 0 if the replica is new.
    pub(super) current_millis: u64,
    /// The incarnation of the reader whose items the replica has copied, or 0.
    pub(super) filled_from: u64,
    /// A change of this value makes the reader compare all its items with the replica's.
    pub(super) comparison: u64,
    /// Why the replica does not receive the reader's changes.
    pub(super) problem: Option<String>,
    /// The Region that created the replica, and that alone may ask for its deletion.
    pub(super) created_by: Option<String>,
    /// Whether the table has deletion protection.
    pub(super) is_protected: bool,
    /// Whether the replica asks the reader to delete its table.
    pub(super) wants_deletion: bool,
    /// Whether the table has a data key, and no unencrypted backup.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_encrypted: bool,
    /// Whether a customer managed key wraps the table's data key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_customer_key: bool,
}

/// Why a link delivers nothing.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Problem {
    pub(super) state: LinkState,
    pub(super) text: String,
    pub(super) cause: Option<LinkCause>,
}

impl Request {
    /// Returns a request from a caller that has accepted no state of the source. `global` is the row of its own replica.
    pub(super) fn first(table: &str, global: Option<&GlobalRow>, ask: Ask) -> Self {
        let incarnation = global.map_or(0, GlobalRow::incarnation);
        Self { table: table.to_owned(), incarnation, state_digest: 0, ask }
    }
}

impl ReplicaState {
    /// Returns the state with its digest filled in. The digest must be 0 before.
    pub(super) fn with_digest(self) -> Self {
        Self { digest: xxhash_rust::xxh3::xxh3_64(&to_json(&self)), ..self }
    }

    /// Returns what the replica knows of `region`: the default row if it is no member.
    pub(super) fn member(&self, region: &str) -> MemberRow {
        self.members.get(region).copied().unwrap_or_default()
    }

    /// Returns the replica's own incarnation.
    pub(super) fn incarnation(&self) -> u64 {
        self.member(&self.region).incarnation
    }
}

impl Answer {
    /// Returns the size of the items, wherever they are.
    pub(super) fn size_bytes(&self) -> usize {
        let size = |item: &VersionedItem| {
            item.attributes.as_ref().map_or(0, Bytes::len) + item.position.len()
        };
        self.delegated.map_or_else(|| self.items.iter().map(size).sum(), |page| page.size_bytes)
    }

    /// Returns the bytes that the transport carries: the head as JSON, then the items, both in postcard.
    pub(super) fn encode(&self) -> Bytes {
        let size_bytes: usize = self.items.iter().map(VersionedItem::size_bytes).sum();
        let encoded = postcard::to_extend(
            &(to_json(self), &self.items),
            Vec::with_capacity(size_bytes + 1_024),
        );
        assert!(encoded.is_ok(), "answers hold only types that postcard can write");
        encoded.unwrap_or_default().into()
    }

    /// Parses the bytes of an answer. Returns `None` if this release cannot read them.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (head, items): (&[u8], _) = postcard::from_bytes(bytes).ok()?;
        Some(Self { items, ..serde_json::from_slice(head).ok()? })
    }
}

impl Problem {
    /// Returns a problem that lasts until the other Region, or its administrator, has taken a step.
    pub(super) fn waiting(text: String) -> Self {
        Self { state: LinkState::WaitingForPeer, text, cause: None }
    }

    /// Returns a problem that an administrator has to resolve.
    pub(super) fn stopped(text: String) -> Self {
        Self { state: LinkState::Stopped, text, cause: None }
    }

    fn unreachable(text: String) -> Self {
        Self { state: LinkState::Unreachable, text, cause: None }
    }

    /// Returns the problem that an unexpected reply from `region` stands for.
    pub(super) fn of_reply(region: &str, reply: Reply) -> Self {
        match reply {
            Reply::NoTable { .. } => Self::waiting(format!("{region} has no table of this name")),
            Reply::NotShared => Self::waiting(format!(
                "the table in {region} does not list this Region as a replica; add it there, with `stator replica join` or in the manifest, or run `stator replica rejoin` there if it was detached"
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
            cause: None,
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
    /// Sends `request` to `region`, and returns its answer if that arrives `within` the time.
    pub(super) async fn call(
        &self,
        region: &str,
        request: &Request,
        within: Duration,
    ) -> Result<Answer, Problem> {
        self.call_through(None, region, request, within).await
    }

    /// As [`Self::call`]. With a `relay`, that node of this cluster makes the call.
    pub(super) async fn call_through(
        &self,
        relay: Option<NodeId>,
        region: &str,
        request: &Request,
        within: Duration,
    ) -> Result<Answer, Problem> {
        let answered = self.send(relay, region, to_json(request), Instant::now() + within).await;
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

/// Serializes a message or a command as JSON.
pub fn to_json(value: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(value);
    assert!(json.is_ok(), "all maps of the protocol have text keys");
    json.unwrap_or_default().into()
}

/// Whether `answer` says that the node which sent it cannot answer, so that the caller should try another one.
#[must_use]
pub fn is_failure(answer: &Bytes) -> bool {
    const FAILURE_BYTES_MAX: usize = 4 << 10;
    answer.len() <= FAILURE_BYTES_MAX
        && Answer::decode(answer).is_some_and(|answer| matches!(answer.reply, Reply::Failed(_)))
}
