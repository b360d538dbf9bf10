//! A read that the caches may answer. Both protocols parse into it, and it borrows from the bytes of the request (ADR 0017).

use std::borrow::Cow;
use std::sync::Arc;

use smallvec::SmallVec;
use stator_model::expression::ProjectionExpression;
use stator_model::memcomparable::encode_text;
use stator_model::{KeySchema, Operation, PrimaryKey, ScalarType};

use crate::memo::Memo;

/// Keys in one BatchGetItem (docs/internals/dynamodb.md, "Batches").
pub const BATCH_KEYS_MAX: usize = 100;

/// A longer projection is parsed for each request.
const PROJECTION_BYTES_MAX: usize = 1_024;

/// A list that needs no allocation for one element, which is what GetItem has.
pub type Few<T> = SmallVec<[T; 1]>;

/// A GetItem, BatchGetItem, Query or Scan with only such options as the cache understands.
#[derive(Debug)]
pub struct ReadRequest<'r> {
    pub operation: Operation,
    pub capacity: CapacityMode,
    pub target: Target<'r>,
}

#[derive(Debug)]
pub enum Target<'r> {
    /// Distinct tables, with at least one key each and [`BATCH_KEYS_MAX`] in all. GetItem has one key.
    Items(Few<TableItems<'r>>),
    Page(TablePage<'r>),
}

/// The items that a read asks one table for.
#[derive(Debug)]
pub struct TableItems<'r> {
    pub table: Cow<'r, str>,
    pub keys: Few<RawKey<'r>>,
    /// `None`: whole items.
    pub projection: Option<Arc<ProjectionExpression>>,
    /// Only a batch in JSON can have such a part. The upstream answers it.
    pub is_consistent: bool,
}

/// A key as the client sent it. It can be decoded only with the table's key schema.
#[derive(Debug)]
pub struct RawKey<'r> {
    pub bytes: Cow<'r, [u8]>,
    pub codec: &'static KeyCodec,
}

/// How one protocol reads keys.
#[derive(Debug)]
pub struct KeyCodec {
    pub decode: fn(&KeySchema, &[u8]) -> Option<PrimaryKey>,
    /// Borrows the partition key and the sort key of a table whose key attributes are strings. `None` is not final.
    pub texts: for<'b> fn(&KeySchema, &'b [u8]) -> Option<KeyTexts<'b>>,
}

pub type KeyTexts<'b> = (&'b str, Option<&'b str>);

/// The page that a Query or Scan asks for.
#[derive(Debug)]
pub struct TablePage<'r> {
    pub table: Cow<'r, str>,
    pub index: Option<Cow<'r, str>>,
    /// The operation's name, and then everything else that the page depends on. `None`: the page is not cached.
    pub identity: Option<Vec<u8>>,
}

/// `ReturnConsumedCapacity`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CapacityMode {
    None,
    Total,
    /// As `TOTAL`, and with `Table: {CapacityUnits}`.
    Indexes,
}

/// The valid projections that the clients of one protocol have sent. An application uses few, and checking one costs a fifth of a hit.
#[derive(Default)]
pub struct Projections(Memo<Vec<u8>, Arc<ProjectionExpression>, 256>);

impl<'r> ReadRequest<'r> {
    pub fn table_names(&self) -> Few<&str> {
        match &self.target {
            Target::Items(parts) => parts.iter().map(|part| &*part.table).collect(),
            Target::Page(page) => [&*page.table].into(),
        }
    }

    pub fn index(&self) -> Option<&str> {
        match &self.target {
            Target::Items(_) => None,
            Target::Page(page) => page.index.as_deref(),
        }
    }

    /// Returns the parts whose items come from the item cache.
    pub fn cached_parts(&self) -> impl Iterator<Item = &TableItems<'r>> {
        self.parts().iter().filter(|part| !part.is_consistent)
    }

    /// Returns the part of each table. A Query or Scan has none.
    pub fn parts(&self) -> &[TableItems<'r>] {
        match &self.target {
            Target::Items(parts) => parts,
            Target::Page(_) => &[],
        }
    }
}

impl<'r> Target<'r> {
    /// Returns the target of a GetItem.
    pub fn item(
        table: Cow<'r, str>,
        key: RawKey<'r>,
        projection: Option<Arc<ProjectionExpression>>,
    ) -> Self {
        let keys = [key].into();
        Self::Items([TableItems { table, keys, projection, is_consistent: false }].into())
    }

    /// Returns the target of a BatchGetItem; `None` if the upstream refuses that number of keys.
    pub fn batch(parts: Few<TableItems<'r>>) -> Option<Self> {
        let keys = || parts.iter().map(|part| part.keys.len());
        let is_valid = keys().min() > Some(0) && keys().sum::<usize>() <= BATCH_KEYS_MAX;
        is_valid.then_some(Self::Items(parts))
    }
}

impl RawKey<'_> {
    /// Returns `None` if this is not a key of such a table.
    pub fn decode(&self, schema: &KeySchema) -> Option<PrimaryKey> {
        (self.codec.decode)(schema, &self.bytes)
    }

    /// Appends the key in the encoding of cache keys, for a lookup. Most keys are strings, and need no allocation.
    ///
    /// It does not check the limits of a key, because no entry has a key that breaks them.
    pub fn encode(&self, schema: &KeySchema, out: &mut Vec<u8>) -> Option<()> {
        let has_strings = schema.attributes().all(|key| key.scalar_type == ScalarType::S);
        if let Some((partition, sort)) =
            has_strings.then(|| (self.codec.texts)(schema, &self.bytes)).flatten()
        {
            encode_text(partition, out);
            sort.into_iter().for_each(|sort| encode_text(sort, out));
            return Some(());
        }
        let key = self.decode(schema)?;
        key.encode_partition(out);
        key.encode_sort(out);
        Some(())
    }
}

impl CapacityMode {
    /// Reads the request's text, whose default is `NONE`. `None` for text that is not in the enum.
    pub fn from_text(text: Option<&str>) -> Option<Self> {
        match text {
            None | Some("NONE") => Some(Self::None),
            Some("TOTAL") => Some(Self::Total),
            Some("INDEXES") => Some(Self::Indexes),
            Some(_) => None,
        }
    }
}

impl Projections {
    /// Returns the projection that a request spells as `bytes`. `parse` runs unless it is known, and returns `None` if it is invalid.
    pub fn get(
        &self,
        bytes: &[u8],
        parse: impl FnOnce() -> Option<ProjectionExpression>,
    ) -> Option<Arc<ProjectionExpression>> {
        self.0.get(bytes).or_else(|| {
            let projection = Arc::new(parse()?);
            if bytes.len() <= PROJECTION_BYTES_MAX {
                self.0.insert(bytes.to_vec(), Arc::clone(&projection));
            }
            Some(projection)
        })
    }
}
