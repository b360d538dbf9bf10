//! The identity file of a volume: `<data-dir>/identity`.
//!
//! ```text
//! magic    8 bytes  "STATORID"
//! version  1 byte   the level of the formats that the volume may hold
//! length   4 bytes  big endian, of the body
//! crc      4 bytes  big endian, CRC-32C of version, length and body
//! body              postcard of VolumeIdentity
//! ```
//! The node reads this file before anything else of the volume, so a program that does not know the level stops here.
//! To change it, the node writes a temporary file, syncs it, renames it, and syncs the directory. So a crash leaves the old
//! identity or the new one.
//!
//! `identity.copy` has the same format. It replaces an identity that is missing, damaged or outdated. The node creates it once it has a
//! log, so the copy also proves that the volume must have one (ADR 0034).

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};
use stator_formats::FormatLevel;
use stator_replication::NodeId;

const MAGIC: &[u8; 8] = b"STATORID";
const HEADER_LEN: usize = 17;
/// A founding plan has some hundred bytes for each node. A larger file is none of ours.
const FILE_SIZE_BYTES_MAX: u64 = 1 << 20;

/// What a volume knows about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeIdentity {
    /// The node that owns the volume.
    pub name: String,
    /// The node's id in the replica groups. No other volume ever gets it.
    pub node_id: NodeId,
    /// Counts the nodes that have had this name, from 1.
    pub incarnation: u64,
    /// The plan with which the cluster began.
    pub founding: Founding,
    /// Whether every peer has stored the plan. The founder records this. The other nodes record it once they have read the
    /// cluster's row in the catalog.
    pub complete: bool,
    /// The level that a program must know to use this volume: the level of the cluster, or the one to which it is being
    /// raised.
    #[serde(skip)]
    pub level: FormatLevel,
}

impl VolumeIdentity {
    /// Returns the identity renamed to `name`, if the node founded its cluster alone. While it is alone nobody else knows its name.
    #[must_use]
    pub(super) fn under_name(mut self, name: &str) -> Self {
        if let [founder] = self.founding.nodes.as_mut_slice()
            && founder.node_id == self.node_id
        {
            name.clone_into(&mut founder.name);
            name.clone_into(&mut self.name);
        }
        self
    }

    /// Whether this identity was written after `other`. On one volume, id and level only grow, and a founding stays complete.
    fn is_later_than(&self, other: &Self) -> bool {
        let age = |identity: &Self| (identity.node_id, identity.level, identity.complete);
        self.founding.cluster_id == other.founding.cluster_id && age(self) > age(other)
    }
}

/// How a cluster begins: the same bytes on every founder's volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Founding {
    /// A random number, minted by the first name.
    pub cluster_id: u128,
    /// The cluster's Region. It never changes.
    pub region: String,
    /// The cluster's account id. It never changes.
    pub account_id: String,
    /// The founders in name order; their ids are 1, 2, 3, …
    pub nodes: Vec<FoundingNode>,
    /// The voters of each replica group; entry 0 is the meta group.
    pub groups: Vec<Vec<NodeId>>,
}

/// One founder in the founding plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundingNode {
    /// The founder's position in name order, from 1.
    pub node_id: NodeId,
    /// The founder's name, as in `--peers`.
    pub name: String,
    /// Its failure domain.
    pub rack: String,
}

