//! Reads the change logs of a table for another Region. They are the records of the table's stream.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, select_all, try_join_all};
use stator_catalog::Table;
use stator_catalog::message::Refusal;
use stator_catalog::message::global::{ChangesAsk, GlobalAnswer, GlobalAsk, LogRead};
use stator_catalog::rows::FormerRow;
use stator_catalog::rows::global::{Cursor, GlobalRow};
use stator_engine::{Direction, EngineSnapshot};
use stator_group::faults;
use stator_group::faults::Fault;
use stator_group::leader::Leader;
use stator_model::error::ApiError;
use stator_replication::{GroupId, PartitionId};
use stator_streams::view::PartitionLog;
use stator_table::TableKey;
use stator_table::change_log::ChangePosition;
use stator_table::replicated::{LoggedChange, VersionedItem};
use stator_table::version::RegionId;
use tokio::time::{Instant, sleep, timeout};

use super::plan::GlobalCommand;
use super::protocol::{LONG_POLL, Reply};
use super::{GlobalTables, soon, unexpected};

/// Bytes of records that one request reads. With 100 ms for a round trip, a link carries 80 MB of them a second.
const READ_SIZE_BYTES_MAX: usize = 8 << 20;
/// A record counts as at least this large, which bounds the items of an answer.
const RECORD_SIZE_BYTES_MIN: usize = 1_024;
/// How long the source waits for a group. Then it answers with the changes of the other groups.
const GROUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two checks for new records, while other tables keep the groups busy.
const CHECK_EVERY: Duration = Duration::from_millis(20);
/// The pause between two checks for new records in groups that have no replica on this node.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// An ended partition's records count as expired this much early, because the node that removes them may have a clock that is
/// ahead.
const REMOVAL_MARGIN_MILLIS: u64 = 10_000;

impl GlobalTables {
    /// Returns a cursor at the end of each partition's change log. `ask` is [`GlobalAsk::Heads`] or [`GlobalAsk::FinalHeads`].
    pub(super) async fn heads(
        &self,
        table: &Table,
        ask: fn(Vec<PartitionId>) -> GlobalAsk,
    ) -> Result<Vec<Cursor>, ApiError> {
        let mut by_group: BTreeMap<GroupId, Vec<PartitionId>> = BTreeMap::new();
        for partition in &table.row.partitions {
            by_group.entry(partition.group_id).or_default().push(partition.partition_id);
        }
        let heads = try_join_all(
            by_group.into_iter().map(|(group, partitions)| self.heads_in(group, ask(partitions))),
        );
        Ok(heads.await?.concat())
    }

    /// Returns the cursors at the ends of the change logs that `ask` names, which all belong to `group`.
    async fn heads_in(&self, group: GroupId, ask: GlobalAsk) -> Result<Vec<Cursor>, ApiError> {
        match self.ask_group(group, ask, soon()).await? {
            GlobalAnswer::Heads(heads) => Ok(heads),
            _ => Err(unexpected()),
        }
    }

