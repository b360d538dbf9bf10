//! The messages between cache nodes: one call, one answer, over HTTP/1.1 on 8112.
//!
//! A message is the body of a POST to the path of its call; see [`stator_dax_codec::message`] and `docs/internals/formats.md`.
//! [`Forward`](super::Forward) is not one of them: it carries a client's request as it is.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use stator_dax_cache::{EntryCopy, TableId};
use stator_kit::stamp::ClockReading;

/// The largest message in bytes. A batch of changes ends at a megabyte, unless one change alone is larger.
pub const MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A call and the type of its answer.
pub trait Call: Serialize + DeserializeOwned {
    const PATH: &'static str;
    type Answer: Serialize + DeserializeOwned;
}

/// A change that the primary sends to the caches of its replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CacheChange {
    /// The item of this key is now this JSON; `None`: there is none. After [`Warm`], the key may also be that of a page.
    Store {
        /// See [`stator_dax_cache::CacheKey`].
        key: Vec<u8>,
        item: Option<Vec<u8>>,
        /// Milliseconds since the item was stored. 0 marks a write, and any other age a copy of an entry.
        age_millis: u64,
    },
    /// The entry of this key may be old.
    Drop { key: Vec<u8> },
    /// All entries of this table may be old.
    DropTable { table: [u8; 16] },
    /// All entries may be old.
    DropAll,
}

impl CacheChange {
    /// All entries of the table may be old.
    pub fn of_table(table: TableId) -> Self {
        Self::DropTable { table: *table.as_bytes() }
    }

    /// The change that copies an item or a page of this age.
    pub fn of_copy(key: &[u8], value: Option<Vec<u8>>, age: Duration) -> Self {
        // An age of 0 would mark a write.
        let age_millis = u64::try_from(age.as_millis()).unwrap_or(u64::MAX).max(1);
        Self::Store { key: key.to_vec(), item: value, age_millis }
    }

    /// The change that copies an item; `None` if its table has been dropped.
    pub fn of_entry(copy: &EntryCopy<'_>) -> Option<Self> {
        let item = || copy.item.item_json().map(Cow::into_owned);
        copy.is_current().then(|| Self::of_copy(copy.key.as_bytes(), item(), copy.age))
    }

    /// Returns what a node must drop if it has missed this change; `None` for a copy, which changes nothing.
    pub fn invalidation(&self) -> Option<Self> {
        match self {
            Self::Store { key, age_millis: 0, .. } => Some(Self::Drop { key: key.clone() }),
            Self::Store { .. } => None,
            Self::Drop { .. } | Self::DropTable { .. } | Self::DropAll => Some(self.clone()),
        }
    }

    /// Bytes that the change takes in a queue.
    pub fn size_bytes(&self) -> usize {
        64 + match self {
            Self::Store { key, item, .. } => key.len() + item.as_ref().map_or(0, Vec::len),
            Self::Drop { key } => key.len(),
            Self::DropTable { .. } | Self::DropAll => 0,
        }
    }

    /// The same change without the new item, for a node that cannot know whether the item is still that.
    pub fn dropping(self) -> Self {
        match self {
            Self::Store { key, .. } => Self::Drop { key },
            other => other,
        }
    }
}

/// A node as clients reach it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Name among the peers.
    pub name: String,
    /// Id for native clients, below 2^53, the integers of JavaScript.
    pub node_id: i64,
    /// Where clients connect without TLS.
    pub address: std::net::SocketAddr,
    pub tls_port: Option<u16>,
    /// Whether this node is the primary.
    pub leader: bool,
}

/// A replica begins a session with the primary. It holds no entries from before the answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Join {
    /// A random number. The replica carries out changes of this session from now on.
    pub session: u64,
    pub member: Member,
    /// Whether clients may learn of the node. They may not if it is about to stop.
    pub listed: bool,
}

/// Answers [`Join`] and [`Leave`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Admission {
    Granted,
    /// The node that was asked is not the primary now.
    NotPrimary,
    /// It is the primary, but cannot reach the replica, so it could not send changes.
    Unreachable,
}

impl Call for Join {
    const PATH: &'static str = "/v1/join";
    type Answer = Admission;
}

/// A [`Join`] to the holder of a lease. After a plain `Join`, a holder of release 0.4 would take the sender for release 0.3.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Enlist(pub Join);

