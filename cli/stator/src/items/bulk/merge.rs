//! The three-way merge that takes a change back and keeps later ones. Pure. It compares top-level attributes.

use std::collections::BTreeSet;

use stator_model::value::items_data_equal;
use stator_model::{AttributeValue, Item};

use super::image::Image;

/// A change to take back: the item `after` it should become the item `before` it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Revert {
    pub(super) before: Image,
    pub(super) after: Image,
}

impl Revert {
    /// Returns what the item `now` should become: the attributes of the change as before it, and the others as they are.
    /// `None` is a conflict: somebody has since changed one of those attributes, or has created or deleted the item.
    pub(super) fn onto(&self, now: &Image) -> Option<Image> {
        if is_same(&self.before, &self.after) || is_same(&self.before, now) {
            return Some(now.clone());
        }
        if is_same(&self.after, now) {
            return Some(self.before.clone());
        }
        let (before, after, item) = (self.before.as_ref()?, self.after.as_ref()?, now.as_ref()?);
        let is_untouched = |name: &str| {
            let value = item.get(name);
            is_equal(value, after.get(name)) || is_equal(value, before.get(name))
        };
        changed(before, after).into_iter().all(is_untouched).then(|| self.forced_onto(now))
    }

    /// Like [`Self::onto`], but it overwrites later writes.
    pub(super) fn forced_onto(&self, now: &Image) -> Image {
        let (Some(before), Some(after), Some(now)) = (&self.before, &self.after, now) else {
            return self.before.clone();
        };
        let mut item = now.clone();
        for name in changed(before, after) {
            match before.get(name) {
                Some(value) => item.insert(name.to_owned(), value.clone()),
                None => item.remove(name),
            };
        }
        Some(item)
    }
}

/// Folds the changes of one item into the one [`Revert`] that takes back those that are selected.
#[derive(Debug)]
pub(super) struct Fold {
    /// `before` is the item without the selected changes, and `after` the real one.
    revert: Revert,
    /// The newest version. It differs from `revert.after` only after a conflict.
    pub(super) newest: Image,
    /// Whether a change that stays was made on top of a value that is taken back.
    is_conflict: bool,
    has_selected: bool,
}

impl Fold {
    pub(super) fn new(start: Image) -> Self {
        let revert = Revert { before: start.clone(), after: start.clone() };
        Self { revert, newest: start, is_conflict: false, has_selected: false }
    }

    pub(super) fn add(&mut self, next: Image, is_selected: bool) {
        self.has_selected |= is_selected;
        self.newest = next;
        if self.is_conflict {
            return;
        }
        if !is_selected {
            let Some(before) = self.revert.onto(&self.newest) else {
                self.is_conflict = true;
                return;
            };
            self.revert.before = before;
        }
        self.revert.after = self.newest.clone();
    }

    /// Returns the revert, and whether it is a conflict already. `None` if no change was selected.
    pub(super) fn finish(self) -> Option<(Revert, bool)> {
        self.has_selected.then_some((self.revert, self.is_conflict))
    }
}

/// Returns the names of the attributes that differ.
pub(super) fn changed<'a>(one: &'a Item, other: &'a Item) -> BTreeSet<&'a str> {
    let names = one.keys().chain(other.keys()).map(String::as_str);
    names.filter(|name| !is_equal(one.get(*name), other.get(*name))).collect()
}

pub(super) fn is_same(one: &Image, other: &Image) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => items_data_equal(one, other),
        _ => one.is_none() && other.is_none(),
    }
}

fn is_equal(one: Option<&AttributeValue>, other: Option<&AttributeValue>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => one.data_equal(other),
        _ => one.is_none() && other.is_none(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `a1 b2` as an item, and `-` as none.
    fn image(text: &str) -> Image {
        let attribute = |word: &str| (word[..1].to_owned(), AttributeValue::string(&word[1..]));
        (text != "-").then(|| text.split_whitespace().map(attribute).collect())
    }

    /// Takes back the versions that begin with `!`. The last version is the item now. `None` is a conflict.
    fn undone(versions: &[&str]) -> Option<Image> {
        let mut fold = Fold::new(image(versions[0]));
        for version in &versions[1..] {
            fold.add(image(version.trim_start_matches('!')), version.starts_with('!'));
        }
        let now = fold.newest.clone();
        let (revert, is_conflict) = fold.finish().unwrap();
        revert.onto(&now).filter(|_| !is_conflict)
    }

    #[test]
    fn selected_changes_go_and_the_others_stay() {
        for (versions, expected) in [
            (&["a1", "!a0"][..], "a1"),
            (&["a1 b1", "!a0 b1", "a0 b2 c1"], "a1 b2 c1"),
            (&["a1 b1", "a1 b2", "!b2 c0", "b3 c0", "!b3 c9"], "a1 b3"),
            (&["a1", "a2", "!-"], "a2"),
            (&["-", "!a1", "!a2"], "-"),
            (&["-", "a1", "!a2"], "a1"),
            // Somebody has repaired the value, and then changed it.
            (&["a1", "!a0", "a1", "a2"], "a2"),
        ] {
            assert_eq!(undone(versions), Some(image(expected)), "{versions:?}");
        }
    }

    #[test]
    fn a_later_write_of_the_same_attribute_or_of_the_whole_item_is_a_conflict() {
        for versions in [
            &["a1", "!a0", "a5"][..],
            &["a1", "!a0", "a5", "!a0"],
            &["a1 b1", "!a0 b0", "a0 b5"],
            &["a1", "!a0", "-"],
            &["a1", "!-", "b1"],
            &["-", "!a1", "a1 b1"],
        ] {
            assert_eq!(undone(versions), None, "{versions:?}");
        }
    }

    #[test]
    fn a_revert_does_nothing_the_second_time() {
        let revert = Revert { before: image("a1 b1"), after: image("a0 b1 c0") };
        let once = revert.onto(&image("a0 b2 c0")).unwrap();
        assert_eq!(once, image("a1 b2"));
        assert_eq!(revert.onto(&once), Some(once));
    }
}
