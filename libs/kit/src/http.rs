//! HTTP/1.1, both sides: the server loop the API ports run on, and a pooled client.
//!
//! Every request of the database passes the server, so it adds little to hyper's own work: one atomic load for each poll, two
//! atomic stores for each request, and one timer for all connections. Every limit is a field of [`ServerOptions`].

mod body;
mod client;
mod coding;
mod connection;
mod connector;
mod half_close;
mod head;
mod own_wakes;
mod peer;
mod proxy;
mod reply;
mod response;
mod server;
mod shortcut;

pub use body::{BodyError, REQUEST_BYTES_MAX, read_body, read_body_within};
pub use client::{ClientError, ClientOptions, HttpClient};
pub use coding::{Coding, CodingError, decoded};
pub use connector::dial;
pub use head::Head;
pub use peer::Peer;
pub use proxy::Proxies;
pub use reply::Reply;
pub use response::{AMZ_JSON, CRC32_HEADER, REQUEST_ID_HEADER, RequestId};
pub use server::{HttpServer, OverLimit, ServerMetrics, ServerOptions, serve};
pub use shortcut::Shortcut;
