//! Compressed bodies, both ways: gzip (RFC 1952) and deflate, which in HTTP means zlib (RFC 1950).
//!
//! Sixteen megabytes take tens of milliseconds, during which no other task could run on the thread. So a body is processed in
//! pieces, and other tasks may run between them.

use std::io::{Read as _, Write as _};

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use flate2::write::{GzEncoder, ZlibEncoder};
use flate2::{Compression, Decompress, FlushDecompress, Status};
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING};
use http::{HeaderMap, HeaderValue};
use tokio::task::yield_now;

/// Bytes in one piece. They take a fifth of a millisecond to decompress, and about a millisecond to compress.
const PIECE_BYTES: usize = 64 * 1024;
/// The fastest level of zlib-rs that builds Huffman codes. Level 1 leaves base64 as long as it is.
const LEVEL: u32 = 2;

/// How a body is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coding {
    /// One gzip member or several.
    Gzip,
    /// A zlib stream. Some programs leave out its head and tail; their streams are read, too.
    Deflate,
}

/// Why a body could not be decompressed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CodingError {
    /// The decompressed body is longer than the caller allows: HTTP 413.
    #[error("body is larger than {limit_bytes} bytes when decompressed")]
    TooLarge {
        /// The limit that was passed.
        limit_bytes: usize,
    },
    /// The body has another coding, is cut short, or has more data behind its end.
    #[error("body does not match its Content-Encoding")]
    Corrupt(#[source] std::io::Error),
}

impl Coding {
    const ALL: [Self; 2] = [Self::Gzip, Self::Deflate];

    /// The name in headers.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Gzip => "gzip",
            Self::Deflate => "deflate",
        }
    }

    /// The value of `Content-Encoding`.
    #[must_use]
    pub fn header_value(self) -> HeaderValue {
        HeaderValue::from_static(self.as_str())
    }

    fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|coding| name.eq_ignore_ascii_case(coding.as_str()))
    }

    /// Decompresses `body`. It stops at `limit_bytes`, so a body that would grow beyond that takes no more memory.
    ///
    /// # Errors
    /// [`CodingError`].
    pub async fn decompress(self, body: &[u8], limit_bytes: usize) -> Result<Bytes, CodingError> {
        match self {
            Self::Gzip => gunzip(body, limit_bytes).await,
            Self::Deflate => inflate(body, limit_bytes).await,
        }
    }

    /// Compresses `body`.
    pub async fn compress(self, body: &[u8]) -> Bytes {
        let out = Vec::with_capacity(body.len() / 3 + 64);
        // Writing to a vector does not fail.
        let compressed = match self {
            Self::Gzip => {
                let mut encoder = GzEncoder::new(out, Compression::new(LEVEL));
                for piece in body.chunks(PIECE_BYTES) {
                    drop(encoder.write_all(piece));
                    yield_now().await;
                }
                encoder.finish()
            }
            Self::Deflate => {
                let mut encoder = ZlibEncoder::new(out, Compression::new(LEVEL));
                for piece in body.chunks(PIECE_BYTES) {
                    drop(encoder.write_all(piece));
                    yield_now().await;
                }
                encoder.finish()
            }
        };
        Bytes::from(compressed.unwrap_or_default())
    }

    /// The coding that a client prefers for its answer, by the headers of its request; gzip if it prefers none. `None` if the client
    /// accepts neither.
    #[must_use]
    pub fn accepted(headers: &HeaderMap) -> Option<Self> {
        let values = headers.get_all(ACCEPT_ENCODING);
        let named = values
            .iter()
            .filter_map(|value| value.to_str().ok())
            .flat_map(|value| value.split(','))
            .filter_map(|part| {
                let mut parts = part.split(';').map(str::trim);
                let coding = Self::from_name(parts.next()?)?;
                let quality = parts.find_map(|parameter| parameter.strip_prefix("q="));
                let quality = quality.map_or(Some(1.0), |text| text.trim().parse::<f32>().ok());
                Some((coding, quality.unwrap_or(1.0)))
            })
            .filter(|(_, quality)| *quality > 0.0);
        named
            .reduce(|best, next| match next.1.total_cmp(&best.1) {
                std::cmp::Ordering::Greater => next,
                std::cmp::Ordering::Equal if next.0 == Self::Gzip => next,
                _ => best,
            })
            .map(|(coding, _)| coding)
    }
}

