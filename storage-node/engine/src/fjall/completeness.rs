//! Checks that no file of the engine is missing, truncated or outdated, before fjall opens it (ADR 0034).
//!
//! Fjall takes most such losses for the traces of a crash. It deletes a keyspace without its file `current`, and the tables that an
//! outdated `current` does not list. It replays whichever journals it finds. So this check comes first, and changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use super::folders::{self, OWN_KEYSPACE, folder_of};
use super::journal::{self, SEALED_LENGTH_MIN, Summary};
use super::manifest::Manifest;
use super::{journal_path, journals};
use crate::EngineError;
use crate::tree::files::{self, MISSING, OUTDATED, if_found, incomplete, io_error, unreadable};

/// What the folder of one keyspace holds.
struct Tree {
    version: u64,
    /// The sequence number of the newest row in a table.
    flushed: Option<u64>,
}

/// Returns the newest journal and its contents; `None` for a store that has never taken a write.
///
/// # Errors
/// [`EngineError::Incomplete`], or [`EngineError::Io`] for an error that says nothing about the files.
pub(super) fn check(directory: &Path) -> Result<Option<(PathBuf, Summary)>, EngineError> {
    let manifest = Manifest::read(directory).map_err(io_error)?.unwrap_or_default();
    let mut summaries = BTreeMap::new();
    for number in if_found(journals(directory)).map_err(io_error)?.unwrap_or_default() {
        let path = journal_path(directory, number);
        summaries.insert(number, journal::summarize(&path).map_err(unreadable(&path))?);
    }
    let mut needed: BTreeSet<u64> = manifest.keyspaces.keys().copied().collect();
    needed.extend(summaries.values().flat_map(|summary| &summary.keyspaces));
    for id in folders::keyspaces(directory).map_err(io_error)? {
        // A crash may leave a new keyspace without `current`, but not with tables.
        let tables = if_found(fs::read_dir(folder_of(directory, id).join("tables")));
        let has_tables = tables.map_err(io_error)?.is_some_and(|mut all| all.next().is_some());
        needed.extend(has_tables.then_some(id));
    }
    if needed.is_empty() {
        return Ok(None);
    }
    needed.insert(OWN_KEYSPACE);

    let marker = directory.join("version");
    if fs::read(&marker).map_err(unreadable(&marker))?.len() < journal::TRAILER.len() {
        return Err(incomplete(marker, OUTDATED));
    }
    let mut trees = BTreeMap::new();
    for id in needed {
        let oldest = manifest.keyspaces.get(&id).map_or(0, |state| state.version);
        trees.insert(id, read_tree(&folder_of(directory, id), oldest)?);
    }
    // Fjall writes its own keyspace without a journal.
    trees.remove(&OWN_KEYSPACE);
    if let Some((number, problem)) = lost_journal(&summaries, &trees, &manifest) {
        return Err(incomplete(journal_path(directory, number), problem));
    }
    Ok(summaries.pop_last().map(|(number, summary)| (journal_path(directory, number), summary)))
}

fn read_tree(folder: &Path, oldest_version: u64) -> Result<Tree, EngineError> {
    let current = folder.join("current");
    let (version, checksum) = files::current_version(folder).map_err(unreadable(&current))?;
    if version < oldest_version {
        return Err(incomplete(current, OUTDATED));
    }
    // After a kill, the manifest may be as old as an outdated `current`.
    let if_missing = "is missing, or the file `current` beside it is outdated";
    let levels = files::read_version(folder, (version, checksum), if_missing)?;
    let flushed = files::check_tables(folder, &levels)?;
    Ok(Tree { version, flushed })
}

/// The number of a journal whose loss would leave the keyspaces at different points in time, and what is wrong with it.
///
/// The newest journal may lose its end as long as no table is newer. The whole engine then goes back, and the log replays the rest.
fn lost_journal(
    journals: &BTreeMap<u64, Summary>,
    trees: &BTreeMap<u64, Tree>,
    manifest: &Manifest,
) -> Option<(u64, &'static str)> {
    let (Some(&oldest), Some(&newest)) = (journals.keys().next(), journals.keys().last()) else {
        return Some((manifest.newest_journal, MISSING));
    };
    if newest < manifest.newest_journal {
        return Some((manifest.newest_journal, MISSING));
    }
    for number in oldest..newest {
        let Some(sealed) = journals.get(&number) else { return Some((number, MISSING)) };
        let length = manifest.sealed_journals.get(&number).copied();
        if sealed.is_torn || sealed.length < length.unwrap_or(SEALED_LENGTH_MIN) {
            return Some((number, OUTDATED));
        }
    }
    let first = journals.values().find_map(|journal| journal.first_seqno);
    let last = journals.values().rev().find_map(|journal| journal.last_seqno);
    let flushed = trees.values().filter_map(|tree| tree.flushed).max();
    // Fjall removes a sealed journal when tables have all its rows. Only then may the remaining journal be empty.
    if flushed > last && (last.is_some() || newest == 0) {
        return Some((newest, OUTDATED));
    }
    let unflushed = manifest.keyspaces.iter().filter_map(|(id, state)| {
        state.unflushed.filter(|_| trees.get(id).is_some_and(|tree| tree.version == state.version))
    });
    match (oldest.checked_sub(1), unflushed.min(), first) {
        (Some(removed), Some(needed), Some(first)) if needed < first => Some((removed, MISSING)),
        (Some(removed), Some(_), None) if manifest.sealed_journals.contains_key(&removed) => {
            Some((removed, MISSING))
        }
        (Some(_), Some(_), None) => Some((newest, OUTDATED)),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
