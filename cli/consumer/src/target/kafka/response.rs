//! Reads the answers of a broker. Each function takes the body and its version.
//!
//! The decoders of `kafka-protocol` allocate an array by the length that the answer claims, so four bytes could end the process.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::{Buf as _, Bytes};
use kafka_protocol::ResponseError;

pub(super) struct Metadata {
    pub(super) brokers: Vec<String>,
    /// The address of each partition's leader.
    pub(super) leaders: Result<Vec<Option<String>>, ResponseError>,
}

pub(super) fn versions(body: Bytes, _: i16) -> Result<Vec<(i16, RangeInclusive<i16>)>> {
    let mut body = Reader(body);
    if let Some(error) = body.error()? {
        bail!("it answers {error} when asked for its versions");
    }
    body.array(|api| Ok((api.i16()?, api.i16()?..=api.i16()?)))
}

pub(super) fn handshake(body: Bytes, _: i16) -> Result<()> {
    let mut body = Reader(body);
    let Some(error) = body.error()? else { return Ok(()) };
    let mut mechanisms = body.array(Reader::string)?;
    mechanisms.truncate(10);
    bail!("it answers {error}, and has the mechanisms {mechanisms:?}")
}

/// It leaves out the broker's message, which may name the user.
pub(super) fn authentication(body: Bytes, _: i16) -> Result<String> {
    let mut body = Reader(body);
    if let Some(error) = body.error()? {
        bail!("it answers {error}");
    }
    let _message = body.string()?;
    let length = body.i32()?;
    body.text(length)
}

pub(super) fn metadata(body: Bytes, version: i16) -> Result<Metadata> {
    let mut body = Reader(body);
    let _throttle_time = body.i32()?;
    let brokers = body.array(|broker| {
        let (id, host, port) = (broker.i32()?, broker.string()?, broker.i32()?);
        let _rack = broker.string()?;
        ensure!(host.len() <= 255, "a host name is too long");
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        Ok((id, format!("{host}:{port}")))
    })?;
    let brokers: BTreeMap<i32, String> = brokers.into_iter().collect();
    let (_cluster_id, _controller) = (body.string()?, body.i32()?);
    ensure!(body.i32()? == 1, "the answer does not describe one topic");
    let (error, _name, _is_internal) = (body.error()?, body.string()?, body.take(1)?);
    let mut partitions = body.array(|partition| {
        let (_error, index, leader) = (partition.i16()?, partition.i32()?, partition.i32()?);
        if version >= 7 {
            let _leader_epoch = partition.i32()?;
        }
        // The replicas, those in sync, and those that are offline.
        for _ in 0..if version >= 5 { 3 } else { 2 } {
            partition.array(Reader::i32)?;
        }
        Ok((index, leader))
    })?;
    partitions.sort_unstable();
    let is_complete = partitions.iter().zip(0..).all(|((index, _), expected)| *index == expected);
    ensure!(is_complete, "the answer leaves out a partition");
    let leaders = partitions.iter().map(|(_, leader)| brokers.get(leader).cloned()).collect();
    Ok(Metadata {
        leaders: error.map_or(Ok(leaders), Err),
        brokers: brokers.into_values().collect(),
    })
}

/// Returns the error code of each partition.
pub(super) fn produce(body: Bytes, version: i16) -> Result<Vec<(i32, i16)>> {
    let mut body = Reader(body);
    ensure!(body.i32()? == 1, "the answer does not describe one topic");
    let _name = body.string()?;
    body.array(|partition| {
        let (index, code) = (partition.i32()?, partition.i16()?);
        let _offsets_and_time = partition.take(if version >= 5 { 24 } else { 16 })?;
        if version >= 8 {
            let _record_errors = partition.array(|error| Ok((error.i32()?, error.string()?)))?;
            let _message = partition.string()?;
        }
        Ok((index, code))
    })
}

struct Reader(Bytes);

impl Reader {
    fn take(&mut self, length: usize) -> Result<Bytes> {
        ensure!(length <= self.0.len(), "the answer is cut off");
        Ok(self.0.split_to(length))
    }

    fn i16(&mut self) -> Result<i16> {
        Ok(self.take(2)?.get_i16())
    }

    fn i32(&mut self) -> Result<i32> {
        Ok(self.take(4)?.get_i32())
    }

    fn error(&mut self) -> Result<Option<ResponseError>> {
        self.i16().map(ResponseError::try_from_code)
    }

    fn string(&mut self) -> Result<String> {
        let length = self.i16()?;
        self.text(length.into())
    }

    /// A negative length means null, which becomes the empty text.
    fn text(&mut self, length: i32) -> Result<String> {
        let bytes = self.take(usize::try_from(length).unwrap_or(0))?;
        String::from_utf8(bytes.into()).context("the answer has an invalid text")
    }

    fn array<T>(&mut self, element: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut elements = Vec::new();
        for _ in 0..self.i32()? {
            elements.push(element(self)?);
        }
        Ok(elements)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_claimed_length_allocates_nothing() {
        let body = Bytes::from_static(&[0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff]);
        assert_eq!(metadata(body, 8).err().unwrap().to_string(), "the answer is cut off");
    }

    proptest! {
        #[test]
        fn no_answer_panics(
            bytes in prop::collection::vec(prop_oneof![6 => Just(0), 2 => Just(1), 1 => any::<u8>()], 0..120),
            version in 3..=8_i16,
        ) {
            let body = Bytes::from(bytes);
            drop(versions(body.clone(), 0));
            drop(handshake(body.clone(), 1));
            drop(authentication(body.clone(), 1));
            drop(metadata(body.clone(), version));
            drop(produce(body, version));
        }
    }
}
