//! Calls another Region through another node of this cluster.
//!
//! The leader of the meta group runs all links. If it alone cannot reach a Region, a link asks a peer to make its calls.

use std::time::Duration;

use bytes::Bytes;
use stator_catalog::Table;
use stator_catalog::message::global::RegionCall;
use stator_catalog::message::{DataAnswer, DataRequest};
use stator_core::routing::{REQUEST_TIMEOUT, millis_until};
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_replication::NodeId;
use tokio::time::Instant;

use super::bandwidth::TIMEOUT_MAX;
use super::{GlobalTables, RegionError};

impl GlobalTables {
    /// Sends an encoded request to `region`, from this node or from `relay`.
    pub(super) async fn send(
        &self,
        relay: Option<NodeId>,
        region: &str,
        request: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, RegionError> {
        let Some(relay) = relay else {
            let transport = self.transport.get().ok_or(RegionError::NotPaired)?;
            return transport.call(region, request, deadline).await;
        };
        let deadline_millis = millis_until(deadline);
        let call = DataRequest::RegionCall(RegionCall {
            region: region.to_owned(),
            request,
            deadline_millis,
        });
        // A relay that has waited in vain must have time to say so. Otherwise it would count as unreachable itself.
        match self.cluster.call(relay, &call, deadline + REQUEST_TIMEOUT).await {
            Ok(DataAnswer::RegionCall(answer)) => answer.map_err(RegionError::Unreachable),
            _ => Err(RegionError::Unreachable(format!(
                "{} does not relay the call",
                self.cluster.name_of(relay)
            ))),
        }
    }

    /// Makes a call for another node of this cluster. Returns the encoded answer, or why there is none.
    #[boxed]
    pub async fn call_for_peer(&self, call: RegionCall) -> Result<Bytes, String> {
        let within = Duration::from_millis(call.deadline_millis.into()).min(TIMEOUT_MAX);
        let answer = self.send(None, &call.region, call.request, Instant::now() + within);
        match self.cluster.tasks.token().run_until_cancelled(answer).await {
            Some(Ok(answer)) => Ok(answer),
            Some(Err(RegionError::Unreachable(reason))) => Err(reason),
            Some(Err(RegionError::NotPaired)) | None => {
                Err("the relaying node is not ready".to_owned())
            }
        }
    }

    /// Returns the node through which the link of `table` calls `region`. `None` for this node.
    pub(super) fn relay_of(&self, table: &Table, region: &str) -> Option<NodeId> {
        self.health.lock().get(&(table.storage_id(), region.to_owned()))?.relay
    }

    /// Returns the relay for a link's next attempt, after so many have failed in a row. Every second attempt is direct, and so are the
    /// first ones, because most outages concern all nodes.
    pub(super) fn relay_after(&self, failures: u32) -> Option<NodeId> {
        const DIRECT_FAILURES: u32 = 3;
        let turn = failures.checked_sub(DIRECT_FAILURES).filter(|turn| turn % 2 == 0)? / 2;
        let peers = Vec::from_iter(self.cluster.other_nodes());
        let relay = peers.get(turn as usize % peers.len().max(1)).copied();
        relay.filter(|_| self.cluster.format_level() >= FormatLevel::REPLICA_LIFE)
    }
}
