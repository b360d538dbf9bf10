//! Keeps files out of the kernel's page cache, so that a small table is read from the disk as one that exceeds the memory is.

use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Result, anyhow};

use crate::large_table::files_below;

/// Between two evictions, reads bring only a few percent of a table back into the page cache.
const EVICT_EVERY: Duration = Duration::from_millis(100);

/// Returns the result of `work`. Before and during it, all files below these folders are evicted from the page cache.
pub(crate) fn evict_during<T>(folders: &[PathBuf], work: impl FnOnce() -> Result<T>) -> Result<T> {
    evict_all(folders)?;
    std::thread::scope(|scope| {
        let (working, ended) = channel::<()>();
        let evictor = scope.spawn(move || {
            while ended.recv_timeout(EVICT_EVERY) == Err(RecvTimeoutError::Timeout) {
                evict_all(folders)?;
            }
            anyhow::Ok(())
        });
        let done = work();
        drop(working);
        evictor.join().map_err(|_panic| anyhow!("the eviction panicked"))??;
        done
    })
}

fn evict_all(folders: &[PathBuf]) -> Result<()> {
    for folder in folders {
        files_below(folder)?.iter().try_for_each(|(file, _)| evict(file))?;
    }
    Ok(())
}

#[cfg(target_os = "linux")]
fn evict(file: &Path) -> Result<()> {
    match std::fs::File::open(file) {
        // A compaction has removed it.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        opened => Ok(rustix::fs::fadvise(opened?, 0, None, rustix::fs::Advice::DontNeed)?),
    }
}

#[cfg(not(target_os = "linux"))]
fn evict(_file: &Path) -> Result<()> {
    Err(anyhow!("reads from the disk are measured only on Linux"))
}
