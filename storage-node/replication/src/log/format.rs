//! The bytes of a segment: a header, then batches of records. See `docs/internals/formats.md`, section "Log segments".

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::record::{Record, decode_record};

/// The version that this build writes, and the newest that it reads.
pub(super) const FORMAT_VERSION: u16 = 1;
/// Batches begin at multiples of this, so that a write never touches a sector that an earlier sync made durable.
pub(crate) const SECTOR: usize = stator_log_directory::SECTOR;
/// The segment's header takes the first sector.
pub(super) const SEGMENT_HEADER_SIZE: usize = SECTOR;
pub(super) const BATCH_HEADER_SIZE: usize = 24;
/// Length and checksum before each record.
pub(super) const RECORD_HEADER_SIZE: usize = 8;

const SEGMENT_MAGIC: &[u8; 8] = b"STATORLG";
const BATCH_MAGIC: &[u8; 4] = b"SBCH";

/// The place of a record's body in its segment.
#[derive(Copy, Clone, Debug, Eq, PartialEq)]
pub(super) struct Location {
    pub(super) segment: u64,
    pub(super) offset: u64,
    pub(super) length: u32,
    pub(super) checksum: u32,
}

#[derive(Copy, Clone, Debug, Eq, PartialEq)]
pub(super) struct SegmentHeader {
    pub(super) segment: u64,
    /// The sequence number of the first batch.
    pub(super) first_batch: u64,
    /// A random number in the checksum of each batch, so that a stored value never looks like a batch of this log.
    pub(super) salt: u64,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum FormatError {
    #[error("format version {0}, this version reads up to {FORMAT_VERSION}")]
    Version(u16),
    /// The checksum is right, so a program wrote the record like that.
    #[error("a record that only newer versions can read")]
    UnknownRecord,
    #[error("damaged")]
    Damaged,
}

pub(super) fn segment_name(segment: u64) -> String {
    format!("{segment:020}.log")
}

/// The id of the segment with this file name; `None` for another file.
pub(super) fn segment_of_name(name: &str) -> Option<u64> {
    name.strip_suffix(".log").filter(|digits| digits.len() == 20)?.parse().ok()
}

pub(super) fn round_up_to_sector(length: usize) -> usize {
    length.next_multiple_of(SECTOR)
}

impl SegmentHeader {
    pub(super) fn encode(&self) -> BytesMut {
        let mut out = BytesMut::with_capacity(SEGMENT_HEADER_SIZE);
        out.put_slice(SEGMENT_MAGIC);
        out.put_u16(FORMAT_VERSION);
        out.put_bytes(0, 6);
        out.put_u64(self.segment);
        out.put_u64(self.first_batch);
        out.put_u64(self.salt);
        let checksum = crc32c::crc32c(&out);
        out.put_u32(checksum);
        out.resize(SEGMENT_HEADER_SIZE, 0);
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let (covered, mut rest) = bytes.split_at_checked(40).ok_or(FormatError::Damaged)?;
        let checksum = rest.try_get_u32().map_err(|_| FormatError::Damaged)?;
        let mut fields = covered.strip_prefix(SEGMENT_MAGIC).ok_or(FormatError::Damaged)?;
        if crc32c::crc32c(covered) != checksum {
            return Err(FormatError::Damaged);
        }
        let version = fields.get_u16();
        if version != FORMAT_VERSION {
            return Err(FormatError::Version(version));
        }
        fields.advance(6);
        Ok(Self {
            segment: fields.get_u64(),
            first_batch: fields.get_u64(),
            salt: fields.get_u64(),
        })
    }
}

#[derive(Copy, Clone, Debug, Eq, PartialEq)]
pub(super) struct BatchHeader {
    pub(super) body_size: u32,
    pub(super) sequence: u64,
    pub(super) records: u32,
}

impl BatchHeader {
    fn encode(self, salt: u64) -> [u8; BATCH_HEADER_SIZE] {
        let mut out = [0; BATCH_HEADER_SIZE];
        let mut rest = out.as_mut_slice();
        rest.put_slice(BATCH_MAGIC);
        rest.put_u32(self.body_size);
        rest.put_u64(self.sequence);
        rest.put_u32(self.records);
        let checksum = checksum_with(salt, out.get(..20).unwrap_or_default());
        let mut rest = out.get_mut(20..).unwrap_or_default();
        rest.put_u32(checksum);
        out
    }

    /// The header at the start of `bytes`, if there is one.
    pub(super) fn decode(bytes: &[u8], salt: u64) -> Option<Self> {
        let (covered, mut rest) = bytes.split_at_checked(20)?;
        let checksum = rest.try_get_u32().ok()?;
        let mut fields = covered.strip_prefix(BATCH_MAGIC)?;
        if checksum_with(salt, covered) != checksum {
            return None;
        }
        Some(Self {
            body_size: fields.get_u32(),
            sequence: fields.get_u64(),
            records: fields.get_u32(),
        })
    }
}

fn checksum_with(salt: u64, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&salt.to_be_bytes()), bytes)
}

/// Encodes one batch after another into the same buffer.
#[derive(Debug, Default)]
pub(super) struct BatchEncoder {
    buffer: BytesMut,
    records: u32,
}

impl BatchEncoder {
    /// Starts a batch.
    pub(super) fn start(&mut self) {
        self.buffer.clear();
        self.buffer.put_bytes(0, BATCH_HEADER_SIZE);
        self.records = 0;
    }

