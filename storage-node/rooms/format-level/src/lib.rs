//! Raising the level of the formats ([`stator_formats`]) in three steps. A crash may come between any two of them.
//!
//! 1. If every node answers and knows the level, the catalog *demands* it ([`FormatsRow::demanded`]).
//! 2. Each node writes the demand into the identity file of its volume and reports that. From then on an older program refuses
//!    the volume.
//! 3. When every node has reported it, the leader of the meta group makes it the level. Nodes then write its formats. A node that
//!    has lost its volume need not report: it gets a new one, which demands the level from the beginning.
//!
//! Until the third step nodes write formats of the old level only. No step is undone. After a crash the next leader of the meta
//! group goes on. A node that is away delays the third step until it is back.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_admin_api::{NodeState, NodeStatus, RaiseFormatsResponse};
use stator_catalog::message::Refusal;
use stator_catalog::rows::{FORMATS_KEY, FormatsRow, LastChange};
use stator_core::Cluster;
use stator_core::change::{Change, catalog_write};
use stator_core::room::Room;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_core::routing::calls::RaiseFormats;
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_membership::replacement::unfinished;
use stator_model::error::ApiError;
use tokio::time::{Instant, sleep, timeout_at};

const CONVERT_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// The room that raises the cluster's format level.
pub struct Formats {
    cluster: Arc<Cluster>,
}

impl Room for Formats {
    fn start(self: Arc<Self>) {
        self.catalog_changed();
        self.cluster.run_as_meta_leader("maintain formats", &self, async |room| {
            room.maintain_formats().await
        });
        self.cluster.run("convert engine", &self, async |room| {
            room.cluster.tasks.token().run_until_cancelled(room.convert_engine()).await;
        });
    }

    fn catalog_changed(&self) {
        if self.cluster.format_level() >= FormatLevel::PROBES {
            self.cluster.replication.enable_level_3();
        }
        if self.cluster.format_level() >= FormatLevel::SHARED_ENTRIES {
            self.cluster.replication.enable_level_4();
        }
    }
}

impl Formats {
    /// Creates the room. Its tasks begin when it is started.
    pub fn new(cluster: &Arc<Cluster>) -> Arc<Self> {
        Arc::new(Self { cluster: Arc::clone(cluster) })
    }

    /// Irreversibly raises the cluster's formats to `level`, and waits for that until `deadline`.
    /// The response reports the progress. If a node becomes unavailable meanwhile, the raise
    /// completes later.
    ///
    /// # Errors
    /// A human-readable message that names the blocking nodes. Nothing was changed.
    #[boxed]
    pub async fn raise_formats(
        &self,
        level: FormatLevel,
        deadline: Instant,
    ) -> Result<RaiseFormatsResponse, ApiError> {
        self.cluster.barrier(deadline).await?;
        if self.cluster.demanded_level() < level {
            let nodes = self.cluster.cluster_status().await.nodes;
            may_raise(level, self.cluster.levels.newest, &nodes).map_err(ApiError::validation)?;
            self.cluster.route(&RaiseFormats(level), deadline).await?;
        }
        let mut versions = self.cluster.catalog.versions();
        let raised = async {
            while self.cluster.format_level() < level && versions.changed().await.is_ok() {}
        };
        // After a timeout, the response reports the current state.
        let _in_time = timeout_at(deadline, raised).await.is_ok();
        let FormatsRow { level, demanded } = self.cluster.catalog.current().formats;
        Ok(RaiseFormatsResponse {
            format_level: level.number(),
            demanded_format_level: demanded.number(),
        })
    }

    /// Records the demanded level in the catalog (step 1), as the leader of the meta group.
    #[boxed]
    pub async fn demand_formats_as_leader(
        &self,
        level: FormatLevel,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        self.change_formats(deadline, |held| FormatsRow {
            demanded: held.demanded.max(level),
            ..held
        })
        .await
    }

    /// Activates the demanded level once all nodes have reported it (step 3). The caller leads the
    /// meta group.
    pub(crate) async fn maintain_formats(&self) {
        let FormatsRow { level, demanded } = self.cluster.catalog.current().formats;
        if level == demanded {
            return;
        }
        let nodes = self.cluster.cluster_status().await.nodes;
        // A new node may be starting at this moment. Then its volume counts.
        let comes = unfinished(&self.cluster.catalog.current()).map(|(_, name)| name);
        let has_no_volume = |node: &NodeStatus| {
            node.state == NodeState::NotVoting && comes.as_deref() != Some(node.name.as_str())
        };
        let missing: Vec<&str> = nodes
            .iter()
            .filter(|node| node.format_level < demanded.number() && !has_no_volume(node))
            .map(|node| node.name.as_str())
            .collect();
        if !missing.is_empty() {
            tracing::info!(%level, %demanded, ?missing, "waiting for nodes to acknowledge the new format level");
            return;
        }
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let raised = self.change_formats(deadline, |held| FormatsRow {
            level: held.level.max(demanded),
            ..held
        });
        match raised.await {
            Ok(()) => tracing::info!(level = %demanded, "raised the format level"),
            Err(refusal) => tracing::debug!(?refusal, "cannot raise the format level; will retry"),
        }
    }

