//! Sorts versions of items by key in bounded memory: what does not fit goes to files, which are merged.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Write as _};
use std::iter::Peekable;
use std::path::PathBuf;
use std::sync::Arc;

use stator_keys::DataKey;
use stator_table::version::{self, RegionId};
use stator_types::Hlc;

use super::scratch_file::ScratchFile;
use crate::read::RecordedCause;

/// So many files of one size become one larger file. So a month of changes needs some dozens of open files at the most.
const FAN_IN: usize = 16;
const BUFFER_BYTES: usize = 64 * 1024;
/// What a version costs beside its bytes.
const OVERHEAD_BYTES: usize = 104;

/// Where and how changes are sorted.
#[derive(Debug, Clone)]
pub struct Scratch {
    /// An existing directory. The files in it have no names, so a crash leaves none behind.
    pub directory: PathBuf,
    /// Memory for changes before they go to the disk.
    pub memory_bytes: usize,
    /// Encrypts the files.
    pub key: Option<Arc<DataKey>>,
}

/// What an item was at some time. Orders by key, then by time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version {
    pub key: Vec<u8>,
    pub hlc: Hlc,
    /// The item as DynamoDB JSON; `None` if it was removed.
    pub item: Option<String>,
    pub origin: Option<version::Version>,
    pub cause: RecordedCause,
}

/// The causes, by their numbers in a run.
const CAUSES: [RecordedCause; 4] = [
    RecordedCause::Client,
    RecordedCause::Expiry,
    RecordedCause::Replication,
    RecordedCause::Unknown,
];

/// Which versions of a key are needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Needed {
    Newest,
    /// The newest, and the newest at or before this time.
    AlsoAt(Hlc),
    /// The newest at or before this time, and all later ones.
    AllSince(Hlc),
}

impl Needed {
    /// Whether nobody needs `before`, because there is `next`, which is not older.
    fn is_replaced(self, before: &Version, next: &Version) -> bool {
        before.key == next.key
            && match self {
                Self::Newest => true,
                Self::AlsoAt(time) => (before.hlc > time) == (next.hlc > time),
                // Files may overlap, so a change can come twice.
                Self::AllSince(time) => next.hlc <= time || before.hlc == next.hlc,
            }
    }
}

/// Versions that are being gathered.
pub(super) struct Runs {
    scratch: Scratch,
    needed: Needed,
    memory: Vec<Version>,
    memory_bytes: usize,
    /// Files on disk. Those of each level are made of [`FAN_IN`] of the level before.
    levels: Vec<Vec<ScratchFile>>,
}

type Source = Box<dyn Iterator<Item = io::Result<Version>> + Send>;

impl Runs {
    pub(super) fn new(scratch: Scratch, needed: Needed) -> Self {
        Self { scratch, needed, memory: Vec::new(), memory_bytes: 0, levels: Vec::new() }
    }

    pub(super) fn push(&mut self, version: Version) -> io::Result<()> {
        self.memory_bytes += size_bytes(&version);
        self.memory.push(version);
        if self.memory_bytes <= self.scratch.memory_bytes {
            return Ok(());
        }
        self.tidy();
        // A few keys that change all the time never need the disk.
        if self.memory_bytes > self.scratch.memory_bytes / 2 {
            let memory = std::mem::take(&mut self.memory);
            self.memory_bytes = 0;
            self.spill(memory.into_iter().map(Ok), 0)?;
        }
        Ok(())
    }

    /// All versions in order, without those that are not needed.
    pub(super) fn sorted(mut self) -> io::Result<Sorted> {
        self.tidy();
        let mut sources: Vec<Source> = vec![Box::new(self.memory.into_iter().map(Ok))];
        for file in self.levels.into_iter().flatten() {
            sources.push(Box::new(RunReader::new(file)));
        }
        Sorted::new(sources, self.needed)
    }

    /// Sorts what is in memory, and removes what is not needed.
    fn tidy(&mut self) {
        self.memory.sort_unstable();
        let mut kept: Vec<Version> = Vec::new();
        for version in self.memory.drain(..) {
            if kept.last().is_some_and(|last| self.needed.is_replaced(last, &version)) {
                kept.pop();
            }
            kept.push(version);
        }
        self.memory = kept;
        self.memory_bytes = self.memory.iter().map(size_bytes).sum();
    }

    fn spill(
        &mut self,
        versions: impl Iterator<Item = io::Result<Version>>,
        level: usize,
    ) -> io::Result<()> {
        let file = write_run(&self.scratch, versions)?;
        if self.levels.len() <= level {
            self.levels.resize_with(level + 1, Vec::new);
        }
        let Some(files) = self.levels.get_mut(level) else { return Ok(()) };
        files.push(file);
        if files.len() < FAN_IN {
            return Ok(());
        }
        let files = std::mem::take(files);
        let sources = files.into_iter().map(|file| Box::new(RunReader::new(file)) as Source);
        let merged = Sorted::new(sources.collect(), self.needed)?;
        self.spill(merged, level + 1)
    }
}

fn size_bytes(version: &Version) -> usize {
    version.key.len() + version.item.as_ref().map_or(0, String::len) + OVERHEAD_BYTES
}

/// Several sorted sources as one.
pub(super) struct Sorted {
    sources: Vec<Source>,
    /// The next version of each source, with the source's number.
    heads: BinaryHeap<Reverse<(Version, usize)>>,
    needed: Needed,
}

