//! Admits new nodes, and keeps this node's catalog row up to date.
//!
//! 1. A process with an empty volume asks a member ([`Membership::admit_node`]).
//! 2. The catalog gives it an id (`join_plan.rs`), and it writes that to its volume
//!    (`storage-node/volume/src/identity/bootstrap/joining.rs`).
//! 3. The leader of the meta group lets it follow the catalog (`members.rs`). The new node answers requests from then on, by passing
//!    them to others.
//! 4. It gets replicas of its own when the catalog gives it some.
//!
//! A crash may come between any two steps. If the process ends before it has written its id, it joins again and gets another one.

use std::time::Duration;

use stator_admin_api::Stranger;
use stator_catalog::message::{ControlOperation, decode, encode};
use stator_core::addresses::OwnAddress;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_model::error::ApiError;
use stator_replication::NodeId;
use stator_volume::identity::bootstrap::{
    Admission, Applicant, DetailsAnswer, Seat, details_of, standing_of,
};
use tokio::time::Instant;

use super::Membership;
use super::join_plan::seat_of;
use super::node_plan::NodeOrder;

/// The timeout of the call back to an applicant. It is well below the six seconds that the applicant waits for its answer.
const CALL_BACK_WITHIN: Duration = Duration::from_secs(1);

impl Membership {
    /// Answers a process with an empty volume that wants to be a node.
    #[boxed]
    pub async fn admit_node(&self, applicant: &Applicant) -> Admission {
        let state = self.cluster.catalog.current();
        let Some(cluster) = state.cluster.as_deref() else {
            return Admission::Later(format!("{} has no catalog yet", self.cluster.identity.name));
        };
        // Check locally first: refused applicants retry often, and should not burden the leader.
        match seat_of(&state, cluster, applicant) {
            Ok(Some(seat)) => return self.grant(seat),
            Ok(None) => {}
            Err(refused) => {
                self.note_if_elsewhere(applicant).await;
                return Admission::Refused(in_words(refused));
            }
        }
        if self.is_superseded(applicant).await {
            let address = &applicant.address;
            return Admission::Later(format!("another process answers at {address}"));
        }
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let joined =
            self.cluster.control(ControlOperation::JoinNode, encode(applicant), deadline).await;
        match joined.map(|answer| decode::<Seat>(&answer)) {
            Ok(Ok(seat)) => {
                let Applicant { name, address, .. } = applicant;
                tracing::info!(name, address, node_id = seat.node_id.0, "a new node joins the cluster");
                self.grant(seat)
            }
            Ok(Err(problem)) => Admission::Later(format!("unreadable answer: {problem}")),
            Err(refused) if refused.code.http_status() < 500 => {
                Admission::Refused(in_words(refused))
            }
            Err(_) => Admission::Later(
                "no node can join while the meta group has no leader; waiting for a majority of its nodes"
                    .to_owned(),
            ),
        }
    }

    /// Whether another process answers at the address of the node that `applicant` would replace.
    /// The application is then a late message of a process that has ended.
    async fn is_superseded(&self, applicant: &Applicant) -> bool {
        let Some(node) = self.cluster.node_named(&applicant.name) else { return false };
        let deadline = Instant::now() + self.cluster.time_for(node, CALL_BACK_WITHIN);
        let standing = standing_of(&*self.cluster.transport, node, deadline).await;
        standing.is_some_and(|standing| standing.token != Some(applicant.token))
    }

    /// Notes an applicant that has a member's name, but does not answer at that member's address.
    async fn note_if_elsewhere(&self, applicant: &Applicant) {
        let Applicant { name, address, token, .. } = applicant;
        let Some(node) = self.cluster.node_named(name) else { return };
        if self.cluster.reach.addresses.book.get(node).as_ref() == Some(address) {
            return;
        }
        let deadline = Instant::now() + self.cluster.time_for(node, CALL_BACK_WITHIN);
        let standing = standing_of(&*self.cluster.transport, node, deadline).await;
        if standing.and_then(|standing| standing.token) != Some(*token) {
            let (name, address) = (name.clone(), Some(address.clone()));
            self.cluster.reach.strangers.note(Stranger {
                name,
                address,
                host: None,
                has_empty_volume: true,
            });
        }
    }

