//! Pairing: the cluster's own certificate authority for replication, and the Regions that it trusts.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stator_admin_api::Peer;
use stator_catalog::rows::global::{
    AuthorityKey, PEERS_KEY, PeerRow, PeersExtras, PeersRow, RotationRow,
};
use stator_core::change::{Change, catalog_write};
use stator_kit::task::boxed;
use stator_kit::tls::CertificateFacts;
use stator_model::error::ApiError;

use super::adopt::MEMBERS_MAX;
use super::plan::{GlobalCommand, GlobalPlanner, check_region};
use super::{GlobalTables, soon};

/// A change of the cluster's pairing, for the leader of the meta group.
#[derive(Serialize, Deserialize)]
pub(super) enum PeersCommand {
    /// Stores the cluster's authority. Has no effect if the cluster has one.
    Initialize {
        certificate: String,
        /// In PEM. Empty if `sealed_key` has it.
        key: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        sealed_key: Option<Bytes>,
    },
    /// Trusts a Region, or replaces its address and certificate.
    Add(Peer),
    /// Stops trusting a Region.
    Remove { region: String },
    /// Begins a rotation to this authority, unless one is under way. Since format level 4.
    Rotate { certificate: String, key: AuthorityKey },
    /// Replaces the certificates of a Region, unless they are no longer those in `held`. Release 0.3 refuses it.
    Retrust { region: String, held: String, certificate: String },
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
        self.cluster.barrier(soon()).await?;
        if self.peers().is_none() {
            let (certificate, key) = self.new_authority()?;
            let (key, sealed_key) = match key {
                AuthorityKey::Plain(pem) => (pem, None),
                AuthorityKey::Sealed(sealed) => (String::new(), Some(sealed)),
            };
            self.submit(&GlobalCommand::Peers(PeersCommand::Initialize {
                certificate,
                key,
                sealed_key,
            }))
            .await?;
            self.cluster.barrier(soon()).await?;
        }
        let row = self
            .peers()
            .ok_or_else(|| ApiError::internal("the catalog lacks the new authority"))?;
        Ok(Peer { region, address: String::new(), certificate: row.published_certificates() })
    }

    /// Pairs this cluster with `peer`. Replaces an earlier peer of the same Region.
    ///
    /// # Errors
    /// The peer is invalid, the format level is too low, or the catalog is unavailable.
    #[boxed]
    pub async fn add_peer(&self, peer: Peer) -> Result<(), ApiError> {
        self.identity().await?;
        self.submit(&GlobalCommand::Peers(PeersCommand::Add(peer))).await
    }

    /// Ends the pairing with `region`.
    ///
    /// # Errors
    /// The Region is not paired, or the catalog is unavailable.
    #[boxed]
    pub async fn remove_peer(&self, region: String) -> Result<(), ApiError> {
        self.submit(&GlobalCommand::Peers(PeersCommand::Remove { region })).await
    }
}

/// Plans the change of the catalog's row of peers that `command` asks for.
pub(super) fn plan(command: PeersCommand, planner: GlobalPlanner<'_>) -> Result<Change, ApiError> {
    let cluster_id = planner.planner.cluster_id;
    let held = planner.state.peers.as_deref().filter(|row| row.cluster_id == cluster_id);
    let row = match (command, held.cloned()) {
        (PeersCommand::Initialize { .. }, Some(row)) => row,
        (PeersCommand::Initialize { certificate, key, sealed_key }, None) => {
            let extras = PeersExtras { sealed_key, rotation: None };
            PeersRow { cluster_id, certificate, key, peers: Default::default(), extras }
        }
        (PeersCommand::Rotate { certificate, key }, Some(mut row)) => {
            row.extras.rotation.get_or_insert(RotationRow::Announcing { certificate, key });
            row
        }
        (PeersCommand::Rotate { .. }, None) => {
            return Err(ApiError::validation(
                "This cluster has no authority, because it was never paired",
            ));
        }
        (PeersCommand::Retrust { region, held, certificate }, Some(mut row)) => {
            if let Some(peer) = row.peers.get_mut(&region).filter(|peer| peer.certificate == held) {
                peer.certificate = certificate;
            }
            row
        }
        (PeersCommand::Add(peer), Some(mut row)) => {
            row.peers.insert(peer.region.clone(), validated(peer, &planner.cluster.region)?);
            row
        }
        (PeersCommand::Remove { region }, Some(mut row)) if row.peers.contains_key(&region) => {
            row.peers.remove(&region);
            row
        }
        (
            PeersCommand::Remove { region }
            | PeersCommand::Retrust { region, .. }
            | PeersCommand::Add(Peer { region, .. }),
            _,
        ) => {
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
