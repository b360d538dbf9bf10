//! What both engines on disk know about a tree of `lsm-tree`: its files, its errors, its pace and its need for space.

pub(crate) mod files;
pub(crate) mod pace;
pub(crate) mod space;
pub(crate) mod verify;
pub(crate) mod version;
