//! Items and their keys. Every table has the partition key `pk`, a string, and some have the sort key `sk`, a number.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use rand::rngs::StdRng;
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

use crate::endpoint::Failure;

pub(crate) const PARTITION_KEY: &str = "pk";
pub(crate) const SORT_KEY: &str = "sk";
/// The TTL attribute.
pub(crate) const EXPIRES: &str = "expires";

/// The longest filler that leaves space for the other attributes within DynamoDB's 400 KB.
const FILLER_BYTES_MAX: usize = 400_000;

/// Random letters, which LZ4 cannot compress. Fillers are slices of it, so an oracle holds gigabytes of items in little memory.
static NOISE: LazyLock<String> = LazyLock::new(|| {
    let mut bytes = vec![0; 1 << 20];
    StdRng::seed_from_u64(0).fill_bytes(&mut bytes);
    bytes.into_iter().map(|byte| char::from(b'a' + byte % 26)).collect()
});

/// The value of an attribute.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attribute {
    /// A number.
    N(i64),
    /// A string.
    S(Cow<'static, str>),
}

impl Attribute {
    pub(crate) fn text(text: impl Into<Cow<'static, str>>) -> Self {
        Self::S(text.into())
    }

    /// Returns a random string of half to one and a half times `mean_bytes`.
    pub(crate) fn filler(random: &mut StdRng, mean_bytes: usize) -> Self {
        let length = random.random_range(mean_bytes / 2..=mean_bytes * 3 / 2).min(FILLER_BYTES_MAX);
        let start = random.random_range(0..NOISE.len() - length);
        Self::text(&NOISE.as_str()[start..start + length])
    }

    pub(crate) fn to_json(&self) -> Value {
        match self {
            Self::N(number) => json!({"N": number.to_string()}),
            Self::S(text) => json!({"S": text}),
        }
    }

    fn from_json(value: &Value) -> Option<Self> {
        match value["S"].as_str() {
            Some(text) => Some(Self::text(text.to_owned())),
            None => value["N"].as_str()?.parse().ok().map(Self::N),
        }
    }

    fn size_bytes(&self) -> usize {
        match self {
            Self::N(_) => size_of::<i64>(),
            Self::S(text) => text.len(),
        }
    }
}

impl fmt::Debug for Attribute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::N(number) => write!(f, "{number}"),
            Self::S(text) if text.len() > 32 => write!(f, "\"{text:.16}…\" ({} bytes)", text.len()),
            Self::S(text) => write!(f, "{text:?}"),
        }
    }
}

/// The table and the primary key of an item.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The name of the table.
    pub table: String,
    /// The partition key.
    pub partition: String,
    /// The sort key, if the table has one.
    pub sort: Option<i64>,
}

impl Key {
    pub(crate) fn new(table: &str, partition: impl Into<String>, sort: Option<i64>) -> Self {
        Self { table: table.to_owned(), partition: partition.into(), sort }
    }

    /// Returns an item that has only the key attributes.
    pub(crate) fn to_item(&self) -> Item {
        let item = Item::default().with(PARTITION_KEY, Attribute::text(self.partition.clone()));
        self.sort.into_iter().fold(item, |item, sort| item.with(SORT_KEY, Attribute::N(sort)))
    }

    pub(crate) fn to_json(&self) -> Value {
        self.to_item().to_json()
    }
}

/// The attributes of an item, with its key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Item(BTreeMap<Cow<'static, str>, Attribute>);

impl Item {
    /// Returns the attribute with this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Attribute> {
        self.0.get(name)
    }

    /// Returns the size of all names and values, about as DynamoDB counts it.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.0.iter().map(|(name, value)| name.len() + value.size_bytes()).sum()
    }

    pub(crate) fn with(mut self, name: &'static str, value: Attribute) -> Self {
        self.0.insert(name.into(), value);
        self
    }

    pub(crate) fn number(&self, name: &str) -> Option<i64> {
        match self.get(name)? {
            Attribute::N(number) => Some(*number),
            Attribute::S(_) => None,
        }
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        match self.get(name)? {
            Attribute::S(text) => Some(text),
            Attribute::N(_) => None,
        }
    }

    pub(crate) fn is_expired(&self, now_seconds: i64) -> bool {
        self.number(EXPIRES).is_some_and(|expires| expires <= now_seconds)
    }

    pub(crate) fn key(&self, table: &str) -> Result<Key, Failure> {
        let missing = || Failure::WrongAnswer(format!("an item without a key: {self:?}"));
        Ok(Key::new(table, self.text(PARTITION_KEY).ok_or_else(missing)?, self.number(SORT_KEY)))
    }

    pub(crate) fn to_json(&self) -> Value {
        self.0.iter().map(|(name, value)| (name.as_ref(), value.to_json())).collect()
    }

    /// Parses an item of an answer. An absent member gives `None`.
    pub(crate) fn from_json(value: &Value) -> Result<Option<Self>, Failure> {
        if value.is_null() {
            return Ok(None);
        }
        let attribute = |(name, value): (&String, &Value)| {
            Some((Cow::Owned(name.clone()), Attribute::from_json(value)?))
        };
        let item = value.as_object().and_then(|members| members.iter().map(attribute).collect());
        let malformed = || Failure::WrongAnswer(format!("not an item: {:.200}", value.to_string()));
        Ok(Some(Self(item.ok_or_else(malformed)?)))
    }

    /// Parses the items of a page of Query or Scan.
    pub(crate) fn from_page(page: &Value) -> Result<Vec<Self>, Failure> {
        let missing = || Failure::WrongAnswer(format!("a page without items: {page}"));
        let items = page["Items"].as_array().ok_or_else(missing)?;
        items.iter().filter_map(|item| Self::from_json(item).transpose()).collect()
    }
}
