//! The metrics of all nodes as text, for the admin API. Nodes ask each other for theirs.

use std::time::Duration;

use prometheus_client::encoding::text::encode;
use stator_admin_api::ProcessMetrics;
use stator_catalog::message::{DataAnswer, DataRequest};
use stator_kit::task::boxed;
use stator_replication::NodeId;

use super::Status;

/// The console asks every few seconds, and a silent node must not hold up the others for longer.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

impl Status {
    /// Returns the metrics of every node, or the reason why a node's are missing.
    #[boxed]
    pub async fn metrics_of_nodes(&self) -> Vec<ProcessMetrics> {
        let asked = self.cluster.nodes().into_iter().map(|node| async move {
            ProcessMetrics::new(node.name, self.metrics_of(node.node_id).await)
        });
        futures::future::join_all(asked).await
    }

    async fn metrics_of(&self, node: NodeId) -> Result<String, String> {
        if node == self.cluster.node_id() {
            return Ok(self.own_metrics());
        }
        match self
            .cluster
            .call(node, &DataRequest::Metrics, self.cluster.deadline_after(ASK_TIMEOUT, 2))
            .await
        {
            Ok(DataAnswer::Metrics(text)) => Ok(text),
            _ => Err("the node does not answer, or runs an older version".to_owned()),
        }
    }

    /// Returns this node's metrics in the OpenMetrics text format.
    pub fn own_metrics(&self) -> String {
        let mut text = String::new();
        if let Err(error) = encode(&mut text, &self.registry) {
            tracing::warn!(%error, "metrics could not be encoded");
        }
        text
    }
}