impl Call for Enlist {
    const PATH: &'static str = "/v1/enlist";
    type Answer = Admission;
}

/// The holder of the lease asks a replica to promise that it does not take over for a while.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Vouch {
    /// The holder's peer name.
    pub holder: String,
}

impl Call for Vouch {
    const PATH: &'static str = "/v1/vouch";
    /// The token of the promise. `None`: the replica knows another holder.
    type Answer = Option<u64>;
}

/// Asks a node for its election state.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Hello;

/// Answers [`Hello`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Greeting {
    /// Whether the node is stopping.
    pub is_stopping: bool,
    /// Whether it admits replicas now.
    pub is_holder: bool,
    /// Whether it may hold the lease. That includes a write whose response has not arrived yet.
    pub may_hold: bool,
}

impl Call for Hello {
    const PATH: &'static str = "/v1/hello";
    type Answer = Greeting;
}

/// A replica ends its session. Writes need not wait for it any more.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Leave {
    pub session: u64,
}

impl Call for Leave {
    const PATH: &'static str = "/v1/leave";
    type Answer = Admission;
}

/// A node stops. It is not the primary, serves no hits, and never will again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Goodbye {
    /// Name among the peers.
    pub name: String,
}

impl Call for Goodbye {
    const PATH: &'static str = "/v1/goodbye";
    type Answer = ();
}

/// A replica asks for its lease.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Renew {
    pub session: u64,
    /// Whether clients may learn of the node.
    pub listed: bool,
}

/// Answers [`Renew`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Renewal {
    /// The replica may serve hits for this time after it has *sent* the request.
    Granted {
        millis: u32,
        /// All nodes, for clients that ask for them.
        members: Vec<Member>,
    },
    /// The session does not exist any more.
    Ended,
}

impl Call for Renew {
    const PATH: &'static str = "/v1/renew";
    type Answer = Renewal;
}

/// The primary sends changes, in their order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Apply {
    pub session: u64,
    /// Number of the first change. The first of a session is 1.
    pub first: u64,
    pub changes: Vec<CacheChange>,
}

/// Answers [`Apply`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Applied {
    /// The replica has carried out all changes up to this number.
    UpTo(u64),
    /// The replica does not know the session, and serves no hits under it.
    Ended,
}

impl Call for Apply {
    const PATH: &'static str = "/v1/apply";
    type Answer = Applied;
}

/// A node has written without the primary, and asks that no node serves the old items any more.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Settle {
    /// What the node has changed. Empty: it only asks whether a write could be settled.
    pub changes: Vec<CacheChange>,
}

/// Answers [`Settle`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Settled {
    /// This node is the primary, and every node that serves hits has carried the changes out.
    Everywhere,
    /// This node has carried the changes out, and is not the primary.
    Here,
    /// This node was the primary, and does not know whether all replicas have carried the changes out.
    Unknown,
}

impl Call for Settle {
    const PATH: &'static str = "/v1/settle";
    type Answer = Settled;
}

/// Attribute lists whose ids a client will get.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeepLists {
    /// The attribute names of each list.
    pub lists: Vec<Vec<String>>,
}

impl Call for KeepLists {
    const PATH: &'static str = "/v1/lists/keep";
    /// Whether they are on disk.
    type Answer = bool;
}

/// Asks for the names behind an attribute list's id.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct FindList {
    pub id: i64,
}

impl Call for FindList {
    const PATH: &'static str = "/v1/lists/find";
    type Answer = Option<Vec<String>>;
}

/// Asks the primary which table has a name, so that all nodes use the same keys for its entries.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Identify {
    /// The name or ARN that a client has given.
    pub name: String,
}

/// Answers [`Identify`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TableIdentity {
    Known {
        /// See [`stator_dax_cache::TableId`].
        id: [u8; 16],
        /// The partition key, and the sort key if there is one: name, and type as `S`, `N` or `B`.
        key: Vec<(String, String)>,
        /// The stream, if it is enabled.
        stream_arn: Option<String>,
    },
    /// The upstream answers something else than a table.
    Refused {
        /// HTTP status.
        status: u16,
        /// JSON.
        body: Vec<u8>,
    },
    /// The upstream does not answer, or the node that was asked is not the primary.
    Unknown,
}

