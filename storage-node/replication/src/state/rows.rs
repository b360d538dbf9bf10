//! Replication's own rows in the system keyspace. See `docs/internals/formats.md`, section "System keyspace".
//!
//! All begin with the byte 1 and the group's id, so that a group's rows are one range.

use std::ops::Bound;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use stator_engine::{EngineError, EngineSnapshot, Keyspace};
use stator_types::Hlc;

use crate::OwnedRange;
use crate::entry::{LogPosition, Members, get_position, put_position};
use crate::ids::GroupId;

const FORMAT_VERSION: u8 = 1;
const PREFIX: u8 = 1;
const TAG_APPLIED: u8 = 1;
const TAG_REMEMBERED: u8 = 2;
/// Version 0.1 has other keys under this tag. None of them goes on with [`OVERFLOW_MARK`].
const TAG_OVERFLOW: u8 = 3;
const OVERFLOW_MARK: u8 = 0xff;
const TAG_INSTALLING: u8 = 4;
const TAG_PRESENCE: u8 = 5;

fn key(group: GroupId, tag: u8, rest: &[u8]) -> Bytes {
    let mut key = BytesMut::with_capacity(6 + rest.len());
    key.put_u8(PREFIX);
    key.put_u32(group.0);
    key.put_u8(tag);
    key.put_slice(rest);
    key.freeze()
}

/// The key of the row that says whether the group lives on this node, see [`super::presence`].
pub(crate) fn presence_key(group: GroupId) -> Bytes {
    key(group, TAG_PRESENCE, &[])
}

/// A key before all rows of `group`, and behind those of the groups before it.
pub(crate) fn first_key_of(group: GroupId) -> Bytes {
    key(group, 0, &[])
}

/// The group to which a row of replication belongs; `None` for any other row.
pub(crate) fn group_of(key: &[u8]) -> Option<GroupId> {
    let group = key.strip_prefix(&[PREFIX])?.first_chunk()?;
    Some(GroupId(u32::from_be_bytes(*group)))
}

/// The rows that are equal on every replica of a group: all but those about this node alone.
pub(crate) fn replicated_range(group: GroupId) -> OwnedRange {
    (
        Keyspace::System,
        Bound::Included(key(group, TAG_APPLIED, &[]).to_vec()),
        Bound::Excluded(key(group, TAG_INSTALLING, &[]).to_vec()),
    )
}

pub(crate) fn corrupt(what: &str, group: GroupId) -> EngineError {
    EngineError::Io(
        format!("the {what} row of group {group} is damaged or of a newer version").into(),
    )
}

/// How far a group has been applied. This row is written in one batch with the data that it speaks of.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct AppliedState {
    /// The last entry applied.
    pub(crate) applied: Option<LogPosition>,
    /// The greatest time of a command applied.
    pub(crate) hlc: Hlc,
    /// The entry that set the members.
    pub(crate) members_at: Option<LogPosition>,
    pub(crate) members: Members,
}

impl AppliedState {
    pub(crate) fn key(group: GroupId) -> Bytes {
        key(group, TAG_APPLIED, &[])
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(128);
        out.put_u8(FORMAT_VERSION);
        put_optional(&mut out, self.applied);
        out.put_u64(self.hlc.0);
        put_optional(&mut out, self.members_at);
        self.members.encode(&mut out);
        out.freeze()
    }

    pub(crate) fn decode(value: &Bytes) -> Option<Self> {
        let mut rest = value.clone();
        if rest.try_get_u8().ok()? != FORMAT_VERSION {
            return None;
        }
        let state = Self {
            applied: get_optional(&mut rest)?,
            hlc: Hlc(rest.try_get_u64().ok()?),
            members_at: get_optional(&mut rest)?,
            members: Members::decode(&mut rest)?,
        };
        rest.is_empty().then_some(state)
    }

    pub(crate) fn read(
        view: &dyn EngineSnapshot,
        group: GroupId,
    ) -> Result<Option<Self>, EngineError> {
        let Some(value) = view.get(Keyspace::System, &Self::key(group))? else {
            return Ok(None);
        };
        Self::decode(&value).map(Some).ok_or_else(|| corrupt("applied", group))
    }
}

fn put_optional(out: &mut BytesMut, position: Option<LogPosition>) {
    out.put_u8(u8::from(position.is_some()));
    put_position(out, position.unwrap_or(LogPosition { term: 0, log_index: 0 }));
}

fn get_optional(rest: &mut Bytes) -> Option<Option<LogPosition>> {
    let some = rest.try_get_u8().ok()?;
    let position = get_position(rest)?;
    Some((some == 1).then_some(position))
}

/// The key of a remembered request, see [`super::remembered`].
pub(crate) fn remembered_key(group: GroupId, place: u32) -> Bytes {
    key(group, TAG_REMEMBERED, &place.to_be_bytes())
}

/// The key of a remembered request that has lost its place in the ring. Release 0.5 takes such a
/// row for one of version 0.1, and removes it.
pub(crate) fn overflow_key(group: GroupId, log_index: u64) -> Bytes {
    let mut rest = [OVERFLOW_MARK; 9];
    rest[1..].copy_from_slice(&log_index.to_be_bytes());
    key(group, TAG_OVERFLOW, &rest)
}

