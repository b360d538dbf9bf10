//! The bytes of a log command. See `docs/internals/formats.md`, section "Log command".
//!
//! Integers are big-endian, and a byte string follows its length as `u32`. Decoding takes slices of the input and copies no
//! value.

use bytes::{Buf as _, BufMut, Bytes, BytesMut};
use stator_types::{APPENDS_MAX, Append, Cause, ChangeKind, EngineWrite, Hlc, Keyspace};

use super::{CommandError, Images, LogCommand, PartitionId, RequestId};

/// The newest version that this build reads. A command without appends is written as version 1, and one with appends as version 2.
pub(super) const FORMAT_VERSION: u8 = SEVERAL;
/// The version of an entry with several commands, since format level 4. Their number (u16) and the commands follow.
const SEVERAL: u8 = 3;

impl LogCommand {
    /// Returns the command as the log stores it, in the oldest format version that can hold it.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        Self::encode_entry(std::iter::once(self))
    }

    /// Returns the payload of a log entry with these commands. They have at most [`APPENDS_MAX`] appends together.
    #[must_use]
    pub fn encode_entry<'a>(commands: impl Iterator<Item = &'a Self> + Clone) -> Bytes {
        let count = commands.clone().count();
        let mut out =
            BytesMut::with_capacity(3 + commands.clone().map(Self::size_bytes).sum::<usize>());
        if count > 1 {
            out.put_u8(SEVERAL);
            out.put_u16(u16::try_from(count).unwrap_or(u16::MAX));
        }
        commands.for_each(|command| command.write(&mut out));
        out.freeze()
    }

    /// The number of commands in the payload of a log entry.
    #[must_use]
    pub fn count_in(entry: &[u8]) -> usize {
        match entry {
            [SEVERAL, high, low, ..] => u16::from_be_bytes([*high, *low]).into(),
            _ => 1,
        }
    }

    /// An upper bound of the encoded length. Each append counts at least one byte, which bounds their number in an entry.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let writes = self.writes.iter().map(|write| 10 + write.key.len() + length(&write.value));
        let appends =
            self.appends.iter().map(|append| 9 + append.prefix.len() + append.value.len());
        let images = length(&self.images.old) + length(&self.images.new);
        88 + self.origin_region.len()
            + self.outcome.len()
            + images
            + writes.chain(appends).sum::<usize>()
    }

    fn write(&self, out: &mut BytesMut) {
        // Version 1 has no appends. Nodes of that version still understand a command that needs none.
        out.put_u8(if self.appends.is_empty() { 1 } else { 2 });
        out.put_u128(self.request_id.0);
        out.put_u64(self.partition.0);
        out.put_u64(self.epoch);
        out.put_u64(self.evaluation_term);
        out.put_u64(self.hlc.0);
        // Zero is before every timestamp, so it stands for "none".
        out.put_u64(self.previous_hlc.unwrap_or(Hlc::ZERO).0);
        out.put_u8(match self.change {
            ChangeKind::None => 0,
            ChangeKind::Insert => 1,
            ChangeKind::Modify => 2,
            ChangeKind::Remove => 3,
        });
        out.put_u8(match self.cause {
            Cause::Client => 0,
            Cause::Ttl => 1,
            Cause::Replication => 2,
        });
        put_bytes(out, self.origin_region.as_bytes());
        put_bytes(out, &self.outcome);
        put_option(out, self.images.old.as_ref());
        put_option(out, self.images.new.as_ref());
        out.put_u32(u32::try_from(self.writes.len()).unwrap_or(u32::MAX));
        for write in &self.writes {
            out.put_u8(write.keyspace.code());
            put_bytes(out, &write.key);
            put_option(out, write.value.as_ref());
        }
        if !self.appends.is_empty() {
            out.put_u32(u32::try_from(self.appends.len()).unwrap_or(u32::MAX));
            for append in &self.appends {
                out.put_u8(append.keyspace.code());
                put_bytes(out, &append.prefix);
                put_bytes(out, &append.value);
            }
        }
    }

    /// Reads the commands of a log entry, in their order.
    ///
    /// # Errors
    /// [`CommandError`] for bytes that this or an older version did not write.
    pub fn decode_entry(bytes: &Bytes) -> Result<Vec<Self>, CommandError> {
        let mut reader = Reader { rest: bytes.clone() };
        let count = Self::count_in(bytes);
        if bytes.first() == Some(&SEVERAL) {
            reader.array::<3>()?;
            if count < 2 {
                return Err(CommandError::Value);
            }
        }
        // A command has more than 64 bytes, so a wrong count reserves no more than the entry could hold.
        let mut commands = Vec::with_capacity(count.min(bytes.len() / 64));
        for _ in 0..count {
            commands.push(Self::read(&mut reader)?);
        }
        if commands.iter().map(|command| command.appends.len()).sum::<usize>() > APPENDS_MAX {
            return Err(CommandError::Value);
        }
        if reader.rest.is_empty() { Ok(commands) } else { Err(CommandError::Length) }
    }

    fn read(reader: &mut Reader) -> Result<Self, CommandError> {
        let version = reader.u8()?;
        if version == 0 || version >= SEVERAL {
            return Err(CommandError::Version(version));
        }
        Ok(Self {
            request_id: RequestId(reader.u128()?),
            partition: PartitionId(reader.u64()?),
            epoch: reader.u64()?,
            evaluation_term: reader.u64()?,
            hlc: Hlc(reader.u64()?),
            previous_hlc: match reader.u64()? {
                0 => None,
                stamp => Some(Hlc(stamp)),
            },
            change: match reader.u8()? {
                0 => ChangeKind::None,
                1 => ChangeKind::Insert,
                2 => ChangeKind::Modify,
                3 => ChangeKind::Remove,
                _ => return Err(CommandError::Value),
            },
            cause: match reader.u8()? {
                0 => Cause::Client,
                1 => Cause::Ttl,
                2 => Cause::Replication,
                _ => return Err(CommandError::Value),
            },
            origin_region: String::from_utf8(reader.bytes()?.to_vec())
                .map_err(|_| CommandError::Value)?,
            outcome: reader.bytes()?,
            images: Images { old: reader.option()?, new: reader.option()? },
            writes: reader.writes()?,
            appends: if version >= 2 { reader.appends()? } else { Vec::new() },
        })
    }
}

