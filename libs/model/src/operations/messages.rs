//! Texts of errors that several files use or that need an explanation, word for word as the service has them.

/// Query has neither `KeyConditionExpression` nor `KeyConditions`.
pub(crate) const KEY_CONDITION_MISSING: &str = "Either the KeyConditions or KeyConditionExpression parameter must be specified in the request.";
/// `KeyConditions` is empty.
pub(crate) const KEY_CONDITION_COUNT: &str = "Conditions can be of length 1 or 2 only";
/// A comparison in `KeyConditions` does not describe a range of keys.
pub(crate) const KEY_CONDITION_NOT_INDEXABLE: &str =
    "Attempted conditional constraint is not an indexable operation";
/// The bounds of a legacy BETWEEN are in the wrong order.
pub(crate) const BETWEEN_BOUNDS_REVERSED: &str = "The BETWEEN condition was provided a range where the lower bound is greater than the upper \
     bound";
/// An entry of `AttributeUpdates` has no value. The text follows the prefix of invalid parameters.
pub(crate) const UPDATE_WITHOUT_VALUE: &str =
    "Only DELETE action is allowed when no attribute value is specified";
/// A batch has a key twice in one table.
pub(crate) const DUPLICATE_KEYS: &str = "Provided list of item keys contains duplicates";
