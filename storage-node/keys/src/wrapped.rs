//! Wrapped data keys. The catalog stores these types with postcard, so the order of fields and variants is fixed.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The fingerprint of a master key. It reveals nothing about the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MasterKeyId(pub [u8; 8]);

impl fmt::Display for MasterKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl FromStr for MasterKeyId {
    type Err = hex::FromHexError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        hex::FromHex::from_hex(text).map(Self)
    }
}

/// The key that wraps a data key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Wrapper {
    Master(MasterKeyId),
    /// Derived from this master key. It stands for `alias/aws/dynamodb`.
    Managed(MasterKeyId),
    /// The ARN of a key in the key service, never that of an alias.
    Customer(String),
}

impl Wrapper {
    pub fn master_key_id(&self) -> Option<MasterKeyId> {
        match self {
            Self::Master(id) | Self::Managed(id) => Some(*id),
            Self::Customer(_) => None,
        }
    }

    pub fn customer_arn(&self) -> Option<&str> {
        match self {
            Self::Master(_) | Self::Managed(_) => None,
            Self::Customer(arn) => Some(arn),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WrappedKey {
    pub wrapper: Wrapper,
    pub ciphertext: Vec<u8>,
}

impl WrappedKey {
    pub fn master_key_id(&self) -> Option<MasterKeyId> {
        self.wrapper.master_key_id()
    }

    pub fn customer_arn(&self) -> Option<&str> {
        self.wrapper.customer_arn()
    }
}

/// The ARN stays the same when the master key rotates.
pub fn managed_key_arn(region: &str, account: &str) -> String {
    key_arn(region, account, "00000000-0000-4000-8000-000000000000")
}

pub(crate) fn key_arn(region: &str, account: &str, key_id: &str) -> String {
    format!("arn:aws:kms:{region}:{account}:key/{key_id}")
}
