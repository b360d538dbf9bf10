//! Decides how a missing page is read, and which writes end it (ADR 0071).

use stator_dax_cache::{CacheKey, PageScope, Partition};
use stator_dax_upstream::Table;
use stator_model::operations::{Authorized, QueryRequest};
use stator_model::{Operation, memcomparable};

use super::{Call, Proxy};

/// What this process knows about writes, and promises for pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PageMode {
    /// Pages live to their TTL, as in DAX.
    Ttl,
    /// A cache node. At least one of the two is set.
    Node { is_fresh: bool, is_coherent: bool },
    /// A sidecar of a cluster with fresh queries. With an issued key, it may not be told of every write.
    Sidecar { is_told_all: bool },
}

/// What a page is read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Scan,
    /// One partition key of the table.
    Table(Partition),
    /// An index whose key condition names the table's partition key. It is local, unless the upstream refuses a consistent read.
    Index(Partition),
    /// A global index, or a key condition that the cache cannot read.
    GlobalIndex,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PagePlan {
    pub(super) scope: PageScope,
    /// Whether the cache makes the read strongly consistent.
    pub(super) is_strong: bool,
}

impl Proxy {
    pub(super) fn page_mode(&self) -> PageMode {
        let (is_fresh, is_coherent) =
            (self.settings.fresh_queries, self.stream_invalidation.is_some());
        match self.mode.feed_reader() {
            Some(feed) if feed.has_fresh_queries() => {
                PageMode::Sidecar { is_told_all: !self.upstream.key.is_issued() }
            }
            None if is_fresh || is_coherent => PageMode::Node { is_fresh, is_coherent },
            _ => PageMode::Ttl,
        }
    }
}

impl Source {
    /// Parses the key condition, so only a miss calls this.
    pub(super) fn of(call: &Call, table: &Table, index: Option<&str>) -> Self {
        if call.operation == Operation::Scan {
            return Self::Scan;
        }
        match (partition_of(&call.body, table), index) {
            (Some(partition), None) => Self::Table(partition),
            (Some(partition), Some(index)) if !table.handle.is_global(index) => {
                Self::Index(partition)
            }
            _ => Self::GlobalIndex,
        }
    }
}

impl PageMode {
    pub(super) fn plan(self, source: impl FnOnce() -> Source) -> PagePlan {
        let eventual = |scope| PagePlan { scope, is_strong: false };
        match self {
            Self::Ttl => eventual(PageScope::Ttl),
            Self::Node { is_fresh, is_coherent } => match source() {
                Source::Table(partition) => {
                    PagePlan { scope: PageScope::Partition(partition), is_strong: is_fresh }
                }
                Source::Index(partition) if is_fresh => {
                    PagePlan { scope: PageScope::Partition(partition), is_strong: true }
                }
                // The stream reader ends these pages again when the index has caught up.
                _ if is_coherent => eventual(PageScope::Table),
                Source::Scan => eventual(PageScope::Ttl),
                Source::Index(_) | Source::GlobalIndex => eventual(PageScope::LaggingIndex(None)),
            },
            // The cluster makes the read consistent where it can.
            Self::Sidecar { is_told_all } => eventual(match source() {
                Source::Scan => PageScope::Ttl,
                _ if !is_told_all => PageScope::Unreported,
                Source::Table(partition) => PageScope::Partition(partition),
                Source::Index(partition) => PageScope::LaggingIndex(Some(partition)),
                Source::GlobalIndex => PageScope::LaggingIndex(None),
            }),
        }
    }
}

/// Returns the value of the table's partition key to which a Query is limited.
fn partition_of(body: &[u8], table: &Table) -> Option<Partition> {
    // The upstream authorises the read. This only looks at it.
    let request = Authorized::new(QueryRequest::parse(body).ok()?, |_| Ok(())).ok()?;
    let (query, attribute) = (request.validate().ok()?, &table.key_schema.partition_key);
    let value = query.key_condition.equal_to(&attribute.name);
    let value = value.filter(|value| attribute.scalar_type.matches(value))?;
    Partition::of(
        CacheKey::new(table.handle.id(), |out| memcomparable::encode(value, out)).as_bytes(),
    )
}
