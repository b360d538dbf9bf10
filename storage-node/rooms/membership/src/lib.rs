//! Which nodes and replica groups the cluster has, and which node has a replica of which group.
//!
//! [`joining`], [`leaving`] and [`replacement`] add and remove nodes. [`forming`] and [`ending`]
//! add and remove groups.
//! [`placement`] assigns the replicas. Then [`hosting`] opens or closes them, and [`members`] changes the voters in Raft.

mod ending;
mod forming;
pub mod hosting;
pub mod join_plan;
pub mod joining;
pub mod leave_plan;
mod leaving;
mod members;
pub mod node_plan;
pub mod placement;
pub mod replace_plan;
pub mod replacement;

use std::sync::Arc;

use stator_core::Cluster;
use stator_core::options::Upkeep;
use stator_core::room::Room;
use stator_group::LocalGroup;
use stator_reshape::Reshaper;

/// The room that adds, removes and replaces nodes and groups, and places replicas.
pub struct Membership {
    cluster: Arc<Cluster>,
    reshape: Arc<Reshaper>,
    /// The failure domain of this node, as configured.
    pub rack: String,
    upkeep: Upkeep,
}

impl Room for Membership {
    fn start(self: Arc<Self>) {
        self.cluster.run_as_meta_leader("maintain replacement", &self, async |room| {
            room.maintain_replacement().await
        });
        self.cluster.run_as_meta_leader("maintain placement", &self, async |room| {
            room.maintain_placement().await
        });
        self.cluster.run_as_meta_leader("maintain endings", &self, async |room| {
            room.maintain_endings().await
        });
        self.cluster.run("host groups", &self, async |room| room.host_groups().await);
        self.cluster.run("begin new groups", &self, async |room| room.begin_new_groups().await);
    }

    fn start_group(self: Arc<Self>, local: &LocalGroup) {
        let (group, tasks) = (local.replica.id(), self.cluster.tasks.clone());
        local.tasks.spawn(
            &tasks,
            "maintain members",
            async move { self.maintain_members(group).await },
        );
    }
}

impl Membership {
    /// Creates the room for a node in the failure domain `rack`.
    pub fn new(
        cluster: &Arc<Cluster>,
        reshape: &Arc<Reshaper>,
        rack: String,
        upkeep: Upkeep,
    ) -> Arc<Self> {
        Arc::new(Self { cluster: Arc::clone(cluster), reshape: Arc::clone(reshape), rack, upkeep })
    }
}
