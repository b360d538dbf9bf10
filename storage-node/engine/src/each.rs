//! One value for each keyspace.

use crate::Keyspace;

/// Holds a `T` for each keyspace, in the order of [`Keyspace::ALL`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Each<T>([T; Keyspace::ALL.len()]);

impl<T> Each<T> {
    pub(crate) fn new(make: impl FnMut(Keyspace) -> T) -> Self {
        Self(Keyspace::ALL.map(make))
    }

    pub(crate) fn try_new<E>(mut make: impl FnMut(Keyspace) -> Result<T, E>) -> Result<Self, E> {
        let [system, catalog, items, changes] = Keyspace::ALL;
        Ok(Self([make(system)?, make(catalog)?, make(items)?, make(changes)?]))
    }

    pub(crate) fn of(&self, keyspace: Keyspace) -> &T {
        let [system, catalog, items, changes] = &self.0;
        match keyspace {
            Keyspace::System => system,
            Keyspace::Catalog => catalog,
            Keyspace::Items => items,
            Keyspace::Changes => changes,
        }
    }

    pub(crate) fn of_mut(&mut self, keyspace: Keyspace) -> &mut T {
        let [system, catalog, items, changes] = &mut self.0;
        match keyspace {
            Keyspace::System => system,
            Keyspace::Catalog => catalog,
            Keyspace::Items => items,
            Keyspace::Changes => changes,
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter()
    }
}

impl<T> IntoIterator for Each<T> {
    type Item = T;
    type IntoIter = std::array::IntoIter<T, { Keyspace::ALL.len() }>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}
