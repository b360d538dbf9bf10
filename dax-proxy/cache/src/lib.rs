//! The item cache and the query cache.
//!
//! # Promise
//!
//! **Invariant 6.** An item-cache hit is never older than the last write that was acknowledged through this cache.
//! With `--fresh-queries` or the change feed, the same holds for a Query of a table or a local index, and for a Scan of a
//! table: see [`query_cache`]. Other pages may be older, as in DAX (docs/internals/dynamodb.md, "DAX behaviour").
//!
//! An entry ends only by a write of its key, expiry, eviction, the end of its table, or a change that the node may have missed.
//!
//! Five rules make invariant 6 hold for items. They are pure code in [`fences`], and everything else here only carries them out:
//!
//! 1. *A write is fenced before it is sent and until its outcome is known.* If a fill overlaps the fence at any time,
//!    it is answered to its callers but never stored, because nobody can say whether it read the item before or after
//!    the write.
//! 2. *Readers do not join a fill across a write.* When a write begins or ends, the fill in flight takes no more
//!    readers, and the next reader starts another fill.
//! 3. *Of overlapping writes on one key only the one with the greatest version is stored.* Their answers may overtake each
//!    other, so the last answer need not belong to the last commit. If one has no version, the cache drops the key.
//! 4. *An unknown outcome drops the key.* A write that timed out may have happened, and the old item must not outlive
//!    it. A write that the upstream refused did not happen, so the entry stays.
//! 5. *The cache changes before the writer is answered*, and in the same critical section as the decision.
//!
//! Fills read consistently (`--fill-consistency=strong`), so that a fill which begins after an acknowledged write sees
//! it. With `eventual` a fill may read a replica that lags, and invariant 6 becomes weaker: for at most one TTL, a hit
//! may show what the upstream itself answered to an eventually consistent read.
//!
//! A coherent cache also serves a table only while it has a progress mark: see [`TableHandle::mark`]. Any other cache does
//! not promise to see writes that go past it (directly to the upstream, by TTL, by a global table) before the entry expires.
//! If a write's outcome stays unknown, the upstream may execute it after its key was dropped and filled
//! again. Nobody was told that it succeeded, and such entries live only briefly: see [`lifetimes`].
//!
//! # Concurrency
//!
//! A hit waits for none of this module's locks. Fences and fills in flight are kept in the shards of [`item_cache`] and not
//! in [`store`], so that eviction cannot remove them. There are never more of them than requests in flight. Time is a
//! parameter everywhere.

#![expect(missing_docs, reason = "only the other crates of the cache use these items")]

pub mod entry;
pub mod fences;
pub mod generations;
pub mod hits_until;
mod index_shapes;
pub mod item_cache;
pub mod key;
pub mod lifetimes;
pub mod page_scope;
pub mod query_cache;
pub mod store;
mod unknown_writes;
mod write_count;

#[cfg(any(test, feature = "testing"))]
pub mod driven_store;
#[cfg(test)]
mod model_test;
#[cfg(test)]
mod versions_test;

pub use self::entry::CachedItem;
pub use self::generations::{Generations, TableHandle};
pub use self::item_cache::{
    Age, EntryCopy, FillStart, FillTicket, ItemCache, Observer, Reported, WriteOutcome, WriteTicket,
};
pub use self::key::{CacheKey, TableId, item_key};
pub use self::page_scope::{CopiedScope, PageScope, Partition};
pub use self::query_cache::{PageFill, PageFillStart, PageTicket, QueryCache, QueryPage};
