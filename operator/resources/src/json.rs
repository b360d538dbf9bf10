//! Edits of JSON objects.

use serde_json::Value;

/// Adds the members of `more` to an object.
pub fn extend(object: &mut Value, more: Value) {
    if let (Value::Object(object), Value::Object(more)) = (object, more) {
        object.extend(more);
    }
}
