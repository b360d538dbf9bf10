//! Why a key cannot be used.

use crate::wrapped::MasterKeyId;

/// A flag, or the file that it names, is unusable. The text never quotes the file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(pub(crate) String);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error("the master key {0} is not in --master-key-file")]
    MasterKeyMissing(MasterKeyId),
    #[error("the key {0} does not exist")]
    NotFound(String),
    #[error("the key {0} is disabled")]
    Disabled(String),
    #[error(
        "the needed version of the key {0} is retired; lower the key's min_decryption_version in Vault"
    )]
    VersionRetired(String),
    #[error(
        "the key {0} was replaced by another key of the same name; restore the original key from a backup of Vault"
    )]
    Recreated(String),
    #[error("the key {0} is pending deletion")]
    PendingDeletion(String),
    #[error("access to the key {0} is denied")]
    Denied(String),
    /// The name or type of the key is wrong, or this node has no key service for it.
    #[error("{0}")]
    Unusable(String),
    /// The key service has said nothing about the key. It may also have rejected this node's own credentials.
    #[error("the key service is unavailable: {0}")]
    Unreachable(String),
    #[error("the wrapped data key is damaged")]
    Corrupt,
}

impl KeyError {
    /// Whether the key service itself has refused the key.
    pub fn is_revoked(&self) -> bool {
        matches!(
            self,
            Self::NotFound(_)
                | Self::Disabled(_)
                | Self::VersionRetired(_)
                | Self::Recreated(_)
                | Self::PendingDeletion(_)
                | Self::Denied(_)
        )
    }

    /// The message of DynamoDB's ValidationException.
    pub fn api_message(&self) -> String {
        let (kind, code, text) = match self {
            Self::NotFound(arn) => {
                ("validation", "NotFoundException", format!("Key '{arn}' does not exist"))
            }
            Self::Disabled(arn) => {
                ("key disabled", "DisabledException", format!("{arn} is disabled."))
            }
            Self::VersionRetired(_) => ("key disabled", "DisabledException", self.to_string()),
            Self::Recreated(_) => ("validation", "NotFoundException", self.to_string()),
            Self::PendingDeletion(arn) => {
                ("validation", "KMSInvalidStateException", format!("{arn} is pending deletion."))
            }
            Self::Denied(_) => return format!("KMS key access denied error: {self}"),
            _ => return format!("KMS validation error: {self}"),
        };
        format!(
            "KMS {kind} error: com.amazonaws.services.kms.model.{code}: {text} (Service: AWSKMS; Status Code: 400; \
             Error Code: {code}; Request ID: 00000000-0000-0000-0000-000000000000; Proxy: null)"
        )
    }
}
