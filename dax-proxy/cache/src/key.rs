//! The keys of entries.

use std::borrow::Borrow;
use std::cell::Cell;

use bytes::Bytes;
use smallvec::SmallVec;
use stator_change_feed::IndexKey;
use stator_model::PrimaryKey;

/// Length of the table id that every key begins with.
pub(super) const TABLE_ID_BYTES: usize = 16;

/// Begins an index key after the table id. Release 0.5 takes such a key for that of a page, and ignores its invalidation.
const INDEX_KEY: u8 = b'I';

/// A table's identity. It is never the name, because a table may be deleted and recreated.
///
/// Amazon and Stator give each table a UUID (`TableId`), which is used as it is. For endpoints that give none, see
/// [`TableId::from_text`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TableId([u8; 16]);

impl TableId {
    /// Reads a `TableId`. Text that is not a UUID is hashed to 128 bits (XXH3).
    ///
    /// The text comes from the upstream and not from clients, so a plain hash is enough against collisions.
    pub fn from_text(text: &str) -> Self {
        match uuid::Uuid::try_parse(text) {
            Ok(uuid) => Self(uuid.into_bytes()),
            Err(_) => Self(xxhash_rust::xxh3::xxh3_128(text.as_bytes()).to_be_bytes()),
        }
    }

    /// The id that a key begins with.
    pub fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Returns the bytes that the table's cache keys begin with.
    pub fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

/// The key of one entry.
///
/// Item cache: `table id (16 bytes) | partition key, memcomparable | sort key, memcomparable`. Each encoding marks its
/// own end, so no two primary keys have the same bytes. Equal numbers have the same encoding.
///
/// Query cache: `table id (16 bytes) | identity of the request`. That begins with the operation's name, and no partition key
/// begins with a capital letter.
///
/// The table id alone stands for the table's indexes and stream. A write of that key ends all pages, and no item.
/// `table id | I | index key (8 bytes)` stands for entries of a global index. A write of that key ends their pages.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CacheKey(Bytes);

impl CacheKey {
    /// A key of `table`, followed by what `write` appends.
    pub fn new(table: TableId, write: impl FnOnce(&mut Vec<u8>)) -> Self {
        // Most keys are short: one allocation has space for a table id, two short strings and their ends.
        let mut bytes = Vec::with_capacity(64);
        bytes.extend_from_slice(table.as_bytes());
        write(&mut bytes);
        Self(Bytes::from(bytes))
    }

    /// Passes `look_up` a buffer with the table's id, to which it appends the rest of a key. That needs no allocation.
    pub fn with_buffer<T>(table: TableId, look_up: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        thread_local! {
        static BYTES: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
        }
        let mut bytes = BYTES.take();
        bytes.clear();
        bytes.extend_from_slice(table.as_bytes());
        let found = look_up(&mut bytes);
        BYTES.set(bytes);
        found
    }

    /// Returns the whole key, beginning with the table id.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the key that stands for the indexes and the stream of a table.
    pub fn of_description(table: TableId) -> Self {
        Self(Bytes::copy_from_slice(table.as_bytes()))
    }

    /// Whether this is a key of [`Self::of_description`].
    pub fn is_description(&self) -> bool {
        self.0.len() == TABLE_ID_BYTES
    }

    /// Returns the key that stands for some entries of a global index.
    pub fn of_index(table: TableId, key: IndexKey) -> Self {
        Self::new(table, |out| {
            out.push(INDEX_KEY);
            out.extend_from_slice(&key.0.to_be_bytes());
        })
    }

    /// Returns what [`Self::of_index`] was given, if this is such a key.
    pub fn index_key(&self) -> Option<IndexKey> {
        let bytes = self.0.get(TABLE_ID_BYTES..)?.strip_prefix(&[INDEX_KEY])?;
        Some(IndexKey(u64::from_be_bytes(bytes.try_into().ok()?)))
    }

    /// Whether this is a key of the query cache.
    pub fn is_page(&self) -> bool {
        self.0
            .get(TABLE_ID_BYTES)
            .is_some_and(|first| first.is_ascii_uppercase() && *first != INDEX_KEY)
    }

    /// Reads a key that another node has sent, with its table; `None` if there are too few bytes.
    pub fn from_bytes(bytes: &[u8]) -> Option<(TableId, Self)> {
        let table = TableId(*bytes.first_chunk()?);
        Some((table, Self(Bytes::copy_from_slice(bytes))))
    }
}

// `Bytes` and `[u8]` hash, compare and order alike, as `Borrow` requires.
impl Borrow<[u8]> for CacheKey {
    fn borrow(&self) -> &[u8] {
        &self.0
    }
}

/// The cache key of an item.
pub fn item_key(table: TableId, key: &PrimaryKey) -> CacheKey {
    CacheKey::new(table, |out| {
        key.encode_partition(out);
        key.encode_sort(out);
    })
}

/// Returns the key under which a store holds the entry of `key`: the table's generation in place of its id.
///
/// No generation is given twice, so it names the table, too. It is half as long as the id, and the entry need not hold it.
pub(super) fn stored_key(generation: u64, key: &[u8]) -> SmallVec<[u8; 128]> {
    let mut stored = SmallVec::from_slice(&generation.to_be_bytes());
    stored.extend_from_slice(key.split_at(TABLE_ID_BYTES).1);
    stored
}

/// Returns the generation in a [`stored_key`], and the rest of the key.
pub(super) fn split_stored(stored: &[u8]) -> Option<(u64, &[u8])> {
    stored.split_first_chunk().map(|(generation, rest)| (u64::from_be_bytes(*generation), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_uuid_is_taken_as_it_is_and_other_text_is_hashed() {
        let id = TableId::from_text("00112233-4455-6677-8899-aabbccddeeff");
        assert_eq!(
            id.as_bytes(),
            &[
                0, 0x11, 0x22, 0x33, 0x44, 0x55, 0x66, 0x77, 0x88, 0x99, 0xaa, 0xbb, 0xcc, 0xdd,
                0xee, 0xff
            ]
        );
        assert_ne!(TableId::from_text("arn:a 1"), TableId::from_text("arn:a 2"));
    }

    #[test]
    fn a_key_is_its_table_and_what_follows() {
        let table = TableId::from_text("t");
        let key = CacheKey::new(table, |out| out.extend_from_slice(b"pk"));
        assert_eq!(&key.as_bytes()[..16], table.as_bytes());
        assert_eq!(&key.as_bytes()[16..], b"pk");
    }
}
