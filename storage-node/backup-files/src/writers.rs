//! Finds out whether another cluster writes into the same folder, without a conditional put (ADR 0036).
//!
//! Before it writes, a cluster puts a *marker* with the next sequence number and a random nonce, and then lists the markers. Two
//! clusters that began as the same bytes choose different nonces. Each lists after its put, so at least one of them sees the other.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_kit::task::boxed;

use crate::manifest::{Manifest, write};
use crate::store::{BackupStore, StoreError, StoredFile};

const FOLDER: &str = "writers";
/// Begins the name of a file that closes the history. It sorts after every marker.
const CLOSED: &str = "writers/closed-";
/// A listing that is longer than this shows another writer anyway.
const LISTED_MAX: usize = 100;
/// Nodes look for the newest marker that their catalog has, and that may be a few markers old.
const KEPT: u64 = 32;

/// The file `writers/<sequence>-<nonce>`. Only its name matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marker {
    /// Orders the markers of a history: a later one has a greater number.
    pub sequence: u64,
    /// Random. It distinguishes the markers that two writers put with one sequence number.
    pub nonce: u64,
}

/// Its path.
impl fmt::Display for Marker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{FOLDER}/{:020}-{:016x}", self.sequence, self.nonce)
    }
}

impl Marker {
    fn parse(path: &str) -> Option<Self> {
        let (sequence, nonce) = path.strip_prefix(FOLDER)?.strip_prefix('/')?.split_once('-')?;
        Some(Self { sequence: sequence.parse().ok()?, nonce: u64::from_str_radix(nonce, 16).ok()? })
    }

    /// # Errors
    /// [`StoreError`].
    #[boxed]
    pub async fn put(self, store: &BackupStore) -> Result<(), StoreError> {
        store.put(&self.to_string(), Bytes::from_static(b"\n")).await
    }

    /// # Errors
    /// [`StoreError`], if the store gives no definite answer.
    #[boxed]
    pub async fn is_in(self, store: &BackupStore) -> Result<bool, StoreError> {
        exists(store, &self.to_string()).await
    }

    /// Periodically deletes markers that are much older than this one.
    ///
    /// # Errors
    /// [`StoreError`].
    #[boxed]
    pub async fn prune(self, store: &BackupStore) -> Result<(), StoreError> {
        if !self.sequence.is_multiple_of(2 * KEPT) {
            return Ok(());
        }
        let is_old = |path: &String| {
            Marker::parse(path).is_some_and(|marker| marker.sequence < self.sequence - KEPT)
        };
        let listed = store.list_after(FOLDER, "", 1_000).await?;
        let old: Vec<String> = listed.into_iter().map(|file| file.path).filter(is_old).collect();
        store.delete(&old).await
    }
}

/// Whether a small file exists.
///
/// # Errors
/// [`StoreError`], if the store gives no definite answer.
#[boxed]
pub async fn exists(store: &BackupStore, path: &str) -> Result<bool, StoreError> {
    match store.get(path).await {
        Ok(_) => Ok(true),
        Err(StoreError::Missing { .. }) => Ok(false),
        Err(problem) => Err(problem),
    }
}

/// The markers that a cluster knows as its own.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnMarkers {
    /// Markers with lower sequence numbers are ignored.
    pub floor: u64,
    /// The last marker that a listing showed without a foreign marker.
    pub confirmed: Option<Marker>,
    /// The next marker, which may already be in the store.
    pub pending: Option<Marker>,
}

/// What a listing of the markers shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sighting {
    /// Only this cluster has written since its confirmed marker.
    Own {
        /// Whether the store has the cluster's pending marker.
        has_pending: bool,
    },
    /// The confirmed marker is gone: the store is empty, another one, or older than it was.
    Missing,
    /// Another cluster has put a marker, or has closed the history.
    OtherWriter,
}

