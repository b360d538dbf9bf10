//! Key conditions of indexes whose keys have several attributes.
//!
//! Source: developer guide, "Multi-attribute keys pattern": `=` for every HASH attribute, and for
//! RANGE attributes a prefix from the left, of which only the last may have another operator.

use super::{KeyConditionExpression, SortCondition, check_key_values, missed_key_element};
use crate::{error::ApiError, key::KeyAttribute, value::AttributeValue};

/// The condition of a Query of an index, matched with its key attributes.
#[derive(Debug, Clone)]
pub struct IndexKeyCondition {
    /// The value of each HASH attribute, in the order of the schema.
    pub hash: Vec<AttributeValue>,
    /// The values of the RANGE attributes before the last one that has a condition. All of them have `=`.
    pub range: Vec<AttributeValue>,
    /// The condition on the RANGE attribute after those, if there is one.
    pub last: Option<SortCondition>,
}

impl KeyConditionExpression {
    /// Matches the conditions with the key attributes of an index.
    ///
    /// # Errors
    ///
    /// A ValidationException, as [`KeyConditionExpression::resolve`].
    pub fn resolve_several(
        &self,
        hash_keys: &[KeyAttribute],
        range_keys: &[KeyAttribute],
    ) -> Result<IndexKeyCondition, ApiError> {
        let key_count = hash_keys.len() + range_keys.len();
        self.check_count(key_count, key_count)?;
        let mut hash = Vec::with_capacity(hash_keys.len());
        let mut missed = Vec::new();
        for key in hash_keys {
            match self.condition(&key.name) {
                Some(condition @ SortCondition::Eq(value)) => {
                    check_key_values(key, condition)?;
                    hash.push(value.clone());
                }
                _ => missed.push(key.name.as_str()),
            }
        }
        if !missed.is_empty() {
            return Err(ApiError::validation(format!(
                "HASH key attributes {} must have equality conditions specified in the query",
                missed.join(", ")
            )));
        }
        let (mut range, mut last) = (Vec::new(), None);
        for key in range_keys {
            let Some(condition) = self.condition(&key.name) else {
                missed.push(&key.name);
                continue;
            };
            if !missed.is_empty() {
                return Err(ApiError::validation(format!(
                    "RANGE key attributes {} must have equality conditions specified in the query \
                     because a condition is present on key attribute {}",
                    missed.join(", "),
                    key.name
                )));
            }
            check_key_values(key, condition)?;
            if !matches!(condition, SortCondition::Eq(_)) {
                missed.push(&key.name);
            }
            // The last condition stays a condition, even if its operator is `=`.
            if let Some(SortCondition::Eq(value)) = last.replace(condition.clone()) {
                range.push(value);
            }
        }
        let used = hash.len() + range.len() + usize::from(last.is_some());
        let mut without = range_keys.iter().filter(|key| self.condition(&key.name).is_none());
        match without.next() {
            // There is a condition on an attribute that is not part of the key.
            Some(key) if self.conditions.len() > used => Err(missed_key_element(&key.name)),
            _ => Ok(IndexKeyCondition { hash, range, last }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::expression::ExpressionContext;
    use crate::key::ScalarType;
    use crate::value::Item;

    fn keys(names: &[&str]) -> Vec<KeyAttribute> {
        names
            .iter()
            .map(|name| KeyAttribute { name: (*name).to_owned(), scalar_type: ScalarType::S })
            .collect()
    }

    fn resolve(text: &str) -> Result<IndexKeyCondition, String> {
        let values: Item = ["x", "y"]
            .into_iter()
            .map(|name| (format!(":{name}"), AttributeValue::S(name.to_owned())))
            .collect();
        let context = ExpressionContext::new(None, Some(&values));
        KeyConditionExpression::parse(text, &context)
            .unwrap()
            .resolve_several(&keys(&["a", "b"]), &keys(&["c", "d"]))
            .map_err(|error| error.message.unwrap())
    }

    #[test]
    fn every_hash_attribute_needs_equality_and_ranges_go_from_the_left() {
        let both = resolve("a = :x AND b = :y").unwrap();
        assert_eq!((both.hash.len(), both.range.len()), (2, 0));
        assert!(both.last.is_none());
        let three = resolve("b = :y AND c > :x AND a = :x").unwrap();
        assert!(matches!(three.last, Some(SortCondition::Gt(_))));
        let four = resolve("a = :x AND b = :y AND c = :x AND begins_with(d, :y)").unwrap();
        assert_eq!(four.range, [AttributeValue::S("x".to_owned())]);
        assert!(matches!(four.last, Some(SortCondition::BeginsWith(_))));
        let hash = |names: &str| {
            format!(
                "HASH key attributes {names} must have equality conditions specified in the query"
            )
        };
        let range = "RANGE key attributes c must have equality conditions specified in the query \
                     because a condition is present on key attribute d"
            .to_owned();
        for (text, message) in [
            ("a = :x", &*hash("b")),
            ("a = :x AND b > :y", &*hash("b")),
            ("c = :x", &*hash("a, b")),
            ("a = :x AND b = :y AND d = :x", &*range),
            ("a = :x AND b = :y AND c > :x AND d = :y", &*range),
            ("a = :x AND b = :y AND e = :y", "Query condition missed key schema element: c"),
            (
                "a = :x AND b = :y AND c > :x AND e = :y",
                "Query condition missed key schema element: d",
            ),
        ] {
            assert_eq!(resolve(text).unwrap_err(), message, "{text}");
        }
    }
}
