//! Fields that hide data, and whose absence hides nothing.
//!
//! YAML reads a list as null when its last entry is commented out. Kubernetes drops a null by default, which would show all data.
//! So the schema keeps the null of such a field, and the plans' module `blank` refuses it.

use serde::{Deserialize, Deserializer};

/// Returns the path of a kind's [`Blankable`] field in the schema of its spec.
pub(super) fn field_of(kind: &str) -> Option<&'static str> {
    match kind {
        "RestGateway" => Some("routes/items/properties/attributes"),
        "Trigger" => Some("filterCriteria"),
        _ => None,
    }
}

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
