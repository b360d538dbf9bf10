//! The options of `object_store` for a target. They always name credentials, because without any, that crate asks the cloud's
//! metadata service for those of the machine.

use std::collections::BTreeMap;
use std::str::FromStr;

use anyhow::{Result, bail, ensure};
use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use object_store::gcp::GoogleConfigKey;

use super::location::{Location, Service, is_word};
use crate::target::FilesConfig;
use crate::target::endpoint::parse_url;
use crate::target::secret::Secret;

/// By the canonical names of `object_store`.
pub(super) type Options = BTreeMap<String, String>;

/// What counts without `CredentialsDir`. A web identity is left out: a worker's token is for the database, not for a cloud.
const VARIABLES: [&str; 10] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_REGION",
    "AWS_ENDPOINT_URL_S3",
    "GOOGLE_SERVICE_ACCOUNT_KEY",
    "GOOGLE_APPLICATION_CREDENTIALS",
    "AZURE_STORAGE_ACCOUNT_NAME",
    "AZURE_STORAGE_ACCOUNT_KEY",
    "AZURE_STORAGE_SAS_TOKEN",
];
/// Each list is enough to get credentials. Messages name the first.
const S3_CREDENTIALS: &[&[&str]] = &[
    &["aws_access_key_id", "aws_secret_access_key"],
    &["aws_role_arn", "aws_web_identity_token_file"],
    &["aws_container_credentials_full_uri", "aws_container_authorization_token_file"],
    &["aws_metadata_endpoint"],
];
const GOOGLE_CREDENTIALS: &[&[&str]] = &[
    &["google_service_account_key"],
    &["google_service_account"],
    &["google_application_credentials"],
    &["google_bearer_token"],
];
const AZURE_CREDENTIALS: &[&[&str]] = &[
    &["azure_storage_account_key"],
    &["azure_storage_sas_key"],
    &["azure_storage_token"],
    &["azure_storage_client_id", "azure_storage_tenant_id", "azure_storage_client_secret"],
    &["azure_storage_client_id", "azure_storage_tenant_id", "azure_federated_token_file"],
    &["azure_msi_endpoint"],
];
/// Their value is the path of a key. In a Secret, a file of such a name usually is the key.
const KEY_FILES: [&str; 2] = ["google_service_account", "google_application_credentials"];
const ENDPOINTS: [&str; 3] = ["aws_endpoint", "google_base_url", "azure_storage_endpoint"];
const CREDENTIAL_ENDPOINTS: [&str; 5] = [
    "aws_endpoint_url_sts",
    "aws_metadata_endpoint",
    "aws_container_credentials_full_uri",
    "azure_storage_authority_host",
    "azure_msi_endpoint",
];

pub(super) fn of_environment() -> Secret {
    let variable = |name: &str| Some((name.to_owned(), std::env::var(name).ok()?));
    VARIABLES.into_iter().filter_map(variable).collect()
}

/// The configuration counts before the secret.
pub(super) fn gather(
    location: &Location,
    config: &FilesConfig,
    secret: &Secret,
) -> Result<Options> {
    let (endpoint, credentials) = match location.service {
        Service::S3 => ("aws_endpoint", S3_CREDENTIALS),
        Service::Google => ("google_base_url", GOOGLE_CREDENTIALS),
        Service::Azure => ("azure_storage_endpoint", AZURE_CREDENTIALS),
        Service::Directory => return Ok(Options::new()),
    };
    let mut options = Options::new();
    for (file, value) in secret.iter().filter(|(_, value)| !value.is_empty()) {
        let Some(name) = canonical(location.service, file) else { continue };
        let is_key = KEY_FILES.contains(&name.as_str()) && value.starts_with('{');
        let folder = config.credentials_dir.as_ref().filter(|_| is_key);
        let path = folder.map(|folder| folder.join(file).display().to_string());
        options.insert(name, path.unwrap_or_else(|| value.clone()));
    }
    if let Some(url) = options.remove("aws_endpoint_url_s3") {
        options.insert(endpoint.to_owned(), url);
    }
    if let Some(region) = options.remove("aws_default_region") {
        options.entry("aws_region".to_owned()).or_insert(region);
    }
    if let Some(url) = &config.endpoint {
        options.insert(endpoint.to_owned(), url.0.clone());
    }
    if let Some(region) = &config.region {
        ensure!(location.service == Service::S3, "Region is only for s3://");
        options.insert("aws_region".to_owned(), region.clone());
    }
    if !credentials.iter().any(|names| names.iter().all(|name| options.contains_key(*name))) {
        let names = credentials.first().copied().unwrap_or_default().join(" and ").to_uppercase();
        bail!("the store has no credentials: CredentialsDir needs files such as {names}");
    }
    options.iter().try_for_each(|(name, value)| check(name, value))?;
    add_defaults(location, options.get(endpoint).cloned().as_deref(), &mut options);
    Ok(options)
}

fn canonical(service: Service, name: &str) -> Option<String> {
    fn parse<K: FromStr + AsRef<str>>(name: &str) -> Option<String> {
        name.parse::<K>().ok().map(|key| key.as_ref().to_owned())
    }
    let name = name.to_ascii_lowercase().replace('-', "_");
    match service {
        Service::S3 => parse::<AmazonS3ConfigKey>(&name),
        Service::Google => parse::<GoogleConfigKey>(&name),
        Service::Azure => parse::<AzureConfigKey>(&name),
        Service::Directory => None,
    }
}

/// `object_store` panics on values that do not fit into a URL or a header.
fn check(name: &str, value: &str) -> Result<()> {
    if ENDPOINTS.contains(&name) || CREDENTIAL_ENDPOINTS.contains(&name) {
        parse_url(value).map_err(|error| error.context(name.to_owned()))?;
    } else if matches!(name, "aws_region" | "azure_storage_account_name") {
        ensure!(is_word(value), "{name} may have only letters, digits, '-', '_' and '.'");
    } else if !matches!(name, "google_service_account_key" | "proxy_ca_certificate") {
        ensure!(!value.contains(char::is_control), "{name} has a control character");
    }
    Ok(())
}

fn add_defaults(location: &Location, endpoint: Option<&str>, options: &mut Options) {
    let mut add = |name: &str, value: &str| {
        options.entry(name.to_owned()).or_insert_with(|| value.to_owned());
    };
    if endpoint.is_some_and(|url| url.starts_with("http://")) {
        add("allow_http", "true");
    }
    if location.service == Service::S3 && endpoint.is_none() {
        // A bucket with Object Lock rejects uploads without a checksum. Some other servers reject the header.
        add("aws_checksum_algorithm", "sha256");
        // Amazon's certificates do not fit buckets with a dot.
        if !location.bucket.contains('.') {
            add("aws_virtual_hosted_style_request", "true");
        }
    }
}