fn put_bytes(out: &mut BytesMut, bytes: &[u8]) {
    out.put_u32(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
    out.put_slice(bytes);
}

fn put_option(out: &mut BytesMut, bytes: Option<&Bytes>) {
    match bytes {
        None => out.put_u8(0),
        Some(bytes) => {
            out.put_u8(1);
            put_bytes(out, bytes);
        }
    }
}

struct Reader {
    rest: Bytes,
}

impl Reader {
    fn take(&mut self, length: usize) -> Result<Bytes, CommandError> {
        if length > self.rest.len() {
            return Err(CommandError::Length);
        }
        Ok(self.rest.split_to(length))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], CommandError> {
        // A slice of its own for each number would cost a command with many writes more than all else here.
        let array = *self.rest.first_chunk::<N>().ok_or(CommandError::Length)?;
        self.rest.advance(N);
        Ok(array)
    }

    fn u8(&mut self) -> Result<u8, CommandError> {
        self.array().map(u8::from_be_bytes)
    }

    fn u32(&mut self) -> Result<u32, CommandError> {
        self.array().map(u32::from_be_bytes)
    }

    fn u64(&mut self) -> Result<u64, CommandError> {
        self.array().map(u64::from_be_bytes)
    }

    fn u128(&mut self) -> Result<u128, CommandError> {
        self.array().map(u128::from_be_bytes)
    }

    fn bytes(&mut self) -> Result<Bytes, CommandError> {
        let length = self.u32()?;
        self.take(usize::try_from(length).map_err(|_| CommandError::Length)?)
    }

    fn option(&mut self) -> Result<Option<Bytes>, CommandError> {
        match self.u8()? {
            0 => Ok(None),
            1 => self.bytes().map(Some),
            _ => Err(CommandError::Value),
        }
    }

    fn writes(&mut self) -> Result<Vec<EngineWrite>, CommandError> {
        let count = self.u32()?;
        // Reserves no memory for a count that nobody has checked: if it is wrong, the bytes run out first.
        let mut writes = Vec::new();
        for _ in 0..count {
            let keyspace = Keyspace::from_code(self.u8()?).ok_or(CommandError::Value)?;
            let key = self.bytes()?;
            let value = self.option()?;
            let write = EngineWrite { keyspace, key, value };
            if !write.is_allowed() {
                return Err(CommandError::Value);
            }
            writes.push(write);
        }
        Ok(writes)
    }

    fn appends(&mut self) -> Result<Vec<Append>, CommandError> {
        let count = self.u32()?;
        if usize::try_from(count).map_or(true, |count| count > APPENDS_MAX) {
            return Err(CommandError::Value);
        }
        let mut appends = Vec::new();
        for _ in 0..count {
            let keyspace = Keyspace::from_code(self.u8()?).ok_or(CommandError::Value)?;
            let append = Append { keyspace, prefix: self.bytes()?, value: self.bytes()? };
            if !append.is_allowed() {
                return Err(CommandError::Value);
            }
            appends.push(append);
        }
        Ok(appends)
    }
}
