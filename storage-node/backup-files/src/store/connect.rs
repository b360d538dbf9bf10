//! Makes a client of a store from the flags, a Secret and the environment.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::local::LocalFileSystem;
use object_store::memory::InMemory;
use object_store::{
    BackoffConfig, Certificate, ClientOptions, HeaderValue, ObjectStore, RetryConfig,
};
use stator_kit::text;

use super::options::{self, GOOGLE_KEY_FILES, Options};
use super::place::{Service, StoreUrl};
use super::redaction::Redaction;
use super::refusal::explain_build;

/// A file of a Secret is a key or a JSON document with one.
const SECRET_BYTES_MAX: u64 = 64 * 1024;
const CA_BYTES_MAX: u64 = 4 * 1024 * 1024;

const CONNECT_TIME: Duration = Duration::from_secs(5);
/// For sending a request with its body, and for each read of the answer: a part of 8 MiB at two megabits a second.
const STEP_TIME: Duration = Duration::from_secs(35);
const RETRIES: usize = 6;
/// After this time a failed request is not repeated.
const RETRY_TIME: Duration = Duration::from_secs(45);

/// Where backups go and how the store lets a node in, as the flags say it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StoreSettings {
    /// `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix` or `file:///folder`.
    pub url: String,
    /// Options of the crate `object_store` with their values.
    pub options: Vec<(String, String)>,
    /// A folder with one file for each further option, such as a mounted Secret. Read anew when it changes.
    pub secret: Option<PathBuf>,
    /// PEM of authorities to trust beside those of the system.
    pub ca: Option<PathBuf>,
}

/// The options may have keys in them.
impl fmt::Debug for StoreSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.options.iter().map(|(name, _)| options::shown(name)).collect();
        let url =
            StoreUrl::parse(&self.url).map_or_else(|_| "invalid".to_owned(), |at| at.to_string());
        f.debug_struct("StoreSettings")
            .field("url", &url)
            .field("options", &names)
            .field("secret", &self.secret)
            .field("ca", &self.ca)
            .finish()
    }
}

/// Reads one `KEY=VALUE` of the command line.
///
/// # Errors
/// There is no `=`, or nothing before it.
pub fn parse_option(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => {
            Ok((key.trim().to_owned(), value.trim().to_owned()))
        }
        _ => Err("expected KEY=VALUE".to_owned()),
    }
}

/// The files of a Secret with their texts, by name.
pub(super) type Secret = Vec<(String, String)>;

/// Reads the folder of a Secret. A mounted one also has hidden files and folders, with which Kubernetes replaces all files at once.
pub(super) fn read_secret(folder: &Path) -> Result<Secret, String> {
    let told = |error: &dyn fmt::Display| format!("{}: {error}", folder.display());
    let mut secret = Secret::new();
    for entry in std::fs::read_dir(folder).map_err(|error| told(&error))? {
        let path = entry.map_err(|error| told(&error))?.path();
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
        let name = name.filter(|name| !name.starts_with('.') && path.is_file());
        if let Some(name) = name {
            let value = text::read(&path, SECRET_BYTES_MAX)
                .map_err(|error| format!("{} {error}", path.display()))?;
            let value = text::trimmed(&value);
            if !value.is_empty() {
                secret.push((name, value.to_owned()));
            }
        }
    }
    secret.sort();
    Ok(secret)
}

/// A client of one bucket.
pub(super) struct Client {
    pub(super) store: Arc<dyn ObjectStore>,
    /// The same client, if the service lists by any prefix and not only by folder.
    pub(super) pages: Option<Arc<dyn PaginatedListStore>>,
    /// Removes secrets from the client's errors.
    pub(super) redaction: Redaction,
}

impl Client {
    fn local(store: impl ObjectStore) -> Self {
        Self { store: Arc::new(store), pages: None, redaction: Redaction::default() }
    }