/// Why a volume's identity cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// A file or directory of the volume cannot be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the file system.
        #[source]
        source: io::Error,
    },
    /// The cluster's formats were raised to a level that this release does not know.
    #[error(
        "{path}: the volume is at format level {found}, and storage-node {} knows levels up to {known}: run a newer storage-node on it",
        env!("CARGO_PKG_VERSION")
    )]
    NewerLevel {
        /// The identity file.
        path: PathBuf,
        /// The format level that the volume demands.
        found: FormatLevel,
        /// The newest format level that this program knows.
        known: FormatLevel,
    },
    /// The file is damaged, or no identity file.
    #[error("{path} is damaged ({what}): put the file back, or wipe the whole volume")]
    Damaged {
        /// The identity file.
        path: PathBuf,
        /// What is wrong with it, such as `checksum`.
        what: &'static str,
    },
    /// The volume holds data but no identity.
    #[error("{path} holds data but no identity file: put the file back, or wipe the whole volume")]
    DataWithoutIdentity {
        /// The data directory.
        path: PathBuf,
    },
    /// The volume belongs to another node or cluster than the flags name.
    #[error("the volume belongs to {found}, but this node is configured as {configured}")]
    Mismatch {
        /// The node, Region and account that the volume names, in words.
        found: String,
        /// The node, Region and account that the flags name, in words.
        configured: String,
    },
}

/// The folder with the databases of other Regions, for `dev`.
pub const REGIONS: &str = "regions";
/// The directory with the backups of `dev`, in its data directory.
pub const BACKUPS: &str = "backups";

/// The directory of the storage engine, in the data directory.
pub const ENGINE: &str = "engine";
/// The directory of the Raft log, in the data directory.
pub const LOG: &str = "log";

/// The file that says why the node of a volume takes no part any more.
const RETIRED: &str = "retired";
const COPY: &str = "identity.copy";
/// For reads after the first one, which has checked that the program knows the level of the volume.
const ANY_LEVEL: FormatLevel = FormatLevel::of(u8::MAX).expect("255 is a level");

/// Returns the path of the identity file in `data_dir`.
pub fn path_in(data_dir: &Path) -> PathBuf {
    data_dir.join("identity")
}

/// Reads the identity of the volume; `None` when the volume is empty. `newest` is the newest level that this program
/// knows.
///
/// # Errors
/// [`IdentityError`]. A directory with data and no identity is an error, so that a volume that was half restored never counts
/// as empty.
pub fn read(data_dir: &Path, newest: FormatLevel) -> Result<Option<VolumeIdentity>, IdentityError> {
    match (read_file(path_in(data_dir), newest), read_copy(data_dir, newest)?) {
        (Ok(Some(found)), Some(copy)) if copy.is_later_than(&found) => Ok(Some(copy)),
        (Ok(None) | Err(IdentityError::Damaged { .. }), Some(copy)) => Ok(Some(copy)),
        (Ok(None), None) => match holds_data(data_dir) {
            Ok(false) => Ok(None),
            Ok(true) => Err(IdentityError::DataWithoutIdentity { path: data_dir.to_owned() }),
            Err(source) => Err(IdentityError::Io { path: data_dir.to_owned(), source }),
        },
        (found, _) => found,
    }
}

/// Whether the node `node_id` has had a log on this volume.
///
/// # Errors
/// [`IdentityError`].
pub fn has_started(data_dir: &Path, node_id: NodeId) -> Result<bool, IdentityError> {
    Ok(read_copy(data_dir, ANY_LEVEL)?.is_some_and(|copy| copy.node_id == node_id))
}

/// Records that the volume's node has a durable log. Restores the identity or its copy if they differ.
///
/// # Errors
/// [`IdentityError`].
pub fn record_start(data_dir: &Path) -> Result<(), IdentityError> {
    let Some(identity) = read(data_dir, ANY_LEVEL)? else { return Ok(()) };
    let bytes = encode(&identity);
    for path in [path_in(data_dir), data_dir.join(COPY)] {
        if fs::read(&path).ok().as_ref() != Some(&bytes) {
            write_file(data_dir, path, &bytes)?;
        }
    }
    Ok(())
}

/// Reads `identity.copy`. A damaged copy counts as none.
fn read_copy(
    data_dir: &Path,
    newest: FormatLevel,
) -> Result<Option<VolumeIdentity>, IdentityError> {
    match read_file(data_dir.join(COPY), newest) {
        Err(IdentityError::Damaged { .. }) => Ok(None),
        read => read,
    }
}

