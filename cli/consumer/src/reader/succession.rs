//! Chooses the stream that a trigger reads next. A table gets a new stream whenever its stream is switched off and on, and a name
//! gets a new table by a deletion or a restore.

use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use jiff::Timestamp;
use serde_json::Value;
use stator_client::Client;
use stator_model::ErrorCode;

use super::entries::{CONTROL, Control, Entries, GAP, Origin, Replay, STATUS, lease_name};
use super::streams::{Description, Stream, enabled_at, table_of, timestamp};
use super::{Expired, Gap, LastError, Start, Status};
use crate::state::StateTable;

const ATTEMPTS_MAX: usize = 20;

/// The table and the stream that a trigger's settings name at this moment.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// The name of the table.
    pub table: String,
    /// `TableId`, if the table was described and the endpoint has such ids.
    pub table_id: Option<String>,
    /// The stream that the settings name, or else the table's latest, which may be disabled.
    pub stream_arn: Option<String>,
    /// Whether a trigger without checkpoints may begin that stream.
    pub may_begin: bool,
    created: Option<Timestamp>,
    is_pinned: bool,
}

/// How the stream of the checkpoints relates to the wanted one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relation {
    /// It is the wanted stream, or a later one that another worker has already found.
    Current,
    /// It is an earlier stream of the same table.
    Earlier,
    /// It is a stream of another table that had the same name.
    Replaced,
    /// The settings name an earlier stream.
    Later,
    /// The settings name another table.
    Unrelated,
}

/// What is left of the stream of the checkpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Remainder {
    /// It is enabled, or has shards that are not finished.
    Records,
    Nothing,
    /// It no longer exists, and had shards that were not finished.
    Lost,
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Stay,
    Advance,
    NoStream,
    Refuse,
}

impl Wanted {
    /// The latest stream of a table, from the member `Table` of the answer to DescribeTable.
    #[must_use]
    pub fn latest_of(table: &str, described: &Value) -> Self {
        let text = |name| described.get(name).and_then(Value::as_str).map(str::to_owned);
        let is_enabled = described.pointer("/StreamSpecification/StreamEnabled");
        Self {
            table: table.to_owned(),
            table_id: text("TableId"),
            stream_arn: text("LatestStreamArn"),
            may_begin: is_enabled == Some(&Value::Bool(true)),
            created: described.get("CreationDateTime").and_then(timestamp),
            is_pinned: false,
        }
    }

    /// The stream that the settings name by its ARN.
    #[must_use]
    pub fn pinned(table: &str, stream_arn: &str) -> Self {
        let (table, stream_arn) = (table.to_owned(), Some(stream_arn.to_owned()));
        Self { table, stream_arn, may_begin: true, is_pinned: true, ..Self::default() }
    }

    /// Whether this stream or its table is newer than `stream_arn`. A stale description supersedes nothing.
    pub(crate) fn supersedes(&self, stream_arn: &str) -> bool {
        matches!(self.relation(stream_arn, None), Relation::Earlier | Relation::Replaced)
    }

    /// `table_id` is that of the checkpoints. Earlier releases have stored none, and then the times decide: no stream is older
    /// than its table.
    fn relation(&self, stream_arn: &str, table_id: Option<&str>) -> Relation {
        if self.stream_arn.as_deref() == Some(stream_arn) {
            return Relation::Current;
        }
        if table_of(stream_arn).is_some_and(|table| table != self.table) {
            return Relation::Unrelated;
        }
        let enabled = enabled_at(stream_arn);
        let is_same_table = match table_id.zip(self.table_id.as_deref()) {
            Some((stored, found)) => stored == found,
            None if self.is_pinned => true,
            // Both times are whole milliseconds, but one arrives as a fraction of seconds.
            None => enabled
                .zip(self.created)
                .is_some_and(|(enabled, created)| created.duration_since(enabled).as_millis() < 1),
        };
        let is_later = self.stream_arn.as_deref().is_none_or(|it| enabled > enabled_at(it));
        match (is_same_table, is_later) {
            (false, _) => Relation::Replaced,
            (true, false) => Relation::Earlier,
            (true, true) if self.is_pinned => Relation::Later,
            (true, true) => Relation::Current,
        }
    }
}

fn step(relation: Relation, remainder: Remainder, is_replay: bool, has_stream: bool) -> Step {
    match (relation, remainder) {
        (Relation::Current | Relation::Earlier | Relation::Replaced, Remainder::Records) => {
            Step::Stay
        }
        // The reader then fails, and says that the stream is gone.
        (Relation::Current, Remainder::Lost) => Step::Stay,
        (Relation::Current, Remainder::Nothing) => Step::NoStream,
        (Relation::Unrelated, _) => Step::Refuse,
        (Relation::Replaced | Relation::Later, _) if !is_replay => Step::Refuse,
        _ if has_stream => Step::Advance,
        _ => Step::NoStream,
    }
}

