//! The native DAX protocol, as far as reads need it (docs/internals/dax-protocol.md, "Requests").

use bytes::Bytes;
use minicbor::data::Type;
use minicbor::{Decoder, Encoder};
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_kit::sigv4::{AccessKey, sign_detached};

use super::Parsed;
use crate::client::Key;

const HOST: &str = "dax.amazonaws.com";
const SERVICE: u8 = 1;
const AUTHORIZE_CONNECTION: i64 = 1_489_122_155;
const GET_ITEM: i64 = 263_244_906;
const QUERY: i64 = -931_250_863;
const BATCH_GET_ITEM: i64 = -697_851_100;
/// The nodes of an expression's tree.
const EQUAL: u8 = 0;
const VALUE: u8 = 17;
const PATH: u8 = 18;

type Encoded = Result<(), minicbor::encode::Error<std::convert::Infallible>>;

/// Preamble and authorisation. Neither has an answer.
#[must_use]
pub fn opening(key: &Key, region: &str) -> Bytes {
    let access_key = AccessKey::new(key.id.clone(), key.secret.clone());
    let signed = sign_detached(&access_key, region, "dax", HOST, SystemWallClock.now());
    encoded(|encoder| {
        encoder.str("J7yne5G")?.u8(0)?.bytes(&[1; 16])?;
        encoder.map(1)?.str("UserAgent")?.str("stator-bench")?.u8(0)?;
        encoder.u8(SERVICE)?.i64(AUTHORIZE_CONNECTION)?;
        encoder.str(&key.id)?.str(&signed.signature)?;
        encoder.bytes(signed.string_to_sign.as_bytes())?;
        encoder.null()?.null()?;
        Ok(())
    })
}

/// An eventually consistent GetItem from a table whose partition and sort key are strings.
#[must_use]
pub fn get(table: &str, partition_key: &str, sort_key: &str) -> Bytes {
    get_attributes(table, (partition_key, sort_key), &[])
}

/// As [`get`], with a projection of `attributes` unless there are none.
#[must_use]
pub fn get_attributes(table: &str, key: (&str, &str), attributes: &[&str]) -> Bytes {
    let projection = encoded(|encoder| {
        encoder.array(2)?.u8(1)?.array(attributes.len() as u64)?;
        attributes.iter().try_for_each(|name| encoder.array(2)?.u8(PATH)?.str(name).map(drop))
    });
    encoded(|encoder| {
        encoder.u8(SERVICE)?.i64(GET_ITEM)?;
        encoder.bytes(table.as_bytes())?.bytes(&key_bytes(key))?;
        options(encoder, (!attributes.is_empty()).then_some(&projection))
    })
}

/// An eventually consistent BatchGetItem from one table.
#[must_use]
pub fn batch_get(table: &str, keys: &[(&str, &str)]) -> Bytes {
    encoded(|encoder| {
        encoder.u8(SERVICE)?.i64(BATCH_GET_ITEM)?;
        encoder.map(1)?.str(table)?.array(3)?.bool(false)?.null()?.array(keys.len() as u64)?;
        keys.iter().try_for_each(|key| encoder.bytes(&key_bytes(*key)).map(drop))?;
        options(encoder, None)
    })
}

/// An eventually consistent Query of the items whose string attribute `name` is `value`.
#[must_use]
pub fn query(table: &str, name: &str, value: &str) -> Bytes {
    let condition = encoded(|encoder| {
        encoder.array(3)?.u8(1)?.array(3)?.u8(EQUAL)?;
        encoder.array(2)?.u8(PATH)?.str(name)?.array(2)?.u8(VALUE)?.u8(0)?;
        encoder.array(1)?.str(value).map(drop)
    });
    encoded(|encoder| {
        encoder.u8(SERVICE)?.i64(QUERY)?.bytes(table.as_bytes())?.bytes(&condition)?;
        options(encoder, None)
    })
}

fn key_bytes((partition_key, sort_key): (&str, &str)) -> Vec<u8> {
    [&encoded(|encoder| encoder.str(partition_key).map(drop)), sort_key.as_bytes()].concat()
}

fn options(encoder: &mut Encoder<Vec<u8>>, projection: Option<&Bytes>) -> Encoded {
    encoder.begin_map()?;
    if let Some(projection) = projection {
        encoder.u8(0)?.bytes(projection)?;
    }
    // ReturnConsumedCapacity is NONE, as the client for Python says in every request.
    encoder.u8(3)?.u8(0)?.end().map(drop)
}

fn encoded(write: impl FnOnce(&mut Encoder<Vec<u8>>) -> Encoded) -> Bytes {
    let mut encoder = Encoder::new(Vec::new());
    // Writing to a vector cannot fail.
    write(&mut encoder).ok();
    encoder.into_writer().into()
}

/// An answer is a success if it has an item and no error codes.
#[must_use]
pub fn parse(buffer: &[u8]) -> Option<Parsed> {
    let mut decoder = Decoder::new(buffer);
    let codes = decoder.array().ok()??;
    for _ in 0..codes {
        decoder.skip().ok()?;
    }
    let success = codes == 0 && decoder.datatype().ok()? == Type::Map;
    decoder.skip().ok()?;
    if codes > 0 {
        // The details of the error follow its message.
        decoder.skip().ok()?;
    }
    let length = decoder.position();
    (length <= buffer.len()).then_some(Parsed { length, success })
}

/// As [`parse`], for BatchGetItem. Its result is an array, and the consumed capacity follows.
#[must_use]
pub fn parse_batch(buffer: &[u8]) -> Option<Parsed> {
    let first = parse(buffer)?;
    if buffer.first() != Some(&0x80) {
        return Some(first);
    }
    // No table has unprocessed keys.
    let success = buffer.get(..first.length)?.ends_with(&[0xa0]);
    let mut decoder = Decoder::new(buffer.get(first.length..)?);
    decoder.skip().ok()?;
    Some(Parsed { length: first.length + decoder.position(), success })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_that_of_the_published_clients() {
        let request = get("tbl", "a", "b");
        assert_eq!(request, &b"\x01\x1a\x0f\xb0\xcc\x6a\x43tbl\x43\x61ab\xbf\x03\x00\xff"[..]);
    }

    #[test]
    fn answers_end_where_they_end() {
        let check = |bytes: &[u8], expected: Option<(usize, bool)>| {
            let parsed = parse(bytes).map(|parsed| (parsed.length, parsed.success));
            assert_eq!(parsed, expected, "{bytes:?}");
        };
        check(b"\x80\xa1\x00\x41a\x80", Some((5, true)));
        check(b"\x80\xf6", Some((2, false)));
        check(b"\x84\x04\x17\x18\x1f\x18\x21\x61x\xf6", Some((10, false)));
        check(b"\x80\xa1\x00\x43a", None);
        check(b"\x80", None);
        check(b"", None);
    }
}
