//! REST routes onto tables (ADR 0061). The gateway is a client of the public APIs, and has no access key.
//!
//! `server` routes a request, and `session` exchanges its bearer token for temporary keys. `items` or `query` then calls the database with
//! those keys, so the policies of the session's role decide what the caller may do.

mod config;
mod etag;
mod expression;
mod items;
mod limits;
mod openapi;
mod problem;
mod query;
mod retype;
mod server;
mod session;
mod update;
mod values;

pub use self::config::Config;
pub use self::server::serve;
pub use self::session::Upstream;