    fn remote(store: impl ObjectStore + PaginatedListStore) -> Self {
        let store = Arc::new(store);
        Self { store: store.clone(), pages: Some(store), redaction: Redaction::default() }
    }
}

/// Makes a client. It connects with the first request.
pub(super) fn connect(
    place: &StoreUrl,
    settings: &StoreSettings,
    secret: Option<&Secret>,
) -> Result<Client, String> {
    let given = secret.zip(settings.secret.as_deref());
    let given = given.map(|(secret, folder)| with_key_files(place.service, secret, folder));
    let mut options =
        options::gather(place.service, &settings.options, given.as_deref(), |variable| {
            std::env::var(variable).ok()
        })?;
    let build = match place.service {
        Service::Memory => return Ok(Client::local(InMemory::new())),
        Service::Directory => return directory(Path::new(&place.bucket)),
        Service::S3 => s3,
        Service::Google => google,
        Service::Azure => azure,
    };
    options::check_values(&options)?;
    let redaction = redaction(place.service, &options, secret);
    let http = http_client(settings)?;
    let mut built = build(place, options.clone(), http.clone());
    if built.is_err() && options::endpoint(&options).is_some_and(|url| url.starts_with("http://")) {
        // The HTTP client insists on the system's CA roots, although it needs none for this endpoint.
        options.insert("disable_system_certificates".to_owned(), "true".to_owned());
        built = build(place, options, http);
    }
    match built {
        Ok(client) => Ok(Client { redaction, ..client }),
        Err(error) => Err(explain_build(&error, &redaction)),
    }
}

/// Two of Google's options name a key file. In a Secret, a file of such a name usually is the key.
fn with_key_files(service: Service, secret: &Secret, folder: &Path) -> Secret {
    let entries = secret.iter().map(|(name, value)| {
        let option = options::known(service, name).unwrap_or_default();
        if GOOGLE_KEY_FILES.contains(&option.as_str()) && value.starts_with('{') {
            return (name.clone(), folder.join(name).display().to_string());
        }
        (name.clone(), value.clone())
    });
    entries.collect()
}

/// Covers every value of the Secret, all credentials among the options, and the key files that they name.
fn redaction(service: Service, options: &Options, secret: Option<&Secret>) -> Redaction {
    let files = GOOGLE_KEY_FILES.iter().filter_map(|name| options.get(*name));
    let files: Vec<String> =
        files.filter_map(|path| text::read(Path::new(path), SECRET_BYTES_MAX).ok()).collect();
    let of_secret = secret.into_iter().flatten().map(|(_, value)| value.as_str());
    let values = options::sensitive_values(service, options).into_iter().chain(of_secret);
    Redaction::of(values.chain(files.iter().map(String::as_str)))
}

/// The reason for users, if the directory of a store does not exist.
pub(super) fn missing_directory(path: &Path) -> Option<String> {
    (!path.is_dir())
        .then(|| format!("there is no folder {}; is the volume mounted?", path.display()))
}

fn directory(path: &Path) -> Result<Client, String> {
    if let Some(reason) = missing_directory(path) {
        return Err(reason);
    }
    let files = LocalFileSystem::new_with_prefix(path).map_err(|error| error.to_string())?;
    // By default a file could be empty after a power cut.
    Ok(Client::local(files.with_fsync(true)))
}

fn http_client(settings: &StoreSettings) -> Result<ClientOptions, String> {
    let agent = HeaderValue::from_static(concat!("stator/", env!("CARGO_PKG_VERSION")));
    let mut client = ClientOptions::new()
        .with_user_agent(agent)
        .with_content_type_for_suffix("json", "application/json")
        .with_content_type_for_suffix("gz", "application/gzip")
        .with_connect_timeout(CONNECT_TIME)
        .with_read_timeout(STEP_TIME)
        // By default a request ends after 30 s, however much it still has to read. Calls have deadlines by their size.
        .with_timeout_disabled();
    if let Some(path) = &settings.ca {
        let told = |error: &dyn fmt::Display| format!("{} {error}", path.display());
        let pem = text::read(path, CA_BYTES_MAX).map_err(|error| told(&error))?;
        let certificates = Certificate::from_pem_bundle(pem.as_bytes());
        let certificates = certificates.map_err(|_| told(&"has a damaged certificate"))?;
        if certificates.is_empty() {
            return Err(told(&"has no certificate in PEM"));
        }
        for certificate in certificates {
            client = client.with_root_certificate(certificate);
        }
    }
    Ok(client)
}

