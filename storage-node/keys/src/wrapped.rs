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
    /// A key of the master key file, used directly.
    Master(MasterKeyId),
    /// Derived from this master key. It stands for `alias/aws/dynamodb`.
    Managed(MasterKeyId),
    /// The ARN of a key in the key service, never that of an alias.
    Customer(String),
}

impl Wrapper {
    /// Returns the master key that unwrapping needs. `None` for a customer key.
    pub fn master_key_id(&self) -> Option<MasterKeyId> {
        match self {
            Self::Master(id) | Self::Managed(id) => Some(*id),
            Self::Customer(_) => None,
        }
    }

    /// Returns the ARN of the customer key. `None` for a master key or a managed key.
    pub fn customer_arn(&self) -> Option<&str> {
        match self {
            Self::Master(_) | Self::Managed(_) => None,
            Self::Customer(arn) => Some(arn),
        }
    }
}

/// A data key that is encrypted under another key, and so is safe to store.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WrappedKey {
    /// The key that can unwrap it.
    pub wrapper: Wrapper,
    /// The sealed data key. For a customer key, the key service decides its format.
    pub ciphertext: Vec<u8>,
}

impl WrappedKey {
    /// Returns the master key that unwrapping needs. `None` if a customer key wraps the data key.
    pub fn master_key_id(&self) -> Option<MasterKeyId> {
        self.wrapper.master_key_id()
    }

    /// Returns the ARN of the customer key that wraps the data key. `None` if a master key or a managed key does.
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
