//! Assigns messages to partitions and requests, and encodes them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{
    Compression, NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, Record,
    RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};

/// More than the headers of a batch and of a message take, with a table name of 255 bytes.
const OVERHEAD_BYTES: usize = 400;

pub(super) struct Message {
    key: Bytes,
    value: Bytes,
    timestamp_millis: i64,
}

/// What goes to one broker.
pub(super) struct Request<'a> {
    pub(super) broker: &'a str,
    /// For each partition, messages with their positions among the pending ones.
    pub(super) batches: BTreeMap<i32, Vec<(usize, &'a Message)>>,
    size_bytes: usize,
}

impl Message {
    pub(super) fn new(key: Bytes, value: Bytes, timestamp_millis: i64) -> Self {
        Self { key, value, timestamp_millis }
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.key.len() + self.value.len() + OVERHEAD_BYTES
    }
}

/// Takes the first pending messages of each partition. `leaders` has the address of each partition's leader.
/// A request exceeds `bytes_max` only if it has a single message.
pub(super) fn plan<'a>(
    pending: &'a [Message],
    leaders: &'a [Option<String>],
    bytes_max: usize,
) -> Result<Vec<Request<'a>>> {
    let mut requests = BTreeMap::new();
    let mut full = BTreeSet::new();
    for (at, message) in pending.iter().enumerate() {
        let partition =
            partition(&message.key, leaders.len()).context("the topic has no partitions")?;
        let broker = leaders.get(partition).and_then(Option::as_deref);
        let broker = broker.with_context(|| format!("partition {partition} has no leader"))?;
        let request = requests.entry(broker).or_insert_with(|| Request {
            broker,
            batches: BTreeMap::new(),
            size_bytes: 0,
        });
        let size_bytes = request.size_bytes + message.size_bytes();
        if full.contains(&partition) || (size_bytes > bytes_max && request.size_bytes > 0) {
            full.insert(partition);
            continue;
        }
        request.size_bytes = size_bytes;
        request.batches.entry(i32::try_from(partition)?).or_default().push((at, message));
    }
    Ok(requests.into_values().collect())
}

pub(super) fn encode(batch: &[(usize, &Message)], table: &str) -> Result<Bytes> {
    let header = (StrBytes::from_static_str("table"), Some(Bytes::from(table.to_owned())));
    let records = batch.iter().zip(0..).map(|((_, message), offset): (_, i32)| Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        timestamp_type: TimestampType::Creation,
        offset: offset.into(),
        // The encoder begins another batch unless it ascends with the offset. It writes only the first one.
        sequence: NO_SEQUENCE + offset,
        timestamp: message.timestamp_millis,
        key: Some(message.key.clone()),
        value: Some(message.value.clone()),
        headers: [header.clone()].into_iter().collect(),
    });
    let (records, mut bytes) = (records.collect::<Vec<_>>(), BytesMut::new());
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    RecordBatchEncoder::encode(&mut bytes, &records, &options)?;
    Ok(bytes.freeze())
}

/// The choice of Kafka's Java producer.
fn partition(key: &[u8], partitions: usize) -> Option<usize> {
    usize::try_from(murmur2(key) & 0x7fff_ffff).ok()?.checked_rem(partitions)
}

/// MurmurHash2 with Kafka's seed.
fn murmur2(bytes: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const FACTOR: u32 = 0x5bd1_e995;
    let (words, tail) = bytes.as_chunks::<4>();
    let mut hash = SEED ^ u32::try_from(bytes.len()).unwrap_or(u32::MAX);
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ (word ^ (word >> 24)).wrapping_mul(FACTOR);
    }
    if !tail.is_empty() {
        let word = tail.iter().rfold(0, |word, byte| (word << 8) | u32::from(*byte));
        hash = (hash ^ word).wrapping_mul(FACTOR);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(FACTOR);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers are those of `Utils.murmur2` in Kafka's Java client.
    #[test]
    fn keys_are_hashed_as_kafka_does() {
        for (key, expected) in [
            ("", 275_646_681),
            ("a", -1_563_381_124),
            ("ä", -1_937_952_267),
            ("key", -1_079_937_367),
            ("four", 299_630_654),
            (r#"{"pk":{"S":"€"}}"#, -1_824_122_365),
        ] {
            assert_eq!(murmur2(key.as_bytes()).cast_signed(), expected, "{key}");
        }
    }

    #[test]
    fn a_small_message_does_not_overtake_one_that_did_not_fit() {
        let pending = [10, 5_000, 10].map(|size| Message::new("a".into(), vec![0; size].into(), 0));
        let leaders = [Some("broker:1".to_owned())];
        let planned = |pending| plan(pending, &leaders, 2_000).unwrap()[0].batches[&0].len();
        assert_eq!((planned(&pending[..]), planned(&pending[1..])), (1, 1));
    }
}
