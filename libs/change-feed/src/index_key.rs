//! Names the entries of an index that one Query can return.

use serde::{Deserialize, Serialize};
use stator_model::{AttributeValue, memcomparable};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::TableId;

/// A hash of an index, and of the key attributes that a read compares for equality.
///
/// A Query has equalities on all HASH attributes and on a prefix of the RANGE attributes, and a Scan has none. The feed reports
/// an entry under each such set of attributes. So a cache finds a page's key in the request alone, without the index's schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IndexKey(pub u64);

impl IndexKey {
    /// Returns the key for these attributes, in any order. `None` if a value has a type that no key can have.
    pub fn of<'a>(
        table: &TableId,
        index: &str,
        equalities: impl IntoIterator<Item = (&'a str, &'a AttributeValue)>,
    ) -> Option<Self> {
        let seed = xxh3_64_with_seed(index.as_bytes(), xxh3_64(table));
        let (mut sum, mut bytes) = (seed, Vec::new());
        for (name, value) in equalities {
            if !matches!(value, AttributeValue::S(_) | AttributeValue::N(_) | AttributeValue::B(_))
            {
                return None;
            }
            bytes.clear();
            memcomparable::encode_text(name, &mut bytes);
            memcomparable::encode(value, &mut bytes);
            sum = sum.wrapping_add(xxh3_64_with_seed(&bytes, seed));
        }
        Some(Self(sum))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_depends_on_index_names_and_values_and_not_on_their_order() {
        let (x, y) = (&AttributeValue::string("x"), &AttributeValue::string("y"));
        let key = |index, pairs: &[(&str, &AttributeValue)]| {
            IndexKey::of(&[1; 16], index, pairs.iter().copied())
        };
        let both = key("i", &[("a", x), ("b", y)]);
        assert_eq!(both, key("i", &[("b", y), ("a", x)]));
        assert_ne!(both, key("i", &[("a", y), ("b", x)]));
        assert_ne!(both, key("j", &[("a", x), ("b", y)]));
        assert_ne!(both, key("i", &[("a", x)]));
        assert_eq!(key("i", &[("a", &AttributeValue::Bool(true))]), None);
    }
}