impl Call for Identify {
    const PATH: &'static str = "/v1/identify";
    type Answer = TableIdentity;
}

/// A replica asks whether it has all of the primary's entries, and that these include pages. Release 0.4 lacks this call and
/// the following ones.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Warm {
    pub session: u64,
    pub pages: PageRules,
}

/// The settings that decide which writes end a page. A node takes pages only from a primary with the same ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageRules {
    pub is_fresh: bool,
    pub is_coherent: bool,
}

impl Call for Warm {
    const PATH: &'static str = "/v1/warm";
    type Answer = bool;
}

/// The primary has stopped serving. The replica answers when it serves no more hits under the session.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Resigned {
    pub session: u64,
}

impl Call for Resigned {
    const PATH: &'static str = "/v1/resigned";
    type Answer = ();
}

/// The primary has released the lease, and all its replicas have answered [`Resigned`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Freed {
    /// The version of the released lease.
    pub version: String,
}

impl Call for Freed {
    const PATH: &'static str = "/v1/freed";
    type Answer = ();
}

/// A node reports a write whose outcome it does not know, and which may still take effect.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Doubt {
    pub changes: Vec<CacheChange>,
}

impl Call for Doubt {
    const PATH: &'static str = "/v1/doubt";
    type Answer = ();
}

/// The body of a [`Forward`](super::Forward) with which a replica asks for items that it misses.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Fill {
    pub tables: Vec<FillOfTable>,
    /// The JSON of an eventually consistent GetItem or BatchGetItem of the whole items.
    pub body: Vec<u8>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FillOfTable {
    /// The name or ARN in the request.
    pub name: String,
    /// The table that the name stands for on the replica.
    pub id: [u8; 16],
    /// See [`stator_dax_cache::CacheKey`].
    pub keys: Vec<Vec<u8>>,
}

/// Answers [`Fill`], as the upstream would.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Filled {
    pub status: u16,
    pub body: Vec<u8>,
    /// The age of the oldest of the entries.
    pub age_millis: u64,
    /// Whether one of them lives only briefly.
    pub is_brief: bool,
}

/// A point in the changes of the whole cluster. A node at this position has applied every change up to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// A random number that the primary has chosen for its tenure.
    pub history: u64,
    /// The number of the last change. A primary that keeps its entries continues its predecessor's numbers.
    pub number: u64,
}

/// A [`Join`] by a replica that keeps its entries if the primary knows what it has missed. Release 0.5 lacks this call and the
/// following ones.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Resume {
    pub join: Join,
    /// `None`: the replica has no entries to keep.
    pub position: Option<Position>,
    /// Whether the replica has completed a copy of a primary's entries.
    pub is_warm: bool,
}

/// Answers [`Resume`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resumption {
    /// The primary replays what the replica has missed, and grants no lease before that is applied.
    FromPosition,
    /// The replica must drop its entries before it asks for a lease.
    FromNothing,
    NotPrimary,
    /// See [`Admission::Unreachable`].
    Unreachable,
}

impl Call for Resume {
    const PATH: &'static str = "/v1/resume";
    type Answer = Resumption;
}

/// An [`Apply`] in a session that began with [`Resume`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Replicate {
    pub apply: Apply,
    /// The replica's position after these changes. `None` while it still lacks earlier ones.
    pub position: Option<Position>,
}

impl Call for Replicate {
    const PATH: &'static str = "/v1/replicate";
    type Answer = Applied;
}

/// A node describes itself to a peer, which answers with its own profile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Profile {
    /// Name among the peers.
    pub name: String,
    pub settings: Settings,
    pub claim: Claim,
    /// Whether the node has all entries, and would take over with them.
    pub is_warm: bool,
}

/// What all nodes of a cluster should agree on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// The flags that choose the primary, as a user would write them.
    pub election: String,
    /// The values of other flags, by flag.
    pub flags: BTreeMap<String, String>,
}

/// How close a node is to being the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Claim {
    None,
    /// It may become the primary without asking its peers again.
    Candidate,
    Primary,
}

impl Call for Profile {
    const PATH: &'static str = "/v1/profile";
    type Answer = Profile;
}

/// Asks for the attribute lists with an id above `after`, in the order of their ids.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct AllLists {
    pub after: i64,
}

