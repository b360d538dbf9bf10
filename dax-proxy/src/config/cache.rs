//! Flags of the caches.

use std::time::Duration;

use clap::builder::BoolishValueParser;
use clap::{Args, ValueEnum};
use http::Uri;
use stator_kit::memory::MemoryArgs;

use super::{ConfigError, checked_upstream, table_name};
use crate::run::{CacheOptions, CoherenceOptions, TableTtls};

/// The TTL of items and pages in DAX.
const DEFAULT_TTL_MILLIS: u64 = 300_000;

/// The flags that set the size and the consistency of the caches.
#[derive(Args, Clone, Debug)]
pub struct CacheArgs {
    #[command(flatten)]
    size: SizeArgs,
    /// Show writes that bypass the cache within a second. Stator reports those of every table. With another upstream, the cache
    /// reads the stream of every table that has one. A table has no hits while its changes are not known. Needs consistent fills.
    #[arg(long, env = "STATOR_COHERENT", value_parser = BoolishValueParser::new())]
    coherent: bool,
    /// Endpoint of the upstream's streams. The default is the upstream's endpoint, with the prefix `streams.` for Amazon
    /// DynamoDB.
    #[arg(long, env = "STATOR_STREAMS_UPSTREAM")]
    streams_upstream: Option<Uri>,
    /// Read consistency on a cache miss. `eventual` halves the cost of a miss. But a miss right after a write may then
    /// bring back the old item, for one TTL.
    #[arg(long, env = "STATOR_FILL_CONSISTENCY", default_value = "strong")]
    fill_consistency: FillConsistency,
    /// Let a Query of a table or a local index, and a Scan of a table, see every write that was acknowledged through the cache. A miss then reads
    /// strongly consistently, which doubles its cost. Set it on all nodes; sidecars follow them.
    #[arg(long, env = "STATOR_FRESH_QUERIES", value_parser = BoolishValueParser::new())]
    fresh_queries: bool,
}

/// How much the caches hold, and how long.
#[derive(Args, Clone, Debug)]
pub struct SizeArgs {
    /// Bytes that both caches may hold, including overhead: three quarters for items and one quarter for Query and Scan
    /// pages.
    #[arg(long, env = "STATOR_CACHE_SIZE_BYTES", default_value_t = 256 * 1024 * 1024,
          value_parser = clap::value_parser!(u64).range(1024 * 1024..))]
    cache_size_bytes: u64,
    /// Milliseconds that an item is served after it was read or written; 0: until it is evicted (DAX: record-ttl-millis).
    /// The default is 300000, but a cache node with --coherent in front of Stator has no limit.
    #[arg(long, env = "STATOR_ITEM_TTL_MILLIS")]
    item_ttl_millis: Option<u64>,
    /// Milliseconds that a page of Query or Scan is served; 0: pages are not cached (DAX: query-ttl-millis).
    /// The default is 300000, but a cache node with --coherent in front of Stator has no limit.
    #[arg(long, env = "STATOR_QUERY_TTL_MILLIS")]
    query_ttl_millis: Option<u64>,
    /// Another --item-ttl-millis for single tables: TABLE=MILLIS, separated by commas.
    #[arg(long, env = "STATOR_TABLE_ITEM_TTL_MILLIS", value_delimiter = ',', value_parser = table_ttl)]
    table_item_ttl_millis: Vec<(String, u64)>,
    /// Another --query-ttl-millis for single tables: TABLE=MILLIS, separated by commas.
    #[arg(long, env = "STATOR_TABLE_QUERY_TTL_MILLIS", value_delimiter = ',', value_parser = table_ttl)]
    table_query_ttl_millis: Vec<(String, u64)>,
    /// Maximum number of requests that wait for the upstream; further ones get ThrottlingException. Hits do not count.
    #[arg(long, env = "STATOR_REQUESTS_MAX", default_value_t = 1_024,
          value_parser = clap::value_parser!(u32).range(1..=65_536))]
    requests_max: u32,
    /// Maximum number of client connections to each port. At the limit, a new client takes the place of the longest idle HTTP connection.
    #[arg(long, env = "STATOR_CONNECTIONS_MAX", default_value_t = 4_096,
          value_parser = clap::value_parser!(u32).range(1..))]
    connections_max: u32,
    #[command(flatten)]
    memory: MemoryArgs,
}

/// How a missing item is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum FillConsistency {
    /// Strongly consistent: the read sees every acknowledged write.
    Strong,
    /// Eventually consistent.
    Eventual,
}

impl CacheArgs {
    pub(super) fn coherence(&self) -> Result<Option<CoherenceOptions>, ConfigError> {
        if !self.coherent {
            return match self.streams_upstream {
                Some(_) => Err(ConfigError::UnusedStreams),
                None => Ok(None),
            };
        }
        if self.fill_consistency != FillConsistency::Strong {
            return Err(ConfigError::CoherentFills);
        }
        let streams = self.streams_upstream.clone();
        Ok(Some(CoherenceOptions {
            is_item_ttl_default: self.size.item_ttl_millis.is_none(),
            is_query_ttl_default: self.size.query_ttl_millis.is_none(),
            streams: streams.map(checked_upstream).transpose()?,
        }))
    }

    pub(super) fn options(self) -> Result<CacheOptions, ConfigError> {
        let Self { size, coherent: _, streams_upstream: _, fill_consistency, fresh_queries } = self;
        Ok(CacheOptions {
            fresh_queries,
            ..size.options(fill_consistency == FillConsistency::Strong)?
        })
    }
}

impl SizeArgs {
    pub(super) fn options(self, strong_fills: bool) -> Result<CacheOptions, ConfigError> {
        let Self {
            cache_size_bytes,
            item_ttl_millis,
            query_ttl_millis,
            table_item_ttl_millis,
            table_query_ttl_millis,
            requests_max,
            connections_max,
            memory,
        } = self;
        Ok(CacheOptions {
            size_bytes: cache_size_bytes,
            item_ttl: ttl(item_ttl_millis.unwrap_or(DEFAULT_TTL_MILLIS)),
            query_ttl: ttl(query_ttl_millis.unwrap_or(DEFAULT_TTL_MILLIS)),
            item_ttls: by_table("--table-item-ttl-millis", table_item_ttl_millis)?,
            query_ttls: by_table("--table-query-ttl-millis", table_query_ttl_millis)?,
            fresh_queries: false,
            strong_fills,
            requests_max: usize::try_from(requests_max).unwrap_or(usize::MAX),
            connections_max: usize::try_from(connections_max).unwrap_or(usize::MAX),
            request_memory_bytes: memory.request_memory_bytes,
        })
    }
}

fn ttl(millis: u64) -> Option<Duration> {
    (millis != 0).then(|| Duration::from_millis(millis))
}

fn table_ttl(text: &str) -> Result<(String, u64), String> {
    let parsed = text.split_once('=').and_then(|(name, millis)| {
        Some((table_name(name.trim()).ok()?, millis.trim().parse().ok()?))
    });
    parsed.ok_or_else(|| "must be TABLE=MILLIS, with a table's name and a whole number".to_owned())
}

fn by_table(flag: &'static str, millis: Vec<(String, u64)>) -> Result<TableTtls, ConfigError> {
    let mut ttls = TableTtls::new();
    for (name, millis) in millis {
        if ttls.insert(name.clone(), ttl(millis)).is_some() {
            return Err(ConfigError::SameTable(flag, name));
        }
    }
    Ok(ttls)
}
