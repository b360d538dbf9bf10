//! Follows which nodes the cluster has, once this node has the catalog: for the address book, for peers that ask, and to notice that
//! this node itself was replaced or has left.

use std::sync::Arc;
use std::time::Duration;

use stator_catalog::CatalogState;
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_kit::task::TaskOwner;
use stator_replication::rpc::{AddressBook, NodeId, Transport};
use stator_volume::identity::Bootstrap;
use stator_volume::identity::bootstrap::{Retirement, Seat, Seats, Tenure};
use tokio::time::sleep;

use super::Node;

/// The pause before other nodes are asked again whether this one still has its place. Right after a start of all nodes, none knows.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(5);
/// The pause before other nodes are asked again where they reach a node.
const FIND_AGAIN_AFTER: Duration = Duration::from_secs(1);

impl Node {
    /// Resolves when the node was removed from its cluster, so that the process can end without an error.
    pub async fn has_left(&self) {
        self.repair.bootstrap.departure().cancelled().await;
    }
}

/// What follows the seats.
#[derive(Clone)]
pub(super) struct Follower {
    pub(super) database: Arc<Database>,
    pub(super) bootstrap: Arc<Bootstrap>,
    pub(super) addresses: AddressBook,
    pub(super) transport: Arc<dyn Transport>,
}

impl Follower {
    /// Takes over what the node's catalog has, and follows it until the node stops. The node stops when it has lost its place: at its
    /// next start it takes no part.
    pub(super) fn begin(self, tasks: &TaskOwner) {
        // Before anything calls another node.
        let first = self.take(&self.database.cluster.catalog().current());
        let (asking, token, owner) = (self.clone(), tasks.token(), tasks.clone());
        tasks.spawn("ask for a successor", async move {
            tokio::select! {
                biased;
                () = token.cancelled() => {}
                reason = asking.is_out_for_others() => asking.leave(&reason, &owner),
            }
        });
        let (token, owner) = (tasks.token(), tasks.clone());
        tasks.spawn("follow seats", async move {
            tokio::select! {
                biased;
                () = token.cancelled() => {}
                reason = self.is_out(first) => self.leave(&reason, &owner),
            }
        });
    }

    fn leave(&self, retirement: &Retirement, owner: &TaskOwner) {
        let reason = retirement.reason.as_str();
        if let Err(problem) = self.bootstrap.retire(reason) {
            tracing::error!(%problem, "cannot mark the volume as retired; the next start asks the peers again");
        }
        if retirement.is_removal {
            tracing::info!(reason, "this node has left its cluster");
            self.bootstrap.departure().cancel();
        } else {
            owner.report_failure("join", reason);
        }
    }

    /// Asks other nodes until one knows, and again whenever they may know more than this node: a node that has left hears nothing
    /// of that itself if it lags behind. Returns why this node takes no part any more.
    async fn is_out_for_others(&self) -> Retirement {
        let mut is_sure = false;
        loop {
            sleep(ASK_AGAIN_AFTER).await;
            let state = self.database.cluster.catalog().current();
            let own = state.nodes.get(&self.database.cluster.identity().node_id);
            let is_leaving = own.is_none_or(|row| row.extras.is_leaving);
            if is_sure && !is_leaving && self.database.status.obstacle().is_none() {
                continue;
            }
            match self.bootstrap.tenure(&*self.transport).await {
                Tenure::Kept => is_sure = true,
                Tenure::Over(reason) => return reason,
                Tenure::Unknown => {}
            }
        }
    }

    /// Follows the catalog. Returns why this node takes no part any more.
    async fn is_out(&self, first: Taken) -> Retirement {
        let mut versions = self.database.cluster.catalog().versions();
        let mut taken = first;
        loop {
            if let Some(reason) = taken.is_out {
                return reason;
            }
            tokio::select! {
                biased;
                changed = versions.changed() => if changed.is_err() {
                    return std::future::pending().await;
                },
                () = self.find(&taken.not_found), if !taken.not_found.is_empty() => {}
            }
            taken = self.take(&self.database.cluster.catalog().current());
        }
    }

    /// Asks other nodes where they reach these, until all are found.
    async fn find(&self, nodes: &[NodeId]) {
        for node in nodes {
            while self.addresses.get(*node).is_none() {
                match self.bootstrap.address_of(&*self.transport, *node).await {
                    Some(address) => self.addresses.set(*node, address),
                    None => sleep(FIND_AGAIN_AFTER).await,
                }
            }
        }
    }

    /// Takes one version of the catalog over.
    fn take(&self, state: &CatalogState) -> Taken {
        let mut taken = Taken::default();
        // Before the cluster was founded, nobody has joined or left.
        if state.cluster.is_none() {
            return taken;
        }
        if state.formats.level >= FormatLevel::RPC_STREAMS {
            self.addresses.enable_streams();
        }
        let identity = self.database.cluster.identity();
        taken.not_found = self.database.cluster.reach.addresses.follow(state);
        taken.not_found.retain(|node| *node != identity.node_id);
        let seats = seats(state);
        let mine = seats.by_name.get(&identity.name);
        taken.is_out = mine.and_then(|seat| seat.is_over_for(identity));
        self.bootstrap.note_seats(seats);
        taken
    }
}

/// What follows from a version of the catalog.
#[derive(Debug, Default)]
struct Taken {
    /// Why this node takes no part any more, if that is so.
    is_out: Option<Retirement>,
    /// The nodes whose address is neither in the catalog nor in `--peers`.
    not_found: Vec<NodeId>,
}

fn seats(state: &CatalogState) -> Seats {
    let mut seats = Seats { level: state.formats.demanded, ..Seats::default() };
    for node in state.nodes.values() {
        let row = state.replacements.get(&node.name).filter(|row| row.node_id == node.node_id);
        let seat = Seat {
            node_id: node.node_id,
            incarnation: node.incarnation,
            token: row.map(|row| row.token),
        };
        seats.by_name.insert(node.name.clone(), seat);
    }
    for row in state.replacements.values() {
        let free = || Seat::free_after(row.replaced.len() as u64);
        seats.by_name.entry(row.name.clone()).or_insert_with(free);
    }
    seats
}

#[cfg(test)]
mod tests {
    use stator_catalog::rows::{NodeExtras, NodeRow, ReplacementRow};

    use super::*;

    #[test]
    fn a_node_that_has_left_keeps_its_seat_free_for_the_next() {
        let node = NodeRow {
            node_id: NodeId(5),
            name: "a".to_owned(),
            incarnation: 2,
            rack: String::new(),
            extras: NodeExtras::default(),
        };
        let row = |name: &str, node_id, replaced: &[u64]| ReplacementRow {
            name: name.to_owned(),
            node_id,
            token: 7,
            replaced: replaced.iter().copied().map(NodeId).collect(),
            is_finished: true,
        };
        let rows = [row("a", NodeId(5), &[1]), row("b", NodeId(6), &[2, 6])];
        let state = CatalogState {
            nodes: Arc::new([(NodeId(5), node)].into()),
            replacements: Arc::new(rows.map(|row| (row.name.clone(), row)).into()),
            ..CatalogState::default()
        };
        let seats = seats(&state);
        let expected = Seat { node_id: NodeId(5), incarnation: 2, token: Some(7) };
        assert_eq!(seats.by_name["a"], expected);
        assert_eq!(seats.by_name["b"], Seat { node_id: NodeId(0), incarnation: 3, token: None });
    }
}
