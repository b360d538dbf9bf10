//! A cluster of cache nodes: one primary, and replicas that serve hits under its leases.
//!
//! # Promise
//!
//! **Invariant 6, over all nodes and over a failover**: a hit on any node is never older than the last write that was
//! acknowledged through any of them. On each node the rules of [`stator_dax_cache`] hold. Between nodes there are these:
//!
//! 1. *Writes go through the primary.* Replicas forward the whole request, with the caller that they have verified.
//! 2. *A write is acknowledged when no node can serve the old item any more*: every replica in session has stored the
//!    new one or dropped the key, or its lease has run out and it gets no other ([`primary`]).
//! 3. *A replica serves hits only under a lease*, counted from when it asked ([`role`]). It gets none before it has
//!    applied every change that it has missed. The primary replays those from its [`journal`], or else the replica drops all its
//!    entries and its fills in flight.
//! 4. *The primary serves hits and acknowledges writes only while no other node can have taken over* ([`election`]), and
//!    grants no lease beyond that. So no node serves hits at the moment when another takes over. The new primary keeps its
//!    entries if the lease lists it as in sync, else it drops them. This is safe, because the old primary took a
//!    replica off that list before it acknowledged any write without it. When a voucher's promise expires, the holder
//!    *pauses*: it keeps its sessions and entries for a while, but does not act as the primary.
//! 5. *A node that sees no primary reads from the upstream*, strongly, and stores nothing. It acknowledges a write only
//!    when the write is settled: by the primary, if there is one by then, or because every other node has dropped the
//!    key and says that it is not the primary. A node that can find out neither refuses writes before it sends them. So
//!    does a node that finds the holder of the lease refusing connections.
//! 6. *No node becomes the primary while a peer is one by other flags* ([`survey`]).
//!
//! The primary sends what it fills to all replicas, and a replica fills its missing items from the primary ([`fills`]).
//! Each node fetches its own pages of Query and Scan, and a
//! replica that joins gets those of the primary. Every change of an item also ends the pages that depend on it.
//!
//! # Cost
//!
//! A write takes one more round trip, to all replicas at once, and a write through a replica takes another to the
//! primary. When a replica dies without a word, writes wait for one second, once. Without the API server the primary
//! stays for nine seconds at least. After that, every read and write goes to the upstream.

#![expect(missing_docs, reason = "only the other crates of the cache use these items")]

mod acquaintances;
mod attribute_lists;
pub mod election;
mod election_loop;
mod fills;
pub mod forward;
mod handover;
mod journal;
#[cfg(feature = "kubernetes")]
pub mod kubernetes;
pub mod message;
mod overtaken;
pub mod peer;
pub mod peer_server;
mod primary;
mod replica;
mod role;
mod stamps;
mod survey;
mod table_lease;
pub mod transport;
mod vouching;
mod writes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use stator_dax_cache::{CacheKey, EntryCopy};
use stator_kit::rng::SharedRandom;
use stator_kit::task::TaskOwner;
use tokio::sync::Notify;
use tokio::time::Instant;

use self::acquaintances::Acquaintances;
use self::election::{Candidate, Electorate, View};
pub use self::forward::{Forward, ForwardError, Purpose};
pub use self::message::{
    AllLists, CacheChange, ChangeSource, Fill, FillOfTable, Filled, MarkList, Marks, Member,
    PageRules, Settings, TableIdentity, TableMark, Trouble,
};
use self::message::{Call, Identify};
use self::peer::Peer;
pub use self::peer_server::{PeerHandler, serve};
pub use self::primary::ReplicaSessions;
pub use self::role::Caches;
use self::role::Role;
use self::stamps::Stamps;
use self::survey::Stance;
pub use self::table_lease::TableLease;
pub use self::transport::{HttpTransport, Transport};
use self::transport::{PeerError, call};
use self::writes::LastHeard;
pub use self::writes::WriteTarget;

/// How long a node waits for the answer to a small call.
const PEER_TIMEOUT: Duration = Duration::from_millis(500);
/// How long it waits for the primary to identify a table, which the primary may have to ask the upstream for.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(5);

/// This node's part in the cluster.
pub struct Cluster {
    me: Member,
    /// The other nodes.
    peers: Vec<Peer>,
    role: Role,
    /// Used while this node is the primary.
    pub sessions: Arc<ReplicaSessions>,
    caches: Arc<dyn Caches>,
    transport: Arc<dyn Transport>,
    random: SharedRandom,
    tasks: TaskOwner,
    /// Lock order: lock this before any other field.
    candidate: Mutex<Candidate>,
    view: Mutex<View>,
    /// Notified when `view` names another primary.
    has_new_primary: Notify,
    acquaintances: Mutex<Acquaintances>,
    stance: Mutex<Stance>,
    stamps: Stamps,
    /// The id of the last session that ended because its primary handed over. That primary still answers the writes sent in it.
    resigned_session: Mutex<Option<u64>>,
    wants_survey: Notify,
    /// By the node's name.
    last_heard: Mutex<BTreeMap<String, LastHeard>>,
    /// This node is about to stop. Clients are not told of it, and it gives up being the primary if a replica can take over.
    retiring: AtomicBool,
}

