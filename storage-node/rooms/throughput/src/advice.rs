//! Adds up the [`activity`] of a table on all nodes, and has [`rules`] name what costs it more than it should.

mod rules;

use std::time::Duration;

use futures::future::join_all;
use stator_admin_api::AdviceResponse;
use stator_catalog::Table;
use stator_catalog::message::figures::{ActivityCounts, FiguresAnswer, FiguresRequest};
use stator_catalog::message::{DataAnswer, DataRequest};
use stator_formats::{FormatLevel, needs_level};
use stator_model::error::ApiError;
use stator_model::json::item_to_json;
use stator_model::memcomparable;
use stator_model::value::Item;
use stator_replication::NodeId;
use stator_table::keys::{PREFIX_LEN, StorageId};
use tokio::time::Instant;

use self::rules::{Observed, Part};
use super::{Throughput, activity};

/// A silent node must not hold up the report for longer.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

impl Throughput {
    /// Returns the advice for `table`. It shows a hot key only if `may_show` allows that key.
    ///
    /// # Errors
    /// A ValidationException if the format level does not allow asking other nodes.
    pub async fn advise(
        &self,
        table: &Table,
        may_show: impl Fn(&Item) -> bool,
    ) -> Result<AdviceResponse, ApiError> {
        let level = self.cluster.format_level();
        if level < FormatLevel::ACTIVITY && !self.cluster.is_alone() {
            return Err(needs_level("advice", FormatLevel::ACTIVITY, level));
        }
        let indexes = table.global_indexes.iter().chain(&table.local_indexes);
        let indexes = Vec::from_iter(indexes.filter(|index| index.vector.is_none()));
        let of_indexes = indexes.iter().map(|index| index.storage_id);
        let storage_ids = Vec::from_iter([table.storage_id()].into_iter().chain(of_indexes));
        let age = self.cluster.now_millis().saturating_sub(table.row.created_millis) / 1_000;
        let (seconds, sums, missing_nodes) = self.activity_of_all_nodes(&storage_ids).await;

        let sizes = self.cluster.sizes();
        let mut parts = storage_ids.iter().zip(sums).map(|(id, counts)| (sizes.of(*id), counts));
        let (size, counts) = parts.next().expect("the table is the first");
        let hot_key = counts.hot_key.as_ref().and_then(|hot| partition_key(table, &hot.key));
        let hot_key = hot_key.filter(may_show).map(|key| item_to_json(&key));
        let indexes = indexes.iter().zip(parts).map(|(index, (size, counts))| Part {
            name: &index.name,
            is_local: index.is_local,
            size,
            counts,
        });
        let observed = Observed {
            table: Part { name: &table.row.name, is_local: false, size, counts },
            indexes: indexes.collect(),
            seconds: seconds.min(age),
            is_complete: missing_nodes.is_empty(),
            is_on_demand: table.row.billing.on_demand,
            is_infrequent_access: table.row.infrequent_access == Some(true),
            hot_key: hot_key.map(|json| String::from_utf8_lossy(&json).into_owned()),
        };
        Ok(AdviceResponse {
            table: table.row.name.clone(),
            observed_seconds: observed.seconds,
            requests: observed.requests(),
            advice: rules::advise(&observed),
            missing_nodes,
        })
    }

    /// Returns the shortest time for which a node has counted, the sums for each storage id, and the nodes that did not answer.
    async fn activity_of_all_nodes(
        &self,
        storage_ids: &[StorageId],
    ) -> (u64, Vec<ActivityCounts>, Vec<String>) {
        let nodes = self.cluster.nodes();
        let asked = nodes.iter().map(|node| self.activity_of(node.node_id, storage_ids));
        let answers = join_all(asked).await;
        let mut shortest = u64::MAX;
        let mut sums = vec![ActivityCounts::default(); storage_ids.len()];
        let mut missing_nodes = Vec::new();
        for (node, answer) in nodes.into_iter().zip(answers) {
            let Some((seconds, counts)) = answer else {
                missing_nodes.push(node.name);
                continue;
            };
            shortest = shortest.min(seconds);
            sums.iter_mut().zip(&counts).for_each(|(sum, more)| activity::add(sum, more));
        }
        (shortest, sums, missing_nodes)
    }

    async fn activity_of(
        &self,
        node: NodeId,
        storage_ids: &[StorageId],
    ) -> Option<(u64, Vec<ActivityCounts>)> {
        if node == self.cluster.node_id() {
            return Some(self.activity.counted(storage_ids));
        }
        let request = DataRequest::Figures(FiguresRequest::Activity(storage_ids.to_vec()));
        match self.cluster.call(node, &request, Instant::now() + ASK_TIMEOUT).await {
            Ok(DataAnswer::Figures(FiguresAnswer::Activity { seconds, counts })) => {
                Some((seconds, counts))
            }
            _ => None,
        }
    }
}

/// Returns the partition key in an engine key of `table`.
fn partition_key(table: &Table, engine_key: &[u8]) -> Option<Item> {
    let (value, _) = memcomparable::decode(engine_key.get(PREFIX_LEN..)?)?;
    Some(Item::from([(table.key_schema.partition_key.name.clone(), value)]))
}
