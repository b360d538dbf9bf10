//! Reads the folders of a target, which are mounted Secrets on Kubernetes, and follows their changes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow};
use parking_lot::Mutex;
use stator_kit::task::{TaskOwner, blocking};
use stator_kit::text;
use stator_kit::tls::{
    MutualTls, RELOAD_INTERVAL, ReloadingClientConfig, SYSTEM_CA_FILE, TlsFiles,
};
use tracing::{info, warn};

/// The limit of a Secret.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The trimmed texts of a folder's files, by name.
pub(super) type Secret = BTreeMap<String, String>;

/// A value that is built again when its folders change. While they cannot be used, the last value stays.
pub(super) struct Followed<T>(Arc<Mutex<Arc<T>>>);

impl<T: Send + Sync + 'static> Followed<T> {
    /// `build` gets an empty secret for a folder that is `None`. It may block.
    pub(super) async fn start<const N: usize>(
        folders: [Option<PathBuf>; N],
        tasks: &TaskOwner,
        build: impl Fn(&[Secret; N]) -> Result<T> + Send + Sync + 'static,
    ) -> Result<Self> {
        let has_folder = folders.iter().any(Option::is_some);
        let seen = Mutex::new(None);
        let load = Arc::new(move || -> Result<Option<T>> {
            let mut secrets: [Secret; N] = std::array::from_fn(|_| Secret::new());
            for (secret, folder) in secrets.iter_mut().zip(&folders) {
                *secret = folder.as_deref().map(read).transpose()?.unwrap_or_default();
            }
            if seen.lock().as_ref() == Some(&secrets) {
                return Ok(None);
            }
            let value = build(&secrets)?;
            *seen.lock() = Some(secrets);
            Ok(Some(value))
        });
        let load = move || {
            let load = Arc::clone(&load);
            async move { blocking::spawn(move || load()).await? }
        };
        let first = load().await?.context("nothing was loaded")?;
        let current = Arc::new(Mutex::new(Arc::new(first)));
        let followed = Arc::downgrade(&current);
        if has_folder {
            tasks.spawn_background("follow the secret of a target", async move {
                loop {
                    tokio::time::sleep(RELOAD_INTERVAL).await;
                    let Some(current) = followed.upgrade() else { return };
                    match load().await {
                        Ok(None) => {}
                        Ok(Some(value)) => {
                            *current.lock() = Arc::new(value);
                            info!("the secret of a target has changed");
                        }
                        Err(error) => {
                            let error = format!("{error:#}");
                            warn!(error, "cannot reload the secret of a target; the old one stays");
                        }
                    }
                }
            });
        }
        Ok(Self(current))
    }

    pub(super) fn current(&self) -> Arc<T> {
        Arc::clone(&self.0.lock())
    }
}

/// Trusts `ca.crt` of the folder, and shows its `tls.crt` if there is one. Without a folder it trusts the system's CAs.
pub(super) fn tls(
    folder: Option<&Path>,
    alpn: &[&str],
    tasks: &TaskOwner,
) -> Result<ReloadingClientConfig> {
    let Some(folder) = folder else {
        let authorities = SYSTEM_CA_FILE.into();
        let files = TlsFiles { authorities, ..TlsFiles::in_directory(Path::new("")) };
        return ReloadingClientConfig::load(files, MutualTls::Off, alpn)
            .context("this system has no CA certificates: set TlsDir");
    };
    let files = TlsFiles::in_directory(folder);
    let has_own = files.certificate.exists() || files.key.exists();
    let mutual = if has_own { MutualTls::Required } else { MutualTls::Off };
    let config = ReloadingClientConfig::load(files, mutual, alpn).context("TlsDir")?;
    config.follow(RELOAD_INTERVAL, tasks);
    Ok(config)
}

fn read(folder: &Path) -> Result<Secret> {
    // Kubernetes replaces all files at once by changing this link. Resolving it once keeps a name together with its password.
    let version = folder.join("..data").canonicalize().unwrap_or_else(|_| folder.to_owned());
    let unreadable = || format!("cannot read the folder {}", folder.display());
    let mut secret = Secret::new();
    for entry in std::fs::read_dir(version).with_context(unreadable)? {
        let entry = entry.with_context(unreadable)?;
        let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
        if name.starts_with('.') || path.is_dir() {
            continue;
        }
        let value = text::read(&path, FILE_BYTES_MAX)
            .map_err(|error| anyhow!("{} {error}", folder.join(&name).display()))?;
        secret.insert(name, text::trimmed(&value).to_owned());
    }
    Ok(secret)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    /// Replaces the file `token` as a kubelet does.
    fn mount(folder: &Path, version: &str, token: &[u8]) {
        std::fs::create_dir(folder.join(version)).unwrap();
        std::fs::write(folder.join(version).join("token"), token).unwrap();
        symlink(version, folder.join("..next")).unwrap();
        std::fs::rename(folder.join("..next"), folder.join("..data")).unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_mounted_secret_is_followed_and_a_broken_one_changes_nothing() {
        let (folder, tasks) = (tempfile::tempdir().unwrap(), TaskOwner::new("test"));
        mount(folder.path(), "..1", b"\xEF\xBB\xBFfirst\r\n");
        symlink("..data/token", folder.path().join("token")).unwrap();
        let token = Followed::start([Some(folder.path().to_owned())], &tasks, |[secret]| {
            assert_eq!(secret.len(), 1);
            secret.get("token").filter(|token| !token.is_empty()).cloned().context("empty")
        });
        let token = token.await.unwrap();
        assert_eq!(*token.current(), "first");
        for (version, text) in [("..2", "second\n"), ("..3", "")] {
            mount(folder.path(), version, text.as_bytes());
            tokio::time::sleep(RELOAD_INTERVAL * 3).await;
            assert_eq!(*token.current(), "second");
        }
    }
}