fn read_file(path: PathBuf, newest: FormatLevel) -> Result<Option<VolumeIdentity>, IdentityError> {
    let io_error = |source| IdentityError::Io { path: path.clone(), source };
    match fs::metadata(&path) {
        Ok(metadata) if metadata.len() > FILE_SIZE_BYTES_MAX => {
            return Err(IdentityError::Damaged { path, what: "too long" });
        }
        Ok(_) => {}
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(io_error(e)),
    }
    let bytes = fs::read(&path).map_err(io_error)?;
    decode(&bytes, newest).map(Some).map_err(|problem| match problem {
        Problem::Newer(found) => IdentityError::NewerLevel { path, found, known: newest },
        Problem::Damaged(what) => IdentityError::Damaged { path, what },
    })
}

/// Whether the directory holds anything that belongs to a node. `lost+found` belongs to the file system.
fn holds_data(data_dir: &Path) -> io::Result<bool> {
    let entries = match fs::read_dir(data_dir) {
        Ok(entries) => entries,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(e) => return Err(e),
    };
    for entry in entries {
        let name = entry?.file_name();
        // The databases of other Regions have identities of their own. Backups outlive the volume that they were made of.
        let is_nothing = ["lost+found", "identity.new", "lock", REGIONS, BACKUPS];
        if !is_nothing.iter().any(|known| name == *known) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Writes the identity, durably.
///
/// # Errors
/// [`IdentityError::Io`].
pub fn write(data_dir: &Path, identity: &VolumeIdentity) -> Result<(), IdentityError> {
    let bytes = encode(identity);
    write_file(data_dir, path_in(data_dir), &bytes)?;
    if has_started(data_dir, identity.node_id)? {
        write_file(data_dir, data_dir.join(COPY), &bytes)?;
    }
    Ok(())
}

/// Writes why the node of this volume takes no part any more, durably.
///
/// # Errors
/// [`IdentityError::Io`].
pub fn retire(data_dir: &Path, reason: &str) -> Result<(), IdentityError> {
    write_file(data_dir, data_dir.join(RETIRED), reason.as_bytes())
}

/// Why the node of this volume takes no part any more; `None` if it does.
///
/// # Errors
/// [`IdentityError::Io`].
pub fn retired(data_dir: &Path) -> Result<Option<String>, IdentityError> {
    let path = data_dir.join(RETIRED);
    match fs::read(&path) {
        Ok(reason) => Ok(Some(String::from_utf8_lossy(&reason).into_owned())),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(IdentityError::Io { path, source }),
    }
}

/// Takes [`retire`] back, durably, for a volume that has another node now.
pub(super) fn reinstate(data_dir: &Path) -> Result<(), IdentityError> {
    remove(data_dir, RETIRED, |path| fs::remove_file(path))
}

/// Removes the engine and the log, and the record that the volume must have them, durably.
pub(super) fn remove_data(data_dir: &Path) -> Result<(), IdentityError> {
    [ENGINE, LOG].iter().try_for_each(|name| remove(data_dir, name, empty_directory))?;
    // The copy may be the only intact identity.
    if let Some(identity) = read(data_dir, ANY_LEVEL)? {
        write(data_dir, &identity)?;
    }
    remove(data_dir, COPY, |path| fs::remove_file(path))
}

/// Removes the contents of a directory. The directory itself stays: it may be a link to another disk, or the mount point of one.
fn empty_directory(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true if entry.file_name() == "lost+found" => {}
            true => fs::remove_dir_all(entry.path())?,
            false => fs::remove_file(entry.path())?,
        }
    }
    File::open(path)?.sync_all()
}

fn remove(
    data_dir: &Path,
    name: &str,
    how: fn(&Path) -> io::Result<()>,
) -> Result<(), IdentityError> {
    let path = data_dir.join(name);
    let removed = path.try_exists().and_then(|exists| if exists { how(&path) } else { Ok(()) });
    let synced = removed.and_then(|()| File::open(data_dir)?.sync_all());
    synced.map_err(|source| IdentityError::Io { path, source })
}

