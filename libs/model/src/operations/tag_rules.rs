//! Rules of tags that CreateTable and TagResource share.

use crate::error::ApiError;
use crate::limits;
use crate::table::Tag;

/// Tags whose keys begin like this belong to the service.
const RESERVED_PREFIX: &str = "aws:";

/// Checks a list of tags: distinct keys that are not reserved, and their number.
pub(crate) fn check_tags(tags: &[Tag]) -> Result<(), ApiError> {
    for (at, tag) in tags.iter().enumerate() {
        check_not_reserved(&tag.key)?;
        if tags.iter().take(at).any(|other| other.key == tag.key) {
            return Err(ApiError::validation(format!(
                "Duplicate Tag Keys provided as input: Duplicate Tag Key found {}",
                tag.key
            )));
        }
    }
    check_tag_count(tags.len())
}

/// Refuses the key of a tag that belongs to the service. Callers can neither set nor remove it.
pub(crate) fn check_not_reserved(key: &str) -> Result<(), ApiError> {
    let prefix = key.get(..RESERVED_PREFIX.len());
    if prefix.is_some_and(|prefix| prefix.eq_ignore_ascii_case(RESERVED_PREFIX)) {
        return Err(ApiError::validation(format!(
            "Tag Key cannot be prefixed with {RESERVED_PREFIX}, Key: {key}"
        )));
    }
    Ok(())
}

/// Checks the number of tags of a resource or a request.
pub(crate) fn check_tag_count(count: usize) -> Result<(), ApiError> {
    if count > limits::TAGS_MAX {
        return Err(ApiError::validation(
            "Number of Tags exceed the current limit for the provided ResourceArn",
        ));
    }
    Ok(())
}

/// Adds tags to those of a resource. An existing key gets the new value.
///
/// # Errors
/// The resource would have too many tags, or their text would be too long.
pub fn merge_tags(current: &[Tag], added: &[Tag]) -> Result<Vec<Tag>, ApiError> {
    let mut merged = current.to_vec();
    for tag in added {
        match merged.iter_mut().find(|other| other.key == tag.key) {
            Some(other) => other.value.clone_from(&tag.value),
            None => merged.push(tag.clone()),
        }
    }
    check_tag_count(merged.len())?;
    let bytes: usize = merged.iter().map(|tag| tag.key.len() + tag.value.len()).sum();
    if bytes > limits::TAGS_BYTES_MAX {
        return Err(ApiError::validation(format!(
            "Tag set size {bytes} bytes is above max size limit of {} bytes",
            limits::TAGS_BYTES_MAX
        )));
    }
    Ok(merged)
}
