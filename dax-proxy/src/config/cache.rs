//! Flags of the caches.

use std::time::Duration;

use clap::builder::BoolishValueParser;
use clap::{Args, ValueEnum};
use http::Uri;
use stator_kit::memory::MemoryArgs;

use super::{ConfigError, checked_upstream};
use crate::run::{CacheOptions, CoherenceOptions};

/// The flags that set the size and the consistency of the caches.
#[derive(Args, Clone, Debug)]
pub struct CacheArgs {
    #[command(flatten)]
    size: SizeArgs,
    /// Read the stream of every table that has one, and invalidate items changed by other writers, within a second. Tables
    /// without a stream are cached as usual. Needs consistent fills.
    #[arg(long, env = "STATOR_COHERENT", value_parser = BoolishValueParser::new())]
    coherent: bool,
    /// Endpoint of the store's streams. The default is the store's endpoint, with the prefix `streams.` for Amazon
    /// DynamoDB.
    #[arg(long, env = "STATOR_STREAMS_UPSTREAM")]
    streams_upstream: Option<Uri>,
    /// Read consistency on a cache miss. `eventual` halves the cost of a miss. But a miss right after a write may then
    /// bring back the old item, for one TTL.
    #[arg(long, env = "STATOR_FILL_CONSISTENCY", default_value = "strong")]
    fill_consistency: FillConsistency,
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
    #[arg(long, env = "STATOR_ITEM_TTL_MILLIS", default_value_t = 300_000)]
    item_ttl_millis: u64,
    /// Milliseconds that a page of Query or Scan is served; 0: pages are not cached (DAX: query-ttl-millis).
    #[arg(long, env = "STATOR_QUERY_TTL_MILLIS", default_value_t = 300_000)]
    query_ttl_millis: u64,
    /// Maximum number of requests in flight; further requests get ThrottlingException.
    #[arg(long, env = "STATOR_REQUESTS_MAX", default_value_t = 1_024,
          value_parser = clap::value_parser!(u32).range(1..=65_536))]
    requests_max: u32,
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
        Ok(Some(CoherenceOptions { streams: streams.map(checked_upstream).transpose()? }))
    }

    pub(super) fn options(self) -> CacheOptions {
        let Self { size, coherent: _, streams_upstream: _, fill_consistency } = self;
        size.options(fill_consistency == FillConsistency::Strong)
    }
}

impl SizeArgs {
    pub(super) fn options(self, strong_fills: bool) -> CacheOptions {
        let Self { cache_size_bytes, item_ttl_millis, query_ttl_millis, requests_max, memory } =
            self;
        let ttl = |millis| (millis != 0).then(|| Duration::from_millis(millis));
        CacheOptions {
            size_bytes: cache_size_bytes,
            item_ttl: ttl(item_ttl_millis),
            query_ttl: ttl(query_ttl_millis),
            strong_fills,
            requests_max: usize::try_from(requests_max).unwrap_or(usize::MAX),
            request_memory_bytes: memory.request_memory_bytes,
        }
    }
}
