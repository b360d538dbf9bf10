//! Attribute lists: an item travels as its values and the id of the list of its attribute names
//! (docs/internals/dax-protocol.md, "Schema and attribute-list negotiation").
//!
//! Clients remember the meaning of an id for ever, so it must never change, on any node and after any restart. So an id
//! is a hash of its list, and every list whose id a client has got is kept. Two nodes that have never met use the same
//! id.

use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};

pub type ListId = i64;

/// The list without names, by definition.
pub(super) const EMPTY: ListId = 1;

/// JavaScript has integers below 2^53.
const ID_BITS: u32 = 52;

/// Attribute names for tests. The list of the first alone has the same id as the list of the second alone.
#[cfg(any(test, feature = "testing"))]
pub const SAME: [&str; 2] = ["54d89be", "7903c9c"];

/// Names in their order. The same names in another order are another list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttributeList {
    pub id: ListId,
    pub names: Arc<[String]>,
}

impl AttributeList {
    /// The list of these names. Its id is 2 plus the first 52 bits of SHA-256 over the names, each behind its length in
    /// 8 bytes.
    pub fn new(names: Vec<String>) -> Self {
        if names.is_empty() {
            return Self { id: EMPTY, names: Arc::default() };
        }
        let mut hash = Context::new(&SHA256);
        for name in &names {
            hash.update(&(name.len() as u64).to_be_bytes());
            hash.update(name.as_bytes());
        }
        let hash = hash.finish();
        let first = hash.as_ref().first_chunk::<8>().copied().unwrap_or_default();
        let id = (u64::from_be_bytes(first) >> (u64::BITS - ID_BITS)) + 2;
        Self {
            // 53 bits at most.
            id: id.cast_signed(),
            names: names.into(),
        }
    }
}

/// The lists whose ids clients have got.
pub trait AttributeLists {
    /// The names of a list; `None` if no client has got that id. The empty list is always known.
    fn names(&self, id: ListId) -> Option<Arc<[String]>>;
}

/// Gives ids to the lists of an answer, and collects the new ones, which must be on disk before the answer is sent.
pub(super) struct ListIds<'a> {
    known: &'a dyn AttributeLists,
    pub(super) new: Vec<AttributeList>,
}

impl<'a> ListIds<'a> {
    pub(super) fn new(known: &'a dyn AttributeLists) -> Self {
        Self { known, new: Vec::new() }
    }

    pub(super) fn id(&mut self, names: Vec<String>) -> ListId {
        let list = AttributeList::new(names);
        let id = list.id;
        // A list whose id already means another list counts as new. Keeping it will fail.
        let is_known = || self.known.names(id).is_some_and(|names| names == list.names);
        if id != EMPTY && !is_known() && !self.new.contains(&list) {
            self.new.push(list);
        }
        id
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// The lists under the ids of a captured conversation.
    #[derive(Default)]
    pub(crate) struct Given(pub BTreeMap<ListId, Vec<&'static str>>);

    impl AttributeLists for Given {
        fn names(&self, id: ListId) -> Option<Arc<[String]>> {
            if id == EMPTY {
                return Some(Arc::default());
            }
            let names = self.0.get(&id)?;
            Some(names.iter().map(|name| (*name).to_owned()).collect())
        }
    }

    fn id(names: &[&str]) -> ListId {
        AttributeList::new(names.iter().map(|name| (*name).to_owned()).collect()).id
    }

    #[test]
    fn ids_tell_lists_apart_and_fit_into_javascript() {
        assert_eq!(id(&[]), EMPTY);
        let lists: [&[&str]; 6] =
            [&["a"], &["a", "b"], &["b", "a"], &["ab"], &["a", ""], &["", "a"]];
        let ids: std::collections::BTreeSet<_> = lists.iter().map(|names| id(names)).collect();
        assert_eq!(ids.len(), lists.len());
        assert!(ids.iter().all(|id| (2..1 << 53).contains(id)));
    }

    /// Keeping the list fails then, and no answer uses it.
    #[test]
    fn a_list_whose_id_means_another_one_is_a_new_list() {
        let [first, second] = SAME;
        let known = Given(BTreeMap::from([(id(&[first]), vec![first])]));
        for (name, new) in [(first, 0), (second, 1)] {
            let mut ids = ListIds::new(&known);
            assert_eq!(ids.id(vec![name.to_owned()]), id(&[first]));
            assert_eq!(ids.new.len(), new, "{name}");
        }
    }

    /// Clients and volumes remember this id, so it must never change.
    #[test]
    fn ids_are_frozen() {
        assert_eq!(id(&["age", "name"]), 2_846_420_588_067_319);
    }
}
