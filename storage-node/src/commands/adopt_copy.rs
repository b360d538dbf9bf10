//! The command `storage-node adopt-copy`: gives copied volumes a cluster id of their own.
//!
//! Nodes refuse peers with another cluster id, and the id names the cluster's folder in the backup store. So the copy can reach
//! neither the nodes nor the backups of its original.

use std::fs;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use stator_formats::FormatLevel;
use stator_volume::identity::bootstrap::hex_id;
use stator_volume::identity::volume;
use stator_volume::identity::volume::REGIONS;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::config::AdoptCopyArgs;
use crate::error::StartError;

/// Why no volume was changed, or only some. The command may be repeated.
#[derive(Debug, thiserror::Error)]
pub enum AdoptError {
    /// This directory has no identity file.
    #[error("{0} is not the data directory of a node")]
    NoVolume(PathBuf),
    /// This directory belongs to another cluster than those before it.
    #[error("{0} belongs to another cluster than the preceding data directories")]
    OtherCluster(PathBuf),
    /// An identity file cannot be read or written.
    #[error(transparent)]
    Identity(#[from] volume::IdentityError),
    /// A data directory cannot be locked, for example because a node runs on it.
    #[error(transparent)]
    Volume(#[from] StartError),
}

/// Gives each copied volume the new cluster id. Returns the message that the command prints.
///
/// # Errors
/// [`AdoptError`].
pub fn run(args: &AdoptCopyArgs) -> Result<String, AdoptError> {
    let (mut locks, mut new_id) = (Vec::new(), None);
    for dir in &args.data_dirs {
        let identity = volume::read(dir, FormatLevel::NEWEST)?;
        let identity = identity.ok_or_else(|| AdoptError::NoVolume(dir.clone()))?;
        let id = id_of_clone(identity.founding.cluster_id, &args.name);
        if *new_id.get_or_insert(id) != id {
            return Err(AdoptError::OtherCluster(dir.clone()));
        }
        locks.push(lock(dir)?);
    }
    for dir in &args.data_dirs {
        // Each Region of `dev` is a cluster of its own.
        let regions = fs::read_dir(dir.join(REGIONS)).into_iter().flatten().flatten();
        for dir in
            regions.map(|region| region.path()).filter(|path| path.is_dir()).chain([dir.clone()])
        {
            if let Some(mut identity) = volume::read(&dir, FormatLevel::NEWEST)? {
                identity.founding.cluster_id =
                    id_of_clone(identity.founding.cluster_id, &args.name);
                volume::write(&dir, &identity)?;
            }
        }
    }
    Ok(format!(
        "the copy is now the cluster {}. It keeps its tables, and begins without backups",
        hex_id(new_id.unwrap_or_default())
    ))
}

/// Derives a clone's cluster id from its name. The low half stays, so applying the same name again gives the same id.
fn id_of_clone(cluster_id: u128, name: &str) -> u128 {
    let low = cluster_id & u128::from(u64::MAX);
    let high = xxh3_64_with_seed(name.as_bytes(), u64::try_from(low).unwrap_or_default());
    u128::from(high) << 64 | low
}

fn lock(dir: &Path) -> Result<File, StartError> {
    let failed = |source| StartError::DataDir { path: dir.to_owned(), source };
    let lock = File::options().append(true).create(true).open(dir.join("lock")).map_err(failed)?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(StartError::InUse { path: dir.to_owned() }),
        Err(TryLockError::Error(source)) => Err(failed(source)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_gives_one_id_however_often_it_is_applied() {
        let original = 0x0123_4567_89ab_cdef_0123_4567_89ab_cdef;
        let staging = id_of_clone(original, "staging");
        assert_eq!(id_of_clone(staging, "staging"), staging);
        assert!(![original, id_of_clone(original, "test")].contains(&staging));
    }
}
