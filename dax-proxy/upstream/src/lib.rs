//! The upstream behind the cache: any DynamoDB endpoint over HTTP or HTTPS.
//!
//! The proxy signs every request anew with its own key, as Amazon's cache does with its service role, and gives it a
//! deadline. What the upstream answers (status, error code, body) goes to the caller unchanged, except that a refusal of the
//! proxy's own key says whose key it is. A Stator also learns for whom
//! each request runs: see `access` in the program. Nothing is sent twice: the client's SDK retries, and knows whether it may.
//! The cache itself retries only what was surely not sent.

#![expect(missing_docs, reason = "only the other crates of the cache use these items")]

pub mod answer;
mod client;
mod endpoints;
mod exchange;
mod key;
mod metrics;
mod question;
mod region;
mod renewal;
mod response;
mod retry;
mod sender;
pub mod stalls;
mod tables;

pub use self::client::{
    AnswerMemory, FeedError, Upstream, UpstreamError, UpstreamOptions, UpstreamStartError,
};
pub use self::endpoints::Endpoints;
pub use self::exchange::{Exchange, RawConnection};
pub use self::key::{OwnKey, SigningKey};
pub use self::question::Question;
pub use self::region::region_of;
pub use self::renewal::KeyRenewal;
pub use self::response::UpstreamAnswer;
pub use self::retry::abandoned;
pub use self::sender::Sender;
pub use self::tables::{
    Described, Table, TableCounters, TableError, TablePeers, TableUse, Tables, plain_name,
};