fn write_file(data_dir: &Path, path: PathBuf, contents: &[u8]) -> Result<(), IdentityError> {
    replace_file(data_dir, "identity.new", path, contents)
}

/// Replaces a file of the volume as a whole, by way of one with the name `fresh`.
///
/// # Errors
/// [`IdentityError::Io`].
pub fn replace_file(
    data_dir: &Path,
    fresh: &str,
    path: PathBuf,
    contents: &[u8],
) -> Result<(), IdentityError> {
    let fresh = data_dir.join(fresh);
    let write = || -> io::Result<()> {
        fs::create_dir_all(data_dir)?;
        let mut file = File::create(&fresh)?;
        file.write_all(contents)?;
        file.sync_all()?;
        fs::rename(&fresh, &path)?;
        File::open(data_dir)?.sync_all()
    };
    write().map_err(|source| IdentityError::Io { path, source })
}

fn encode(identity: &VolumeIdentity) -> Vec<u8> {
    let body = postcard::to_allocvec(identity);
    assert!(body.is_ok(), "an identity holds only types that postcard can write");
    let body = body.unwrap_or_default();
    let len = u32::try_from(body.len()).unwrap_or(u32::MAX).to_be_bytes();
    let level = identity.level.number();
    let crc = checksum(level, len, &body);
    let mut out = Vec::with_capacity(HEADER_LEN + body.len());
    out.extend_from_slice(MAGIC);
    out.push(level);
    out.extend_from_slice(&len);
    out.extend_from_slice(&crc.to_be_bytes());
    out.extend_from_slice(&body);
    out
}

