//! Finds the end of a request in a buffer that grows.
//!
//! The protocol has no length prefix: a request ends with its last argument. The scanner looks at each byte once, in
//! whatever pieces the request arrives, so that a slow or hostile sender causes no more work than others.

use std::ops::Range;

use minicbor::Decoder;
use smallvec::SmallVec;

use super::method::Method;

/// Most bytes of a request: the 16 MB of a batch, with space for names, keys and headers.
pub const REQUEST_BYTES_MAX: usize = 17 * 1024 * 1024;

/// Most containers inside each other, byte strings not counted. A valid request has four.
const DEPTH_MAX: usize = 64;

/// Top-level items of a preamble.
const PREAMBLE_ITEMS: usize = 5;

/// The first item of a preamble.
const MAGIC: &str = "J7yne5G";

/// Why a connection cannot go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error("not CBOR")]
    Malformed,
    #[error("nested too deeply")]
    TooDeep,
    #[error("request too long")]
    TooLong,
    /// No client asks for this service or method, so its number of arguments is not known.
    #[error("unknown service or method")]
    UnknownMethod,
    /// The client speaks another protocol, or asks for a mode that no known client uses.
    #[error("not a preamble")]
    Preamble,
}

/// Where an open container ends.
#[derive(Clone, Copy, Debug)]
enum Open {
    /// After this many more items.
    Items(u64),
    /// At a break.
    Break,
}

/// Looks for the ends of top-level items.
#[derive(Debug, Default)]
pub struct Scanner {
    /// All bytes before this are scanned. Inside a string it may lie beyond the end of the buffer.
    position: usize,
    open: Vec<Open>,
    /// Where each finished top-level item ends.
    ends: Vec<usize>,
}

/// A request's arguments. Four fit without an allocation, which covers the single-item operations.
pub(super) type Arguments<T> = SmallVec<[T; 4]>;

/// A complete request.
#[derive(Debug)]
pub struct Frame {
    pub method: Method,
    /// The bytes of each argument.
    arguments: Arguments<Range<usize>>,
    /// Bytes of the request.
    pub length: usize,
}

impl Frame {
    /// The bytes of the arguments. `buffer` is the one that was scanned.
    pub(super) fn arguments<'b>(&self, buffer: &'b [u8]) -> Arguments<&'b [u8]> {
        self.arguments.iter().map(|range| buffer.get(range.clone()).unwrap_or_default()).collect()
    }
}

/// The first bytes of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preamble {
    pub length: usize,
    /// Whether the client wants its answers in frames, as that for Java does: see [`frame_header`].
    pub layered: bool,
    /// Whether the client says ALL_ATTRIBUTES even if its caller says nothing, as the second one for Go does.
    pub selects_always: bool,
}

/// The name of that client, without its version.
const SELECTS_ALWAYS: &[u8] = b"DaxGoV2Client";

/// An answer without an error begins with an empty array of codes.
pub const NO_ERROR: u8 = 0x80;

/// Top-level items of an error: codes, text, details.
const ERROR_ITEMS: usize = 3;

pub const FRAME_HEADER_BYTES: usize = 8;

/// Stands before each answer to a client that asked for layering 1: the length of the frame in four bytes, big-endian,
/// with this header; flags, of which the lowest ends the answer; three zero bytes. Requests have no such header.
///
/// Source: what `amazon-dax-client` 2.0.10 for Java sends and accepts. The other clients ask for layering 0.
pub fn frame_header(answer_bytes: usize) -> [u8; FRAME_HEADER_BYTES] {
    let length = u32::try_from(answer_bytes + FRAME_HEADER_BYTES).unwrap_or(u32::MAX);
    let [a, b, c, d] = length.to_be_bytes();
    [a, b, c, d, 1, 0, 0, 0]
}

impl Scanner {
    /// Scans on in `buffer`, which begins after the last request and has only grown since the last call. `None`: the
    /// request is not complete yet.
    ///
    /// # Errors
    /// See [`FrameError`]. The caller must close the connection.
    pub fn request(&mut self, buffer: &[u8]) -> Result<Option<Frame>, FrameError> {
        if !self.items(buffer, 2)? {
            return Ok(None);
        }
        let mut decoder = Decoder::new(buffer);
        let service = decoder.int().map_err(|_| FrameError::Malformed)?;
        let method = decoder.int().map_err(|_| FrameError::Malformed)?;
        if i128::from(service) != 1 {
            return Err(FrameError::UnknownMethod);
        }
        let method = Method::from_id(i128::from(method)).ok_or(FrameError::UnknownMethod)?;
        if !self.items(buffer, 2 + method.arguments())? {
            return Ok(None);
        }
        let ends = &self.ends;
        let arguments =
            ends.iter().zip(ends.iter().skip(1)).skip(1).map(|(start, end)| *start..*end).collect();
        let frame = Frame { method, arguments, length: ends.last().copied().unwrap_or(0) };
        // The next request uses the same vectors.
        self.position = 0;
        self.open.clear();
        self.ends.clear();
        Ok(Some(frame))
    }

