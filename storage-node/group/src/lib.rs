//! The replica groups that live on this node, and what leading one takes.
//!
//! A [`LocalGroup`] is one of them. Everybody may look at its [`replica`]. Whoever answers or writes as the group's
//! leader does so through [`leader`], which is the only file that proposes to the log. The files in reading order:
//!
//! - [`leader`]: confirms the answers to writes and logs their changes. Strongly consistent reads make sure themselves
//!   that this node leads, by [`replica`]. The requests that are `waiting` for one item share a [`leader::round`].
//! - [`requests`]: what makes a request take effect at most once, and an answer final.
//! - [`partition`] and [`changes`]: what may be written, once the leader has checked the partition.
//!   A new write also needs a grant of disk [`space`], and a turn in the [`log_queue`].
//!   [`request_stage`] notes what a client's request waits for.
//! - [`guard`], [`locks`], [`latch`], [`backlog`]: what the leader holds in memory about partitions, transactions,
//!   writes in flight and index entries that wait.
//! - [`collections`], [`tally`]: the sizes of item collections and of partitions.
//! - [`close`]: until when nothing will change any more.
//! - [`archive`], `tasks`: how far the group's archive is, and the background work that ends with the group.
//! - [`state`], [`transaction_rows`], [`outcome`], `purge`: what the group keeps on disk beside items, and its removal.
//!
//! [`stage`], `fence` and [`migration`] are what the leader needs to hand a partition to its successors (the room `reshape`).

pub mod archive;
pub mod backlog;
pub mod changes;
pub mod close;
pub mod collections;
pub mod faults;
mod fence;
pub mod guard;
pub mod latch;
pub mod leader;
pub mod locks;
pub mod log_queue;
pub mod migration;
pub mod outcome;
pub mod partition;
mod purge;
pub mod replica;
pub mod request_stage;
pub mod requests;
pub mod space;
pub mod stage;
pub mod state;
pub mod tally;
mod tasks;
pub mod transaction_rows;
mod versions;
mod waiting;

use std::sync::Arc;

use stator_catalog::message::Refusal;
use stator_engine::Engine;
use stator_kit::rng::RandomSource;
use stator_kit::task::boxed;
use stator_replication::GroupHandle;
use tokio::sync::Mutex;
use tokio::time::Instant;

use self::archive::GroupArchive;
use self::backlog::Backlog;
use self::collections::Collections;
use self::fence::Fenced;
use self::guard::GroupGuard;
use self::latch::{Latch, Latches};
use self::leader::member::Member;
use self::locks::GroupLocks;
use self::log_queue::LogQueue;
use self::migration::{Migration, Watch};
use self::purge::Purges;
use self::replica::Replica;
use self::tasks::GroupTasks;
use self::waiting::Waiting;

/// A group that lives on this node.
pub struct LocalGroup {
    /// This node's replica of the group. It cannot propose to the log.
    pub replica: Replica,
    engine: Arc<dyn Engine>,
    /// For ids of entries that no client asked for.
    random: Arc<dyn RandomSource>,
    /// Region of the cluster, which every change names as its origin.
    region: String,
    /// Of the items of its partitions. Each group has its own: while a group has lost its majority, its writes hold
    /// their latches, and those of other groups must not wait for them.
    pub latches: Latches,
    waiting: Waiting<Member>,
    log_queue: Arc<LogQueue>,
    /// Which partitions the group holds, as its leader has cached them.
    pub guard: GroupGuard,
    locks: Arc<GroupLocks>,
    /// How many changes of each partition wait for global indexes.
    pub backlog: Backlog,
    /// The sizes of the item collections that the leader has measured.
    pub collections: Collections,
    pub(crate) purges: Purges,
    /// How far the group's changes are in the backup store.
    pub archive: GroupArchive,
    /// The background work that ends with the group.
    pub tasks: GroupTasks,
    /// Held while partitions are told their readers.
    pub updating_readers: Mutex<()>,
    /// Held while the leader migrates or ends partitions.
    pub reshaping: Arc<Mutex<Option<Migration>>>,
    /// Tells a running migration which keys the log has written.
    pub watch: Watch,
    fenced: Fenced,
}

impl LocalGroup {
    /// Wraps a running replica, with empty caches. `region` is the cluster's Region.
    pub fn new(
        handle: GroupHandle,
        engine: Arc<dyn Engine>,
        random: Arc<dyn RandomSource>,
        region: String,
    ) -> Self {
        Self {
            replica: Replica::new(handle),
            engine,
            random,
            region,
            latches: Latches::default(),
            waiting: Waiting::default(),
            log_queue: Arc::default(),
            guard: GroupGuard::default(),
            locks: Arc::default(),
            backlog: Backlog::default(),
            collections: Collections::default(),
            purges: Purges::default(),
            archive: GroupArchive::default(),
            tasks: GroupTasks::default(),
            updating_readers: Mutex::default(),
            reshaping: Arc::default(),
            watch: Watch::default(),
            fenced: Fenced::default(),
        }
    }

    /// The refusal of a replica that does not lead.
    pub fn not_leader(&self) -> Refusal {
        Refusal::NotLeader { hint: self.replica.leader() }
    }

    /// Refuses what was read while the replica must not be read ([`Replica::is_readable`]).
    pub fn check_readable(&self) -> Result<(), Refusal> {
        if self.replica.is_readable() { Ok(()) } else { Err(Refusal::NotExecuted) }
    }

    /// Waits for the latch of an item.
    ///
    /// # Errors
    /// [`Refusal::NotExecuted`] at the deadline.
    pub async fn latch(&self, key: &[u8], deadline: Instant) -> Result<Latch, Refusal> {
        self.latches.lock(key, deadline).await.ok_or(Refusal::NotExecuted)
    }

    /// Waits for the latches of several items.
    ///
    /// # Errors
    /// [`Refusal::NotExecuted`] at the deadline.
    pub async fn latch_all(
        &self,
        keys: impl Iterator<Item = &[u8]>,
        deadline: Instant,
    ) -> Result<Vec<Latch>, Refusal> {
        self.latches.lock_all(keys, deadline).await.ok_or(Refusal::NotExecuted)
    }

    /// Waits until every write of the group that is being evaluated now is settled.
    #[boxed]
    pub async fn settle_writes(&self, deadline: Instant) -> Result<(), Refusal> {
        if self.latches.all_were_free(deadline).await { Ok(()) } else { Err(Refusal::NotExecuted) }
    }
}
