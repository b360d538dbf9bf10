//! The URL of a sink.

use anyhow::{Context as _, Result, bail, ensure};
use object_store::path::Path;

use crate::place::{Service, is_name};

/// Where a [`Sink`](super::Sink) writes: a bucket and a prefix in it, or a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// The kind of the store.
    pub(super) service: Service,
    /// The name of the bucket or container. It is empty for a directory.
    pub(super) bucket: String,
    /// The path below which files go. For a directory, it is its path from the root.
    pub(super) prefix: Path,
}

impl Location {
    /// Reads the `Url` of a target.
    ///
    /// # Errors
    /// The text is no such URL. No error quotes it, because it may have credentials by mistake.
    pub fn parse(url: &str) -> Result<Self> {
        let (service, rest) = match url.split_once("://") {
            Some(("s3", rest)) => (Service::S3, rest),
            Some(("gs", rest)) => (Service::Google, rest),
            Some(("az", rest)) => (Service::Azure, rest),
            Some(("file", rest)) => (Service::Directory, rest),
            _ => bail!("Url must begin with s3://, gs://, az:// or file://"),
        };
        ensure!(!rest.contains('?'), "Url must have no query: credentials go into CredentialsDir");
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let prefix = if service == Service::Directory {
            ensure!(rest.starts_with('/'), "the Url of a folder has three slashes: file:///folder");
            Path::from_url_path(prefix)
        } else {
            ensure!(is_name(bucket), "Url has no valid bucket name");
            Path::parse(prefix)
        };
        let prefix = prefix.ok().context("the path of Url has an empty or invalid part")?;
        Ok(Self { service, bucket: bucket.to_owned(), prefix })
    }
}
