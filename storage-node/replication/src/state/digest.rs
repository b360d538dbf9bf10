//! Digests of a group's rows, piece by piece.
//!
//! Where a piece ends follows from the rows alone. So equal replicas cut their pieces alike, and have nothing to agree on.

use std::ops::Bound;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_engine::{Direction, EngineError, EngineSnapshot};
use xxhash_rust::xxh3::Xxh3Default;

use crate::OwnedRange;

/// What a range counts for beside its rows, so that a piece of many empty ranges ends, too.
const RANGE_SIZE_BYTES: u64 = 512;

/// The first key of a piece. The default is before all rows.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct PieceStart {
    /// See [`stator_engine::Keyspace::code`].
    pub keyspace: u8,
    /// The key within the keyspace, inclusive.
    pub key: Bytes,
}

/// Some rows of a replica that follow each other.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Piece {
    /// XXH3-128 of the rows, see `docs/internals/formats.md`.
    pub digest: u128,
    /// The size of the piece, as it counts against the maximum size of a piece.
    pub size_bytes: u64,
    /// `None` behind the last row.
    pub next: Option<PieceStart>,
}

/// What a replica has seen at a log index.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Sight {
    /// The replica has digested this piece at the log index.
    Seen(Piece),
    /// It had applied later entries already.
    Passed,
    /// It did not get there in time, is behind, or is being filled or removed.
    Missed,
}

/// The piece of `ranges` that begins at `start`, and ends when it has `size_bytes_max`.
pub(crate) fn piece(
    view: &dyn EngineSnapshot,
    ranges: Vec<OwnedRange>,
    start: &PieceStart,
    size_bytes_max: u64,
) -> Result<Piece, EngineError> {
    let mut ranges: Vec<_> = ranges
        .into_iter()
        .map(|(keyspace, lower, upper)| (keyspace, first_key(lower), end_key(upper)))
        .collect();
    ranges.sort();
    let (mut hasher, mut size_bytes, mut next) = (Xxh3Default::new(), 0, None);
    'ranges: for (keyspace, mut first, end) in ranges {
        if keyspace.code() == start.keyspace && *first < *start.key {
            first = start.key.to_vec();
        }
        if keyspace.code() < start.keyspace || end.as_ref().is_some_and(|end| *end <= first) {
            continue;
        }
        if size_bytes >= size_bytes_max {
            next = Some(PieceStart { keyspace: keyspace.code(), key: first.into() });
            break;
        }
        let lower = if first.is_empty() { Bound::Unbounded } else { Bound::Included(&*first) };
        let upper = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        for row in view.scan(keyspace, lower, upper, Direction::Forward) {
            let (key, value) = row?;
            if size_bytes >= size_bytes_max {
                next = Some(PieceStart { keyspace: keyspace.code(), key });
                break 'ranges;
            }
            hasher.update(&[keyspace.code()]);
            for part in [key, value] {
                hasher.update(&(part.len() as u64).to_be_bytes());
                hasher.update(&part);
                size_bytes += part.len() as u64;
            }
        }
        size_bytes += RANGE_SIZE_BYTES;
    }
    Ok(Piece { digest: hasher.digest128(), size_bytes, next })
}

/// The least key within a lower bound.
fn first_key(lower: Bound<Vec<u8>>) -> Vec<u8> {
    match lower {
        Bound::Unbounded => Vec::new(),
        Bound::Included(key) => key,
        Bound::Excluded(key) => [key, vec![0]].concat(),
    }
}

/// The least key beyond an upper bound.
fn end_key(upper: Bound<Vec<u8>>) -> Option<Vec<u8>> {
    match upper {
        Bound::Unbounded => None,
        Bound::Included(key) => Some([key, vec![0]].concat()),
        Bound::Excluded(key) => Some(key),
    }
}

#[cfg(test)]
mod tests {
    use stator_engine::{Engine as _, Keyspace, MemoryEngine, WriteBatch};

    use super::*;

    /// All pieces of an engine that has a row for each letter, and `change` on top.
    fn pieces(size_bytes_max: u64, change: impl FnOnce(&mut WriteBatch)) -> Vec<Piece> {
        let (engine, mut batch) = (MemoryEngine::new(), WriteBatch::new());
        for letter in b'a'..=b'z' {
            batch.put(Keyspace::Items, vec![letter], vec![letter; 99]);
            batch.put(Keyspace::Catalog, vec![letter], vec![letter; 99]);
        }
        change(&mut batch);
        engine.write(batch).unwrap();
        let ranges = vec![
            (Keyspace::Items, Bound::Excluded(b"p".to_vec()), Bound::Included(b"t".to_vec())),
            (Keyspace::Changes, Bound::Included(b"a".to_vec()), Bound::Excluded(b"b".to_vec())),
            (Keyspace::Items, Bound::Included(b"c".to_vec()), Bound::Excluded(b"f".to_vec())),
            (Keyspace::Catalog, Bound::Unbounded, Bound::Unbounded),
        ];
        let (mut pieces, mut next) = (Vec::new(), Some(PieceStart::default()));
        while let Some(start) = next {
            let piece = piece(&*engine.snapshot(), ranges.clone(), &start, size_bytes_max).unwrap();
            next = piece.next.clone();
            pieces.push(piece);
        }
        pieces
    }

    #[test]
    fn every_row_of_the_ranges_counts_and_no_other_wherever_pieces_end() {
        for size in [1, 250, 700, 1 << 20] {
            let whole = pieces(size, |_| {});
            assert!(whole.iter().all(|piece| piece.size_bytes < size + 100 + RANGE_SIZE_BYTES));
            for letter in b'a'..=b'z' {
                let counts = b"cdeqrst".contains(&letter);
                let other =
                    pieces(size, |rows| rows.put(Keyspace::Items, vec![letter], vec![0; 99]));
                assert_eq!(other != whole, counts, "{size} {letter}");
                let lacking = pieces(size, |rows| rows.delete(Keyspace::Catalog, vec![letter]));
                assert_ne!(lacking, whole, "{size} {letter}");
            }
            assert_ne!(pieces(size, |rows| rows.put(Keyspace::Changes, "ab", "")), whole);
        }
    }

    /// Nodes of two releases that digest differently would take each other for damaged.
    #[test]
    fn pieces_are_those_of_every_release() {
        let bytes = postcard::to_allocvec(&pieces(2_000, |_| {})).unwrap();
        stator_frozen::hold_bytes(2, "digest", "pieces", &bytes);
    }
}
