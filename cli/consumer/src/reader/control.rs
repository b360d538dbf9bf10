//! What a user asks of the workers of a consumer.

use anyhow::{Result, bail};
use jiff::Timestamp;
use serde::de::IgnoredAny;

use super::Status;
use super::entries::{CONTROL, Control, Replay, STATUS};
use crate::state::StateTable;

const ATTEMPTS_MAX: usize = 20;

/// Workers follow within about two seconds. Works before the first worker has started, too.
///
/// # Errors
/// The state table cannot be used.
pub async fn set_paused(state: &StateTable, paused: bool) -> Result<()> {
    change(state, |control| std::mem::replace(&mut control.is_paused, paused) != paused).await
}

/// Makes the workers read the stream again from `from`. It also accepts a new stream of the table, and clears [`Status::expired`].
/// A call with the same `id` as the last one does nothing.
///
/// # Errors
/// The state table cannot be used.
pub async fn replay(state: &StateTable, from: Timestamp, id: &str) -> Result<()> {
    change(state, |control| {
        if control.replay.as_ref().is_some_and(|last| last.id == id) {
            return false;
        }
        control.replay = Some(Replay { id: id.to_owned(), from });
        control.epoch += 1;
        control.origin = None;
        control.totals.expired = None;
        true
    })
    .await
}

/// The last status that a worker wrote.
///
/// # Errors
/// The state table cannot be used.
pub async fn status(state: &StateTable) -> Result<Option<Status>> {
    Ok(state.get(STATUS).await?.map(|entry| entry.value))
}

/// Deletes all entries of the consumer. Workers that still run fail.
///
/// # Errors
/// The state table cannot be used.
pub async fn forget(state: &StateTable) -> Result<()> {
    state.delete(CONTROL).await?;
    for entry in state.list::<IgnoredAny>("").await? {
        state.delete(&entry.name).await?;
    }
    Ok(())
}

/// `edit` returns whether it has changed anything.
async fn change(state: &StateTable, edit: impl Fn(&mut Control) -> bool) -> Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        let (version, mut control) = match state.get::<Control>(CONTROL).await? {
            Some(entry) => (Some(entry.version), entry.value),
            None => (None, Control::default()),
        };
        if !edit(&mut control) || state.swap(CONTROL, version.as_ref(), &control).await?.is_some() {
            return Ok(());
        }
    }
    bail!("other processes keep changing the entry {CONTROL} of the state table")
}
