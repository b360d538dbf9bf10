//! Verifies table files, and tells damage from other errors.
//!
//! The list of a keyspace's files has the XXH3-128 of each whole file. lsm-tree never compares it. The comparison here covers indexes
//! and filters, too, and goes past the cache of blocks.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use lsm_tree::Table;
use rustix::io::Errno;
use xxhash_rust::xxh3::Xxh3Default;

use crate::{EngineError, EngineFile, FileState, Keyspace};

const CHUNK_SIZE_BYTES: usize = 1 << 20;

/// See [`crate::Engine::read_errors`]. All engines of the process share it, so that reads carry no state. Another engine's error costs
/// a needless check at the worst.
static READ_ERRORS: AtomicU64 = AtomicU64::new(0);

pub(crate) fn read_errors() -> u64 {
    READ_ERRORS.load(Ordering::Relaxed)
}

/// Counts an error that damage may have caused.
pub(crate) fn suspect() {
    READ_ERRORS.fetch_add(1, Ordering::Relaxed);
}

/// Converts an error of a tree, and counts it if damage may be its cause.
pub(crate) fn error(cause: lsm_tree::Error) -> EngineError {
    use lsm_tree::Error as Tree;
    match &cause {
        Tree::ChecksumMismatch { .. }
        | Tree::Decompress(_)
        | Tree::InvalidHeader(_)
        | Tree::InvalidTag(_)
        | Tree::InvalidTrailer
        | Tree::Unrecoverable => {
            suspect();
            return EngineError::Damaged(Box::new(cause));
        }
        Tree::Io(cause) if is_loss(cause) => suspect(),
        _ => {}
    }
    EngineError::Io(Box::new(cause))
}

/// Whether an error says that bytes are gone. Others, such as too many open files, say nothing about the data.
pub(crate) fn is_loss(error: &io::Error) -> bool {
    // File systems with checksums of their own answer `BADMSG`.
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof)
        || matches!(Errno::from_io_error(error), Some(Errno::IO | Errno::BADMSG))
}

/// Describes the `tables` of a keyspace, ordered by id.
pub(crate) fn files<'a>(
    keyspace: Keyspace,
    tables: impl Iterator<Item = &'a Table>,
) -> Vec<EngineFile> {
    let file = |table: &Table| EngineFile {
        keyspace,
        id: table.id(),
        size_bytes: table.metadata.file_size,
    };
    let mut files: Vec<_> = tables.map(file).collect();
    files.sort_by_key(|file| file.id);
    files
}

/// Compares the file of `table` with its checksum. No compaction removes the file while that handle exists.
pub(crate) fn verify(
    table: Option<Table>,
    pause: &mut dyn FnMut(),
) -> Result<FileState, EngineError> {
    let Some(table) = table else { return Ok(FileState::Whole) };
    let mut problem = String::new();
    // A fault of the memory or of a cable does not show twice.
    for _ in 0..2 {
        problem = match checksum_of(&table.path, pause) {
            Ok(found) if found == table.checksum().into_u128() => return Ok(FileState::Whole),
            Ok(_) => "does not match its checksum".to_owned(),
            Err(cause) if is_loss(&cause) => format!("cannot be read: {cause}"),
            Err(cause) => return Err(EngineError::Io(Box::new(cause))),
        };
    }
    Ok(FileState::Damaged(format!("the file {} {problem}", table.path.display())))
}