/// Returns the stream to read, and moves the checkpoints to it if the earlier one is done. `None` if no stream has records left.
///
/// # Errors
/// A call fails, or the checkpoints belong to another table. `replay_command` is how a user moves them to this one.
pub async fn select_stream(
    streams: &Arc<Client>,
    state: &StateTable,
    wanted: &Wanted,
    replay_command: &str,
) -> Result<Option<String>> {
    for _ in 0..ATTEMPTS_MAX {
        let entries = Entries::read(state).await?;
        let Some(arn) = entries.stream_arn() else {
            return Ok(wanted.stream_arn.clone().filter(|_| wanted.may_begin));
        };
        let Control { origin, previous_origin, .. } = &entries.control;
        let table_id = origin.as_ref().or(previous_origin.as_ref());
        let relation = wanted.relation(arn, table_id.and_then(|it| it.table_id.as_deref()));
        let (old, is_replay) = (Stream::new(streams, arn, None), origin.is_none());
        let remainder = match relation {
            Relation::Later | Relation::Unrelated => Remainder::Records,
            Relation::Current if is_replay || wanted.may_begin && !wanted.is_pinned => {
                Remainder::Records
            }
            _ => remainder(&entries, describe(&old).await?.as_ref()),
        };
        // The replay that accepts a new table may have begun in the rest of the old table's stream.
        let requested = entries.control.replay.as_ref().and_then(Replay::requested_at);
        let is_accepted = relation == Relation::Replaced
            && requested.zip(wanted.created).is_some_and(|(replay, table)| replay > table);
        match step(relation, remainder, is_replay || is_accepted, wanted.stream_arn.is_some()) {
            Step::Stay if relation == Relation::Replaced => return Ok(Some(old.arn)),
            Step::Stay if adopt(state, &entries, wanted).await? => return Ok(Some(old.arn)),
            Step::Stay => {}
            Step::NoStream => return Ok(None),
            Step::Refuse => {
                let message = refusal(relation, arn, wanted, replay_command);
                if let Some(status) =
                    entries.status.clone().filter(|_| relation == Relation::Replaced)
                {
                    let last_error = Some(LastError::new(old.now(), &message));
                    state.put(STATUS, &Status { last_error, ..status }).await?;
                }
                bail!(message);
            }
            Step::Advance => {
                let next = next_stream(&old, wanted, relation).await?;
                let next = Stream::new(streams, &next, None);
                // A replay to a replaced table is the user's own decision. The gap there is only what the old stream still had.
                let has_gap = relation == Relation::Earlier || remainder != Remainder::Nothing;
                let change = Change { old: &old, next: &next, remainder, has_gap };
                Box::pin(change.apply(state, &entries, wanted)).await?;
            }
        }
    }
    bail!("other processes keep changing the entry {CONTROL} of the state table")
}

/// `None` if the stream no longer exists.
async fn describe(stream: &Stream) -> Result<Option<Description>> {
    match Box::pin(stream.describe(None, 1)).await {
        Err(error) if error.has_code(ErrorCode::ResourceNotFoundException) => Ok(None),
        outcome => {
            outcome.map(Some).with_context(|| format!("cannot describe the stream {}", stream.arn))
        }
    }
}

fn remainder(entries: &Entries, description: Option<&Description>) -> Remainder {
    let epoch = entries.last_begun_epoch().unwrap_or(entries.control.epoch);
    let leases: Vec<_> = entries.leases.values().filter(|it| it.value.epoch == epoch).collect();
    let is_finished = leases.iter().all(|lease| lease.value.is_finished);
    let Some(Description { is_disabled, shards, .. }) = description else {
        return if is_finished && !leases.is_empty() {
            Remainder::Nothing
        } else {
            Remainder::Lost
        };
    };
    let is_known =
        shards.iter().all(|it| entries.leases.contains_key(&lease_name(epoch, &it.shard_id)));
    if *is_disabled && is_finished && is_known { Remainder::Nothing } else { Remainder::Records }
}

/// Binds the checkpoints of an earlier release to the table's id. Returns false if another process has changed them first.
async fn adopt(state: &StateTable, entries: &Entries, wanted: &Wanted) -> Result<bool> {
    let mut control = entries.control.clone();
    let unbound = control.origin.as_mut().filter(|origin| origin.table_id.is_none());
    let Some((origin, id)) = unbound.zip(wanted.table_id.as_ref()) else { return Ok(true) };
    origin.table_id = Some(id.clone());
    Ok(state.swap(CONTROL, entries.control_version.as_ref(), &control).await?.is_some())
}

fn refusal(relation: Relation, arn: &str, wanted: &Wanted, replay_command: &str) -> String {
    let table = &wanted.table;
    match table_of(arn).filter(|followed| followed != table) {
        Some(other) => format!("this name already follows the table {other}: choose another name"),
        None if relation == Relation::Replaced => format!(
            "the table {table} was deleted and created again, or restored, and the checkpoints belong to the earlier table. \
             To follow the new one, run `{replay_command}` and start the worker again. On Kubernetes, set a new spec.replayFrom instead"
        ),
        None => format!(
            "the checkpoints belong to the later stream {arn}. To go back, run `{replay_command}`"
        ),
    }
}