    /// As [`Self::request`], for the preamble
    /// (docs/internals/dax-protocol.md, "Connection preamble (client to server, once per connection)").
    ///
    /// # Errors
    /// See [`FrameError`].
    pub fn preamble(&mut self, buffer: &[u8]) -> Result<Option<Preamble>, FrameError> {
        if !self.items(buffer, PREAMBLE_ITEMS)? {
            return Ok(None);
        }
        let length = self.position;
        *self = Self::default();
        let mut decoder = Decoder::new(buffer);
        let mut read = || -> Result<Option<(u32, bool)>, minicbor::decode::Error> {
            let magic = decoder.str()? == MAGIC;
            let layering = decoder.u32()?;
            // The session id, and what the client says about itself. Both may have any type.
            decoder.skip()?;
            let start = decoder.position();
            decoder.skip()?;
            let client = buffer.get(start..decoder.position()).unwrap_or_default();
            let selects_always =
                client.windows(SELECTS_ALWAYS.len()).any(|name| name == SELECTS_ALWAYS);
            let mode = decoder.u32()? == 0;
            Ok((magic && mode).then_some((layering, selects_always)))
        };
        match read() {
            Ok(Some((layering @ (0 | 1), selects_always))) => {
                Ok(Some(Preamble { length, layered: layering == 1, selects_always }))
            }
            Ok(_) | Err(_) => Err(FrameError::Preamble),
        }
    }

    /// As [`Self::request`], for the answer to a request of `method`. Returns its length.
    ///
    /// # Errors
    /// See [`FrameError`].
    pub fn answer(&mut self, method: Method, buffer: &[u8]) -> Result<Option<usize>, FrameError> {
        let items = match buffer.first() {
            Some(&NO_ERROR) => 1 + method.answers(),
            _ => ERROR_ITEMS,
        };
        if !self.items(buffer, items)? {
            return Ok(None);
        }
        let length = self.position;
        *self = Self::default();
        Ok(Some(length))
    }

    /// Whether the first `wanted` top-level items are complete.
    fn items(&mut self, buffer: &[u8], wanted: usize) -> Result<bool, FrameError> {
        while self.ends.len() < wanted {
            if self.position > buffer.len() || !self.header(buffer)? {
                return if buffer.len() > REQUEST_BYTES_MAX {
                    Err(FrameError::TooLong)
                } else {
                    Ok(false)
                };
            }
        }
        Ok(self.position <= buffer.len())
    }

    /// Reads one header, if it is complete.
    fn header(&mut self, buffer: &[u8]) -> Result<bool, FrameError> {
        let rest = buffer.get(self.position..).unwrap_or_default();
        let Some((&initial, rest)) = rest.split_first() else {
            return Ok(false);
        };
        let (major, information) = (initial >> 5, initial & 0x1f);
        let width = match information {
            0..=23 | 31 => 0,
            24 => 1,
            25 => 2,
            26 => 4,
            27 => 8,
            _ => return Err(FrameError::Malformed),
        };
        let Some(argument) = rest.get(..width) else {
            return Ok(false);
        };
        let value = if width == 0 {
            u64::from(information)
        } else {
            argument.iter().fold(0, |value, byte| value << 8 | u64::from(*byte))
        };
        self.position += 1 + width;
        let indefinite = information == 31;
        match (major, indefinite) {
            (0 | 1 | 6, true) => return Err(FrameError::Malformed),
            // A tag belongs to the next item.
            (6, false) => {}
            (2 | 3, false) => {
                let length = usize::try_from(value).unwrap_or(usize::MAX);
                if length > REQUEST_BYTES_MAX {
                    return Err(FrameError::TooLong);
                }
                self.position += length;
                self.finish_item();
            }
            (4, false) => self.open(Open::Items(value))?,
            (5, false) => {
                let items = value.checked_mul(2).ok_or(FrameError::TooLong)?;
                self.open(Open::Items(items))?;
            }
            (2..=5, true) => self.open(Open::Break)?,
            (7, true) => match self.open.pop() {
                Some(Open::Break) => self.finish_item(),
                _ => return Err(FrameError::Malformed),
            },
            _ => self.finish_item(),
        }
        Ok(true)
    }

    fn open(&mut self, open: Open) -> Result<(), FrameError> {
        if let Open::Items(0) = open {
            self.finish_item();
            return Ok(());
        }
        if self.open.len() >= DEPTH_MAX {
            return Err(FrameError::TooDeep);
        }
        self.open.push(open);
        Ok(())
    }