/// Whether a body begins like a zlib stream: its first two bytes are a multiple of 31 and name the method deflate.
fn has_zlib_head(body: &[u8]) -> bool {
    body.first_chunk::<2>()
        .is_some_and(|head| head[0] & 0x0f == 8 && u16::from_be_bytes(*head).is_multiple_of(31))
}

async fn gunzip(body: &[u8], limit_bytes: usize) -> Result<Bytes, CodingError> {
    let mut decoder = MultiGzDecoder::new(body);
    let mut whole = Vec::new();
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let length = decoder.read(&mut piece).map_err(CodingError::Corrupt)?;
        let Some(read) = piece.get(..length).filter(|read| !read.is_empty()) else {
            return Ok(Bytes::from(whole));
        };
        if whole.len().saturating_add(length) > limit_bytes {
            return Err(CodingError::TooLarge { limit_bytes });
        }
        whole.extend_from_slice(read);
        yield_now().await;
    }
}

/// Does not use flate2's reader, because that takes a stream that is cut short for a complete one.
async fn inflate(body: &[u8], limit_bytes: usize) -> Result<Bytes, CodingError> {
    let corrupt = |why: &str| CodingError::Corrupt(std::io::Error::other(why.to_owned()));
    let mut state = Decompress::new(has_zlib_head(body));
    let mut rest = body;
    let mut whole = Vec::new();
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let (read, written) = (state.total_in(), state.total_out());
        let status = state
            .decompress(rest, &mut piece, FlushDecompress::None)
            .map_err(|problem| CodingError::Corrupt(problem.into()))?;
        let since = |now: u64, before: u64| usize::try_from(now - before).unwrap_or(usize::MAX);
        let (read, written) = (since(state.total_in(), read), since(state.total_out(), written));
        rest = rest.get(read..).unwrap_or_default();
        if whole.len().saturating_add(written) > limit_bytes {
            return Err(CodingError::TooLarge { limit_bytes });
        }
        whole.extend_from_slice(piece.get(..written).unwrap_or_default());
        match status {
            Status::StreamEnd if rest.is_empty() => return Ok(Bytes::from(whole)),
            Status::StreamEnd => return Err(corrupt("something follows the stream")),
            _ if read == 0 && written == 0 => return Err(corrupt("the stream is cut short")),
            _ => yield_now().await,
        }
    }
}

