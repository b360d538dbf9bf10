//! The item cache and the query cache.
//!
//! # Promise
//!
//! **Invariant 6.** An item-cache hit is never older than the last write that was acknowledged through this cache.
//! Query-cache entries may be older: they live to their TTL, and writes do not touch them
//! (docs/internals/dynamodb.md, "DAX behaviour").
//!
//! Five rules make this hold. They are pure code in [`fences`], and everything else here only carries them out:
//!
//! 1. *A write is fenced before it is sent and until its outcome is known.* If a fill overlaps the fence at any time,
//!    it is answered to its callers but never stored, because nobody can say whether it read the item before or after
//!    the write.
//! 2. *Readers do not join a fill across a write.* When a write begins or ends, the fill in flight takes no more
//!    readers, and the next reader starts another fill.
//! 3. *Of overlapping writes on one key none is stored.* Their answers may overtake each other, so the last answer need
//!    not belong to the last commit. The cache drops the key.
//! 4. *An unknown outcome drops the key.* A write that timed out may have happened, and the old item must not outlive
//!    it. A write that the store refused did not happen, so the entry stays.
//! 5. *The cache changes before the writer is answered*, and in the same critical section as the decision.
//!
//! Fills read consistently (`--fill-consistency=strong`), so that a fill which begins after an acknowledged write sees
//! it. With `eventual` a fill may read a replica that lags, and invariant 6 becomes weaker: for at most one TTL, a hit
//! may show what the store itself answered to an eventually consistent read.
//!
//! The cache does not promise to see writes that go past it (directly to the store, by TTL, by a global table) before
//! the entry expires. If a write's outcome stays unknown, the store may execute it after its key was dropped and filled
//! again; nobody was told that it succeeded.
//!
//! # Concurrency
//!
//! A hit takes none of this module's locks. Fences and fills in flight are kept in the shards of [`item_cache`] and not
//! in [`store`], so that eviction cannot remove them. There are never more of them than requests in flight. Time is a
//! parameter everywhere.

pub mod entry;
pub mod fences;
pub mod generations;
pub mod item_cache;
pub mod key;
pub mod query_cache;
pub mod store;

#[cfg(test)]
pub(crate) mod driven_store;
#[cfg(test)]
mod model_test;

pub use self::entry::CachedItem;
pub use self::generations::{Generations, TableHandle};
pub use self::item_cache::{FillStart, FillTicket, ItemCache, Observer, WriteOutcome, WriteTicket};
pub use self::key::{CacheKey, TableId};
pub use self::query_cache::{PageFillStart, PageTicket, QueryCache, QueryPage};