impl OwnMarkers {
    /// The highest sequence number that may be in the store.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.pending.or(self.confirmed).map_or(0, |marker| marker.sequence)
    }

    /// # Errors
    /// [`StoreError`].
    #[boxed]
    pub async fn look(&self, store: &BackupStore) -> Result<Sighting, StoreError> {
        let after = format!("{FOLDER}/{:020}", self.floor);
        let sighting = self.judge(&store.list_after(FOLDER, &after, LISTED_MAX).await?);
        // The error page of a gateway can parse as an empty listing.
        if let Some(marker) = self.confirmed.filter(|_| sighting == Sighting::Missing)
            && marker.is_in(store).await?
        {
            let reason = format!("it has {marker}, but does not list it");
            return Err(StoreError::Unavailable { store: store.to_string(), reason });
        }
        Ok(sighting)
    }

    fn judge(&self, listed: &[StoredFile]) -> Sighting {
        let found = listed.iter().filter_map(|file| Marker::parse(&file.path));
        let found: Vec<Marker> = found.filter(|marker| marker.sequence >= self.floor).collect();
        let is_own = |marker: &Marker| [self.confirmed, self.pending].contains(&Some(*marker));
        if !found.iter().all(is_own) || listed.iter().any(|file| file.path.starts_with(CLOSED)) {
            Sighting::OtherWriter
        } else if self.confirmed.is_some_and(|confirmed| !found.contains(&confirmed)) {
            Sighting::Missing
        } else {
            Sighting::Own { has_pending: self.pending.is_some_and(|own| found.contains(&own)) }
        }
    }
}

/// `writers/closed-<folder>`: a cluster has left this history, and still needs its files.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Closed {
    continued_in: String,
}

impl Manifest for Closed {
    const FORMAT: &'static str = "stator-closed";
    const IS_PLAIN: bool = true;
}

/// Closes a history for all writers. `successor` is the name of a folder beside it.
///
/// # Errors
/// [`StoreError`].
#[boxed]
pub async fn close(store: &BackupStore, successor: &str) -> Result<(), StoreError> {
    let closed = Closed { continued_in: successor.to_owned() };
    store.put(&format!("{CLOSED}{successor}"), write(&closed)).await
}

/// The names of the folders in which the writers of a history have continued.
///
/// # Errors
/// [`StoreError`].
#[boxed]
pub async fn successors(store: &BackupStore) -> Result<Vec<String>, StoreError> {
    let listed = store.list_after(FOLDER, CLOSED, LISTED_MAX).await?;
    let names = listed.iter().filter_map(|file| file.path.strip_prefix(CLOSED));
    Ok(names.map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIRMED: Marker = Marker { sequence: 7, nonce: 1 };

    fn writer(nonce: u64) -> OwnMarkers {
        let pending = Some(Marker { sequence: 8, nonce });
        OwnMarkers { floor: 7, confirmed: Some(CONFIRMED), pending }
    }

    #[tokio::test]
    async fn of_two_copies_at_most_one_finds_itself_alone() {
        // All orders of the put and the listing of two writers.
        for order in ["aAbB", "abAB", "abBA", "baAB", "baBA", "bBaA"] {
            let store = BackupStore::in_memory();
            CONFIRMED.put(&store).await.unwrap();
            let mut alone = 0;
            for step in order.chars() {
                let own = writer(step.to_ascii_lowercase().into());
                if step.is_lowercase() {
                    own.pending.unwrap().put(&store).await.unwrap();
                } else if own.look(&store).await.unwrap() != Sighting::OtherWriter {
                    alone += 1;
                }
            }
            assert_eq!(alone, usize::from(["aAbB", "bBaA"].contains(&order)), "{order}");
        }
    }

    #[tokio::test]
    async fn a_listing_tells_an_old_store_from_a_closed_history() {
        let (store, own) = (BackupStore::in_memory(), writer(2));
        assert_eq!(own.look(&store).await.unwrap(), Sighting::Missing);
        Marker { sequence: 6, nonce: 9 }.put(&store).await.unwrap();
        assert_eq!(own.look(&store).await.unwrap(), Sighting::Missing);
        CONFIRMED.put(&store).await.unwrap();
        store.put("writers/.DS_Store", Bytes::new()).await.unwrap();
        store.put("writers/Thumbs.db", Bytes::new()).await.unwrap();
        assert_eq!(own.look(&store).await.unwrap(), Sighting::Own { has_pending: false });
        assert!(successors(&store).await.unwrap().is_empty());
        close(&store, "next").await.unwrap();
        assert_eq!(own.look(&store).await.unwrap(), Sighting::OtherWriter);
        assert_eq!(successors(&store).await.unwrap(), ["next"]);
    }

    #[tokio::test]
    async fn old_markers_are_pruned() {
        let store = BackupStore::in_memory();
        for sequence in 1..=4 * KEPT {
            let marker = Marker { sequence, nonce: sequence };
            marker.put(&store).await.unwrap();
            marker.prune(&store).await.unwrap();
        }
        assert_eq!(store.list(FOLDER).await.unwrap().len() as u64, KEPT + 1);
    }
}
