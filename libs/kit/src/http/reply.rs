//! The bytes of a response that a [`Shortcut`](super::Shortcut) writes.

use std::io::Write as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::memory::{BUFFER_BYTES, Budget, Reservation};

/// The space before the body. The head is written last, because it has the length and the checksum of the body.
const HEAD_BYTES_MAX: usize = 384;
/// A connection keeps a buffer up to this size between its responses.
const KEPT_BYTES: usize = 8 * 1024;

/// One connection's buffer for responses with the status 200. Head and body are adjacent, so one `write` sends both.
pub struct Reply {
    bytes: Vec<u8>,
    /// Where the bytes begin that have not been sent.
    start: usize,
    head: Vec<u8>,
    /// The value of the header `Date`, and its second.
    date: (u64, String),
    memory: Reservation,
}

impl Reply {
    pub(super) fn new(budget: &Budget) -> Self {
        let (bytes, head, date) = (Vec::new(), Vec::new(), (u64::MAX, String::new()));
        Self { bytes, start: 0, head, date, memory: budget.reservation() }
    }

    /// Reserves memory for a body of `bytes`. Returns `false` if that would have to wait.
    #[must_use]
    pub fn try_reserve(&self, bytes: usize) -> bool {
        bytes <= BUFFER_BYTES || self.memory.try_reserve(bytes)
    }

    /// Begins a response, and returns the buffer to which the caller appends the body.
    pub fn begin(&mut self) -> &mut Vec<u8> {
        self.bytes.resize(HEAD_BYTES_MAX, 0);
        &mut self.bytes
    }

    /// Returns the body that was appended.
    #[must_use]
    pub fn body(&self) -> &[u8] {
        self.bytes.get(HEAD_BYTES_MAX..).unwrap_or_default()
    }

    /// Completes the response. `headers` appends lines that end in CRLF. This adds `Date`, `Content-Length` and `Connection`.
    pub fn finish(&mut self, now: SystemTime, headers: impl FnOnce(&mut Vec<u8>)) {
        let second = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        if self.date.0 != second {
            self.date = (second, httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs(second)));
        }
        let length = self.body().len();
        self.head.clear();
        self.head.extend_from_slice(b"HTTP/1.1 200 OK\r\n");
        headers(&mut self.head);
        self.head.extend_from_slice(b"connection: keep-alive\r\ncontent-length: ");
        self.head.extend_from_slice(itoa::Buffer::new().format(length).as_bytes());
        self.head.extend_from_slice(b"\r\ndate: ");
        self.head.extend_from_slice(self.date.1.as_bytes());
        self.head.extend_from_slice(b"\r\n\r\n");
        self.start =
            HEAD_BYTES_MAX.checked_sub(self.head.len()).expect("the head fits before the body");
        let mut space = self.bytes.split_at_mut(self.start).1;
        space.write_all(&self.head).expect("the response was begun");
    }

    pub(super) fn unsent(&self) -> &[u8] {
        self.bytes.get(self.start..).unwrap_or_default()
    }

    pub(super) fn sent(&mut self, bytes: usize) {
        self.start += bytes;
    }

    /// Forgets the response, and releases its memory.
    pub(super) fn clear(&mut self) {
        if self.bytes.capacity() > KEPT_BYTES {
            self.bytes = Vec::new();
        }
        self.bytes.clear();
        self.start = 0;
        self.memory.shrink_to(0);
    }
}
