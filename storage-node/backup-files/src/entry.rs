//! How a manifest names a file.

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_types::Hlc;

/// How a manifest names a file of items or changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FileEntry {
    /// Relative to the folder of the manifest, so that the folder can be copied and moved. Empty until the file has a name.
    pub path: String,
    /// Size of the compressed file.
    pub size_bytes: u64,
    /// SHA-256 of the compressed file, 64 hexadecimal digits.
    pub sha256: String,
    /// Number of items or changes.
    pub items: u64,
    /// The smallest timestamp in the file. Zero if it is empty.
    #[serde(with = "stamp")]
    pub first: Hlc,
    /// The greatest timestamp in the file.
    #[serde(with = "stamp")]
    pub last: Hlc,
}

/// A file that is ready to be stored.
#[derive(Debug, Clone)]
pub struct FinishedFile {
    /// The bytes of the file.
    pub body: Bytes,
    /// What a manifest records of the file.
    pub entry: FileEntry,
}

impl FinishedFile {
    /// The file with its path, relative to the folder of the manifest that will name it.
    #[must_use]
    pub fn named(mut self, path: String) -> Self {
        self.entry.path = path;
        self
    }
}

/// The SHA-256 of `body` in hexadecimal digits.
#[must_use]
pub fn sha256(body: &[u8]) -> String {
    digest(&SHA256, body).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Stamps in JSON: decimal digits in a string. As a JSON number, most readers would round them, because timestamps are greater than
/// 2^53.
pub mod stamp {
    use std::fmt;

    use serde::de::{Error, Visitor};
    use serde::{Deserializer, Serializer};
    use stator_types::Hlc;

    /// Writes a timestamp.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(stamp: &Hlc, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&stamp.0)
    }

    /// Reads a timestamp.
    ///
    /// # Errors
    /// The value is not a string of digits.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Hlc, D::Error> {
        deserializer.deserialize_str(Digits)
    }

    struct Digits;

    impl Visitor<'_> for Digits {
        type Value = Hlc;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a timestamp, which is a string of digits")
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<Hlc, E> {
            text.parse()
                .map(Hlc)
                .map_err(|_| E::invalid_value(serde::de::Unexpected::Str(text), &self))
        }
    }
}
