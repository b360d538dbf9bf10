//! The URL of a store.

use anyhow::{Context as _, Result, bail, ensure};
use object_store::path::Path;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Service {
    S3,
    Google,
    Azure,
    Directory,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) service: Service,
    /// Empty for a directory.
    pub(super) bucket: String,
    /// For a directory, its path from the root.
    pub(super) prefix: Path,
}

impl Location {
    /// No error quotes the URL, which may have credentials by mistake.
    pub(super) fn parse(url: &str) -> Result<Self> {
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
            ensure!(is_word(bucket), "Url has no valid bucket name");
            Path::parse(prefix)
        };
        let prefix = prefix.ok().context("the path of Url has an empty or invalid part")?;
        Ok(Self { service, bucket: bucket.to_owned(), prefix })
    }
}

/// Whether the text can be a part of a host name.
pub(super) fn is_word(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
}
