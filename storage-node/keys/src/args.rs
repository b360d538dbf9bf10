//! The flags for keys. They are the only source of a key service's address.

use std::path::PathBuf;

use crate::error::ConfigError;
use crate::source::KeySource;

/// The flags for the master key file and the key service.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct KeyArgs {
    /// Encrypt volumes and backups. The file has one key on each line, from `openssl rand -base64 32`, and is reloaded. The first
    /// key is current. Keep the others, because older backups need them.
    #[arg(long, env = "STATOR_MASTER_KEY_FILE", value_name = "FILE")]
    pub master_key_file: Option<PathBuf>,
    /// Compress the items of STANDARD_INFREQUENT_ACCESS tables even if they are encrypted. Their sizes on disk then depend on their
    /// contents. Use the same on all nodes.
    #[arg(long, env = "STATOR_COMPRESS_BEFORE_ENCRYPTION")]
    pub compress_before_encryption: bool,
    /// The Vault server whose transit engine has the customer keys.
    #[arg(long, env = "STATOR_VAULT_ADDRESS", value_name = "URL")]
    #[arg(requires = "master_key_file", requires = "vault_login", conflicts_with = "kms_region")]
    pub vault_address: Option<String>,
    /// The path of the transit engine. Default: transit.
    #[arg(
        long,
        env = "STATOR_VAULT_TRANSIT_MOUNT",
        value_name = "PATH",
        requires = "vault_address"
    )]
    pub vault_transit_mount: Option<String>,
    /// The Vault namespace.
    #[arg(long, env = "STATOR_VAULT_NAMESPACE", value_name = "NAME", requires = "vault_address")]
    pub vault_namespace: Option<String>,
    /// A file with a Vault token. The node reads it for each call, and does not renew the token.
    #[arg(long, env = "STATOR_VAULT_TOKEN_FILE", value_name = "FILE", requires = "vault_address")]
    #[arg(group = "vault_login")]
    pub vault_token_file: Option<PathBuf>,
    /// Log in to Vault with this role of its Kubernetes auth method.
    #[arg(long, env = "STATOR_VAULT_ROLE", value_name = "ROLE", requires = "vault_address")]
    #[arg(group = "vault_login")]
    pub vault_role: Option<String>,
    /// The path of the Kubernetes auth method. Default: kubernetes.
    #[arg(long, env = "STATOR_VAULT_AUTH_MOUNT", value_name = "PATH", requires = "vault_role")]
    pub vault_auth_mount: Option<String>,
    /// The service account token for the login. Default: the pod's own.
    #[arg(long, env = "STATOR_VAULT_JWT_FILE", value_name = "FILE", requires = "vault_role")]
    pub vault_jwt_file: Option<PathBuf>,
    /// The Region of AWS KMS that has the customer keys.
    #[arg(long, env = "STATOR_KMS_REGION", value_name = "REGION", requires = "master_key_file")]
    pub kms_region: Option<String>,
    /// The endpoint of AWS KMS. Default: that of the Region.
    #[arg(long, env = "STATOR_KMS_ENDPOINT", value_name = "URL", requires = "kms_region")]
    pub kms_endpoint: Option<String>,
    /// A directory with the files AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for KMS. Default: the AWS variables, or the role of
    /// the pod or instance.
    #[arg(long, env = "STATOR_KMS_SECRET", value_name = "DIR", requires = "kms_region")]
    pub kms_secret: Option<PathBuf>,
    /// PEM of authorities to trust for Vault or KMS, beside those of the system.
    #[arg(long, env = "STATOR_KEY_SERVICE_CA", value_name = "FILE")]
    pub key_service_ca: Option<PathBuf>,
    /// How often the cluster checks whether a customer key was revoked or has returned. Default: 30.
    #[arg(long, env = "STATOR_KEY_CHECK_SECONDS", value_name = "SECONDS")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    pub key_check_seconds: Option<u32>,
    /// How long tables stay open while their key service is unavailable. Default: 86400.
    #[arg(long, env = "STATOR_KEY_GRACE_SECONDS", value_name = "SECONDS")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    pub key_grace_seconds: Option<u32>,
}

impl KeyArgs {
    /// Reads the master key file. It does not contact the key service.
    pub fn open(&self) -> Result<KeySource, ConfigError> {
        KeySource::open(self)
    }
}
