//! The version file of a tree, which lists its tables by level and run.
//!
//! The format is that of lsm-tree 3, which earlier releases open it with: an archive of named sections. Numbers are little-endian.

use std::io::{self, Cursor, Write as _};

use bytes::{Buf as _, BufMut as _};

pub(crate) const LEVELS: u8 = 7;
/// The code of the hash function, for checksums and filters.
const XXH3: u8 = 0;

/// One table of a version.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Entry {
    pub(crate) id: u64,
    pub(crate) checksum: u128,
    /// Added to the sequence number of each row.
    pub(crate) sequence_offset: u64,
}

/// The runs of one level, the newest first. No run is empty.
pub(crate) type Level = Vec<Vec<Entry>>;

pub(crate) fn encode(levels: &[Level]) -> io::Result<Vec<u8>> {
    let mut tables = vec![LEVELS];
    for level in levels {
        // The format has one byte for the count. `decode` recovers the rest.
        let [runs, ..] = level.len().to_le_bytes();
        tables.put_u8(runs);
        for run in level {
            tables.put_u32_le(u32::try_from(run.len()).expect("no disk has 2^32 tables"));
            for entry in run {
                tables.put_u64_le(entry.id);
                tables.put_u8(XXH3);
                tables.put_u128_le(entry.checksum);
                tables.put_u64_le(entry.sequence_offset);
            }
        }
    }
    let sections: [(&str, &[u8]); 8] = [
        ("format_version", &[3]),
        ("crate_version", b"3.1.10"),
        ("tree_type", &[0]),
        ("level_count", &[LEVELS]),
        ("filter_hash_type", &[XXH3]),
        ("tables", &tables),
        ("blob_files", &[0; 4]),
        ("blob_gc_stats", &[0; 4]),
    ];
    let mut archive = sfa::Writer::from_writer(Cursor::new(Vec::new()));
    for (name, bytes) in sections {
        archive.start(name)?;
        archive.write_all(bytes)?;
    }
    let bytes = archive.into_inner().map_err(io::Error::other)?.into_inner();
    assert!(
        decode(&bytes).is_some_and(|read| read == levels),
        "a start could not read this version"
    );
    Ok(bytes)
}

/// Returns the levels of a version file, or `None` if it is not one.
pub(crate) fn decode(file: &[u8]) -> Option<Vec<Level>> {
    let archive = sfa::Reader::from_reader(&mut Cursor::new(file)).ok()?;
    let section = archive.toc().section(b"tables")?;
    let tables = file.get(usize::try_from(section.pos()).ok()?..)?;
    let tables = tables.get(..usize::try_from(section.len()).ok()?)?.strip_prefix(&[LEVELS])?;
    // The count of runs wraps at 256, which level 0 can reach while compactions fail. Only the true count fits the section's length.
    (0..tables.len()).step_by(256).find_map(|uncounted_runs| levels(tables, uncounted_runs))
}

fn levels(mut rest: &[u8], mut uncounted_runs: usize) -> Option<Vec<Level>> {
    let level = |_| {
        let runs = usize::from(rest.try_get_u8().ok()?) + std::mem::take(&mut uncounted_runs);
        (0..runs).map(|_| run(&mut rest)).collect()
    };
    let levels = (0..LEVELS).map(level).collect::<Option<_>>()?;
    rest.is_empty().then_some(levels)
}

fn run(rest: &mut &[u8]) -> Option<Vec<Entry>> {
    let count = rest.try_get_u32_le().ok().filter(|count| *count > 0)?;
    let entry = |_| {
        let id = rest.try_get_u64_le().ok()?;
        rest.try_get_u8().ok().filter(|hash| *hash == XXH3)?;
        let checksum = rest.try_get_u128_le().ok()?;
        Some(Entry { id, checksum, sequence_offset: rest.try_get_u64_le().ok()? })
    };
    (0..count).map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_number_of_runs_comes_back_and_a_truncated_file_is_refused() {
        for runs in [0, 1, 255, 256, 259, 512, 700] {
            let run = |id| vec![Entry { id, checksum: u128::MAX / 7, sequence_offset: 0 }];
            let mut levels = vec![Level::new(); LEVELS.into()];
            levels[0] = (0..runs).map(run).collect();
            levels[6] = vec![run(runs)];
            let bytes = encode(&levels).unwrap();
            assert_eq!(decode(&bytes), Some(levels));
            assert_eq!(decode(&bytes[..bytes.len() / 2]), None);
        }
    }
}
