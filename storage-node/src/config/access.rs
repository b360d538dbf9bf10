//! Flags for TLS towards clients, identity providers and the audit log.

use std::path::PathBuf;

use clap::Args;
use stator_audit::{AuditArgs, AuditOptions};

/// The values of [`AccessArgs`], which describes each.
#[derive(Debug, Clone, Default)]
pub struct AccessOptions {
    /// The directory with the certificate of the API and admin ports. `None` for plain text only.
    pub api_tls_dir: Option<PathBuf>,
    /// Whether the API and admin ports refuse plain text, except for the health check.
    pub require_tls: bool,
    /// The URLs of the OpenID Connect providers whose public keys the node may fetch.
    pub oidc_issuers: Vec<String>,
    /// The PEM file with the CA certificates of the OpenID Connect providers.
    pub oidc_ca_file: PathBuf,
    /// What the audit log records, and where.
    pub audit: AuditOptions,
}

/// Flags for TLS towards clients, identity providers and the audit log.
#[derive(Debug, Args)]
pub struct AccessArgs {
    /// Directory with tls.crt and tls.key, reloaded when they change. The API and admin ports then accept TLS beside plain text.
    #[arg(long, env = "STATOR_API_TLS_DIR")]
    pub api_tls_dir: Option<PathBuf>,
    /// Refuse plain text on the API and admin ports, except for the health check `GET /`.
    #[arg(long, env = "STATOR_REQUIRE_TLS", requires_if("true", "api_tls_dir"))]
    pub require_tls: bool,
    /// URLs of OpenID Connect providers whose public keys the node may fetch, `https://...,https://...`. Use the same on all nodes.
    #[arg(long, env = "STATOR_OIDC_ISSUERS", value_delimiter = ',', value_parser = parse_issuer)]
    pub oidc_issuers: Vec<String>,
    /// CA certificates for `--oidc-issuers`, in PEM.
    #[arg(long, env = "STATOR_OIDC_CA_FILE", default_value = stator_kit::tls::SYSTEM_CA_FILE)]
    pub oidc_ca_file: PathBuf,
    /// Flags for the audit log.
    #[command(flatten)]
    pub audit: AuditArgs,
}

impl AccessArgs {
    /// Converts the flags to the options of a node.
    #[must_use]
    pub fn options(self) -> AccessOptions {
        let Self { api_tls_dir, require_tls, oidc_issuers, oidc_ca_file, audit } = self;
        AccessOptions {
            api_tls_dir,
            require_tls,
            oidc_issuers,
            oidc_ca_file,
            audit: audit.options(),
        }
    }
}

fn parse_issuer(text: &str) -> Result<String, String> {
    match text.starts_with("https://") && text.parse::<http::Uri>().is_ok() {
        true => Ok(text.to_owned()),
        false => Err("expected a URL that begins with https://".to_owned()),
    }
}