    /// Takes the engine's own journal away, once the cluster has the level for that. After a kill, the next start does it.
    async fn convert_engine(&self) {
        let (cluster, mut versions) = (&self.cluster, self.cluster.catalog.versions());
        while cluster.format_level() < FormatLevel::ONE_JOURNAL {
            if versions.changed().await.is_err() {
                return;
            }
        }
        // From then on an earlier release refuses the volume by its level, instead of taking it for an empty one.
        while cluster.volume_level() < FormatLevel::ONE_JOURNAL {
            sleep(CONVERT_AGAIN_AFTER).await;
        }
        loop {
            let engine = Arc::clone(&cluster.engine);
            match cluster
                .tasks
                .spawn_blocking("convert engine", move || engine.drop_journal())
                .await
            {
                Ok(Ok(true)) | Err(_) => return,
                Ok(Ok(false)) => sleep(CONVERT_AGAIN_AFTER).await,
                Ok(Err(problem)) => {
                    tracing::warn!(%problem, "cannot convert the engine to format level 4; will retry");
                    sleep(CONVERT_AGAIN_AFTER * 30).await;
                }
            }
        }
    }

    async fn change_formats(
        &self,
        deadline: Instant,
        change: impl FnOnce(FormatsRow) -> FormatsRow + Send,
    ) -> Result<(), Refusal> {
        let request_id = self.cluster.request_id();
        self.cluster
            .change_catalog(request_id, deadline, |state, _| {
                let next = change(state.formats);
                if next == state.formats {
                    return Ok(Change::default());
                }
                Ok(Change {
                    writes: vec![catalog_write(Bytes::from_static(FORMATS_KEY), &next)],
                    last_change: LastChange::All,
                    answer: Bytes::new(),
                })
            })
            .await
            .map(|_| ())
    }
}

/// Whether the cluster may be raised to `level` by a program whose newest level is `newest`.
fn may_raise(level: FormatLevel, newest: FormatLevel, nodes: &[NodeStatus]) -> Result<(), String> {
    if level > newest {
        return Err(format!(
            "storage-node {} knows format levels up to {newest}, not level {level}",
            env!("CARGO_PKG_VERSION")
        ));
    }
    let obstacles: Vec<String> = nodes
        .iter()
        .filter_map(|node| {
            let NodeStatus { name, version, .. } = node;
            if node.state == NodeState::Unreachable {
                return Some(format!("{name} does not answer"));
            }
            // A release that reports no level predates format levels.
            let known = node.newest_format_level.max(FormatLevel::FIRST.number());
            (known < level.number()).then(|| {
                format!("{name} runs storage-node {version}, which knows levels up to {known}")
            })
        })
        .collect();
    if obstacles.is_empty() {
        return Ok(());
    }
    Err(format!(
        "the format level can be raised to {level} only when every node is reachable and knows it: {}",
        obstacles.join("; ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, state: NodeState, newest: u8) -> NodeStatus {
        NodeStatus {
            name: name.to_owned(),
            version: "0.1.0".to_owned(),
            state,
            newest_format_level: newest,
            ..NodeStatus::default()
        }
    }

    #[test]
    fn every_node_has_to_be_there_and_to_know_the_level() {
        let second = FormatLevel::of(2).unwrap();
        let check = |nodes: &[NodeStatus]| may_raise(second, second, nodes);
        let ready = node("a", NodeState::Ready, 2);
        assert_eq!(check(&[ready.clone(), node("b", NodeState::Ready, 3)]), Ok(()));
        let refused = check(&[
            ready.clone(),
            node("b", NodeState::Unreachable, 0),
            node("c", NodeState::Ready, 0),
        ]);
        assert_eq!(
            refused.unwrap_err(),
            "the format level can be raised to 2 only when every node is reachable and knows it: \
             b does not answer; c runs storage-node 0.1.0, which knows levels up to 1"
        );
        assert!(may_raise(second, FormatLevel::FIRST, &[ready]).is_err());
    }
}
