//! Pairing: the cluster's own certificate authority for replication, and the Regions that it trusts.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_admin_api::Peer;
use stator_catalog::rows::global::{PEERS_KEY, PeerRow, PeersRow};
use stator_core::change::{Change, catalog_write};
use stator_kit::clock::WallClock as _;
use stator_kit::task::boxed;
use stator_kit::tls::CertificateFacts;
use stator_kit::tls::issue::CertificateAuthority;
use stator_model::error::ApiError;

use super::adopt::MEMBERS_MAX;
use super::plan::{GlobalPlanner, Order, check_region};
use super::{GlobalTables, soon};

/// A change of the cluster's pairing, for the leader of the meta group.
#[derive(Serialize, Deserialize)]
pub(super) enum PeersOrder {
    /// Stores the cluster's authority. Has no effect if the cluster has one.
    Initialize { certificate: String, key: String },
    /// Trusts a Region, or replaces its address and certificate.
    Add(Peer),
    /// Stops trusting a Region.
    Remove { region: String },
}

impl GlobalTables {
    /// Returns the cluster's authority and paired Regions. `None` in a cluster that was never paired, and in a clone of one that
    /// was.
    pub fn peers(&self) -> Option<Arc<PeersRow>> {
        self.cluster
            .catalog
            .current()
            .peers
            .clone()
            .filter(|row| row.cluster_id == self.cluster_id())
    }

    /// Returns this Region's name and certificate, which another cluster needs for pairing. The first call creates the authority.
    ///
    /// # Errors
    /// The format level is too low, or the catalog is unavailable.
    #[boxed]
    pub async fn identity(&self) -> Result<Peer, ApiError> {
        let region = self.cluster.region().to_owned();
        if self.peers().is_none() {
            let authority = CertificateAuthority::new(
                &format!("Stator replication of {region}"),
                self.cluster.clock.now(),
            );
            let authority = authority.map_err(|problem| ApiError::internal(problem.to_string()))?;
            let (certificate, key) =
                (authority.certificate_pem().to_owned(), authority.key_pem().expose().to_owned());
            self.order(&Order::Peers(PeersOrder::Initialize { certificate, key })).await?;
            self.cluster.barrier(soon()).await?;
        }
        let row = self
            .peers()
            .ok_or_else(|| ApiError::internal("the catalog lacks the new authority"))?;
        Ok(Peer { region, address: String::new(), certificate: row.certificate.clone() })
    }

    /// Pairs this cluster with `peer`. Replaces an earlier peer of the same Region.
    ///
    /// # Errors
    /// The peer is invalid, the format level is too low, or the catalog is unavailable.
    #[boxed]
    pub async fn add_peer(&self, peer: Peer) -> Result<(), ApiError> {
        self.identity().await?;
        self.order(&Order::Peers(PeersOrder::Add(peer))).await
    }

    /// Ends the pairing with `region`.
    ///
    /// # Errors
    /// The Region is not paired, or the catalog is unavailable.
    #[boxed]
    pub async fn remove_peer(&self, region: String) -> Result<(), ApiError> {
        self.order(&Order::Peers(PeersOrder::Remove { region })).await
    }
}

/// Plans the change of the catalog's row of peers that `order` asks for.
pub(super) fn plan(order: PeersOrder, planner: GlobalPlanner<'_>) -> Result<Change, ApiError> {
    let cluster_id = planner.planner.cluster_id;
    let held = planner.state.peers.as_deref().filter(|row| row.cluster_id == cluster_id);
    let row = match (order, held.cloned()) {
        (PeersOrder::Initialize { .. }, Some(row)) => row,
        (PeersOrder::Initialize { certificate, key }, None) => {
            PeersRow { cluster_id, certificate, key, peers: Default::default() }
        }
        (PeersOrder::Add(peer), Some(mut row)) => {
            row.peers.insert(peer.region.clone(), validated(peer, &planner.cluster.region)?);
            row
        }
        (PeersOrder::Remove { region }, Some(mut row)) if row.peers.contains_key(&region) => {
            row.peers.remove(&region);
            row
        }
        (PeersOrder::Remove { region } | PeersOrder::Add(Peer { region, .. }), _) => {
            return Err(ApiError::validation(format!(
                "Region {region} is not paired with this cluster"
            )));
        }
    };
    if row.peers.len() > MEMBERS_MAX {
        return Err(ApiError::validation(format!(
            "A cluster can be paired with {MEMBERS_MAX} Regions"
        )));
    }
    let writes = (held != Some(&row)).then(|| catalog_write(Bytes::from_static(PEERS_KEY), &row));
    Ok(Change { writes: writes.into_iter().collect(), ..Change::default() })
}

/// Checks a peer's name, certificate and addresses, and returns its row.
fn validated(peer: Peer, own_region: &str) -> Result<PeerRow, ApiError> {
    let Peer { region, address, certificate } = peer;
    check_region(&region)?;
    if region == own_region {
        return Err(ApiError::validation(format!(
            "Both clusters have the Region name {region}. Paired clusters need different names"
        )));
    }
    if CertificateFacts::read(&certificate).is_err() {
        return Err(ApiError::validation(format!("The certificate of {region} is not one in PEM")));
    }
    let addresses: Vec<String> =
        address.split(',').map(|address| address.trim().to_owned()).collect();
    let is_address = |address: &String| {
        address
            .parse::<http::uri::Authority>()
            .is_ok_and(|parsed| parsed.port_u16().is_some() && !parsed.host().is_empty())
    };
    if !addresses.iter().all(is_address) {
        return Err(ApiError::validation(format!(
            "The address of {region} must be host:port, and is '{address}'"
        )));
    }
    Ok(PeerRow { addresses, certificate })
}
