//! Reads the journals of a fjall store, and repairs the newest one after a loss of power.
//!
//! Any part of what was written since the last persist may have reached the disk: a page can be missing although later pages
//! are there. Fjall ends a journal before a batch that it cannot read, but it refuses to open a journal that has a batch with
//! the wrong contents. So this cuts the journal before such a batch. The Raft log has everything that follows; where it does
//! not, replication refuses to start.
//!
//! Fjall synced the other journals when it sealed them. So damage there is no interrupted write, and
//! [`super::completeness`] refuses it.
//!
//! The format is that of fjall 3: a batch is a start, its items, and an end with their checksum (XXH3-64). Numbers are
//! little-endian.

use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use xxhash_rust::xxh3::Xxh3;

const START: u8 = 1;
const ITEM: u8 = 2;
const END: u8 = 3;
const CLEAR: u8 = 4;
pub(super) const TRAILER: &[u8; 4] = b"FJL\x03";

/// Fjall seals a journal only when it is longer than this.
pub(super) const SEALED_LENGTH_MIN: u64 = 64_000_000;
/// The bytes that fjall preallocates for a new journal. They read as zeros.
const PREALLOCATED: u64 = 64 << 20;

/// The bytes of an item before its key: kind, value type, compression, keyspace (8), length of the key (2), of the value (4),
/// and of the value as the journal has it (4).
const ITEM_HEADER: usize = 21;

/// The batches of a journal, up to the first one that is not intact.
#[derive(Debug, Default)]
pub(super) struct Summary {
    pub(super) length: u64,
    /// Whether a broken batch follows.
    pub(super) is_torn: bool,
    pub(super) first_seqno: Option<u64>,
    pub(super) last_seqno: Option<u64>,
    /// Fjall's ids of the keyspaces that the batches write to.
    pub(super) keyspaces: BTreeSet<u64>,
}

pub(super) fn summarize(path: &Path) -> io::Result<Summary> {
    let file = File::open(path)?;
    let mut journal = BufReader::with_capacity(1 << 16, &file);
    let (mut summary, mut keyspaces) = (Summary::default(), Vec::new());
    loop {
        let (length, seqno) = match batch(&mut journal, &mut keyspaces) {
            Ok(Some(batch)) => batch,
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
            Ok(None) | Err(_) => break,
        };
        summary.length += length;
        summary.first_seqno.get_or_insert(seqno);
        summary.last_seqno = Some(seqno);
        summary.keyspaces.extend(keyspaces.drain(..));
    }
    let mut next = [0];
    summary.is_torn = file.read_at(&mut next, summary.length)? == 1 && next != [0];
    Ok(summary)
}

/// The [`Summary::length`] of an intact sealed journal, without reading all of it.
pub(super) fn sealed_length(path: &Path) -> io::Result<u64> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    if length != PREALLOCATED {
        return Ok(length);
    }
    let mut end = vec![0; usize::try_from(length - SEALED_LENGTH_MIN).map_err(io::Error::other)?];
    file.read_exact_at(&mut end, SEALED_LENGTH_MIN)?;
    let zeros = end.iter().rev().take_while(|byte| **byte == 0).count();
    Ok(length - zeros as u64)
}

/// Cuts the journal at `path` behind its last intact batch. The caller holds fjall's lock.
///
/// # Errors
/// Any error of the file system.
pub(super) fn cut_interrupted_end(path: &Path, summary: &Summary) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(path)?;
    if summary.is_torn {
        let (path, length) = (path.display(), summary.length);
        tracing::warn!(%path, length, "cutting an interrupted write off the end of the engine's journal");
    }
    if summary.length < file.metadata()?.len() {
        file.set_len(summary.length)?;
        file.sync_all()?;
    }
    Ok(())
}

/// Reads one batch, and returns its length and its sequence number; `None` for anything else. Adds its keyspaces to `keyspaces`.
fn batch(journal: &mut impl Read, keyspaces: &mut Vec<u64>) -> io::Result<Option<(u64, u64)>> {
    let [START, c0, c1, c2, c3, seqno @ ..] = array::<13>(journal)? else {
        return Ok(None);
    };
    let (mut length, mut checksum) = (13, Xxh3::new());
    for _ in 0..u32::from_le_bytes([c0, c1, c2, c3]) {
        let [kind] = array(journal)?;
        let size = match kind {
            ITEM => {
                let header: [u8; ITEM_HEADER - 1] = array(journal)?;
                checksum.update(&[kind]);
                checksum.update(&header);
                let [_, _, keyspace @ .., k0, k1, _, _, _, _, v0, v1, v2, v3] = header;
                keyspaces.push(u64::from_le_bytes(keyspace));
                let key = u64::from(u16::from_le_bytes([k0, k1]));
                let body = key + u64::from(u32::from_le_bytes([v0, v1, v2, v3]));
                if !read_into(journal, body, &mut checksum)? {
                    return Ok(None);
                }
                ITEM_HEADER as u64 + body
            }
            CLEAR => {
                checksum.update(&[kind]);
                checksum.update(&array::<8>(journal)?);
                9
            }
            _ => return Ok(None),
        };
        length += size;
    }
    let [END, expected @ .., t0, t1, t2, t3] = array::<13>(journal)? else {
        return Ok(None);
    };
    let is_whole =
        [t0, t1, t2, t3] == *TRAILER && u64::from_le_bytes(expected) == checksum.digest();
    Ok(is_whole.then_some((length + 13, u64::from_le_bytes(seqno))))
}

/// Adds `length` bytes to a checksum.
fn read_into(journal: &mut impl Read, length: u64, checksum: &mut Xxh3) -> io::Result<bool> {
    let mut left = length;
    let mut buffer = [0; 8192];
    while left > 0 {
        let part = usize::try_from(left).unwrap_or(usize::MAX).min(buffer.len());
        let Some(part) = buffer.get_mut(..part) else {
            return Ok(false);
        };
        journal.read_exact(part)?;
        checksum.update(part);
        left -= part.len() as u64;
    }
    Ok(true)
}

fn array<const LENGTH: usize>(journal: &mut impl Read) -> io::Result<[u8; LENGTH]> {
    let mut bytes = [0; LENGTH];
    journal.read_exact(&mut bytes)?;
    Ok(bytes)
}
