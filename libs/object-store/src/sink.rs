//! A store into which a trigger or an export writes files. Messages name the settings as the JSON of a target does.

mod location;
mod options;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path as FilePath;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use futures::TryStreamExt as _;
use object_store::path::Path;
use object_store::{Certificate, ClientOptions, ObjectStoreExt as _, RetryConfig};
use stator_kit::task::boxed;

pub use self::location::Location;
use crate::client::Client;
use crate::place::Service;
use crate::redaction::Redaction;
use crate::refusal::{is_missing, summary};

/// The time for writing one file: a batch of 6 MB, at one megabit a second.
const PUT_TIMEOUT: Duration = Duration::from_secs(60);

/// The settings of a [`Sink`] beside its URL.
pub struct SinkSettings<'a> {
    /// The URL of the service, unless it is the cloud's own.
    pub endpoint: Option<&'a str>,
    /// The Region of a bucket at S3.
    pub region: Option<&'a str>,
    /// The folder from which the credentials were read. Without one they come from the environment.
    pub credentials_dir: Option<&'a FilePath>,
    /// The folder from which `ca.crt` was read.
    pub tls_dir: Option<&'a FilePath>,
    /// Checks each URL among the options. The caller has one rule for the URLs of all its targets.
    pub check_endpoint: fn(&str) -> Result<()>,
}

/// A client that writes and reads files below the prefix of a store.
pub struct Sink {
    client: Client,
    service: Service,
    prefix: Path,
}

impl Sink {
    /// Returns a sink that connects with its first write. It blocks while it reads the system's CAs.
    ///
    /// `credentials` and `tls` are the files of the two folders in `settings`, by name.
    ///
    /// # Errors
    /// The settings or the files cannot be used. The text has no secret.
    pub fn open(
        location: &Location,
        settings: &SinkSettings<'_>,
        credentials: &BTreeMap<String, String>,
        tls: &BTreeMap<String, String>,
    ) -> Result<Self> {
        let Location { service, bucket, prefix } = location;
        if *service == Service::Directory {
            let is_plain = settings.endpoint.or(settings.region).is_none()
                && settings.credentials_dir.or(settings.tls_dir).is_none();
            ensure!(is_plain, "a folder has no settings but Url");
            return Self::directory(FilePath::new(&format!("/{prefix}")));
        }
        let credentials = match settings.credentials_dir {
            Some(_) => credentials.clone(),
            None => options::of_environment(),
        };
        let options = options::gather(location, settings, &credentials)?;
        let mut http = ClientOptions::new().with_timeout(PUT_TIMEOUT);
        if settings.tls_dir.is_some() {
            http = authorities(tls)?.into_iter().fold(http, ClientOptions::with_root_certificate);
        }
        let redaction =
            Redaction::of_store(*service, &options, credentials.values().map(String::as_str));
        // The trigger retries for longer, and reports meanwhile.
        let retry =
            RetryConfig { max_retries: 2, retry_timeout: PUT_TIMEOUT, ..Default::default() };
        let build =
            |http| Client::remote(*service, bucket, &options, http, retry.clone(), &redaction);
        let client = build(http.clone())
            // The HTTP client insists on the system's CAs, even for an endpoint that needs none.
            .or_else(|error| {
                build(http.with_no_system_certificates(true))
                    .map_err(|_| anyhow!(summary(&error, &redaction)))
            })?;
        Ok(Self { client, service: *service, prefix: prefix.clone() })
    }

    /// Returns a sink in an existing directory. A missing volume must not turn into a folder of the container, which is lost with it.
    fn directory(path: &FilePath) -> Result<Self> {
        ensure!(path.is_dir(), "there is no folder {}", path.display());
        Ok(Self {
            client: Client::directory(path)?,
            service: Service::Directory,
            prefix: Path::default(),
        })
    }

    /// Writes or replaces the file whose path below the prefix has the segments `parts`.
    ///
    /// # Errors
    /// The store fails, or does not answer within a minute. The text has no secret.
    #[boxed]
    pub async fn put(&self, parts: &[String], file: Bytes) -> Result<(), String> {
        self.answer(self.client.store.put(&self.path(parts), file.into())).await.map(drop)
    }

