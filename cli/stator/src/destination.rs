//! A file that appears under its name when it is whole, or standard output.

use std::io::{self, IsTerminal as _, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use flate2::write::GzEncoder;
use tempfile::NamedTempFile;

use crate::output::harmless_lines;

/// A file with such an ending would not hold what its name says.
const OTHER_COMPRESSIONS: [&str; 7] = ["zst", "zstd", "bz2", "xz", "lz4", "zip", "7z"];

pub(crate) enum Destination {
    StandardOutput,
    /// A file beside the wanted one, which gets its name at the end.
    File {
        written: NamedTempFile,
        path: PathBuf,
        replace: bool,
    },
}

impl Destination {
    /// # Errors
    /// The file exists and shall not be replaced, or its folder cannot be written.
    pub(crate) fn open(path: Option<PathBuf>, replace: bool) -> Result<Self> {
        let Some(path) = path.filter(|path| path.as_os_str() != "-") else {
            return Ok(Self::StandardOutput);
        };
        let is_ending =
            |ending: &&str| path.extension().is_some_and(|end| end.eq_ignore_ascii_case(ending));
        if let Some(ending) = OTHER_COMPRESSIONS.into_iter().find(is_ending) {
            bail!("a .{ending} file cannot be written: use the extension .gz");
        }
        if path.is_dir() || path.to_string_lossy().ends_with('/') {
            bail!(
                "{} is a folder: name a file, or for a folder of Parquet files its file:// URL",
                path.display()
            );
        }
        if !replace && path.exists() {
            bail!("{} exists; --force replaces it", path.display());
        }
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        // After SIGKILL the file stays, so its name says what it is.
        let written = NamedTempFile::with_prefix_in(
            ".stator-incomplete-",
            folder.unwrap_or_else(|| Path::new(".")),
        )
        .with_context(|| format!("{} cannot be written", path.display()))?;
        Ok(Self::File { written, path, replace })
    }

    pub(crate) fn is_named_gz(&self) -> bool {
        let Self::File { path, .. } = self else { return false };
        path.extension().is_some_and(|end| end.eq_ignore_ascii_case("gz"))
    }

    pub(crate) fn writer(&self, is_packed: bool) -> Result<Out> {
        let plain: Box<dyn Write + Send> = match self {
            Self::StandardOutput if io::stdout().is_terminal() => {
                return Ok(Out::Terminal(io::stdout()));
            }
            Self::StandardOutput => Box::new(io::stdout()),
            Self::File { written, .. } => Box::new(written.reopen()?),
        };
        Ok(if is_packed {
            Out::Packed(Box::new(GzEncoder::new(plain, flate2::Compression::default())))
        } else {
            Out::Plain(plain)
        })
    }

    /// Gives the file its name.
    pub(crate) fn publish(self) -> Result<()> {
        if let Self::File { written, path, replace } = self {
            written.as_file().sync_all().with_context(|| path.display().to_string())?;
            let named = if replace {
                written.persist(&path).map_err(|error| error.error)
            } else {
                written.persist_noclobber(&path).map_err(|error| error.error)
            };
            named.with_context(|| path.display().to_string())?;
        }
        Ok(())
    }
}

pub(crate) enum Out {
    /// It gets text, and no character that it would take for a command.
    Terminal(io::Stdout),
    Plain(Box<dyn Write + Send>),
    Packed(Box<GzEncoder<Box<dyn Write + Send>>>),
}

impl Out {
    /// Writes the end of a compressed file.
    pub(crate) fn finish(self) -> io::Result<()> {
        match self {
            Self::Terminal(mut out) => out.flush(),
            Self::Plain(mut out) => out.flush(),
            Self::Packed(packed) => packed.finish()?.flush(),
        }
    }
}

impl Write for Out {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Terminal(out) => {
                out.write_all(harmless_lines(&String::from_utf8_lossy(bytes)).as_bytes())?;
                Ok(bytes.len())
            }
            Self::Plain(out) => out.write(bytes),
            Self::Packed(out) => out.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Terminal(out) => out.flush(),
            Self::Plain(out) => out.flush(),
            Self::Packed(out) => out.flush(),
        }
    }
}
