//! What the volume says about its groups. Without a word about a group, the founding plan counts: it says which groups a new
//! volume has.
//!
//! Each row belongs to this node alone. See `docs/internals/formats.md`, section "System keyspace".

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use stator_engine::{Direction, Engine, EngineError, EngineSnapshot, Keyspace, WriteBatch};

use super::rows::{corrupt, first_key_of, get_ranges, group_of, presence_key, put_ranges};
use crate::ids::GroupId;
use crate::{GroupConfig, OwnedRange};

const FORMAT_VERSION: u8 = 1;
const HERE: u8 = 0;
const ENDING: u8 = 1;
const GONE: u8 = 2;

/// How a group stands on this volume, if that has changed since the volume was new.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Presence {
    /// The group came here later, or came back.
    Here,
    /// Its replica here has ended for ever. These ranges of the engine are to be emptied.
    Ending(Vec<OwnedRange>),
    /// Nothing is left of it.
    Gone,
}

impl Presence {
    fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(FORMAT_VERSION);
        match self {
            Self::Here => out.put_u8(HERE),
            Self::Ending(ranges) => {
                out.put_u8(ENDING);
                put_ranges(&mut out, ranges);
            }
            Self::Gone => out.put_u8(GONE),
        }
        out.freeze()
    }

    fn decode(value: &Bytes) -> Option<Self> {
        let mut rest = value.clone();
        if rest.try_get_u8().ok()? != FORMAT_VERSION {
            return None;
        }
        let presence = match rest.try_get_u8().ok()? {
            HERE => Self::Here,
            ENDING => Self::Ending(get_ranges(&mut rest)?),
            GONE => Self::Gone,
            _ => return None,
        };
        rest.is_empty().then_some(presence)
    }

    /// What the volume says about `group`.
    ///
    /// # Errors
    /// [`EngineError`] when the row cannot be read.
    pub(crate) fn read(
        view: &dyn EngineSnapshot,
        group: GroupId,
    ) -> Result<Option<Self>, EngineError> {
        let Some(value) = view.get(Keyspace::System, &presence_key(group))? else {
            return Ok(None);
        };
        Self::decode(&value).map(Some).ok_or_else(|| corrupt("presence", group))
    }

    /// All that the volume says about its groups.
    ///
    /// # Errors
    /// [`EngineError`] when a row cannot be read.
    pub(crate) fn read_all(
        view: &dyn EngineSnapshot,
    ) -> Result<BTreeMap<GroupId, Self>, EngineError> {
        let mut all = BTreeMap::new();
        let mut next = Some(GroupId(0));
        // Jumps from group to group, because each has many rows.
        while let Some(from) = next {
            let first = first_key_of(from);
            let lower = Bound::Included(&*first);
            let mut rows = view.scan(Keyspace::System, lower, Bound::Unbounded, Direction::Forward);
            let Some(group) = rows.next().transpose()?.and_then(|(key, _)| group_of(&key)) else {
                break;
            };
            if let Some(presence) = Self::read(view, group)? {
                all.insert(group, presence);
            }
            next = group.0.checked_add(1).map(GroupId);
        }
        Ok(all)
    }

    /// Notes durably how `group` stands. Blocks on disk.
    ///
    /// # Errors
    /// [`EngineError`]. The row may be there or not.
    pub(crate) fn write(&self, engine: &dyn Engine, group: GroupId) -> Result<(), EngineError> {
        let mut batch = WriteBatch::new();
        batch.put(Keyspace::System, presence_key(group), self.encode());
        engine.write(batch)?;
        engine.persist()
    }
}

/// The groups that live on this volume, if it was new with `first`. A group that came later knows its members from its leader.
pub(crate) fn groups_here(
    first: Vec<GroupConfig>,
    known: &BTreeMap<GroupId, Presence>,
) -> Vec<GroupConfig> {
    let first = first.into_iter().filter(|config| !known.contains_key(&config.id));
    let came = known.iter().filter(|(_, presence)| **presence == Presence::Here);
    first.chain(came.map(|(group, _)| GroupConfig::of_later(*group))).collect()
}

impl GroupConfig {
    /// A group that came here after it had begun elsewhere.
    pub(crate) fn of_later(id: GroupId) -> Self {
        Self { id, voters: Vec::new(), learners: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use stator_engine::MemoryEngine;

    use super::*;
    use crate::ids::NodeId;
    use crate::state::rows::{AppliedState, replicated_range};

    #[test]
    fn rows_are_read_as_they_were_written() {
        let rows = [
            ("here", Presence::Here),
            ("ending", Presence::Ending(vec![replicated_range(GroupId(3))])),
            ("gone", Presence::Gone),
        ];
        for (name, presence) in rows {
            stator_frozen::hold_bytes(2, "presence row", name, &presence.encode());
            assert_eq!(Presence::decode(&presence.encode()), Some(presence));
        }
        assert_eq!(Presence::decode(&Bytes::from_static(&[1, 3])), None);
        assert_eq!(Presence::decode(&Bytes::from_static(&[2, 0])), None);
    }

    #[test]
    fn all_rows_are_found_among_the_others_of_each_group() {
        let engine = MemoryEngine::new();
        let mut batch = WriteBatch::new();
        for group in [0, 1, 5, u32::MAX] {
            batch.put(Keyspace::System, AppliedState::key(GroupId(group)), "state");
        }
        // A row of the layer above.
        batch.put(Keyspace::System, vec![0x80, 1], "mark");
        engine.write(batch).unwrap();
        assert_eq!(Presence::read_all(&*engine.snapshot()).unwrap(), BTreeMap::new());
        let known = [(1, Presence::Gone), (2, Presence::Here), (u32::MAX, Presence::Here)];
        let known = known.map(|(group, presence)| (GroupId(group), presence));
        for (group, presence) in &known {
            presence.write(&engine, *group).unwrap();
        }
        assert_eq!(Presence::read_all(&*engine.snapshot()).unwrap(), known.into());
    }

    #[test]
    fn what_the_volume_says_counts_more_than_the_plan() {
        let config = |id| GroupConfig {
            id: GroupId(id),
            voters: vec![NodeId(1)],
            learners: vec![NodeId(2)],
        };
        let plan = vec![config(0), config(1), config(2), config(3)];
        assert_eq!(groups_here(plan.clone(), &BTreeMap::new()), plan);
        let known = [
            (1, Presence::Gone),
            (2, Presence::Here),
            (3, Presence::Ending(Vec::new())),
            (4, Presence::Here),
            (5, Presence::Gone),
        ];
        let known = known.map(|(group, presence)| (GroupId(group), presence)).into();
        let later = |id| GroupConfig::of_later(GroupId(id));
        assert_eq!(groups_here(plan, &known), [config(0), later(2), later(4)]);
    }
}
