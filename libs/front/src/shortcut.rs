//! The API's side of a [`Shortcut`](stator_kit::http::Shortcut): which requests it may answer, and the head of the answer.

use std::time::SystemTime;

use stator_kit::http::{Head, Reply};
use stator_model::Operation;

use crate::Front;

/// Returns the operation of a request in the form that SDKs send. `None`: some header needs the service's handler.
pub fn plain_operation(head: Head<'_>) -> Option<Operation> {
    let is_special = |name: &str| {
        let begins = |start: &str| {
            name.get(..start.len()).is_some_and(|own| own.eq_ignore_ascii_case(start))
        };
        begins("x-stator-")
            || begins("x-amz-stator-")
            || begins("content-encoding")
            || begins("origin")
    };
    let is_plain =
        head.get("content-type")? == b"application/x-amz-json-1.0" && !head.names().any(is_special);
    Operation::from_target(str::from_utf8(head.get("x-amz-target").filter(|_| is_plain)?).ok()?)
}

impl Front {
    /// Completes a successful answer, with the headers of [`Self::respond`]. `crc32` is that of the body, if it is known.
    /// `own_headers` are lines of the service that end in CRLF.
    pub fn finish_reply(
        &self,
        reply: &mut Reply,
        crc32: Option<u32>,
        own_headers: &[u8],
        now: SystemTime,
    ) {
        let crc32 = crc32.unwrap_or_else(|| crc32fast::hash(reply.body()));
        reply.finish(now, |head| {
            head.extend_from_slice(b"server: Server\r\nx-amzn-requestid: ");
            head.extend_from_slice(self.request_id().as_bytes());
            head.extend_from_slice(b"\r\nx-amz-crc32: ");
            head.extend_from_slice(itoa::Buffer::new().format(crc32).as_bytes());
            head.extend_from_slice(b"\r\ncontent-type: application/x-amz-json-1.0\r\n");
            head.extend_from_slice(own_headers);
        });
    }
}
