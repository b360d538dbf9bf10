//! The store behind the cache: any DynamoDB endpoint over HTTP or HTTPS.
//!
//! The proxy signs every request anew with its own key, as Amazon's cache does with its service role, and gives it a
//! deadline. What the store answers (status, error code, body) goes to the caller unchanged, except that a refusal of the
//! proxy's own key says whose key it is. A Stator also learns for whom
//! each request runs: see [`crate::access`]. Nothing is sent twice: the client's SDK retries, and knows whether it may.
//! The cache itself retries only what was surely not sent.

mod answer;
mod client;
mod endpoints;
mod exchange;
mod key;
mod metrics;
mod region;
mod renewal;
mod retry;
mod tables;

pub(crate) use self::answer::StoreAnswer;
pub(crate) use self::client::{
    AnswerMemory, FeedError, Upstream, UpstreamError, UpstreamOptions, UpstreamStartError,
};
pub(crate) use self::endpoints::Endpoints;
#[cfg(test)]
pub(crate) use self::exchange::Exchange;
pub(crate) use self::exchange::RawConnection;
pub(crate) use self::key::{OwnKey, SigningKey};
pub(crate) use self::region::region_of;
pub(crate) use self::renewal::KeyRenewal;
pub(crate) use self::retry::abandoned;
pub(crate) use self::tables::{
    Described, Table, TableError, TablePeers, TableUse, Tables, plain_name,
};
