//! What a process reports about its volume, even if it is not a member. Peers use it for the status, and to verify its requests.

use serde::{Deserialize, Serialize};
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_replication::rpc::{NodeId, Transport};
use tokio::time::Instant;

use super::Bootstrap;
use super::peers::{Answer, Ask, ask_until};

/// The details of a process. They are sent as JSON, so that later releases can add fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Details {
    /// The name in the process's flags.
    pub name: String,
    /// The cluster of its volume; `None` while the volume is empty.
    pub cluster_id: Option<u128>,
    /// The format level that its volume requires.
    pub level: Option<FormatLevel>,
    /// The token of its request to discard its damaged data.
    pub renewal_token: Option<u128>,
}

/// The outcome of a request for [`Details`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DetailsAnswer {
    /// The process has answered.
    Said(Details),
    /// The process's release does not support the request.
    OlderRelease,
    /// No answer came in time.
    Silent,
}

/// Requests the details of the process at the address of `node`.
#[boxed]
pub async fn details_of(
    transport: &dyn Transport,
    node: NodeId,
    deadline: Instant,
) -> DetailsAnswer {
    match ask_until(transport, node, &Ask::Details, deadline).await {
        Some(Answer::Details(json)) => {
            serde_json::from_str(&json).map_or(DetailsAnswer::Silent, DetailsAnswer::Said)
        }
        Some(_) => DetailsAnswer::OlderRelease,
        None => DetailsAnswer::Silent,
    }
}

impl Bootstrap {
    pub(super) fn answer_details(&self) -> Answer {
        let volume = self.volume.lock();
        let details = Details {
            name: self.options.name.clone(),
            cluster_id: volume.as_ref().map(|identity| identity.founding.cluster_id),
            level: volume.as_ref().map(|identity| identity.level),
            renewal_token: *self.renewal_token.lock(),
        };
        Answer::Details(serde_json::to_string(&details).unwrap_or_default())
    }
}
