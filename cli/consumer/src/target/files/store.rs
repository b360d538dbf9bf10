//! A client that writes files below the prefix of a store.

use std::error::Error;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{Certificate, ClientOptions, ObjectStore, ObjectStoreExt as _, RetryConfig};

use super::location::{Location, Service};
use super::options::{self, Options};
use crate::target::secret::Secret;
use crate::target::{Failure, FilesConfig};

/// A batch of 6 MB, at one megabit a second.
const PUT_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Store {
    client: Box<dyn ObjectStore>,
    prefix: Path,
    /// The values that no message may show.
    secrets: Vec<String>,
}

impl Store {
    /// Blocks while it reads the system's CAs.
    pub(super) fn new(
        location: &Location,
        config: &FilesConfig,
        credentials: &Secret,
        tls: &Secret,
    ) -> Result<Self> {
        if location.service == Service::Directory {
            let plain = FilesConfig { url: config.url.clone(), ..FilesConfig::default() };
            ensure!(*config == plain, "a folder has no settings but Url");
            return Self::directory(&format!("/{}", location.prefix));
        }
        let credentials = match config.credentials_dir {
            Some(_) => credentials.clone(),
            None => options::of_environment(),
        };
        let options = options::gather(location, config, &credentials)?;
        let mut http = ClientOptions::new().with_timeout(PUT_TIMEOUT);
        if config.tls_dir.is_some() {
            http = authorities(tls)?.into_iter().fold(http, ClientOptions::with_root_certificate);
        }
        let secrets: Vec<_> = credentials.into_values().filter(|value| value.len() > 5).collect();
        let client = connect(location, &options, http.clone())
            // The HTTP client insists on the system's CAs, even for an endpoint that needs none.
            .or_else(|error| {
                connect(location, &options, http.with_no_system_certificates(true))
                    .map_err(|_| anyhow!(describe(&error, &secrets)))
            })?;
        Ok(Self { client, prefix: location.prefix.clone(), secrets })
    }

    fn directory(path: &str) -> Result<Self> {
        // A missing volume must not turn into a folder of the container, which is lost with it.
        ensure!(std::path::Path::new(path).is_dir(), "there is no folder {path}");
        let client = Box::new(LocalFileSystem::new_with_prefix(path)?.with_fsync(true));
        Ok(Self { client, prefix: Path::default(), secrets: Vec::new() })
    }

    /// No record is at fault when a store fails, so every failure is [`Failure::Unavailable`].
    pub(super) async fn put(&self, parts: &[String], file: Bytes) -> Result<(), Failure> {
        let path = parts.iter().fold(self.prefix.clone(), |path, part| path.join(part.as_str()));
        let put = self.client.put(&path, file.into());
        let reason = match tokio::time::timeout(PUT_TIMEOUT, put).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) => describe(&error, &self.secrets),
            Err(_) => format!("no answer within {PUT_TIMEOUT:?}"),
        };
        Err(Failure::Unavailable(format!("cannot write to the store: {reason}")))
    }
}

fn authorities(tls: &Secret) -> Result<Vec<Certificate>> {
    ensure!(
        !tls.contains_key("tls.key"),
        "client certificates are not supported for stores: leave only ca.crt in TlsDir"
    );
    let pem = tls.get("ca.crt").context("TlsDir has no ca.crt")?;
    let certificates = Certificate::from_pem_bundle(pem.as_bytes()).unwrap_or_default();
    ensure!(!certificates.is_empty(), "ca.crt in TlsDir has no certificate in PEM");
    Ok(certificates)
}

fn connect(
    location: &Location,
    options: &Options,
    http: ClientOptions,
) -> object_store::Result<Box<dyn ObjectStore>> {
    // The trigger retries for longer, and reports meanwhile.
    let retry = RetryConfig { max_retries: 2, retry_timeout: PUT_TIMEOUT, ..Default::default() };
    macro_rules! configured {
        ($builder:ty) => {{
            let mut builder = <$builder>::new().with_client_options(http).with_retry(retry);
            for (name, value) in options {
                builder = builder.with_config(name.parse()?, value);
            }
            builder
        }};
    }
    let bucket = &location.bucket;
    Ok(match location.service {
        Service::Google => {
            Box::new(configured!(GoogleCloudStorageBuilder).with_bucket_name(bucket).build()?)
        }
        Service::Azure => {
            Box::new(configured!(MicrosoftAzureBuilder).with_container_name(bucket).build()?)
        }
        _ => Box::new(configured!(AmazonS3Builder).with_bucket_name(bucket).build()?),
    })
}

/// Of an answer it shows only the status and the error code, because servers quote the request with its token.
fn describe(error: &object_store::Error, secrets: &[String]) -> String {
    let causes = std::iter::successors(Some::<&dyn Error>(error), |&error| error.source());
    let cause = causes.last().map(ToString::to_string).unwrap_or_default();
    let Some((_, answer)) = cause.split_once("status code: ") else {
        return secrets.iter().fold(cause, |text, secret| text.replace(secret, "[redacted]"));
    };
    let status = answer.split(':').next().unwrap_or_default();
    let code = answer.split_once("<Code>").map(|(_, code)| {
        code.chars().take_while(char::is_ascii_alphanumeric).take(64).collect::<String>()
    });
    code.map_or_else(|| status.to_owned(), |code| format!("{status} ({code})"))
}