fn retries() -> RetryConfig {
    let backoff = BackoffConfig {
        init_backoff: Duration::from_millis(100),
        max_backoff: Duration::from_secs(5),
        base: 2.0,
    };
    RetryConfig { backoff, max_retries: RETRIES, retry_timeout: RETRY_TIME }
}

fn s3(
    place: &StoreUrl,
    mut options: Options,
    client: ClientOptions,
) -> object_store::Result<Client> {
    adapt_s3(&place.bucket, &mut options);
    let mut builder = AmazonS3Builder::new().with_client_options(client).with_retry(retries());
    for (name, value) in options {
        builder = builder.with_config(name.parse()?, value);
    }
    Ok(Client::remote(builder.with_bucket_name(&place.bucket).build()?))
}

fn google(
    place: &StoreUrl,
    mut options: Options,
    client: ClientOptions,
) -> object_store::Result<Client> {
    allow_plain(&mut options, "google_base_url");
    let mut builder =
        GoogleCloudStorageBuilder::new().with_client_options(client).with_retry(retries());
    for (name, value) in options {
        builder = builder.with_config(name.parse()?, value);
    }
    Ok(Client::remote(builder.with_bucket_name(&place.bucket).build()?))
}

fn azure(
    place: &StoreUrl,
    mut options: Options,
    client: ClientOptions,
) -> object_store::Result<Client> {
    allow_plain(&mut options, "azure_storage_endpoint");
    let mut builder =
        MicrosoftAzureBuilder::new().with_client_options(client).with_retry(retries());
    for (name, value) in options {
        builder = builder.with_config(name.parse()?, value);
    }
    Ok(Client::remote(builder.with_container_name(&place.bucket).build()?))
}

/// An endpoint with `http://` says that its user wants no TLS.
fn allow_plain(options: &mut Options, endpoint: &str) {
    if options.get(endpoint).is_some_and(|url| url.starts_with("http://")) {
        options.entry("allow_http".to_owned()).or_insert_with(|| "true".to_owned());
    }
}

