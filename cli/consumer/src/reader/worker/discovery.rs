//! Keeps the leases in step with the shards of the stream.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use stator_model::error::ErrorCode;
use tokio::time::Instant;

use super::{CHECKPOINTS_LOST, Fatal};
use crate::reader::entries::{CONTROL, Control, Entries, Lease, Origin, Position, lease_name};
use crate::reader::plan::is_past_retention;
use crate::reader::streams::{Description, IteratorType, ShardDescription, Stream, table_of};
use crate::reader::{OnExpiry, Reader, RecordsExpired, Start};
use crate::state::{Entry, StateTable};

/// A finished shard causes a description at once. This finds children that the endpoint lists late.
const DESCRIBE_EVERY: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Discovery {
    pub(super) is_disabled: bool,
    described: Option<Instant>,
    /// The leases that were finished before the last description.
    finished: BTreeSet<String>,
    has_seen_control: bool,
}

impl Discovery {
    /// Updates the state table and `entries`. Returns `None` if another worker has changed them first.
    pub(super) async fn run(
        &mut self,
        reader: &Reader,
        stream: &Stream,
        entries: &mut Entries,
        may_delete: bool,
    ) -> Result<Option<Origin>> {
        let has_control = entries.control_version.is_some();
        ensure!(has_control || !self.has_seen_control, Fatal(CHECKPOINTS_LOST.to_owned()));
        self.has_seen_control = has_control;
        let Some(origin) = entries.control.origin.clone() else {
            begin(reader, stream, entries).await?;
            self.described = None;
            return Ok(None);
        };
        ensure!(origin.stream_arn == stream.arn, other_stream(&origin, stream));
        let finished = entries.current().filter(|lease| lease.value.is_finished);
        let finished: BTreeSet<_> = finished.map(|lease| lease.name.clone()).collect();
        let is_recent = self.described.is_some_and(|at| at.elapsed() < DESCRIBE_EVERY);
        if is_recent && finished.is_subset(&self.finished) {
            return Ok(Some(origin));
        }
        let description = describe(stream).await?;
        for shard in parents_first(&description.shards) {
            let lease = new_lease(entries.control.epoch, shard);
            if !create(&reader.state, entries, lease).await? {
                return Ok(None);
            }
        }
        close_missing(reader, stream, entries, &origin, &description).await?;
        if may_delete {
            delete_old(&reader.state, entries, &description).await?;
        }
        (self.described, self.finished) = (Some(Instant::now()), finished);
        self.is_disabled = description.is_disabled;
        Ok(Some(origin))
    }
}

fn other_stream(origin: &Origin, stream: &Stream) -> Fatal {
    if let Some(table) = table_of(&origin.stream_arn)
        && Some(table) != table_of(&stream.arn)
    {
        return Fatal(format!("this name already follows the table {table}: choose another name"));
    }
    Fatal(format!(
        "the checkpoints belong to the stream {}, not to {}. \
         Changes between the two streams are in neither; replay from a time to go on with the new one",
        origin.stream_arn, stream.arn
    ))
}

async fn describe(stream: &Stream) -> Result<Description> {
    match stream.describe().await {
        Err(error) if error.has_code(ErrorCode::ResourceNotFoundException) => {
            Err(Fatal(format!("the stream {} no longer exists", stream.arn)).into())
        }
        outcome => outcome.with_context(|| format!("cannot describe the stream {}", stream.arn)),
    }
}

/// A lease whose parent has none is readable, so the parent's must be written first.
fn parents_first(shards: &[ShardDescription]) -> Vec<&ShardDescription> {
    let mut waiting: BTreeSet<_> = shards.iter().map(|shard| shard.shard_id.as_str()).collect();
    let mut sorted = Vec::new();
    loop {
        let count = sorted.len();
        for shard in shards {
            let is_next = shard.parent_shard_id.as_deref().is_none_or(|id| !waiting.contains(id));
            if is_next && waiting.remove(shard.shard_id.as_str()) {
                sorted.push(shard);
            }
        }
        if sorted.len() == count {
            return sorted;
        }
    }
}

fn new_lease(epoch: u64, shard: &ShardDescription) -> Lease {
    Lease {
        epoch,
        shard_id: shard.shard_id.clone(),
        parent_shard_id: shard.parent_shard_id.clone(),
        starting_sequence_number: shard.sequence_number_range.starting_sequence_number.clone(),
        ..Lease::default()
    }
}