/// Why the bytes of an identity file cannot be decoded.
enum Problem {
    Newer(FormatLevel),
    Damaged(&'static str),
}

fn decode(bytes: &[u8], newest: FormatLevel) -> Result<VolumeIdentity, Problem> {
    let (magic, rest) = bytes.split_first_chunk::<8>().ok_or(Problem::Damaged("too short"))?;
    if magic != MAGIC {
        return Err(Problem::Damaged("not an identity file"));
    }
    let (&version, rest) = rest.split_first().ok_or(Problem::Damaged("too short"))?;
    let level = FormatLevel::of(version).ok_or(Problem::Damaged("version 0"))?;
    if level > newest {
        return Err(Problem::Newer(level));
    }
    let (&len, rest) = rest.split_first_chunk::<4>().ok_or(Problem::Damaged("too short"))?;
    let (&crc, body) = rest.split_first_chunk::<4>().ok_or(Problem::Damaged("too short"))?;
    if usize::try_from(u32::from_be_bytes(len)) != Ok(body.len()) {
        return Err(Problem::Damaged("wrong length"));
    }
    if u32::from_be_bytes(crc) != checksum(version, len, body) {
        return Err(Problem::Damaged("checksum"));
    }
    let identity = postcard::from_bytes(body).map_err(|_| Problem::Damaged("body"))?;
    Ok(VolumeIdentity { level, ..identity })
}

fn checksum(version: u8, len: [u8; 4], body: &[u8]) -> u32 {
    let crc = crc32c::crc32c(&[version]);
    let crc = crc32c::crc32c_append(crc, &len);
    crc32c::crc32c_append(crc, body)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: FormatLevel = FormatLevel::of(2).unwrap();

    fn identity() -> VolumeIdentity {
        VolumeIdentity {
            name: "a".to_owned(),
            node_id: NodeId(1),
            incarnation: 1,
            founding: Founding {
                cluster_id: 7,
                region: "us-east-1".to_owned(),
                account_id: "000000000000".to_owned(),
                nodes: vec![FoundingNode {
                    node_id: NodeId(1),
                    name: "a".into(),
                    rack: "r".into(),
                }],
                groups: vec![vec![NodeId(1)], vec![NodeId(1)]],
            },
            complete: true,
            level: FormatLevel::FIRST,
        }
    }

    #[test]
    fn an_identity_comes_back_and_an_empty_volume_has_none() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read(dir.path(), FormatLevel::NEWEST).unwrap(), None);
        fs::create_dir(dir.path().join("lost+found")).unwrap();
        assert_eq!(read(dir.path(), FormatLevel::NEWEST).unwrap(), None);
        write(dir.path(), &identity()).unwrap();
        assert_eq!(read(dir.path(), FormatLevel::NEWEST).unwrap(), Some(identity()));
    }

    #[test]
    fn the_later_of_the_identity_and_its_copy_counts() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, path) = (dir.path(), path_in(dir.path()));
        let found = || read(dir, FormatLevel::NEWEST).unwrap().unwrap();
        write(dir, &identity()).unwrap();
        assert!(!has_started(dir, NodeId(1)).unwrap());
        record_start(dir).unwrap();
        let raised = VolumeIdentity { level: SECOND, ..identity() };
        write(dir, &raised).unwrap();
        for harmed in [Some(encode(&identity())), Some(Vec::new()), None] {
            harmed.map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes)).unwrap();
            assert_eq!(found(), raised);
            record_start(dir).unwrap();
            assert_eq!(fs::read(&path).unwrap(), encode(&raised));
        }
        // After a repair the volume has another node, which has no log yet.
        let renewed = VolumeIdentity { node_id: NodeId(4), ..raised };
        write(dir, &renewed).unwrap();
        assert_eq!(found(), renewed);
        assert!(!has_started(dir, NodeId(4)).unwrap());
        record_start(dir).unwrap();
        fs::remove_file(&path).unwrap();
        remove_data(dir).unwrap();
        assert_eq!((found(), has_started(dir, NodeId(4)).unwrap()), (renewed, false));
    }

    #[test]
    fn only_a_node_that_was_founded_alone_gets_another_name() {
        let renamed = identity().under_name("x");
        assert_eq!((renamed.name.as_str(), renamed.founding.nodes[0].name.as_str()), ("x", "x"));
        let joined = VolumeIdentity { node_id: NodeId(2), ..identity() };
        assert_eq!(joined.clone().under_name("x"), joined);
        let mut founder = identity();
        let other = FoundingNode { node_id: NodeId(2), name: "b".into(), rack: "r".into() };
        founder.founding.nodes.push(other);
        assert_eq!(founder.clone().under_name("x"), founder);
    }

    #[test]
    fn a_volume_says_for_ever_why_its_node_takes_no_part() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(retired(dir.path()).unwrap(), None);
        retire(dir.path(), "it has left").unwrap();
        assert_eq!(retired(dir.path()).unwrap().as_deref(), Some("it has left"));
    }

    #[test]
    fn data_without_an_identity_is_not_an_empty_volume() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("engine")).unwrap();
        assert!(matches!(
            read(dir.path(), FormatLevel::NEWEST),
            Err(IdentityError::DataWithoutIdentity { .. })
        ));
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_noticed() {
        let good = encode(&identity());
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 1;
            assert!(decode(&bad, SECOND).is_err(), "flip at {at}");
            assert!(decode(&good[..at], SECOND).is_err(), "cut at {at}");
        }
    }

    #[test]
    fn the_file_is_that_of_every_release() {
        stator_frozen::hold::<VolumeIdentity>(1, "identity", encode, |bytes| {
            decode(bytes, FormatLevel::NEWEST).ok()
        });
    }

    #[test]
    fn a_level_that_the_program_does_not_know_is_refused_by_name() {
        let dir = tempfile::tempdir().unwrap();
        let raised = VolumeIdentity { level: SECOND, ..identity() };
        write(dir.path(), &raised).unwrap();
        assert_eq!(read(dir.path(), SECOND).unwrap(), Some(raised));
        let refused = read(dir.path(), FormatLevel::FIRST).unwrap_err().to_string();
        let version = env!("CARGO_PKG_VERSION");
        let reason = format!(
            "the volume is at format level 2, and storage-node {version} knows levels up to 1"
        );
        assert!(refused.contains(&reason), "{refused}");
    }
}