impl Sorted {
    fn new(mut sources: Vec<Source>, needed: Needed) -> io::Result<Self> {
        let mut heads = BinaryHeap::with_capacity(sources.len());
        for (number, source) in sources.iter_mut().enumerate() {
            if let Some(version) = source.next().transpose()? {
                heads.push(Reverse((version, number)));
            }
        }
        Ok(Self { sources, heads, needed })
    }

    fn pop(&mut self) -> io::Result<Option<Version>> {
        let Some(Reverse((version, number))) = self.heads.pop() else { return Ok(None) };
        if let Some(next) =
            self.sources.get_mut(number).and_then(|source| source.next()).transpose()?
        {
            self.heads.push(Reverse((next, number)));
        }
        Ok(Some(version))
    }
}

impl Iterator for Sorted {
    type Item = io::Result<Version>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut version = match self.pop().transpose()? {
            Ok(version) => version,
            Err(error) => return Some(Err(error)),
        };
        while let Some(Reverse((next, _))) = self.heads.peek() {
            if !self.needed.is_replaced(&version, next) {
                break;
            }
            match self.pop() {
                Ok(Some(next)) => version = next,
                Ok(None) => break,
                Err(error) => return Some(Err(error)),
            }
        }
        Some(Ok(version))
    }
}

/// The versions of one key after another.
pub(super) fn next_key<I: Iterator<Item = io::Result<Version>>>(
    versions: &mut Peekable<I>,
) -> io::Result<Vec<Version>> {
    let mut found: Vec<Version> = versions.next().transpose()?.into_iter().collect();
    while let Some(first) = found.first() {
        let is_same =
            |next: &io::Result<Version>| next.as_ref().map_or(true, |next| next.key == first.key);
        match versions.next_if(is_same).transpose()? {
            Some(next) => found.push(next),
            None => break,
        }
    }
    Ok(found)
}

/// Writes versions one after another: length of the key (u32), key, timestamp (u64), length of the item (u32, all ones for none), item.
/// Then 0 (u8), or 1 (u8) and the origin's timestamp and Region (u64 each). Last comes the cause (u8). Integers are big-endian.
fn write_run(
    scratch: &Scratch,
    versions: impl Iterator<Item = io::Result<Version>>,
) -> io::Result<ScratchFile> {
    let mut run = BufWriter::with_capacity(BUFFER_BYTES, ScratchFile::new(scratch)?);
    let put_bytes = |run: &mut BufWriter<ScratchFile>, bytes: &[u8]| {
        let len = u32::try_from(bytes.len()).map_err(io::Error::other)?;
        run.write_all(&len.to_be_bytes())?;
        run.write_all(bytes)
    };
    for version in versions {
        let Version { key, hlc, item, origin, cause } = version?;
        put_bytes(&mut run, &key)?;
        run.write_all(&hlc.0.to_be_bytes())?;
        match item {
            Some(item) => put_bytes(&mut run, item.as_bytes())?,
            None => run.write_all(&u32::MAX.to_be_bytes())?,
        }
        run.write_all(&[u8::from(origin.is_some())])?;
        if let Some(origin) = origin {
            run.write_all(&origin.timestamp.to_be_bytes())?;
            run.write_all(&origin.region.0.to_be_bytes())?;
        }
        run.write_all(&[cause as u8])?;
    }
    let mut file = run.into_inner().map_err(io::IntoInnerError::into_error)?;
    file.rewind()?;
    Ok(file)
}

struct RunReader(BufReader<ScratchFile>);

impl RunReader {
    fn new(file: ScratchFile) -> Self {
        Self(BufReader::with_capacity(BUFFER_BYTES, file))
    }

    fn read(&mut self) -> io::Result<Version> {
        let len = self.read_len()?;
        let key = self.read_bytes(len)?;
        let hlc = Hlc(self.read_u64()?);
        let len = self.read_len()?;
        let item = match len {
            u32::MAX => None,
            len => Some(String::from_utf8(self.read_bytes(len)?).map_err(io::Error::other)?),
        };
        let origin = match self.read_array()? {
            [0] => None,
            [_] => Some(version::Version::new(Hlc(self.read_u64()?), RegionId(self.read_u64()?))),
        };
        let [cause] = self.read_array()?;
        let cause = *CAUSES.get(usize::from(cause)).ok_or(io::ErrorKind::InvalidData)?;
        Ok(Version { key, hlc, item, origin, cause })
    }

    fn read_len(&mut self) -> io::Result<u32> {
        self.read_array().map(u32::from_be_bytes)
    }

    fn read_u64(&mut self) -> io::Result<u64> {
        self.read_array().map(u64::from_be_bytes)
    }

    fn read_array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.0.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    fn read_bytes(&mut self, len: u32) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let read = (&mut self.0).take(u64::from(len)).read_to_end(&mut bytes)?;
        if read as u64 == u64::from(len) {
            Ok(bytes)
        } else {
            Err(io::ErrorKind::UnexpectedEof.into())
        }
    }
}

impl Iterator for RunReader {
    type Item = io::Result<Version>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.0.fill_buf() {
            Ok([]) => None,
            Ok(_) => Some(self.read()),
            Err(error) => Some(Err(error)),
        }
    }
}
