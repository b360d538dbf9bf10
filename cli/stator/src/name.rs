//! Checks the names that users type, before they become part of a path.

use anyhow::{Result, ensure};

/// A table or Region name, for a URL or a file name.
pub(crate) fn segment(name: &str) -> Result<&str> {
    ensure!(
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c)),
        "{name:?} is not a valid name"
    );
    Ok(name)
}