/// The content of a body, decompressed if its headers say so. `None` for an unknown coding.
///
/// # Errors
/// [`CodingError`].
pub async fn decoded(
    headers: &HeaderMap,
    body: Bytes,
    limit_bytes: usize,
) -> Result<Option<Bytes>, CodingError> {
    let Some(coding) = headers.get(CONTENT_ENCODING) else {
        return Ok(Some(body));
    };
    let coding = coding.to_str().unwrap_or("unreadable").trim();
    if coding.is_empty() || coding.eq_ignore_ascii_case("identity") {
        return Ok(Some(body));
    }
    match Coding::from_name(coding) {
        Some(coding) => coding.decompress(&body, limit_bytes).await.map(Some),
        None => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::rng::{RandomSource as _, SeededRandom};

    fn run<T>(future: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
    }

    fn coding() -> impl Strategy<Value = Coding> {
        proptest::sample::select(Coding::ALL.to_vec())
    }

    #[test]
    fn random_text_of_64_letters_shrinks_by_more_than_a_sixth() {
        let mut bytes = vec![0; 60_000];
        SeededRandom::new(1).fill_bytes(&mut bytes);
        let text = Vec::from_iter(bytes.iter().map(|byte| b'0' + byte % 64));
        for coding in Coding::ALL {
            let length = run(coding.compress(&text)).len();
            assert!(length < 50_000, "{coding:?}: {length}");
        }
    }

    proptest! {
        #[test]
        fn members_are_joined_and_come_out_as_they_went_in(
            members in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..200), 1..4),
        ) {
            let whole = members.concat();
            let packed: Vec<u8> = members.iter().flat_map(|member| run(Coding::Gzip.compress(member))).collect();
            prop_assert_eq!(&run(Coding::Gzip.decompress(&packed, whole.len())).unwrap(), &whole);
            if let Some(less) = whole.len().checked_sub(1) {
                let refused = run(Coding::Gzip.decompress(&packed, less));
                let too_large = matches!(refused, Err(CodingError::TooLarge { .. }));
                prop_assert!(too_large);
            }
        }

        #[test]
        fn deflate_is_read_with_and_without_its_head(content in proptest::collection::vec(any::<u8>(), 0..500)) {
            let packed = run(Coding::Deflate.compress(&content));
            // A head of two bytes, a checksum of four behind.
            let bare = &packed[2..packed.len() - 4];
            for body in [packed.as_ref(), bare] {
                prop_assert_eq!(&run(Coding::Deflate.decompress(body, content.len())).unwrap(), &content);
            }
        }

        #[test]
        fn what_is_no_gzip_is_refused(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            if !bytes.starts_with(&[0x1f, 0x8b]) {
                let refused = run(Coding::Gzip.decompress(&bytes, 1_000));
                let corrupt = matches!(refused, Err(CodingError::Corrupt(_)));
                prop_assert!(corrupt);
            }
        }

        #[test]
        fn a_changed_cut_or_longer_body_is_refused(coding in coding(), at in 0_usize..1_000, bit in 0_u32..8) {
            let content: Vec<u8> = (0..=255).cycle().take(700).collect();
            let packed = run(coding.compress(&content)).to_vec();
            let at = at % packed.len();
            prop_assert!(run(coding.decompress(&packed[..at], 1_000)).is_err());
            prop_assert!(run(coding.decompress(&[packed.as_slice(), b"x"].concat(), 1_000)).is_err());
            let mut changed = packed;
            changed[at] ^= 1 << bit;
            // The head has bytes without a meaning; where one was hit, the content is whole.
            if let Ok(read) = run(coding.decompress(&changed, 1_000)) {
                prop_assert_eq!(read, content);
            }
        }
    }

    #[test]
    fn a_small_body_that_grows_costs_no_more_than_the_limit() {
        let zeros = vec![0_u8; 4 * 1024 * 1024];
        for coding in Coding::ALL {
            let packed = run(coding.compress(&zeros));
            assert!(packed.len() < 64 * 1024);
            assert!(matches!(
                run(coding.decompress(&packed, 1024 * 1024)),
                Err(CodingError::TooLarge { .. })
            ));
        }
    }

    #[test]
    fn callers_say_which_coding_they_take() {
        let (gzip, deflate) = (Some(Coding::Gzip), Some(Coding::Deflate));
        for (value, expected) in [
            ("gzip", gzip),
            ("gzip, deflate", gzip),
            ("deflate, gzip", gzip),
            ("deflate", deflate),
            ("deflate;q=0.5, GZIP;q=1.0", gzip),
            ("gzip;q=0.5, Deflate", deflate),
            ("gzip;q=0", None),
            ("gzip;q=0.000, deflate", deflate),
            ("identity", None),
            ("", None),
        ] {
            let headers = HeaderMap::from_iter([(ACCEPT_ENCODING, value.parse().unwrap())]);
            assert_eq!(Coding::accepted(&headers), expected, "{value}");
        }
        assert_eq!(Coding::accepted(&HeaderMap::new()), None);
    }
}
