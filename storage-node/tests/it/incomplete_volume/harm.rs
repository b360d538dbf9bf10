//! What may happen to the files of a volume while its node is down.

use std::fs;
use std::path::{Path, PathBuf};

use stator_kit::rng::{RandomSource as _, SeededRandom};

/// What is wrong with a harmed file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Missing,
    Empty,
    Truncated,
    Outdated,
}

/// One way to harm a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Harm {
    /// A file or a directory, relative to the volume.
    pub(super) path: PathBuf,
    pub(super) kind: Kind,
}

fn remove(path: &Path) {
    drop(if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) });
}

fn replace(path: &Path, bytes: &[u8]) {
    remove(path);
    fs::write(path, bytes).unwrap();
}

/// Replaces the file or directory `to`.
pub(super) fn copy(from: &Path, to: &Path) {
    remove(to);
    crate::harness::copy_files(from, to);
    // A node recognises a copy by the creation time of this file, and would then wait for all peers. It never writes the file in place.
    if fs::remove_file(to.join("lineage")).is_ok() {
        fs::hard_link(from.join("lineage"), to.join("lineage")).unwrap();
    }
}

/// All files and directories below `directory`, sorted.
pub(super) fn entries(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        found.extend(entries(&entry.path()));
        found.push(entry.path());
    }
    found.sort();
    found
}

impl Harm {
    pub(super) fn of(path: impl Into<PathBuf>, kind: Kind) -> Self {
        Self { path: path.into(), kind }
    }

    /// Every harm that changes `volume`. `earlier` is an earlier copy of it.
    pub(super) fn all(volume: &Path, earlier: &Path) -> Vec<Self> {
        let mut harms = Vec::new();
        for entry in entries(volume) {
            let path = entry.strip_prefix(volume).unwrap();
            if ["backups", "regions", "spare"].iter().any(|other| path.starts_with(other)) {
                continue;
            }
            harms.push(Self::of(path, Kind::Missing));
            let (now, before) = (fs::read(&entry).ok(), earlier.join(path));
            if now.as_ref().is_some_and(|bytes| !bytes.is_empty()) {
                harms.extend([Kind::Empty, Kind::Truncated].map(|kind| Self::of(path, kind)));
            }
            if before.is_dir() || before.exists() && fs::read(before).ok() != now {
                harms.push(Self::of(path, Kind::Outdated));
            }
        }
        harms
    }

    /// Picks `count` of the harms by a seed, unless the environment's `variable` names another number.
    pub(super) fn some(mut all: Vec<Self>, variable: &str, count: usize, seed: u64) -> Vec<Self> {
        let count = std::env::var(variable).map_or(count, |it| it.parse().unwrap());
        let random = SeededRandom::new(seed);
        let count = count.min(all.len());
        let pick = |_| all.swap_remove(usize::try_from(random.below(all.len() as u64)).unwrap());
        (0..count).map(pick).collect()
    }

    pub(super) fn is_named_in(&self, message: &str) -> bool {
        let path = self.path.to_str().unwrap();
        let is_the_cut =
            path.starts_with("engine/trees/cut-") && message.contains("engine/trees/cut-* is");
        let is_suspected = path.strip_suffix("/current").is_some_and(|folder| {
            message.contains(folder) && message.contains("the file `current` beside it is outdated")
        });
        is_the_cut || is_suspected || message.contains(path)
    }

    pub(super) fn apply(&self, volume: &Path, earlier: &Path) {
        let path = volume.join(&self.path);
        match self.kind {
            Kind::Missing => remove(&path),
            Kind::Empty => replace(&path, &[]),
            Kind::Truncated => {
                // Segments end in preallocated zeros.
                let bytes = fs::read(&path).unwrap();
                let used = bytes.chunks(4096).take_while(|page| **page != [0; 4096]).count() * 4096;
                replace(&path, &bytes[..used.min(bytes.len()) / 2]);
            }
            Kind::Outdated => copy(&earlier.join(&self.path), &path),
        }
    }
}
