//! The replication routes of the admin API, for one table in several Regions.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use stator_admin_api::{
    LinkState, LocalReplicaState, ReplicaLinkStatus, ReplicationChange, ReplicationStatus,
};

#[derive(Clone, Default)]
pub(crate) struct FakeReplication(Arc<Mutex<BTreeMap<String, ReplicationStatus>>>);

impl FakeReplication {
    pub(crate) fn edit(&self, region: &str, edit: impl FnOnce(&mut ReplicationStatus)) {
        edit(self.0.lock().entry(region.to_owned()).or_default());
    }

    /// A link is active once its Region is paired.
    pub(crate) fn status(&self, region: &str) -> ReplicationStatus {
        let mut status = self.0.lock().get(region).cloned().unwrap_or_default();
        for link in status.tables.iter_mut().flat_map(|table| &mut table.replicas) {
            let is_paired = status.peers.iter().any(|peer| peer.region == link.region);
            link.state = if is_paired { LinkState::Active } else { LinkState::WaitingForPeer };
            link.lag_seconds = is_paired.then_some(0.1);
        }
        status
    }

    pub(crate) fn change(&self, region: &str, name: &str, change: &ReplicationChange) {
        self.edit(region, |own| {
            let mut table = own.tables.pop().unwrap_or_default();
            table.name = name.to_owned();
            match change.clone() {
                ReplicationChange::Join { regions, merge } => {
                    (table.state, table.merge) = (LocalReplicaState::Replicating, merge);
                    let link =
                        |region| ReplicaLinkStatus { region, ..ReplicaLinkStatus::default() };
                    table.replicas.extend(regions.into_iter().map(link));
                }
                ReplicationChange::Remove { region } => {
                    table.replicas.retain(|link| link.region != region)
                }
                ReplicationChange::Detach => {
                    table.state = LocalReplicaState::Detached;
                    table.replicas.clear();
                }
                ReplicationChange::Rejoin { .. } | ReplicationChange::Force => {
                    panic!("only a person may order this")
                }
            }
            own.tables.push(table);
        });
    }
}
