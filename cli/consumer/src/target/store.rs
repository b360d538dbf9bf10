//! A folder of an object store, with credentials that follow their files.

use std::io::Write;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use stator_kit::task::{TaskOwner, boxed};
use stator_object_store::{Location, Sink, SinkSettings};

use super::FilesConfig;
use super::endpoint::parse_url;
use super::secret::Followed;

/// One request has a minute, so this much arrives at one megabit a second.
const RANGE_BYTES: usize = 4 << 20;

/// Reads and writes files by their paths in a folder. Its errors have no secret.
pub struct Store {
    sink: Followed<Sink>,
    url: String,
}

impl Store {
    /// Connects to nothing yet.
    ///
    /// # Errors
    /// The URL or the credentials cannot be used.
    #[boxed]
    pub async fn open(config: &FilesConfig, tasks: &TaskOwner) -> Result<Self> {
        let (location, config) = (Location::parse(&config.url.0)?, config.clone());
        let url = config.url.0.trim_end_matches('/').to_owned();
        let folders = [config.credentials_dir.clone(), config.tls_dir.clone()];
        let sink = Followed::start(folders, tasks, move |[credentials, tls]| {
            let settings = SinkSettings {
                endpoint: config.endpoint.as_ref().map(|url| url.0.as_str()),
                region: config.region.as_deref(),
                credentials_dir: config.credentials_dir.as_deref(),
                tls_dir: config.tls_dir.as_deref(),
                check_endpoint: |url| parse_url(url).map(drop),
            };
            Sink::open(&location, &settings, credentials, tls)
        });
        Ok(Self { sink: sink.await?, url })
    }

    /// Returns how a query engine names `path`: by its URL, or by its local path.
    pub fn location(&self, path: &str) -> String {
        match self.url.strip_prefix("file://") {
            Some(folder) => format!("{}/{path}", percent_decode_str(folder).decode_utf8_lossy()),
            None => format!("{}/{path}", self.url),
        }
    }

    /// Writes or replaces a file.
    ///
    /// # Errors
    /// The store fails.
    #[boxed]
    pub async fn put(&self, path: &str, file: Bytes) -> Result<()> {
        self.sink
            .current()
            .put(&parts(path), file)
            .await
            .map_err(|reason| anyhow!("cannot write to the store: {reason}"))
    }

    /// Returns the size of a file. `None` if there is none.
    ///
    /// # Errors
    /// The store fails.
    #[boxed]
    pub async fn size(&self, path: &str) -> Result<Option<u64>> {
        self.sink.current().size(&parts(path)).await.map_err(|reason| unreadable(path, &reason))
    }

    /// Returns a small file that others may be replacing. `None` if there is none.
    pub(super) async fn read_whole(&self, path: &str) -> Result<Option<Bytes>> {
        self.sink
            .current()
            .read_whole(&parts(path))
            .await
            .map_err(|reason| unreadable(path, &reason))
    }

    /// Returns up to `count` names of files in `folder`, of those that `is_wanted` accepts.
    pub(super) async fn list(
        &self,
        folder: &str,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
        count: usize,
    ) -> Result<Vec<String>> {
        self.sink
            .current()
            .list(&parts(folder), is_wanted, count)
            .await
            .map_err(|reason| unreadable(folder, &reason))
    }

    pub(super) async fn delete(&self, path: &str) -> Result<()> {
        self.sink
            .current()
            .delete(&parts(path))
            .await
            .map_err(|reason| anyhow!("cannot delete from the store: {reason}"))
    }

    /// Copies a file to `out`, and returns that. `None` if there is no such file.
    ///
    /// # Errors
    /// The store or `out` fails.
    pub async fn get<W: Write>(&self, path: &str, mut out: W) -> Result<Option<W>> {
        let Some(size) = self.size(path).await? else { return Ok(None) };
        for from in (0..size).step_by(RANGE_BYTES) {
            let range = self
                .sink
                .current()
                .read(&parts(path), from..size.min(from + RANGE_BYTES as u64))
                .await;
            out.write_all(&range.map_err(|reason| unreadable(path, &reason))?)?;
        }
        Ok(Some(out))
    }
}

fn parts(path: &str) -> Vec<String> {
    path.split('/').map(str::to_owned).collect()
}

fn unreadable(path: &str, reason: &str) -> anyhow::Error {
    anyhow!("cannot read {path} from the store: {reason}")
}
