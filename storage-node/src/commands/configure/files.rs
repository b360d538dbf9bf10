//! Collects files in memory, so that a wrong argument leaves nothing on disk.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use super::ConfigureError;

/// Enough for a bundle of all public CAs.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Text files by relative path.
#[derive(Clone, Default)]
pub(super) struct Files(BTreeMap<PathBuf, String>);

impl Files {
    pub(super) fn add(&mut self, path: impl Into<PathBuf>, text: impl Into<String>) {
        self.0.insert(path.into(), text.into());
    }

    pub(super) fn add_below(&mut self, dir: &Path, files: Self) {
        self.0.extend(files.0.into_iter().map(|(path, text)| (dir.join(path), text)));
    }

    /// Adds the file `source`, or the files in that directory, as `name`.
    pub(super) fn copy(&mut self, name: &str, source: &Path) -> Result<(), ConfigureError> {
        if !source.is_dir() {
            self.add(name, read_text(source)?);
            return Ok(());
        }
        let paths = entries(source)?;
        if paths.is_empty() {
            return Err(ConfigureError::Invalid(format!("{} has no files", source.display())));
        }
        for path in paths {
            self.add(Path::new(name).join(path.file_name().unwrap_or_default()), read_text(&path)?);
        }
        Ok(())
    }

    /// Writes the files into the new directory `dir`. Only their owner can read them.
    pub(super) fn create(&self, dir: &Path) -> Result<(), ConfigureError> {
        DirBuilder::new().mode(0o700).create(dir).map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => ConfigureError::Exists(dir.to_owned()),
            _ => at(dir)(error),
        })?;
        let written = self.0.iter().try_for_each(|(path, text)| {
            let path = dir.join(path);
            write_new(&path, text).map_err(at(&path))
        });
        if written.is_err()
            && let Err(problem) = fs::remove_dir_all(dir)
        {
            tracing::warn!(?dir, %problem, "the directory is incomplete; remove it");
        }
        written
    }
}

pub(super) fn read_text(path: &Path) -> Result<String, ConfigureError> {
    stator_kit::text::read(path, FILE_BYTES_MAX).map_err(io::Error::other).map_err(at(path))
}

/// Returns the paths in `dir` in name order, without hidden entries.
pub(super) fn entries(dir: &Path) -> Result<Vec<PathBuf>, ConfigureError> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(dir).map_err(at(dir))? {
        let entry = entry.map_err(at(dir))?;
        if !entry.file_name().as_encoded_bytes().starts_with(b".") {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}

pub(super) fn at(path: &Path) -> impl FnOnce(io::Error) -> ConfigureError {
    move |source| ConfigureError::File { path: path.to_owned(), source }
}

fn write_new(path: &Path, text: &str) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        DirBuilder::new().mode(0o700).recursive(true).create(parent)?;
    }
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}