    /// An item has ended, and with it each container of which it was the last.
    fn finish_item(&mut self) {
        while let Some(top) = self.open.last_mut() {
            match top {
                Open::Break => return,
                Open::Items(left) if *left > 1 => {
                    *left -= 1;
                    return;
                }
                Open::Items(_) => drop(self.open.pop()),
            }
        }
        self.ends.push(self.position);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn whole(bytes: &[u8]) -> Result<Option<usize>, FrameError> {
        let frame = Scanner::default().request(bytes)?;
        Ok(frame.map(|frame| frame.length))
    }

    #[test]
    fn a_request_is_found_however_it_arrives() {
        let request = hex::decode("011a0fb0cc6a4374626c4b66757365722331c26c0010bf0300ff").unwrap();
        let next = [request.clone(), vec![0x01]].concat();
        let mut scanner = Scanner::default();
        for length in 0..request.len() {
            let found = scanner.request(&next[..length]).unwrap();
            assert!(found.is_none(), "{length}");
        }
        let frame = scanner.request(&next).unwrap().unwrap();
        assert_eq!((frame.method, frame.length), (Method::GetItem, 26));
        let arguments = frame.arguments(&next);
        assert_eq!(*arguments, [&next[6..10], &next[10..22], &next[22..26]]);
        assert!(scanner.request(&next[26..]).unwrap().is_none());
    }

    #[test]
    fn preambles_of_the_published_clients_pass_and_others_do_not() {
        let python = "674a37796e65354700504958f0eca581548cd26091d2b86a8725a169557365724167656e7475446178507974686f6e436c69656e742d322e312e3000";
        let go =
            "674a37796e653547006130a169557365724167656e7472446178476f436c69656e742d312e322e313400";
        let java = "674a37796e65354701f6a169557365724167656e74764461784a6176615632436c69656e742d322e302e313000";
        // As the one before, with the name and version of the second client.
        let second_go = "674a37796e653547006130a169557365724167656e7473446178476f5632436c69656e742d312e302e3300";
        for (client, layered, selects_always) in [
            (python, false, false),
            (go, false, false),
            (second_go, false, true),
            (java, true, false),
        ] {
            let bytes = hex::decode(client).unwrap();
            let found = Scanner::default().preamble(&bytes).unwrap().unwrap();
            let expected = Preamble { length: bytes.len(), layered, selects_always };
            assert_eq!(found, expected);
            let part = Scanner::default().preamble(&bytes[..bytes.len() - 1]);
            assert_eq!(part.unwrap(), None);
        }
        for other in ["674a37796e653548006130a000", "674a37796e653547026130a000"] {
            let bytes = hex::decode(other).unwrap();
            let found = Scanner::default().preamble(&bytes);
            assert_eq!(found, Err(FrameError::Preamble));
        }
    }

    #[test]
    fn frames_tell_their_length_and_end() {
        assert_eq!(frame_header(2), [0, 0, 0, 10, 1, 0, 0, 0]);
        assert_eq!(frame_header(0x0123_4567 - 8), [1, 0x23, 0x45, 0x67, 1, 0, 0, 0]);
    }

    #[test]
    fn what_has_no_end_is_refused() {
        let refused = |hex: &str| whole(&hex::decode(hex).unwrap()).unwrap_err();
        assert_eq!(refused("021a1b2bcf02"), FrameError::UnknownMethod);
        assert_eq!(refused("0101"), FrameError::UnknownMethod);
        assert_eq!(refused("610101"), FrameError::Malformed);
        assert_eq!(refused("1c"), FrameError::Malformed);
        assert_eq!(refused("ff"), FrameError::Malformed);
        assert_eq!(refused("015b00ffffffffffffff"), FrameError::TooLong);
        assert_eq!(refused("01bbffffffffffffffff"), FrameError::TooLong);
        assert_eq!(refused(&format!("01{}", "9f".repeat(65))), FrameError::TooDeep);
        let endless = vec![0x01; 1].into_iter().chain([0x9f]);
        let endless: Vec<u8> = endless.chain(std::iter::repeat_n(0, REQUEST_BYTES_MAX)).collect();
        assert_eq!(whole(&endless), Err(FrameError::TooLong));
    }

    #[test]
    fn an_answer_is_whole_with_its_last_item() {
        let error = "85041825182618271829626e6f8361726178190190";
        for (method, answer) in [
            (Method::GetItem, "80f6"),
            (Method::BatchGetItem, "8082a080f6"),
            (Method::BatchWriteItem, "80a0f6f6"),
            (Method::GetItem, error),
            (Method::BatchWriteItem, error),
        ] {
            let bytes = hex::decode(answer).unwrap();
            let mut scanner = Scanner::default();
            for length in 0..bytes.len() {
                let found = scanner.answer(method, &bytes[..length]).unwrap();
                assert_eq!(found, None, "{answer}, {length}");
            }
            let next = [bytes.as_slice(), &[0x80]].concat();
            let found = scanner.answer(method, &next).unwrap();
            assert_eq!(found, Some(bytes.len()), "{answer}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_are_scanned_alike_in_one_piece_and_in_many(
            bytes in proptest::collection::vec(any::<u8>(), 0..60), method in 0_usize..15, cut in 0_usize..60,
        ) {
            let id = super::super::method::tests::id(method);
            let mut request = vec![0x01];
            minicbor::encode(id, &mut request).unwrap();
            request.extend(bytes);
            let once = whole(&request);
            let mut scanner = Scanner::default();
            let first = scanner.request(&request[..cut.min(request.len())]);
            let twice = match first {
                Ok(None) => scanner.request(&request),
                found => found,
            };
            prop_assert_eq!(once, twice.map(|frame| frame.map(|frame| frame.length)));
        }
    }
}
