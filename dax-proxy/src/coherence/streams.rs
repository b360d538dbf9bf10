//! Reads the streams of an upstream without a change feed, with the calls and the pace of [`stator_client::streams`].
//!
//! A table's mark is as old as the last complete read of its slowest shard. A closed shard counts until its children are found.
//! A table without a stream has a mark for ever, so it is cached as if the cache were not coherent.

mod endpoint;
mod shards;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use stator_client::streams::POLL_EVERY;
use stator_dax_cache::TableId;
use stator_dax_cluster::Trouble;
use stator_dax_upstream::Table;
use tokio::time::{Instant, sleep};

pub(crate) use self::endpoint::streams_endpoint;
use self::shards::StreamReader;
use super::{Coherence, Lead};

/// How long the cache follows a table that nobody uses. Amazon bills each read of a shard.
const UNUSED_AFTER: Duration = Duration::from_secs(600);
/// How often a reader looks whether its table is still used, and has the same stream.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Where a reader continues.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct StreamPosition {
    arn: String,
    /// The iterator of each shard that is open, or whose children are not known yet.
    iterators: BTreeMap<String, String>,
}

/// What the upstream says of a followed table.
enum Described {
    Table(Arc<Table>),
    /// The table is gone or unused, and no longer followed.
    Unfollowed,
    Unknown,
}

impl Coherence {
    /// Reads the stream of each followed table. It never returns.
    pub(super) async fn read_streams(&self, lead: Lead<'_>) {
        let (mut readers, mut running) = (FuturesUnordered::new(), BTreeSet::new());
        loop {
            let followed: Vec<TableId> = self.state.lock().followed.keys().copied().collect();
            for id in followed.into_iter().filter(|id| running.insert(*id)) {
                readers.push(self.read_table(id, lead));
            }
            tokio::select! {
                biased;
                Some(id) = readers.next() => drop(running.remove(&id)),
                () = self.has_new_table.notified() => {}
            }
        }
    }

    /// Follows one table from stream to stream. Returns its id when it is no longer followed.
    async fn read_table(&self, id: TableId, lead: Lead<'_>) -> TableId {
        loop {
            let table = match self.describe(id).await {
                Described::Table(table) => table,
                Described::Unfollowed => return id,
                Described::Unknown => {
                    self.trouble(id, Trouble::Unreachable("DescribeTable fails".to_owned()));
                    sleep(LOOK_EVERY).await;
                    continue;
                }
            };
            let Some(arn) = table.stream_arn.clone() else {
                // The entries may lack the last changes of an earlier stream.
                if self.set_stream_position(id, None).is_some() {
                    self.parts.tables.drop_id(id);
                }
                self.mark(id, None);
                drop(table);
                self.has_other_stream(id, None).await;
                continue;
            };
            let reader = StreamReader::new(self, lead, &table, &arn);
            // A table that is in use keeps a new one of the same name from being cached.
            drop(table);
            tokio::select! {
                biased;
                () = self.has_other_stream(id, Some(&arn)) => {}
                () = reader.run() => {
                    self.set_stream_position(id, None);
                    self.parts.tables.forget_id(id);
                    self.parts.tables.drop_id(id);
                    sleep(POLL_EVERY).await;
                }
            }
        }
    }

    /// Returns when the table no longer has the stream `arn`, or is no longer followed.
    async fn has_other_stream(&self, id: TableId, arn: Option<&str>) {
        loop {
            sleep(LOOK_EVERY).await;
            match self.describe(id).await {
                Described::Table(table) if table.stream_arn.as_deref() == arn => {}
                Described::Unknown => {}
                Described::Table(_) | Described::Unfollowed => return,
            }
        }
    }

    /// Resolves the name of a followed table. That asks the upstream about once a minute.
    async fn describe(&self, id: TableId) -> Described {
        let followed = self.state.lock().followed.get(&id).map(|it| (it.name.clone(), it.used));
        let Some((name, used)) = followed else { return Described::Unfollowed };
        if used.elapsed() >= UNUSED_AFTER {
            if self.set_stream_position(id, None).is_some() {
                self.parts.tables.drop_id(id);
            }
            self.unfollow(id);
            return Described::Unfollowed;
        }
        match self.parts.tables.get(&name, Instant::now()).await {
            Ok(table) if table.handle.id() == id => Described::Table(table),
            Err(error) if !error.says_there_is_none() => Described::Unknown,
            Ok(_) | Err(_) => {
                self.forget(id);
                Described::Unfollowed
            }
        }
    }

    /// Replaces the position in a table's stream, and returns the former one.
    fn set_stream_position(
        &self,
        id: TableId,
        position: Option<StreamPosition>,
    ) -> Option<StreamPosition> {
        std::mem::replace(&mut self.state.lock().followed.get_mut(&id)?.stream, position)
    }
}