/// Returns the stream that followed `old`. The table's stream may have been switched off and on several times.
async fn next_stream(old: &Stream, wanted: &Wanted, relation: Relation) -> Result<String> {
    let latest = wanted.stream_arn.clone().context("the table has no stream")?;
    if relation != Relation::Earlier {
        return Ok(latest);
    }
    let all = match old.siblings(&wanted.table).await {
        // The gap then includes the streams between the two.
        Err(error) if error.has_code(ErrorCode::AccessDeniedException) => Vec::new(),
        listed => listed.context("cannot list the streams of the table")?,
    };
    let (after, before) = (enabled_at(&old.arn), enabled_at(&latest));
    let between = all.into_iter().filter(|arn| after < enabled_at(arn) && enabled_at(arn) < before);
    Ok(between.min_by_key(|arn| enabled_at(arn)).unwrap_or(latest))
}

/// A move of the checkpoints from one stream to the next.
struct Change<'a> {
    old: &'a Stream,
    next: &'a Stream,
    remainder: Remainder,
    has_gap: bool,
}

impl Change<'_> {
    /// Begins an epoch in the next stream, unless another process has changed the control entry first.
    async fn apply(&self, state: &StateTable, entries: &Entries, wanted: &Wanted) -> Result<()> {
        let (Self { old, next, .. }, now) = (self, self.old.now());
        // Without this proof of the right endpoint, a missing old stream would prove nothing.
        let described = describe(next).await?;
        let described = described.with_context(|| format!("there is no stream {}", next.arn))?;
        let created = described.created.or_else(|| enabled_at(&next.arn)).unwrap_or(now);
        let replay = entries.control.replay.as_ref().filter(|_| entries.control.origin.is_none());
        let replay = replay.filter(|_| wanted.stream_arn.as_ref() == Some(&next.arn));
        let from = replay.map_or(Timestamp::UNIX_EPOCH, |replay| replay.from);
        let mut control = entries.control.clone();
        control.epoch += 1;
        control.previous_origin = None;
        control.origin = Some(Origin {
            stream_arn: next.arn.clone(),
            table_id: wanted.table_id.clone(),
            start: replay.map_or(Start::At(from), Replay::start),
            wanted_from: match replay.map(Replay::start) {
                Some(Start::TrimHorizon) => now,
                _ => from.max(created),
            },
        });
        let lost =
            (self.remainder == Remainder::Lost).then_some(Expired { times: 1, last_at: now });
        let expired = entries.totals(entries.leases.values()).expired;
        control.totals.expired = Expired::sum(expired.as_ref(), lost.as_ref());
        // First, so that a kill cannot lose it.
        if self.has_gap {
            let earlier = entries.gap.as_ref().map(|gap| gap.after_stream_arn.clone());
            let after_stream_arn = earlier.unwrap_or_else(|| old.arn.clone());
            state.put(GAP, &Gap { after_stream_arn, until: created }).await?;
        }
        if state.swap(CONTROL, entries.control_version.as_ref(), &control).await?.is_some() {
            tracing::warn!(old = old.arn, new = next.arn, "going on with another stream");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn arn(table: &str, second: u8) -> String {
        format!("arn:aws:dynamodb:r:1:table/{table}/stream/1970-01-01T00:00:{second:02}.123")
    }

    #[test]
    fn a_stream_belongs_to_the_table_with_its_id_or_else_to_no_younger_table() {
        let described =
            json!({"TableId": "new", "CreationDateTime": 10.123, "LatestStreamArn": arn("t", 20)});
        let wanted = Wanted::latest_of("t", &described);
        for (stream, id, expected) in [
            (arn("t", 20), None, Relation::Current),
            (arn("t", 30), Some("new"), Relation::Current),
            (arn("t", 15), Some("new"), Relation::Earlier),
            (arn("t", 15), Some("old"), Relation::Replaced),
            (arn("t", 10), None, Relation::Earlier),
            (arn("t", 9), None, Relation::Replaced),
            (arn("other", 15), None, Relation::Unrelated),
        ] {
            assert_eq!(wanted.relation(&stream, id), expected, "{stream} of {id:?}");
        }
        let pinned = Wanted::pinned("t", &arn("t", 20));
        assert_eq!(pinned.relation(&arn("t", 15), Some("old")), Relation::Earlier);
        assert_eq!(pinned.relation(&arn("t", 30), None), Relation::Later);
    }

    #[test]
    fn unread_records_come_first_and_only_a_replay_leaves_a_replaced_table() {
        for is_replay in [false, true] {
            let step = |relation, remainder| step(relation, remainder, is_replay, true);
            assert_eq!(step(Relation::Earlier, Remainder::Records), Step::Stay);
            assert_eq!(step(Relation::Replaced, Remainder::Records), Step::Stay);
            assert_eq!(step(Relation::Earlier, Remainder::Lost), Step::Advance);
            assert_eq!(step(Relation::Current, Remainder::Nothing), Step::NoStream);
            assert_eq!(step(Relation::Unrelated, Remainder::Records), Step::Refuse);
            let expected = if is_replay { Step::Advance } else { Step::Refuse };
            assert_eq!(step(Relation::Replaced, Remainder::Nothing), expected);
        }
    }
}