    /// Returns the size of a file. `None` if there is none.
    ///
    /// # Errors
    /// As [`Self::put`].
    #[boxed]
    pub async fn size(&self, parts: &[String]) -> Result<Option<u64>, String> {
        self.answer(async {
            // An answer to HEAD has no error code, so its 404 could also mean a missing bucket or a gateway without a backend.
            let (store, path) = (&self.client.store, self.path(parts));
            match store.head(&path).await {
                Err(object_store::Error::NotFound { .. }) => match store.get(&path).await {
                    Err(error) if is_missing(self.service, &error) => Ok(None),
                    found => found.map(|file| Some(file.meta.size)),
                },
                found => found.map(|file| Some(file.size)),
            }
        })
        .await
    }

    /// Returns a range of a file.
    ///
    /// # Errors
    /// As [`Self::put`].
    #[boxed]
    pub async fn read(&self, parts: &[String], range: Range<u64>) -> Result<Bytes, String> {
        self.answer(self.client.store.get_range(&self.path(parts), range)).await
    }

    /// Returns a small file in one request, so that it is whole even if somebody replaces it. `None` if there is none.
    ///
    /// # Errors
    /// As [`Self::put`].
    #[boxed]
    pub async fn read_whole(&self, parts: &[String]) -> Result<Option<Bytes>, String> {
        self.answer(async {
            match self.client.store.get(&self.path(parts)).await {
                Err(error) if is_missing(self.service, &error) => Ok(None),
                found => found?.bytes().await.map(Some),
            }
        })
        .await
    }

    /// Returns up to `count` names of files directly in a folder, of those that `is_wanted` accepts.
    ///
    /// # Errors
    /// As [`Self::put`].
    #[boxed]
    pub async fn list(
        &self,
        folder: &[String],
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
        count: usize,
    ) -> Result<Vec<String>, String> {
        let folder = self.path(folder);
        let (mut files, mut names) = (self.client.store.list(Some(&folder)), Vec::new());
        while names.len() < count
            && let Some(file) = self.answer(files.try_next()).await?
        {
            let is_inside = |name: &&str| file.location == folder.clone().join(*name);
            names.extend(
                file.location
                    .filename()
                    .filter(is_inside)
                    .filter(|it| is_wanted(it))
                    .map(str::to_owned),
            );
        }
        Ok(names)
    }

    /// Deletes a file, if it exists.
    ///
    /// # Errors
    /// As [`Self::put`].
    #[boxed]
    pub async fn delete(&self, parts: &[String]) -> Result<(), String> {
        self.answer(async {
            match self.client.store.delete(&self.path(parts)).await {
                Err(error) if is_missing(self.service, &error) => Ok(()),
                outcome => outcome,
            }
        })
        .await
    }

    fn path(&self, parts: &[String]) -> Path {
        parts.iter().fold(self.prefix.clone(), |path, part| path.join(part.as_str()))
    }

    async fn answer<T>(
        &self,
        call: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, String> {
        match tokio::time::timeout(PUT_TIMEOUT, call).await {
            Ok(answer) => answer.map_err(|error| summary(&error, &self.client.redaction)),
            Err(_) => Err(format!("no answer within {PUT_TIMEOUT:?}")),
        }
    }
}

/// Returns the certificates in `ca.crt`. It refuses a client certificate, which `object_store` cannot present.
fn authorities(tls: &BTreeMap<String, String>) -> Result<Vec<Certificate>> {
    ensure!(
        !tls.contains_key("tls.key"),
        "client certificates are not supported for stores: leave only ca.crt in TlsDir"
    );
    let pem = tls.get("ca.crt").context("TlsDir has no ca.crt")?;
    let certificates = Certificate::from_pem_bundle(pem.as_bytes()).unwrap_or_default();
    ensure!(!certificates.is_empty(), "ca.crt in TlsDir has no certificate in PEM");
    Ok(certificates)
}
