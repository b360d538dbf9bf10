//! Answers the calls of other nodes: questions about bootstrap always, everything else once this node is part of a cluster. The
//! cluster also answers processes that want to join it.
//! A node without an identity answers no vote and takes no log entry.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use prometheus_client::metrics::counter::Counter;
use stator_database::Database;
use stator_replication::Replication;
use stator_replication::rpc::{NodeId, RpcError, RpcHandler, Service};
use stator_volume::identity::bootstrap::{applicant_in, lineage_question_in, renewal_in};
use stator_volume::identity::{Bootstrap, VolumeIdentity};

/// The handler of the RPC port.
pub(super) struct NodeRpc {
    bootstrap: Arc<Bootstrap>,
    serving: RwLock<Option<Serving>>,
    calls: Counter,
}

/// What answers calls for Raft and for data, once the node is part of a cluster.
#[derive(Clone)]
struct Serving {
    replication: Replication,
    database: Arc<Database>,
}

impl NodeRpc {
    pub(super) fn new(bootstrap: Arc<Bootstrap>, calls: Counter) -> Self {
        Self { bootstrap, serving: RwLock::new(None), calls }
    }

    /// Begins to answer calls for Raft and for data.
    pub(super) fn begin(&self, replication: Replication, database: Arc<Database>) {
        *self.serving.write() = Some(Serving { replication, database });
    }

    /// Stops answering them. Returns the groups, which the caller has to stop.
    pub(super) fn stop(&self) -> Option<Replication> {
        self.serving.write().take().map(|serving| serving.replication)
    }
}

impl RpcHandler for NodeRpc {
    fn cluster(&self) -> Option<u128> {
        let serving = self.serving.read();
        serving.as_ref().map(|serving| serving.database.cluster.identity().founding.cluster_id)
    }

    fn handle(
        &self,
        to: Option<NodeId>,
        service: Service,
        payload: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, RpcError>> {
        self.calls.inc();
        let serving = self.serving.read().clone();
        if service == Service::Bootstrap {
            if let Some(Serving { database, .. }) = serving.clone()
                && let Some(renewal) = renewal_in(&payload)
            {
                return Box::pin(async move {
                    Ok(database.scrubber.answer_renewal(&renewal).await.into_bytes())
                });
            }
            if let Some(Serving { database, .. }) = serving.clone()
                && let Some(question) = lineage_question_in(&payload)
            {
                return Box::pin(async move {
                    Ok(database.rollbacks.answer_about_volumes(&question).await)
                });
            }
            if let Some(serving) = serving
                && let Some(applicant) = applicant_in(&payload)
            {
                return Box::pin(async move {
                    Ok(serving.database.membership.admit_node(&applicant).await.into_bytes())
                });
            }
            let answer = self.bootstrap.answer(&payload);
            return Box::pin(async move { Ok(answer) });
        }
        let Some(serving) = serving else {
            let reason = "this node is not part of a cluster".to_owned();
            return Box::pin(async move { Err(RpcError::Refused(reason)) });
        };
        if !is_meant(to, serving.database.cluster.identity()) {
            let reason = "the call is meant for a previous node at this address".to_owned();
            return Box::pin(async move { Err(RpcError::Refused(reason)) });
        }
        match service {
            Service::Raft => Box::pin(async move { serving.replication.handle_rpc(payload).await }),
            Service::Data => serving.database.handle(payload),
            Service::Bootstrap => unreachable!("answered above"),
        }
    }
}

/// Whether a call is meant for the node with this identity, and not for one that has lost its volume at the same address. An
/// answer of the one must never count as an answer of the other.
fn is_meant(to: Option<NodeId>, identity: &VolumeIdentity) -> bool {
    // Release 008d308 names no node. It knows only nodes that have replaced nobody.
    to.map_or(identity.incarnation == 1, |to| to == identity.node_id)
}

#[cfg(test)]
mod tests {
    use stator_formats::FormatLevel;
    use stator_volume::identity::Founding;

    use super::*;

    #[test]
    fn a_new_node_takes_no_call_for_the_one_before_it() {
        let identity = |node_id, incarnation| VolumeIdentity {
            name: "a".to_owned(),
            node_id,
            incarnation,
            founding: Founding {
                cluster_id: 1,
                region: String::new(),
                account_id: String::new(),
                nodes: Vec::new(),
                groups: Vec::new(),
            },
            complete: true,
            level: FormatLevel::NEWEST,
        };
        let (founder, new) = (identity(NodeId(1), 1), identity(NodeId(4), 2));
        assert!(is_meant(Some(NodeId(1)), &founder) && is_meant(None, &founder));
        assert!(is_meant(Some(NodeId(4)), &new));
        assert!(!is_meant(Some(NodeId(1)), &new) && !is_meant(None, &new));
        assert!(!is_meant(Some(NodeId(0)), &founder), "a name that cannot be read");
    }
}
