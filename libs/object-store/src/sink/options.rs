//! The options of `object_store` for a sink. They always name credentials, because without any, that crate asks the cloud's
//! metadata service for those of the machine.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};

use super::{Location, SinkSettings};
use crate::options::{Options, is_endpoint, is_key_instead_of_path, known};
use crate::place::{Service, is_name};

/// The variables that count without `CredentialsDir`. A web identity is left out: a worker's token is for the database, not for a cloud.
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
/// The sets of options that are each enough to get credentials for S3. Messages name the first.
const S3_CREDENTIALS: &[&[&str]] = &[
    &["aws_access_key_id", "aws_secret_access_key"],
    &["aws_role_arn", "aws_web_identity_token_file"],
    &["aws_container_credentials_full_uri", "aws_container_authorization_token_file"],
    &["aws_metadata_endpoint"],
];
/// Like [`S3_CREDENTIALS`], for Google.
const GOOGLE_CREDENTIALS: &[&[&str]] = &[
    &["google_service_account_key"],
    &["google_service_account"],
    &["google_application_credentials"],
    &["google_bearer_token"],
];
/// Like [`S3_CREDENTIALS`], for Azure.
const AZURE_CREDENTIALS: &[&[&str]] = &[
    &["azure_storage_account_key"],
    &["azure_storage_sas_key"],
    &["azure_storage_token"],
    &["azure_storage_client_id", "azure_storage_tenant_id", "azure_storage_client_secret"],
    &["azure_storage_client_id", "azure_storage_tenant_id", "azure_federated_token_file"],
    &["azure_msi_endpoint"],
];

/// Returns those of [`VARIABLES`] that are set, with their values.
pub(super) fn of_environment() -> BTreeMap<String, String> {
    let variable = |name: &str| Some((name.to_owned(), std::env::var(name).ok()?));
    VARIABLES.into_iter().filter_map(variable).collect()
}

/// Returns the options of a sink. The settings count before the secret.
pub(super) fn gather(
    location: &Location,
    config: &SinkSettings<'_>,
    secret: &BTreeMap<String, String>,
) -> Result<Options> {
    let (endpoint, credentials) = match location.service {
        Service::S3 => ("aws_endpoint", S3_CREDENTIALS),
        Service::Google => ("google_base_url", GOOGLE_CREDENTIALS),
        Service::Azure => ("azure_storage_endpoint", AZURE_CREDENTIALS),
        Service::Directory | Service::Memory => return Ok(Options::new()),
    };
    let mut options = Options::new();
    for (file, value) in secret.iter().filter(|(_, value)| !value.is_empty()) {
        let Some(name) = known(location.service, file) else { continue };
        let is_key = is_key_instead_of_path(&name, value);
        let folder = config.credentials_dir.filter(|_| is_key);
        let path = folder.map(|folder| folder.join(file).display().to_string());
        options.insert(name, path.unwrap_or_else(|| value.clone()));
    }
    if let Some(url) = options.remove("aws_endpoint_url_s3") {
        options.insert(endpoint.to_owned(), url);
    }
    if let Some(region) = options.remove("aws_default_region") {
        options.entry("aws_region".to_owned()).or_insert(region);
    }
    if let Some(url) = config.endpoint {
        options.insert(endpoint.to_owned(), url.to_owned());
    }
    if let Some(region) = config.region {
        ensure!(location.service == Service::S3, "Region is only for s3://");
        options.insert("aws_region".to_owned(), region.to_owned());
    }
    if !credentials.iter().any(|names| names.iter().all(|name| options.contains_key(*name))) {
        let names = credentials.first().copied().unwrap_or_default().join(" and ").to_uppercase();
        bail!("the store has no credentials: CredentialsDir needs files such as {names}");
    }
    options.iter().try_for_each(|(name, value)| check(config, name, value))?;
    add_defaults(location, options.get(endpoint).cloned().as_deref(), &mut options);
    Ok(options)
}

/// Rejects a value that does not fit into a URL or a header, on which `object_store` panics.
fn check(config: &SinkSettings<'_>, name: &str, value: &str) -> Result<()> {
    if is_endpoint(name) {
        (config.check_endpoint)(value).map_err(|error| error.context(name.to_owned()))?;
    } else if matches!(name, "aws_region" | "azure_storage_account_name") {
        ensure!(is_name(value), "{name} may have only letters, digits, '-', '_' and '.'");
    } else if !matches!(name, "google_service_account_key" | "proxy_ca_certificate") {
        ensure!(!value.contains(char::is_control), "{name} has a control character");
    }
    Ok(())
}

/// Adds the options that the endpoint needs, unless they are given.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_credentials_are_refused_instead_of_asking_a_metadata_service() {
        let secret = ["AWS_ROLE_ARN", "AWS_ACCESS_KEY_ID", "AZURE_CLIENT_ID", "AZURE_TENANT_ID"];
        let secret = secret.map(|name| (name.to_owned(), "x".to_owned())).into();
        let settings = SinkSettings {
            endpoint: None,
            region: None,
            credentials_dir: None,
            tls_dir: None,
            check_endpoint: |_| Ok(()),
        };
        for url in ["s3://lake", "gs://lake", "az://lake"] {
            let error = gather(&Location::parse(url).unwrap(), &settings, &secret).unwrap_err();
            assert!(error.to_string().contains("no credentials"), "{error}");
        }
    }
}
