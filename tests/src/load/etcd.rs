//! etcd's `Put` and `Range` over gRPC, with as much of HTTP/2 (RFC 9113) as one small call at a time needs.
//!
//! A request is the method's path, a line feed, and a gRPC message. All requests of a connection must have the same method.

use bytes::{BufMut as _, Bytes};

use super::Parsed;

/// The preface and an empty SETTINGS frame.
pub const OPENING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
/// Half of the initial flow-control window.
const WINDOW_UPDATE_BYTES: usize = 32 * 1024;

/// Returns a `Put` request that sets `key` to `value`.
#[must_use]
pub fn put(key: &str, value: &str) -> Bytes {
    request("Put", &[key, value])
}

/// A linearizable read of one key.
#[must_use]
pub fn range(key: &str) -> Bytes {
    request("Range", &[key])
}

/// A unary call returns a message only if it succeeded. The message begins with the field `header`.
#[must_use]
pub fn parse_put(buffer: &[u8]) -> Option<Parsed> {
    parse(buffer, |message| message.get(5) == Some(&0x0a))
}

/// A success ends with the field `count`, which is 1.
#[must_use]
pub fn parse_range(buffer: &[u8]) -> Option<Parsed> {
    parse(buffer, |message| {
        let has_pair = |header: &u8| message.get(7 + usize::from(*header)) == Some(&0x12);
        message.get(6).is_some_and(has_pair) && message.ends_with(&[0x20, 1])
    })
}

#[derive(Default)]
pub(super) struct Session {
    calls: u32,
    /// Received since the last WINDOW_UPDATE.
    data_bytes: usize,
    output: Vec<u8>,
}

impl Session {
    /// The pending acknowledgements and the request, for one write.
    pub(super) fn frames(&mut self, request: &[u8]) -> &[u8] {
        let mut parts = request.splitn(2, |byte| *byte == b'\n');
        let (path, message) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        let stream = 2 * self.calls + 1;
        // HPACK: POST and http are in the static table. The first call adds four headers to the dynamic table.
        if self.calls == 0 {
            let rest = b"\x41\x04etcd\x5f\x10application/grpc\x40\x02te\x08trailers";
            let block = [&[0x83, 0x86, 0x44, be32(path.len())[3]], path, rest].concat();
            self.push(HEADERS, END_HEADERS, stream, &block);
        } else {
            self.push(HEADERS, END_HEADERS, stream, b"\x83\x86\xc1\xc0\xbf\xbe");
        }
        self.push(DATA, END_STREAM, stream, message);
        self.calls += 1;
        &self.output
    }

    pub(super) fn acknowledge(&mut self, mut answer: &[u8]) {
        self.output.clear();
        while let Some(frame) = take_frame(&mut answer) {
            match frame {
                (SETTINGS, 0, _) => self.push(SETTINGS, ACK, 0, &[]),
                (PING, 0, payload) => self.push(PING, ACK, 0, payload),
                (DATA, _, payload) => self.data_bytes += payload.len(),
                _ => {}
            }
        }
        if self.data_bytes >= WINDOW_UPDATE_BYTES {
            self.push(WINDOW_UPDATE, 0, 0, &be32(self.data_bytes));
            self.data_bytes = 0;
        }
    }

    fn push(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        self.output.put_uint(payload.len() as u64, 3);
        self.output.extend([kind, flags]);
        self.output.put_u32(stream);
        self.output.extend_from_slice(payload);
    }
}

/// The fields are numbered from 1, and each is shorter than 16 KiB.
fn request(method: &str, fields: &[&str]) -> Bytes {
    let mut message = Vec::new();
    for (number, field) in (1_u8..).zip(fields) {
        let [.., high, low] = be32(field.len());
        message.extend([(number << 3) | 2, low | 0x80, (high << 1) | (low >> 7)]);
        message.extend_from_slice(field.as_bytes());
    }
    let head = format!("/etcdserverpb.KV/{method}\n\0");
    [head.as_bytes(), &be32(message.len()), &message].concat().into()
}

fn be32(length: usize) -> [u8; 4] {
    u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes()
}

fn parse(buffer: &[u8], is_expected: fn(&[u8]) -> bool) -> Option<Parsed> {
    let (mut rest, mut success) = (buffer, false);
    let success = loop {
        match take_frame(&mut rest)? {
            (DATA, _, message) => success = is_expected(message),
            (HEADERS, flags, _) if flags & END_STREAM != 0 => break success,
            (RST_STREAM | GOAWAY, ..) => break false,
            _ => {}
        }
    };
    Some(Parsed { length: buffer.len() - rest.len(), success })
}

/// The type, flags and payload of the first frame, if it is complete.
fn take_frame<'a>(buffer: &mut &'a [u8]) -> Option<(u8, u8, &'a [u8])> {
    let (&[high, middle, low, kind, flags, ..], rest) = buffer.split_first_chunk::<9>()?;
    let (payload, rest) =
        rest.split_at_checked(u32::from_be_bytes([0, high, middle, low]) as usize)?;
    *buffer = rest;
    Some((kind, flags, payload))
}