/// The first key of a group's remembered requests, and the first key behind them.
pub(crate) fn remembered_range(group: GroupId) -> (Bytes, Bytes) {
    (key(group, TAG_REMEMBERED, &[]), key(group, TAG_INSTALLING, &[]))
}

/// The mark that a snapshot is being installed: until it is gone, the group's data is a mixture.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Installing {
    /// The file that holds the whole snapshot, synced.
    pub(crate) file: String,
    /// The ranges to delete first.
    pub(crate) ranges: Vec<OwnedRange>,
}

impl Installing {
    pub(crate) fn key(group: GroupId) -> Bytes {
        key(group, TAG_INSTALLING, &[])
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(FORMAT_VERSION);
        out.put_u16(u16::try_from(self.file.len()).unwrap_or(u16::MAX));
        out.put_slice(self.file.as_bytes());
        put_ranges(&mut out, &self.ranges);
        out.freeze()
    }

    pub(crate) fn read(
        view: &dyn EngineSnapshot,
        group: GroupId,
    ) -> Result<Option<Self>, EngineError> {
        let Some(mut rest) = view.get(Keyspace::System, &Self::key(group))? else {
            return Ok(None);
        };
        let decode = |rest: &mut Bytes| {
            if rest.try_get_u8().ok()? != FORMAT_VERSION {
                return None;
            }
            let length = usize::from(rest.try_get_u16().ok()?);
            if length > rest.len() {
                return None;
            }
            let file = String::from_utf8(rest.split_to(length).to_vec()).ok()?;
            Some(Self { file, ranges: get_ranges(rest)? })
        };
        decode(&mut rest).map(Some).ok_or_else(|| corrupt("installing", group))
    }
}

pub(crate) fn put_ranges(out: &mut BytesMut, ranges: &[OwnedRange]) {
    out.put_u32(u32::try_from(ranges.len()).unwrap_or(u32::MAX));
    for (keyspace, lower, upper) in ranges {
        out.put_u8(keyspace.code());
        for bound in [lower, upper] {
            let (code, bytes): (u8, &[u8]) = match bound {
                Bound::Unbounded => (0, &[]),
                Bound::Included(bytes) => (1, bytes),
                Bound::Excluded(bytes) => (2, bytes),
            };
            out.put_u8(code);
            out.put_u32(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
            out.put_slice(bytes);
        }
    }
}

pub(crate) fn get_ranges(rest: &mut Bytes) -> Option<Vec<OwnedRange>> {
    let mut ranges = Vec::new();
    for _ in 0..rest.try_get_u32().ok()? {
        let keyspace = Keyspace::from_code(rest.try_get_u8().ok()?)?;
        ranges.push((keyspace, get_bound(rest)?, get_bound(rest)?));
    }
    Some(ranges)
}

fn get_bound(rest: &mut Bytes) -> Option<Bound<Vec<u8>>> {
    let code = rest.try_get_u8().ok()?;
    let length = usize::try_from(rest.try_get_u32().ok()?).ok()?;
    if length > rest.len() {
        return None;
    }
    let bytes = rest.split_to(length).to_vec();
    match code {
        0 => Some(Bound::Unbounded),
        1 => Some(Bound::Included(bytes)),
        2 => Some(Bound::Excluded(bytes)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use stator_engine::{Engine, MemoryEngine, WriteBatch};

    use super::*;
    use crate::NodeId;

    #[test]
    fn rows_are_read_as_they_were_written() {
        let position = LogPosition { term: 2, log_index: 8 };
        let members = Members { voters: vec![vec![NodeId(1)]], nodes: vec![NodeId(1), NodeId(2)] };
        let state =
            AppliedState { applied: Some(position), hlc: Hlc(77), members_at: None, members };
        stator_frozen::hold_bytes(1, "applied row", "value", &state.encode());
        assert_eq!(AppliedState::decode(&state.encode()), Some(state));

        let group = GroupId(3);
        let installing = Installing {
            file: "snapshot".into(),
            ranges: vec![
                (Keyspace::Catalog, Bound::Unbounded, Bound::Excluded(vec![1, 2])),
                replicated_range(group),
            ],
        };
        stator_frozen::hold_bytes(1, "installing row", "value", &installing.encode());
        let engine = MemoryEngine::new();
        let mut batch = WriteBatch::new();
        batch.put(Keyspace::System, Installing::key(group), installing.encode());
        engine.write(batch).unwrap();
        let view = engine.snapshot();
        assert_eq!(Installing::read(&*view, group).unwrap(), Some(installing));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        /// Invariant 8 for rows and ranges.
        #[test]
        fn arbitrary_bytes_do_not_panic(noise in vec(any::<u8>(), 0..80)) {
            let mut noise = Bytes::from(noise);
            drop(AppliedState::decode(&noise));
            drop(get_ranges(&mut noise));
        }
    }
}
