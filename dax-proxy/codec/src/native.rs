//! The native DAX protocol as pure functions on bytes, without sockets and clocks.
//!
//! A read becomes the same [`crate::read::ReadRequest`] as one in JSON, and is answered from the caches' stored bytes. What the
//! upstream must see is translated to DynamoDB JSON, and its answer is translated back.
//!
//! ```text
//! bytes ─ scan ─▶ Frame ─ request ─▶ Request ─┬─ as_read ───▶ ReadRequest ─▶ packed items, pages ─┬─ answer ─▶ bytes
//!                                             └─ translate ─▶ JSON + Shape ─▶ JSON ───────────────┘
//! ```
//!
//! There are two kinds of damage. If the CBOR items of a request cannot be counted, nobody knows where it ends, and the
//! connection cannot go on ([`FrameError`]). If a request is complete but cannot be understood, it is answered with an
//! error, and the next one is read.
//!
//! ADR 0017 gives the reasons, and docs/internals/dax-protocol.md describes the protocol.

mod answer;
mod cbor;
mod expression;
mod key;
mod lex_decimal;
mod lists;
mod method;
mod number;
mod packed;
mod request;
mod scan;
mod value;

#[cfg(test)]
mod vectors_test;

pub use self::answer::{
    AnswerItem, BatchPart, Consumed, Encoded, Endpoint, Maps, Shape, batch_answer, encode_answer,
    encode_endpoints, encode_error, encode_failure, encode_key_schema, encode_list_id,
    encode_names, item_answer, joined, next_part, page_answer,
};
#[cfg(any(test, feature = "testing"))]
pub use self::lists::SAME;
pub use self::lists::{AttributeList, AttributeLists, ListId};
pub use self::method::{AuthFailure, Method};
pub use self::packed::{Layout, PackedItem, Packer};
pub use self::request::{Authorization, DataRequest, Request, Translated};
pub use self::scan::{
    FRAME_HEADER_BYTES, FrameError, NO_ERROR, REQUEST_BYTES_MAX, Scanner, frame_header,
};