    /// Adds a record. Returns the offset of its body within the batch, its length and its checksum.
    pub(super) fn add(&mut self, record: &Record) -> (usize, u32, u32) {
        let start = self.buffer.len();
        self.buffer.put_bytes(0, RECORD_HEADER_SIZE);
        let body_start = self.buffer.len();
        record.encode(&mut self.buffer);
        let body = self.buffer.get(body_start..).unwrap_or_default();
        // The writer keeps a batch far below 4 GiB.
        let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
        let checksum = crc32c::crc32c(body);
        let mut header = self.buffer.get_mut(start..body_start).unwrap_or_default();
        header.put_u32(length);
        header.put_u32(checksum);
        self.records += 1;
        (body_start, length, checksum)
    }

    /// The bytes of the batch, padded to whole sectors.
    pub(super) fn finish(&mut self, sequence: u64, salt: u64) -> &[u8] {
        let body_size = u32::try_from(self.buffer.len() - BATCH_HEADER_SIZE).unwrap_or(u32::MAX);
        let header = BatchHeader { body_size, sequence, records: self.records }.encode(salt);
        if let Some(place) = self.buffer.get_mut(..BATCH_HEADER_SIZE) {
            place.copy_from_slice(&header);
        }
        self.buffer.resize(round_up_to_sector(self.buffer.len()), 0);
        &self.buffer
    }

    pub(super) fn len(&self) -> usize {
        self.buffer.len()
    }
}

/// The records of a batch's body, each with its offset within the body, its length and its checksum.
pub(super) fn decode_body(
    body: &Bytes,
    records: u32,
) -> Result<Vec<(usize, u32, u32, Record)>, FormatError> {
    let mut rest = body.clone();
    let mut decoded = Vec::new();
    for _ in 0..records {
        let length = rest.try_get_u32().map_err(|_| FormatError::Damaged)?;
        let checksum = rest.try_get_u32().map_err(|_| FormatError::Damaged)?;
        let offset = body.len() - rest.len();
        let size = usize::try_from(length).map_err(|_| FormatError::Damaged)?;
        if size > rest.len() {
            return Err(FormatError::Damaged);
        }
        let record = rest.split_to(size);
        decoded.push((offset, length, checksum, decode_record(&record, checksum)?));
    }
    if rest.is_empty() { Ok(decoded) } else { Err(FormatError::Damaged) }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::entry::{LogEntry, LogPosition, Members, Payload, Vote};
    use crate::ids::{GroupId, NodeId};

    #[test]
    fn records_are_read_as_they_were_written() {
        let position = LogPosition { term: 3, log_index: 9 };
        let members = Members {
            voters: vec![vec![NodeId(1), NodeId(2)], vec![NodeId(2), NodeId(3)]],
            nodes: vec![NodeId(1), NodeId(2), NodeId(3), NodeId(4)],
        };
        let group = GroupId(7);
        let records = [
            Record::Entry(group, LogEntry { position, payload: Payload::Blank }),
            Record::Entry(group, LogEntry { position, payload: Payload::Command("abc".into()) }),
            Record::Entry(group, LogEntry { position, payload: Payload::Members(members) }),
            Record::Vote(group, Vote { term: 5, node: NodeId(2), committed: true }),
            Record::Truncate(group, Some(4)),
            Record::Truncate(group, None),
            Record::Purge(group, position),
        ];
        let mut encoder = BatchEncoder::default();
        encoder.start();
        for record in &records {
            encoder.add(record);
        }
        let bytes = Bytes::copy_from_slice(encoder.finish(11, 5));
        stator_frozen::hold_bytes(1, "log batch", "records of every kind", &bytes);
        assert_eq!(bytes.len() % SECTOR, 0);
        assert_eq!(BatchHeader::decode(&bytes, 6), None);
        let header = BatchHeader::decode(&bytes, 5).unwrap();
        assert_eq!((header.sequence, header.records), (11, 7));
        let body = bytes.slice(BATCH_HEADER_SIZE..BATCH_HEADER_SIZE + header.body_size as usize);
        let decoded = decode_body(&body, header.records).unwrap();
        assert_eq!(decoded.into_iter().map(|(.., record)| record).collect::<Vec<_>>(), records);
    }

    #[test]
    fn records_of_later_levels_are_read_as_they_were_written() {
        let position = LogPosition { term: 3, log_index: 9 };
        let records = [
            (2, "end", Record::End(GroupId(7), position)),
            (2, "floor", Record::Floor(GroupId(7), position)),
            (4, "commit", Record::Commit(GroupId(7), position)),
        ];
        for (level, name, record) in records {
            let mut bytes = BytesMut::new();
            record.encode(&mut bytes);
            stator_frozen::hold_bytes(level, "log record", name, &bytes);
            assert_eq!(Record::decode(&bytes.freeze()), Some(record));
        }
    }

    #[test]
    fn a_segment_of_a_newer_version_is_refused() {
        let header = SegmentHeader { segment: 1, first_batch: 2, salt: 3 };
        let mut bytes = header.encode();
        stator_frozen::hold_bytes(1, "log segment", "header", bytes.get(..44).unwrap());
        assert_eq!(SegmentHeader::decode(&bytes).unwrap(), header);
        bytes[9] = 2;
        let checksum = crc32c::crc32c(&bytes[..40]);
        bytes[40..44].copy_from_slice(&checksum.to_be_bytes());
        assert!(matches!(SegmentHeader::decode(&bytes), Err(FormatError::Version(2))));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        /// Invariant 8 for the log's files.
        #[test]
        fn arbitrary_bytes_do_not_panic(noise in vec(any::<u8>(), 0..100), records in 0..4_u32) {
            let noise = Bytes::from(noise);
            drop(SegmentHeader::decode(&noise));
            prop_assert!(BatchHeader::decode(&noise, 0).is_none());
            drop(decode_body(&noise, records));
            drop(Record::decode(&noise));
            drop(Payload::decode(&noise));
        }
    }
}