impl Call for AllLists {
    const PATH: &'static str = "/v1/lists/all";
    /// The attribute names of the next lists. Empty after the last one.
    type Answer = Vec<Vec<String>>;
}

/// A replica of a coherent cluster asks for the primary's progress marks (ADR 0104).
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Marks {
    pub session: u64,
    /// Whether the answer includes [`MarkList::position`], which may be long.
    pub wants_position: bool,
}

/// Answers [`Marks`], once the replica has applied every change that the marks cover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkList {
    pub source: ChangeSource,
    /// All tables that the primary follows.
    pub tables: Vec<TableMark>,
    /// Where the replica continues to read if it takes over.
    pub position: Option<Vec<u8>>,
}

/// What reports the changes of other writers to a coherent cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeSource {
    /// The upstream has not answered yet.
    #[default]
    Unknown,
    /// Stator's change feed.
    Feed,
    /// The stream of each table that has one.
    Streams,
}

/// The progress mark of one table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableMark {
    /// See [`stator_dax_cache::TableId`].
    pub id: [u8; 16],
    pub name: String,
    /// The replica may serve hits of the table for this time after it has *sent* the request.
    pub millis: u32,
    /// Why the primary's last attempt has brought no mark.
    pub trouble: Option<Trouble>,
}

/// Why a table of a coherent cache has no progress mark. The text is for the administrator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trouble {
    /// The upstream refuses the cache's key.
    Denied(String),
    /// The source of changes fails, or does not answer.
    Unreachable(String),
    /// The source answers, and has not reported all changes yet.
    Behind,
}

impl Call for Marks {
    const PATH: &'static str = "/v1/marks";
    /// `None` if the node is not the primary, is not coherent, or does not know the session.
    type Answer = Option<MarkList>;
}

/// Asks a node for the clock by which it judges the stamps of forwarded writes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Clock;

impl Call for Clock {
    const PATH: &'static str = "/v1/clock";
    type Answer = ClockReading;
}

#[cfg(test)]
mod tests {
    use super::*;
    use stator_dax_codec::message::{MessageError, decode, encode};

    #[test]
    fn changes_come_back_and_others_are_refused() {
        let apply = Apply {
            session: 7,
            first: 1,
            changes: vec![
                CacheChange::Store { key: vec![1, 2], item: Some(b"{}".to_vec()), age_millis: 5 },
                CacheChange::Drop { key: vec![3] },
                CacheChange::DropTable { table: [9; 16] },
                CacheChange::DropAll,
            ],
        };
        let bytes = encode(&apply);
        assert_eq!(decode::<Apply>(&bytes).unwrap().changes, apply.changes);
        assert_eq!(decode::<Apply>(&bytes[..9]).err(), Some(MessageError::Malformed));
        assert_eq!(decode::<Apply>(&[]).err(), Some(MessageError::Malformed));
        assert_eq!(decode::<Apply>(&[2, 0]).err(), Some(MessageError::Newer(2)));
    }

    #[test]
    fn messages_are_those_of_every_release() {
        fn hold<C: Call>() {
            stator_dax_codec::frozen::hold::<C>(C::PATH);
            stator_dax_codec::frozen::hold::<C::Answer>(&format!("{} answer", C::PATH));
        }
        hold::<Join>();
        hold::<Enlist>();
        hold::<Vouch>();
        hold::<Hello>();
        hold::<Leave>();
        hold::<Goodbye>();
        hold::<Renew>();
        hold::<Apply>();
        hold::<Settle>();
        hold::<KeepLists>();
        hold::<FindList>();
        hold::<Identify>();
        hold::<Warm>();
        hold::<Resigned>();
        hold::<Freed>();
        hold::<Doubt>();
        hold::<Resume>();
        hold::<Replicate>();
        hold::<Profile>();
        hold::<AllLists>();
        hold::<Clock>();
        hold::<Marks>();
        stator_dax_codec::frozen::hold::<Fill>("/v1/fill");
        stator_dax_codec::frozen::hold::<Filled>("/v1/fill answer");
        stator_dax_codec::frozen::hold::<(stator_dax_cache::CopiedScope, Vec<u8>)>(
            "/v1/apply page",
        );
    }
}
