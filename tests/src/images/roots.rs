//! The public CA roots of an image. They come from the machine that packs it.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use stator_kit::tls::SYSTEM_CA_FILES;

/// Where the programs look for roots by default.
pub(super) const PATH: &str = stator_kit::tls::SYSTEM_CA_FILE;

/// Mozilla's roots on Debian, Ubuntu and Alpine. Unlike the system's bundle, the folder has no private CAs of this machine.
const MOZILLA: &str = "/usr/share/ca-certificates/mozilla";

/// The roots in PEM.
pub(super) fn bundle() -> Result<Vec<u8>> {
    let mut files: Vec<PathBuf> = match fs::read_dir(MOZILLA) {
        Ok(entries) => entries.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?,
        Err(_) => SYSTEM_CA_FILES
            .iter()
            .map(PathBuf::from)
            .filter(|file| file.is_file())
            .take(1)
            .collect(),
    };
    files.sort();
    let mut bundle = String::new();
    for file in files {
        let pem = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
        bundle.extend([pem.trim_end(), "\n"]);
    }
    ensure!(
        bundle.contains("-----BEGIN CERTIFICATE-----"),
        "the images need CA roots, and this machine has none: install ca-certificates"
    );
    Ok(bundle.into_bytes())
}