fn checksum_of(path: &Path, pause: &mut dyn FnMut()) -> io::Result<u128> {
    let mut file = File::open(path)?;
    // The kernel's copy would hide what the disk has.
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed) {
        tracing::debug!(%error, "a file may be verified from the kernel's cache");
    }
    let (mut hasher, mut chunk) = (Xxh3Default::new(), Vec::with_capacity(CHUNK_SIZE_BYTES));
    loop {
        chunk.clear();
        if (&mut file).take(CHUNK_SIZE_BYTES as u64).read_to_end(&mut chunk)? == 0 {
            return Ok(hasher.digest128());
        }
        hasher.update(&chunk);
        pause();
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Bound::Unbounded;
    use std::os::unix::fs::FileExt as _;
    use std::path::PathBuf;

    use super::*;
    use crate::{Direction, DiskEngine, Engine as _, EngineOptions, Journal, WriteBatch};

    /// An engine that was opened anew, its one file of items, and the path of that.
    fn filled(directory: &Path, journal: Journal) -> (DiskEngine, EngineFile, PathBuf) {
        let fjall = crate::FjallEngine::open(directory, &EngineOptions::default()).unwrap();
        let mut batch = WriteBatch::new();
        for number in 1..500_u32 {
            batch.put(Keyspace::Items, format!("key {number}"), number.to_be_bytes().repeat(50));
        }
        fjall.write(batch).unwrap();
        fjall.flush().unwrap();
        drop(fjall);
        let engine = DiskEngine::open(directory, &EngineOptions::default(), journal).unwrap();
        let [file] = engine.files()[..] else { panic!("{:?}", engine.files()) };
        let mut files = crate::fixtures::all_files(directory).into_iter();
        let is_it = |path: &Path| path.parent().is_some_and(|folder| folder.ends_with("tables"));
        let (path, _) = files
            .find(|(path, bytes)| is_it(path) && bytes.len() as u64 >= file.size_bytes)
            .unwrap();
        (engine, file, directory.join(path))
    }

    fn flip(path: &Path, offset: u64) {
        let file = File::options().read(true).write(true).open(path).unwrap();
        let mut byte = [0];
        file.read_exact_at(&mut byte, offset).unwrap();
        file.write_all_at(&[byte[0] ^ 1], offset).unwrap();
    }

    #[test]
    fn one_bit_anywhere_in_a_file_is_found_although_the_cache_has_all_blocks() {
        [Journal::Own, Journal::Log].into_iter().for_each(check_bits);
    }

    fn check_bits(journal: Journal) {
        let directory = tempfile::tempdir().unwrap();
        let (engine, file, path) = filled(directory.path(), journal);
        let rows = || engine.scan(Keyspace::Items, Unbounded, Unbounded, Direction::Forward);
        assert_eq!(rows().flatten().count(), 499);
        let state = || engine.verify(file, &mut || {}).unwrap();
        let length = path.metadata().unwrap().len();
        for offset in [0, length / 2, length - 700, length - 1] {
            assert_eq!(state(), FileState::Whole);
            flip(&path, offset);
            assert!(matches!(state(), FileState::Damaged(what) if what.contains("its checksum")));
            assert_eq!(rows().flatten().count(), 499, "the cache answers");
            flip(&path, offset);
        }
        let gone = EngineFile { id: file.id + 9, ..file };
        assert_eq!(engine.verify(gone, &mut || {}).unwrap(), FileState::Whole);
        std::fs::remove_file(&path).unwrap();
        assert!(matches!(state(), FileState::Damaged(what) if what.contains("cannot be read")));
    }

    /// Fjall's iterators go on behind an error, without the rows of the damaged file. They would show versions that these replace.
    #[test]
    fn a_scan_ends_at_a_damaged_block_and_counts_a_read_error() {
        [Journal::Own, Journal::Log].into_iter().for_each(check_scans);
    }

    fn check_scans(journal: Journal) {
        let directory = tempfile::tempdir().unwrap();
        let (engine, file, path) = filled(directory.path(), journal);
        let mut batch = WriteBatch::new();
        batch.put(Keyspace::Items, "later", "value");
        engine.write(batch).unwrap();
        flip(&path, file.size_bytes / 2);
        let before = engine.read_errors();
        let scan = engine.scan(Keyspace::Items, Unbounded, Unbounded, Direction::Forward);
        for rows in [scan, engine.hold(Keyspace::Items, Unbounded, Unbounded)] {
            assert!(matches!(rows.last(), Some(Err(EngineError::Damaged(_)))));
        }
        assert!(engine.read_errors() > before);
    }
}
