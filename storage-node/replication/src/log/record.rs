//! Records: what the writer puts into a batch, one after another. See `docs/internals/formats.md`, section "Log segments".

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::format::FormatError;
use crate::entry::{LogEntry, LogPosition, Payload, Vote, get_position, put_position};
use crate::ids::{GroupId, NodeId};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Record {
    Entry(GroupId, LogEntry),
    Vote(GroupId, Vote),
    /// Entries after this index are void; `None` voids all.
    Truncate(GroupId, Option<u64>),
    /// The group needs no entries up to here any more.
    Purge(GroupId, LogPosition),
    /// This node's replica of the group has ended: all entries and purge points before are void, and the vote stays. The position is
    /// the floor from here on.
    End(GroupId, LogPosition),
    /// How far the logs of the group's ended replicas on this node had been.
    Floor(GroupId, LogPosition),
    /// The entries up to here are committed, so a start applies them without a leader. Since format level 4.
    Commit(GroupId, LogPosition),
}

/// Reads a record from its body, after a look at its checksum.
pub(super) fn decode_record(body: &Bytes, checksum: u32) -> Result<Record, FormatError> {
    // The checksum of no bytes is zero, and a page that was lost is full of zeros.
    if body.is_empty() || crc32c::crc32c(body) != checksum {
        return Err(FormatError::Damaged);
    }
    Record::decode(body).ok_or(FormatError::UnknownRecord)
}

impl Record {
    pub(super) fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Entry(group, entry) => {
                out.put_u8(1);
                out.put_u32(group.0);
                put_position(out, entry.position);
                entry.payload.encode(out);
            }
            Self::Vote(group, vote) => {
                out.put_u8(2);
                out.put_u32(group.0);
                out.put_u64(vote.term);
                out.put_u64(vote.node.0);
                out.put_u8(u8::from(vote.committed));
            }
            Self::Truncate(group, last) => {
                out.put_u8(3);
                out.put_u32(group.0);
                out.put_u8(u8::from(last.is_some()));
                out.put_u64(last.unwrap_or(0));
            }
            Self::Purge(group, position) => {
                out.put_u8(4);
                out.put_u32(group.0);
                put_position(out, *position);
            }
            Self::End(group, floor) => {
                out.put_u8(6);
                out.put_u32(group.0);
                put_position(out, *floor);
            }
            Self::Floor(group, floor) => {
                out.put_u8(7);
                out.put_u32(group.0);
                put_position(out, *floor);
            }
            Self::Commit(group, position) => {
                out.put_u8(8);
                out.put_u32(group.0);
                put_position(out, *position);
            }
        }
    }

    pub(super) fn decode(body: &Bytes) -> Option<Self> {
        let mut rest = body.clone();
        let kind = rest.try_get_u8().ok()?;
        let group = GroupId(rest.try_get_u32().ok()?);
        let record = match kind {
            1 => {
                let position = get_position(&mut rest)?;
                let payload = Payload::decode(&rest)?;
                return Some(Self::Entry(group, LogEntry { position, payload }));
            }
            2 => Self::Vote(
                group,
                Vote {
                    term: rest.try_get_u64().ok()?,
                    node: NodeId(rest.try_get_u64().ok()?),
                    committed: get_bool(&mut rest)?,
                },
            ),
            3 => {
                let some = get_bool(&mut rest)?;
                let last = rest.try_get_u64().ok()?;
                Self::Truncate(group, some.then_some(last))
            }
            4 => Self::Purge(group, get_position(&mut rest)?),
            6 => Self::End(group, get_position(&mut rest)?),
            7 => Self::Floor(group, get_position(&mut rest)?),
            8 => Self::Commit(group, get_position(&mut rest)?),
            _ => return None,
        };
        rest.is_empty().then_some(record)
    }
}

fn get_bool(rest: &mut Bytes) -> Option<bool> {
    match rest.try_get_u8().ok()? {
        0 => Some(false),
        1 => Some(true),
        _ => None,
    }
}

/// What every segment repeats of each group, so that the segments before it can go.
#[derive(Clone, Debug, Default)]
pub(super) struct Marks(BTreeMap<GroupId, Mark>);

#[derive(Clone, Debug, Default)]
struct Mark {
    vote: Option<Vote>,
    purged: Option<LogPosition>,
    floor: Option<LogPosition>,
    committed: Option<LogPosition>,
}

impl Marks {
    pub(super) fn note(&mut self, record: &Record) {
        match record {
            Record::Vote(group, vote) => self.0.entry(*group).or_default().vote = Some(*vote),
            Record::Purge(group, position) => {
                let purged = &mut self.0.entry(*group).or_default().purged;
                if purged.is_none_or(|purged| purged.log_index < position.log_index) {
                    *purged = Some(*position);
                }
            }
            Record::End(group, floor) => {
                let mark = self.0.entry(*group).or_default();
                (mark.purged, mark.committed, mark.floor) = (None, None, Some(*floor));
            }
            Record::Floor(group, floor) => self.0.entry(*group).or_default().floor = Some(*floor),
            Record::Commit(group, position) => {
                self.0.entry(*group).or_default().committed = Some(*position)
            }
            Record::Entry(..) | Record::Truncate(..) => {}
        }
    }

    pub(super) fn purged(&self, group: GroupId) -> Option<LogPosition> {
        self.0.get(&group).and_then(|mark| mark.purged)
    }

    pub(super) fn committed(&self, group: GroupId) -> Option<LogPosition> {
        self.0.get(&group).and_then(|mark| mark.committed)
    }

    pub(super) fn records(&self) -> Vec<Record> {
        let mut records = Vec::new();
        for (group, Mark { vote, purged, floor, committed }) in &self.0 {
            records.extend(vote.map(|vote| Record::Vote(*group, vote)));
            records.extend(purged.map(|purged| Record::Purge(*group, purged)));
            records.extend(floor.map(|floor| Record::Floor(*group, floor)));
            records.extend(committed.map(|committed| Record::Commit(*group, committed)));
        }
        records
    }
}
