//! The headers by which a cache relates the answers of the DynamoDB API to the feed.

use std::fmt;

use xxhash_rust::xxh3::xxh3_64;

use crate::Version;

/// In a request, with any value: the caller wants [`Versions`]. In the answer: those versions, perhaps none.
pub const VERSIONS_HEADER: &str = "x-stator-versions";

/// In a Query or Scan, with any value: the page must have every change that the feed has reported, also of a global index.
/// A node that obeys this header also answers [`VERSIONS_HEADER`].
pub const CURRENT_HEADER: &str = "x-stator-current";

/// The versions of the items that one call has read or changed.
///
/// An item is named by a hash of its table id, partition key and sort key. An absent item has no version, and neither has
/// a write that changed nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions(Vec<(u64, Version)>);

impl Versions {
    /// Adds the version of the item with `key`: the table id, and then the key attributes in the memcomparable encoding.
    pub fn add(&mut self, key: &[u8], version: Version) {
        self.0.push((xxh3_64(key), version));
    }

    /// Returns the version of the item with `key`.
    pub fn of(&self, key: &[u8]) -> Option<Version> {
        let wanted = xxh3_64(key);
        self.0.iter().find(|(hash, _)| *hash == wanted).map(|(_, version)| *version)
    }

    /// Reads the value of the header: `hash:version` in hexadecimal, separated by commas. `None` if it is malformed.
    pub fn parse(text: &str) -> Option<Self> {
        let number = |text| u64::from_str_radix(text, 16).ok();
        let pairs = text.split(',').filter(|pair| !pair.is_empty()).map(|pair| {
            let (hash, version) = pair.split_once(':')?;
            Some((number(hash)?, Version(number(version)?)))
        });
        pairs.collect::<Option<_>>().map(Self)
    }
}

impl fmt::Display for Versions {
    /// Each pair ends with a comma, and so does an empty list, because some proxies drop empty headers.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return formatter.write_str(",");
        }
        self.0.iter().try_for_each(|(hash, version)| write!(formatter, "{hash:x}:{:x},", version.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_gives_each_item_its_own_version() {
        let mut versions = Versions::default();
        assert_eq!(Versions::parse(&versions.to_string()), Some(Versions::default()));
        versions.add(b"a", Version(17));
        versions.add(b"b", Version(u64::MAX));
        let read = Versions::parse(&versions.to_string()).unwrap();
        let found = [b"a", b"b", b"c"].map(|key| read.of(key));
        assert_eq!(found, [Some(Version(17)), Some(Version(u64::MAX)), None]);
        assert_eq!(Versions::parse("1:x"), None);
    }
}