    /// Returns when a log may have records after its cursor, when the table's row has changed, or after [`LONG_POLL`].
    pub(super) async fn await_changes(&self, table: &Arc<Table>, cursors: &[Cursor]) {
        let Some(by_group) = by_group(table, cursors) else { return };
        let (local, remote): (Vec<_>, Vec<_>) =
            by_group.into_iter().partition(|(group, _)| self.cluster.groups.get(*group).is_some());
        let groups = local.iter().filter_map(|(group, _)| self.cluster.groups.get(*group));
        let mut signals: Vec<_> = groups
            .map(|local| local.replica.applied())
            .chain([self.cluster.catalog.versions()])
            .collect();
        let is_unchanged = || {
            let state = self.cluster.engine.snapshot();
            let is_at_end = |cursor: &Cursor| {
                former(table, cursor.partition_id).is_none()
                    && PartitionLog::new(&*state, cursor.partition_id)
                        .records(cursor.position.next(), None, Direction::Forward)
                        .next()
                        .is_none()
            };
            self.newest(table).is_ok_and(|newest| Arc::ptr_eq(&newest, table))
                && local.iter().flat_map(|(_, cursors)| cursors).all(is_at_end)
        };
        let watch_local = async {
            while is_unchanged() {
                sleep(CHECK_EVERY).await;
                let _applied =
                    select_all(signals.iter_mut().map(|signal| Box::pin(signal.changed()))).await.0;
            }
        };
        let poll_remote = async {
            loop {
                for (group, cursors) in &remote {
                    let heads = self
                        .heads_in(
                            *group,
                            GlobalAsk::Heads(
                                cursors.iter().map(|cursor| cursor.partition_id).collect(),
                            ),
                        )
                        .await;
                    if !heads.is_ok_and(|heads| {
                        heads
                            .iter()
                            .zip(cursors)
                            .all(|(head, cursor)| head.position == cursor.position)
                    }) {
                        return;
                    }
                }
                sleep(POLL_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            _ = timeout(LONG_POLL, watch_local) => {}
            () = poll_remote, if !remote.is_empty() => {}
        }
    }

    /// Reads the changes after `cursors`, and returns the reply with the changed items. With `echo`, it includes the writes that
    /// came from that Region.
    ///
    /// The reply is `Changes` with the next cursors, `Trimmed` if records after a cursor are gone, or `NotAdmitted` if a cursor
    /// shows that this replica was rolled back. A group that does not answer keeps its cursors.
    ///
    /// An ended partition is read to its end before its successors, so the changes of an item keep their order.
    pub(super) async fn changes(
        &self,
        table: &Table,
        mut cursors: Vec<Cursor>,
        echo: Option<RegionId>,
        size_bytes_max: usize,
    ) -> Result<(Reply, Vec<VersionedItem>), ApiError> {
        let newest = table.row.partitions.iter().map(|row| row.partition_id).max();
        let coming = table.row.extras.layout.reshapes.iter().flat_map(|row| &row.successors);
        let is_future = |id| Some(id) > newest || coming.clone().any(|row| row.partition_id == id);
        if cursors.iter().any(|cursor| is_future(cursor.partition_id)) {
            return self.note_fork(table).await;
        }
        // The first cursors of a group may use up its share of the answer, so each request starts at a random one.
        let first = self.cluster.random.below(cursors.len().max(1) as u64);
        cursors.rotate_left(usize::try_from(first).unwrap_or_default());
        let Some(by_group) = by_group(table, &cursors) else {
            return Ok((Reply::Trimmed, Vec::new()));
        };
        let size_bytes_max = self.cluster.batch_bytes(size_bytes_max.min(READ_SIZE_BYTES_MAX));
        let (size_bytes_max, deadline) =
            (size_bytes_max / by_group.len().max(1), self.cluster.deadline_after(GROUP_TIMEOUT, 3));
        let answers = join_all(by_group.iter().map(|(group, cursors)| {
            self.ask_group(
                *group,
                GlobalAsk::Changes(ChangesAsk { cursors: cursors.clone(), echo, size_bytes_max }),
                deadline,
            )
        }))
        .await;
        let horizon = self.streams.stream_horizon_millis() + REMOVAL_MARGIN_MILLIS;
        if cursors
            .iter()
            .filter_map(|cursor| former(table, cursor.partition_id))
            .any(|former| !former.has_records_after(horizon))
        {
            return Ok((Reply::Trimmed, Vec::new()));
        }
        let has_failed = answers.iter().any(Result::is_err);
        let (mut next, mut all, mut is_complete) = (Vec::new(), Vec::new(), true);
        for (cursors, answer) in by_group.into_values().zip(answers) {
            let Ok(GlobalAnswer::Changes(reads)) = answer else {
                next.extend(cursors);
                is_complete = false;
                continue;
            };
            for read in reads {
                let (items, cursor, is_at_end) = match read {
                    LogRead::Read { items, cursor, is_at_end } => (items, cursor, is_at_end),
                    LogRead::Trimmed => return Ok((Reply::Trimmed, Vec::new())),
                    LogRead::Forked => return self.note_fork(table).await,
                };
                all.extend(items);
                let ended = former(table, cursor.partition_id).filter(|_| is_at_end);
                is_complete &= is_at_end && ended.is_none();
                match ended {
                    Some(ended) => next.extend(
                        ended
                            .successors
                            .iter()
                            .map(|id| Cursor { partition_id: *id, ..Cursor::default() }),
                    ),
                    None => next.push(cursor),
                }
            }
        }
        if has_failed && next.iter().all(|cursor| cursors.contains(cursor)) {
            return Err(ApiError::unavailable("a replica group of the table has no leader"));
        }
        next.sort_by_key(|cursor| (cursor.partition_id, cursor.position));
        next.dedup_by_key(|cursor| cursor.partition_id);
        Ok((Reply::Changes { cursors: next, is_complete }, self.decrypted(table, &all).await?))
    }

    /// Returns `items` with their attributes decrypted, because each Region has its own keys.
    async fn decrypted(
        &self,
        table: &Table,
        items: &[VersionedItem],
    ) -> Result<Vec<VersionedItem>, ApiError> {
        let open = |key: &TableKey| {
            items
                .iter()
                .cloned()
                .map(|item| {
                    let attributes =
                        item.attributes.map(|image| key.open_detached(image)).transpose()?;
                    Ok(VersionedItem { attributes, ..item })
                })
                .collect()
        };
        self.cluster.decrypt(table.storage_id(), soon(), open).await
    }

    /// Marks this replica as outdated, and returns the reply to the caller. A *fork* means that the caller has read changes that
    /// this replica does not have.
    async fn note_fork(&self, table: &Table) -> Result<(Reply, Vec<VersionedItem>), ApiError> {
        let incarnation = table.row.global().map_or(0, GlobalRow::incarnation);
        self.submit(&GlobalCommand::MarkOutdated { table: table.row.name.clone(), incarnation })
            .await?;
        Ok((Reply::NotAdmitted, Vec::new()))
    }

    /// Returns a cursor at the end of each partition's change log, as the leader of their group.
    pub(super) async fn heads_as_leader(
        &self,
        leader: &Leader,
        partitions: &[PartitionId],
        deadline: Instant,
    ) -> Result<Vec<Cursor>, Refusal> {
        leader.local.replica.read_index(deadline).await?;
        let state = self.cluster.engine.snapshot();
        leader.local.check_readable()?;
        let head = |&partition_id| {
            let log = PartitionLog::new(&*state, partition_id);
            Ok(
                match log
                    .records(ChangePosition::default(), None, Direction::Backward)
                    .next()
                    .transpose()?
                {
                    Some((position, record)) => {
                        Cursor { partition_id, position, hlc: LoggedChange::decode(&record)?.hlc.0 }
                    }
                    None => Cursor {
                        partition_id,
                        position: log.trimmed()?.unwrap_or_default(),
                        hlc: 0,
                    },
                },
            )
        };
        partitions.iter().map(head).collect()
    }

    /// As [`Self::heads_as_leader`], for partitions that accept no new writes. Fails while a transaction may still commit one.
    pub(super) async fn final_heads_as_leader(
        &self,
        leader: &Leader,
        partitions: &[PartitionId],
        deadline: Instant,
    ) -> Result<Vec<Cursor>, Refusal> {
        if !leader.locks(|holder| partitions.contains(&holder.partition_id))?.is_empty() {
            return Err(Refusal::NotExecuted);
        }
        leader.local.settle_writes(deadline).await?;
        self.heads_as_leader(leader, partitions, deadline).await
    }

    /// Reads the records after each cursor, as the leader of their group. The cursors share one budget of bytes.
    pub(super) async fn changes_as_leader(
        &self,
        leader: &Leader,
        ask: &ChangesAsk,
        deadline: Instant,
    ) -> Result<Vec<LogRead>, Refusal> {
        // To a deposed leader, a cursor from its successor would look like a fork.
        leader.local.replica.read_index(deadline).await?;
        let state = self.cluster.engine.snapshot();
        leader.local.check_readable()?;
        // A Region that gets its own writes back after a rollback sends them again, because a third one may lack them.
        let origins = [Some(RegionId::of(self.cluster.region())), ask.echo];
        let mut budget = ask.size_bytes_max.min(READ_SIZE_BYTES_MAX);
        ask.cursors.iter().map(|cursor| read(&*state, *cursor, &origins, &mut budget)).collect()
    }
}

/// Reads one partition's log after `cursor`, and deducts the records' size from `budget`.
///
/// Returns the changes that were made in this Region, and the replicated writes from `origins`. The log has *forked* if it lacks
/// the record that `cursor` names, although that record has not expired.
fn read(
    state: &dyn EngineSnapshot,
    mut cursor: Cursor,
    origins: &[Option<RegionId>],
    budget: &mut usize,
) -> Result<LogRead, Refusal> {
    let log = PartitionLog::new(state, cursor.partition_id);
    let trimmed = log.trimmed()?.unwrap_or_default();
    if trimmed > cursor.position && !faults::has(Fault::TrimmedChangesSkipped) {
        return Ok(LogRead::Trimmed);
    }
    let mut records = log.records(cursor.position, None, Direction::Forward);
    if trimmed < cursor.position {
        let Some((position, record)) = records.next().transpose()? else {
            return Ok(LogRead::Forked);
        };
        if position != cursor.position || LoggedChange::decode(&record)?.hlc.0 != cursor.hlc {
            return Ok(LogRead::Forked);
        }
    }
    let mut items = Vec::new();
    for entry in records {
        if *budget == 0 {
            return Ok(LogRead::Read { items, cursor, is_at_end: false });
        }
        let (position, record) = entry?;
        *budget = budget.saturating_sub(record.len().max(RECORD_SIZE_BYTES_MIN));
        let LoggedChange { hlc, item, is_replicated } = LoggedChange::decode(&record)?;
        (cursor.position, cursor.hlc) = (position, hlc.0);
        items.extend(item.filter(|item| {
            !is_replicated
                || (origins.contains(&Some(item.version.region)) && !item.version.is_expiry)
        }));
    }
    Ok(LogRead::Read { items, cursor, is_at_end: true })
}

/// Returns the row of a partition that has ended, or `None` if the table lists no such former partition.
fn former(table: &Table, partition_id: PartitionId) -> Option<&FormerRow> {
    table
        .row
        .extras
        .layout
        .former
        .iter()
        .find(|former| former.partition.partition_id == partition_id)
}

/// Sorts `cursors` by the group of their partition. Returns `None` if one names no partition of this table, so that no caller reads
/// the log of another table.
fn by_group(table: &Table, cursors: &[Cursor]) -> Option<BTreeMap<GroupId, Vec<Cursor>>> {
    let former = table.row.extras.layout.former.iter().map(|former| &former.partition);
    let groups: BTreeMap<_, _> = table
        .row
        .partitions
        .iter()
        .chain(former)
        .map(|row| (row.partition_id, row.group_id))
        .collect();
    let mut by_group: BTreeMap<GroupId, Vec<Cursor>> = BTreeMap::new();
    for cursor in cursors {
        by_group.entry(*groups.get(&cursor.partition_id)?).or_default().push(*cursor);
    }
    Some(by_group)
}