/// Returns whether `entries` has the lease afterwards.
async fn create(state: &StateTable, entries: &mut Entries, lease: Lease) -> Result<bool> {
    let name = lease_name(lease.epoch, &lease.shard_id);
    if !entries.leases.contains_key(&name) {
        let Some(version) = state.swap(&name, None, &lease).await? else { return Ok(false) };
        entries.leases.insert(name.clone(), Entry { name, version, value: lease });
    }
    Ok(true)
}

/// Gives every shard its starting position, and then records the origin of the epoch.
async fn begin(reader: &Reader, stream: &Stream, entries: &mut Entries) -> Result<()> {
    let start =
        entries.control.replay.as_ref().map_or(reader.start, |replay| Start::At(replay.from));
    let from = if let Start::At(time) = start { time } else { stream.now() };
    let description = describe(stream).await?;
    for shard in parents_first(&description.shards) {
        let mut lease = new_lease(entries.control.epoch, shard);
        if start == Start::Latest {
            lease.is_finished = shard.sequence_number_range.ending_sequence_number.is_some();
            if !lease.is_finished {
                let iterator = stream.iterator(&shard.shard_id, IteratorType::Latest).await;
                lease.position = Position::Iterator(iterator.context("cannot read the stream")?);
            }
        }
        if !create(&reader.state, entries, lease).await? {
            return Ok(());
        }
    }
    let wanted_from = description.created.map_or(from, |created| created.max(from));
    let origin = Some(Origin { stream_arn: stream.arn.clone(), start, wanted_from });
    let control = Control { origin, ..entries.control.clone() };
    reader.state.swap(CONTROL, entries.control_version.as_ref(), &control).await.map(drop)
}

fn is_listed(description: &Description, lease: &Lease) -> bool {
    description.shards.iter().any(|shard| shard.shard_id == lease.shard_id)
}

/// Finishes the shards that have left the stream before they were read to their end.
async fn close_missing(
    reader: &Reader,
    stream: &Stream,
    entries: &mut Entries,
    origin: &Origin,
    description: &Description,
) -> Result<()> {
    let missing = entries
        .current()
        .filter(|lease| !lease.value.is_finished && !is_listed(description, &lease.value));
    for Entry { name, version, value: mut lease } in missing.cloned().collect::<Vec<_>>() {
        // A description can miss a shard that is new. Only the shard itself says that it is gone.
        match stream.iterator(&lease.shard_id, IteratorType::TrimHorizon).await {
            Ok(_) => continue,
            Err(error)
                if error.has_code(ErrorCode::TrimmedDataAccessException)
                    || error.has_code(ErrorCode::ResourceNotFoundException) => {}
            Err(error) => return Err(error).context("cannot read the stream"),
        }
        let now = stream.now();
        if lease.position != Position::Beginning
            || is_past_retention(origin, stream.retention(), now)
        {
            let expired = RecordsExpired { shard_id: lease.shard_id.clone() };
            ensure!(reader.on_expiry == OnExpiry::Report, expired);
            tracing::error!("{expired}");
            lease.note_expiry(now);
        }
        (lease.is_finished, lease.owner) = (true, None);
        if let Some(version) = reader.state.swap(&name, Some(&version), &lease).await? {
            entries.leases.insert(name.clone(), Entry { name, version, value: lease });
        }
    }
    Ok(())
}

/// Deletes the leases of earlier epochs and of shards that have left the stream. The control entry takes over their totals.
async fn delete_old(
    state: &StateTable,
    entries: &Entries,
    description: &Description,
) -> Result<()> {
    let is_old = |lease: &Lease| match lease.epoch.cmp(&entries.control.epoch) {
        std::cmp::Ordering::Less => !entries.has_owner(lease),
        std::cmp::Ordering::Equal => lease.is_finished && !is_listed(description, lease),
        std::cmp::Ordering::Greater => false,
    };
    let old: Vec<_> = entries.leases.values().filter(|lease| is_old(&lease.value)).collect();
    if old.is_empty() {
        return Ok(());
    }
    let control = Control {
        totals: entries.totals(old.iter().copied()),
        retired: old.iter().map(|lease| lease.name.clone()).collect(),
        ..entries.control.clone()
    };
    if state.swap(CONTROL, entries.control_version.as_ref(), &control).await?.is_some() {
        for name in &control.retired {
            state.delete(name).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn parents_come_first_whatever_the_order_of_the_description() {
        let shards = [("c", "b"), ("b", "a"), ("a", "expired"), ("d", "a")]
            .map(|(id, parent)| json!({"ShardId": id, "ParentShardId": parent}))
            .map(|shard| serde_json::from_value(shard).unwrap());
        let ids: Vec<_> = parents_first(&shards).iter().map(|shard| &shard.shard_id).collect();
        assert_eq!(ids, ["a", "d", "b", "c"]);
    }
}
