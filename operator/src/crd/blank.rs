//! Fields that hide data, and whose absence hides nothing.
//!
//! YAML reads a list as null when its last entry is commented out. Kubernetes drops a null by default, which would show all data.
//! So the schema keeps the null of such a field, and [`crate::plan::blank`] refuses it.

use serde::{Deserialize, Deserializer};

/// The key with which a field's schema asks for `nullable`.
pub(super) const KEEPS_NULL: &str = "x-stator-keeps-null";

/// A field that is absent (`None`), null (`Some(None)`), or has a value.
pub type Blankable<T> = Option<Option<T>>;

/// Deserializes a [`Blankable`] that is present.
pub(super) fn present<'de, D, T>(from: D) -> Result<Blankable<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    Option::deserialize(from).map(Some)
}