/// Makes the options mean what they mean to other clients of S3.
fn adapt_s3(bucket: &str, options: &mut Options) {
    const BUCKET_IN_HOST: &str = "aws_virtual_hosted_style_request";
    let is_amazon = options::endpoint(options).is_none_or(|url| {
        let url = url.parse::<http::Uri>().unwrap_or_default();
        let host = url.host().unwrap_or_default();
        host.ends_with(".amazonaws.com") || host.ends_with(".amazonaws.com.cn")
    });
    if is_amazon {
        // A bucket with Object Lock rejects uploads without a checksum. Some other servers reject the header.
        options.entry("aws_checksum_algorithm".to_owned()).or_insert_with(|| "sha256".to_owned());
    }
    // `object_store` prefers the first, too.
    let endpoint = ["aws_endpoint_url_s3", "aws_endpoint"];
    let endpoint = endpoint.into_iter().find(|name| options.contains_key(*name));
    let Some(endpoint) = endpoint else {
        // As Amazon recommends. Its certificates do not fit buckets with a dot.
        if !bucket.contains('.') {
            options.entry(BUCKET_IN_HOST.to_owned()).or_insert_with(|| "true".to_owned());
        }
        return;
    };
    allow_plain(options, endpoint);
    // Not every server that speaks S3 deletes several objects at once.
    options.entry("aws_disable_bulk_delete".to_owned()).or_insert_with(|| "true".to_owned());
    let in_host = options.get(BUCKET_IN_HOST).map(|value| value.to_ascii_lowercase());
    if in_host.is_some_and(|value| matches!(&*value, "1" | "true" | "on" | "yes" | "y"))
        && let Some(url) = options.get_mut(endpoint)
        && let Some((scheme, host)) = url.split_once("://")
        && !host.starts_with(&format!("{bucket}."))
    {
        // `object_store` takes such an endpoint as it is.
        *url = format!("{scheme}://{bucket}.{}", host.trim_end_matches('/'));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHECKSUM: (&str, &str) = ("aws_checksum_algorithm", "sha256");

    fn options(pairs: &[(&str, &str)]) -> Options {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn check(bucket: &str, given: &[(&str, &str)], expected: &[(&str, &str)]) {
        let mut adapted = options(given);
        adapt_s3(bucket, &mut adapted);
        assert_eq!(adapted, options(expected));
    }

    #[test]
    fn the_bucket_is_where_the_server_expects_it() {
        check("a", &[], &[("aws_virtual_hosted_style_request", "true"), CHECKSUM]);
        check("a.b", &[], &[CHECKSUM]);
        let one_by_one = ("aws_disable_bulk_delete", "true");
        check(
            "a",
            &[("aws_endpoint", "https://minio:9000")],
            &[("aws_endpoint", "https://minio:9000"), one_by_one],
        );
        let in_host = ("aws_virtual_hosted_style_request", "True");
        for given in ["https://host:1/", "https://a.host:1"] {
            check(
                "a",
                &[("aws_endpoint", given), in_host],
                &[("aws_endpoint", "https://a.host:1"), in_host, one_by_one],
            );
        }
    }

    #[test]
    fn uploads_to_amazon_have_the_checksum_that_object_lock_requires() {
        let endpoint = ("aws_endpoint", "https://s3.eu-west-1.amazonaws.com/");
        check("a", &[endpoint], &[endpoint, CHECKSUM, ("aws_disable_bulk_delete", "true")]);
        let chosen = ("aws_checksum_algorithm", "crc64nvme");
        check("a.b", &[chosen], &[chosen]);
    }

    #[test]
    fn an_endpoint_without_tls_needs_no_further_option() {
        check(
            "a",
            &[("aws_endpoint", "http://127.0.0.1:1")],
            &[
                ("allow_http", "true"),
                ("aws_disable_bulk_delete", "true"),
                ("aws_endpoint", "http://127.0.0.1:1"),
            ],
        );
    }

    #[test]
    fn a_secret_is_read_as_people_and_kubernetes_write_it() {
        let folder = tempfile::tempdir().unwrap();
        let write =
            |name: &str, text: &[u8]| std::fs::write(folder.path().join(name), text).unwrap();
        std::fs::create_dir(folder.path().join("..2026")).unwrap();
        write("..2026/AWS_ACCESS_KEY_ID", b"key\r\n");
        std::os::unix::fs::symlink("..2026", folder.path().join("..data")).unwrap();
        let link = folder.path().join("AWS_ACCESS_KEY_ID");
        std::os::unix::fs::symlink("..data/AWS_ACCESS_KEY_ID", link).unwrap();
        write("AWS_SECRET_ACCESS_KEY", b"\xEF\xBB\xBFsecret\n");
        write("AWS_SESSION_TOKEN", b"\n");
        let secret = read_secret(folder.path()).unwrap();
        let expected = [("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", "secret")];
        assert_eq!(secret, expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }

    #[test]
    fn settings_never_show_what_is_secret() {
        let option = parse_option("aws_secret_access_key=hidden").unwrap();
        let settings = StoreSettings { options: vec![option], ..StoreSettings::default() };
        let shown = format!("{settings:?}");
        assert!(shown.contains("aws_secret_access_key") && !shown.contains("hidden"), "{shown}");
        assert!(parse_option("=a").is_err() && parse_option("a").is_err());
    }
}