/// What a [`Cluster`] is made of.
pub struct ClusterParts {
    pub me: Member,
    pub peers: Vec<Peer>,
    pub settings: Settings,
    pub sessions: Arc<ReplicaSessions>,
    pub caches: Arc<dyn Caches>,
    pub transport: Arc<dyn Transport>,
    pub random: SharedRandom,
    pub tasks: TaskOwner,
}

impl Cluster {
    pub fn new(parts: ClusterParts) -> Arc<Self> {
        let ClusterParts { me, mut peers, settings, sessions, caches, transport, random, tasks } =
            parts;
        peers.retain(|peer| peer.name != me.name);
        #[expect(clippy::cast_possible_truncation, reason = "any 64 random bits will do")]
        let process = random.next_u128() as u64;
        Arc::new(Self {
            candidate: Mutex::new(Candidate::new(me.name.clone(), process)),
            me,
            peers,
            role: Role::none(Instant::now()),
            sessions,
            caches,
            transport,
            random,
            tasks,
            view: Mutex::new(View::Unknown),
            has_new_primary: Notify::new(),
            acquaintances: Mutex::new(Acquaintances::new(settings)),
            stance: Mutex::default(),
            stamps: Stamps::new(process),
            resigned_session: Mutex::default(),
            wants_survey: Notify::new(),
            last_heard: Mutex::default(),
            retiring: AtomicBool::new(false),
        })
    }

    /// Starts to take part, until the owner's token is cancelled.
    pub fn start(self: &Arc<Self>, electorate: Electorate) {
        if let Electorate::Fixed(primary) = &electorate {
            self.acquaintances.lock().set_fixed(primary.clone());
        }
        let cluster = Arc::clone(self);
        self.tasks.spawn("election", async move {
            match electorate {
                Electorate::Fixed(primary) => cluster.accept_fixed(primary).await,
                Electorate::Lease(store) => tokio::select! {
                    biased;
                    () = cluster.elect(store.as_ref()) => {}
                    () = cluster.gather_promises() => {}
                },
            }
        });
        let cluster = Arc::clone(self);
        self.tasks.spawn("replica", async move {
            tokio::select! {
                biased;
                () = cluster.keep_session() => {}
                () = cluster.follow_warming() => {}
                () = cluster.compare_with_peers() => {}
            }
        });
    }

    /// Whether this node may serve a hit now. Callers ask before they look into the cache.
    pub fn may_hit(&self, now: Instant) -> bool {
        self.sessions.may_hit(now) || self.role.may_hit(now)
    }

    /// All nodes that clients may use.
    pub fn members(&self) -> Vec<Member> {
        let mut members = if self.is_holder() {
            self.sessions.members(self.listed())
        } else {
            self.role.members(Instant::now())
        };
        if !self.is_holder() && self.role.primary().is_none() {
            // The last known primary may be gone. Clients need one, and any node takes any request: this one will do.
            members.retain(|member| !member.leader && member.name != self.me.name);
            let leader = true;
            members.extend(self.listed().cloned().map(|me| Member { leader, ..me }));
        }
        if members.is_empty() {
            members.push(Member { leader: true, ..self.me.clone() });
        }
        members
    }

    /// This node, unless clients are not told of it.
    fn listed(&self) -> Option<&Member> {
        (!self.retiring.load(Ordering::Acquire)).then_some(&self.me)
    }

    /// This node is about to stop, and serves on for a while. The others hear of it when it next asks for a lease.
    pub fn retire(&self) {
        self.retiring.store(true, Ordering::Release);
    }

    /// Whether this node is the primary now.
    pub fn is_primary(&self) -> bool {
        self.sessions.tenure(Instant::now()).is_some()
    }

    /// Whether this node is the primary, even a paused one.
    pub fn is_holder(&self) -> bool {
        self.sessions.is_held(Instant::now())
    }

    /// If this node is the primary, it sends the replicas what it holds under a key.
    pub fn tell_held(&self, key: &CacheKey) {
        let now = Instant::now();
        let tell = |copy: &EntryCopy<'_>| self.sessions.send_copy(copy, now);
        self.caches.tell(key, now, &tell);
    }

    /// Asks the primary which table has that name. `None`: this node is the primary, knows none, or got no answer.
    pub async fn identify(&self, name: String) -> Option<TableIdentity> {
        let (_, primary) = self.role.primary()?;
        let peer = self.peers.get(primary)?;
        let message = Identify { name };
        let answer = call(self.transport.as_ref(), peer, &message, IDENTIFY_TIMEOUT);
        answer.await.ok()
    }

    /// Sends a message to every peer.
    async fn ask_all<C: Call>(&self, message: &C) -> Vec<Result<C::Answer, PeerError>> {
        let transport = self.transport.as_ref();
        let asked = self.peers.iter();
        join_all(asked.map(|peer| call(transport, peer, message, PEER_TIMEOUT))).await
    }
}
