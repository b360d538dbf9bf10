//! A key as moka holds it.

use std::borrow::Borrow;
use std::hash::{Hash, Hasher};

/// The longest key without an allocation of its own. With it, the type has 32 bytes.
const INLINE_BYTES: usize = 30;

/// The bytes of a key. moka allocates each key, so a short one is kept in that allocation.
pub(super) enum HeldKey {
    Inline { length: u8, bytes: [u8; INLINE_BYTES] },
    Boxed(Box<[u8]>),
}

impl HeldKey {
    pub(super) fn new(key: &[u8]) -> Self {
        let mut bytes = [0; INLINE_BYTES];
        match (bytes.get_mut(..key.len()), u8::try_from(key.len())) {
            (Some(used), Ok(length)) => {
                used.copy_from_slice(key);
                Self::Inline { length, bytes }
            }
            _ => Self::Boxed(key.into()),
        }
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Inline { length, bytes } => bytes.split_at(usize::from(*length)).0,
            Self::Boxed(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for HeldKey {
    fn borrow(&self) -> &[u8] {
        self.as_bytes()
    }
}

// `Borrow` requires that a key hashes and compares like its bytes.
impl Hash for HeldKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_bytes().hash(state);
    }
}

impl PartialEq for HeldKey {
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl Eq for HeldKey {}
