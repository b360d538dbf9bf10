//! Data keys, and the keys that wrap them: master keys from a file, and customer keys in Vault or AWS KMS (ADR 0042).

mod args;
mod data_key;
mod error;
mod master;
mod service;
mod source;
mod wrapped;

pub use args::KeyArgs;
pub use data_key::{DataKey, KEY_LEN, OVERHEAD_LEN};
pub use error::{ConfigError, KeyError};
pub use source::KeySource;
pub use wrapped::{MasterKeyId, WrappedKey, Wrapper, managed_key_arn};