    /// Writes the address of another node to the catalog.
    ///
    /// # Errors
    /// The reason for the refusal, or a 500 if no leader was reached.
    #[boxed]
    pub async fn record_address(&self, node_id: NodeId, address: &str) -> Result<(), ApiError> {
        let state = self.cluster.catalog.current();
        let held =
            state.nodes.get(&node_id).filter(|_| state.formats.level >= FormatLevel::MEMBERS);
        let Some(held) = held else { return Ok(()) };
        let (name, rack) = (held.name.clone(), held.rack.clone());
        let order = NodeOrder { node_id, name, rack, address: Some(address.to_owned()) };
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        self.cluster.control(ControlOperation::UpdateNode, encode(&order), deadline).await.map(drop)
    }

    fn grant(&self, seat: Seat) -> Admission {
        let founding = self.cluster.identity.founding.clone();
        Admission::Granted { seat, level: self.cluster.demanded_level(), founding }
    }

    /// Updates this node's catalog row to match its configuration. Returns whether the row changed.
    ///
    /// # Errors
    /// The reason for the refusal, or a 500 if no leader was reached or the node does not answer at its new address yet.
    #[boxed]
    pub async fn update_own_row(&self, address: &OwnAddress) -> Result<bool, ApiError> {
        let state = self.cluster.catalog.current();
        let Some(held) = state.nodes.get(&self.cluster.node_id()) else { return Ok(false) };
        // The leader may run an older release that cannot decode the order.
        if state.nodes.len() > 1 && state.formats.level < FormatLevel::MEMBERS {
            return Ok(false);
        }
        let mut order = NodeOrder {
            node_id: held.node_id,
            name: self.cluster.identity.name.clone(),
            rack: self.rack.clone(),
            address: address.wanted(held.extras.address.as_ref()),
        };
        // A mistyped address would cut the node off. If only other nodes can reach the new one, they record it.
        let mut outcome = Ok(());
        if let (Some(old), Some(new)) = (&held.extras.address, &order.address)
            && old != new
            && state.nodes.len() > 1
            && !self.answers_at(new).await
        {
            outcome = Err(ApiError::unavailable(format!(
                "this node does not answer at its new address {new}, so it keeps {old}; check --address and --peers"
            )));
            order.address = Some(old.clone());
        }
        let is_same = (&order.name, &order.rack) == (&held.name, &held.rack)
            && order.address == held.extras.address;
        if !is_same {
            let deadline = Instant::now() + REQUEST_TIMEOUT;
            self.cluster.control(ControlOperation::UpdateNode, encode(&order), deadline).await?;
        }
        outcome.map(|()| !is_same)
    }

    /// Whether a process with this node's name and cluster answers at `address`.
    async fn answers_at(&self, address: &str) -> bool {
        let (contact, identity) =
            (self.cluster.reach.addresses.book.contact(address), &self.cluster.identity);
        let answer =
            details_of(&*self.cluster.transport, contact, Instant::now() + CALL_BACK_WITHIN).await;
        matches!(answer, DetailsAnswer::Said(it) if it.name == identity.name && it.cluster_id == Some(identity.founding.cluster_id))
    }

    /// The name of this node in the catalog, and whether the cluster has other nodes. `None` before it was founded.
    pub fn own_place(&self) -> Option<(String, bool)> {
        let state = self.cluster.catalog.current();
        let held = state.nodes.get(&self.cluster.node_id())?;
        Some((held.name.clone(), state.nodes.len() > 1))
    }
}

fn in_words(refused: ApiError) -> String {
    refused.message.unwrap_or_else(|| refused.code.as_str().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_in_the_peers_counts_only_for_a_node_that_has_joined() {
        let address = |advertised: Option<&str>, listed: Option<&str>| OwnAddress {
            advertised: advertised.map(str::to_owned),
            listed: listed.map(str::to_owned),
        };
        let check = |own: OwnAddress, held: Option<&str>, expected: Option<&str>| {
            let held = held.map(str::to_owned);
            assert_eq!(own.wanted(held.as_ref()).as_deref(), expected, "{own:?} {held:?}");
        };
        check(address(None, Some("localhost:7000")), None, None);
        check(address(None, Some("new:7000")), Some("old:7000"), Some("new:7000"));
        check(address(Some("told:7000"), Some("listed:7000")), None, Some("told:7000"));
        check(address(None, None), Some("old:7000"), Some("old:7000"));
    }
}
