//! Decides how a missing page is read, and which writes end it (ADR 0071, ADR 0104).

use stator_change_feed::IndexKey;
use stator_dax_cache::{CacheKey, PageFill, PageScope, Partition};
use stator_dax_cluster::ChangeSource;
use stator_dax_upstream::Table;
use stator_model::expression::KeyConditionExpression;
use stator_model::operations::{Authorized, QueryRequest};
use stator_model::{Operation, memcomparable};

use super::{Call, Proxy};

/// What this process knows about writes, and promises for pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PageMode {
    /// Pages live to their TTL, as in DAX.
    Ttl,
    /// A cache node that is told of writes through the cache, and perhaps of those in streams.
    Node { is_fresh: bool },
    /// A cache node that follows the change feed.
    Fed,
    /// A coherent node that cannot tell yet how a page must be read.
    Undecided { is_fresh: bool },
    /// A sidecar of a cluster whose writes end pages. With an issued key, it may not be told of every write.
    Sidecar { is_told_all: bool },
}

/// What a page is read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// A Scan of the table.
    Table,
    /// One partition key of the table.
    Partition(Partition),
    /// An index. If the key condition names the table's partition key, the index may be a local one.
    Index(IndexKey, Option<Partition>),
    /// A key condition that the cache cannot follow.
    Unknown,
}

/// The consistency with which the cache reads a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// As the client has asked.
    Eventual,
    /// With `ConsistentRead`, which a global index refuses.
    Strong,
    /// With every change that the feed has reported, also from a global index.
    Current,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PagePlan {
    pub(super) fill: PageFill,
    pub(super) reading: Reading,
}

impl Proxy {
    /// Whether this node's pages of a table see every write that was acknowledged through the cache.
    pub(crate) fn has_fresh_queries(&self) -> bool {
        self.settings.fresh_queries || self.page_mode() == PageMode::Fed
    }

    pub(super) fn page_mode(&self) -> PageMode {
        let is_fresh = self.settings.fresh_queries;
        match (self.mode.feed_reader(), self.coherence.as_ref().map(|it| it.source())) {
            (Some(feed), _) if feed.has_fresh_queries() => {
                PageMode::Sidecar { is_told_all: !self.upstream.key.is_issued() }
            }
            (Some(_), _) => PageMode::Ttl,
            (None, Some(ChangeSource::Feed)) => PageMode::Fed,
            (None, Some(ChangeSource::Unknown)) => PageMode::Undecided { is_fresh },
            (None, None) if !is_fresh => PageMode::Ttl,
            (None, Some(ChangeSource::Streams) | None) => PageMode::Node { is_fresh },
        }
    }
}

impl Source {
    /// Parses the key condition, so only a miss calls this. From now on, the table's writes look for pages like this one.
    pub(super) fn of(call: &Call, table: &Table, index: Option<&str>) -> Self {
        let condition = match call.operation {
            Operation::Scan => None,
            _ => match key_condition(&call.body) {
                Some(condition) => Some(condition),
                None => return Self::Unknown,
            },
        };
        let partition = condition.as_ref().and_then(|condition| partition_of(condition, table));
        let Some(index) = index else {
            return condition
                .map_or(Self::Table, |_| partition.map_or(Self::Unknown, Self::Partition));
        };
        let equalities = || condition.iter().flat_map(KeyConditionExpression::equalities);
        let names = equalities().map(|(name, _)| name.to_owned()).collect();
        let is_traced = table.handle.trace_index(index, names) || table.handle.is_fed();
        match IndexKey::of(table.handle.id().as_bytes(), index, equalities()).filter(|_| is_traced)
        {
            Some(key) => Self::Index(key, partition.filter(|_| !table.handle.is_global(index))),
            None => Self::Unknown,
        }
    }

    /// Returns the source of a read for which the upstream has refused `ConsistentRead`.
    pub(super) fn as_global(self) -> Self {
        match self {
            Self::Index(key, _) => Self::Index(key, None),
            Self::Table | Self::Partition(_) | Self::Unknown => Self::Unknown,
        }
    }

    fn scope(self) -> PageScope {
        match self {
            Self::Table => PageScope::Table,
            Self::Partition(partition) => PageScope::Partition(partition),
            Self::Index(key, partition) => PageScope::Index(key, partition),
            Self::Unknown => PageScope::Unreported,
        }
    }
}

impl PageMode {
    /// Returns the plan for a page of `source`. `is_fed` says whether the change feed reports the changes of indexes.
    pub(super) fn plan(self, source: impl FnOnce() -> Source, is_fed: bool) -> PagePlan {
        let plan =
            |scope, reading, may_lag| PagePlan { fill: PageFill { scope, may_lag }, reading };
        match self {
            Self::Ttl => plan(PageScope::Ttl, Reading::Eventual, false),
            Self::Fed => plan(source().scope(), Reading::Current, false),
            Self::Node { is_fresh } => match source() {
                Source::Index(_, Some(partition)) if is_fresh => {
                    plan(PageScope::Partition(partition), Reading::Strong, false)
                }
                source @ (Source::Table | Source::Partition(_)) if is_fresh => {
                    plan(source.scope(), Reading::Strong, false)
                }
                source => plan(source.scope(), Reading::Eventual, true),
            },
            Self::Undecided { is_fresh } => {
                let PagePlan { reading, .. } = Self::Node { is_fresh }.plan(source, is_fed);
                plan(PageScope::Unreported, reading, true)
            }
            // The cluster makes the read consistent where it can.
            Self::Sidecar { is_told_all: false } => {
                plan(PageScope::Unreported, Reading::Eventual, true)
            }
            Self::Sidecar { is_told_all: true } => {
                let source = source();
                let may_lag = matches!(source, Source::Index(..)) && !is_fed;
                plan(source.scope(), Reading::Eventual, may_lag)
            }
        }
    }
}

fn key_condition(body: &[u8]) -> Option<KeyConditionExpression> {
    // The upstream authorises the read. This only looks at it.
    let request = Authorized::new(QueryRequest::parse(body).ok()?, |_| Ok(())).ok()?;
    Some(request.validate().ok()?.key_condition)
}

/// Returns the value of the table's partition key to which a Query is limited.
fn partition_of(condition: &KeyConditionExpression, table: &Table) -> Option<Partition> {
    let attribute = &table.key_schema.partition_key;
    let value = condition.equal_to(&attribute.name);
    let value = value.filter(|value| attribute.scalar_type.matches(value))?;
    Partition::of(
        CacheKey::new(table.handle.id(), |out| memcomparable::encode(value, out)).as_bytes(),
    )
}
