//! Writes in a cluster: the primary executes them, and they are acknowledged when no node serves what was there before.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stator_access::{AS_COMPONENT, Identity};
use stator_dax_cache::CacheKey;
use stator_dax_cluster::peer::Peer;
use stator_dax_cluster::{CacheChange, Cluster, Forward, ForwardError, Purpose, WriteTarget};
use stator_dax_codec::wire::Members;
use stator_dax_upstream::answer::{Answer, Refusal};
use stator_dax_upstream::{Sender, Table};
use stator_kit::access::Principal;
use stator_model::{ApiError, Operation};
use tokio::time::Instant;
use tracing::debug;

use super::{Call, Proxy};

/// How long a write looks for a primary that takes it. A promotion takes less than three seconds.
const TIMEOUT: Duration = Duration::from_secs(10);

impl Proxy {
    /// Executes a write on this node, or has the primary execute it.
    pub(super) async fn write_in_cluster(
        self: &Arc<Self>,
        cluster: &Arc<Cluster>,
        call: &Call,
        members: Option<Members<'_>>,
    ) -> Answer {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            match cluster.write_target().await {
                Some(WriteTarget::ThisNode | WriteTarget::NoPrimary) => {
                    return self.execute(call, members).await;
                }
                Some(WriteTarget::Primary(primary)) => {
                    match self.forward(Arc::clone(cluster), primary.clone(), call).await {
                        Ok(Ok(answer)) => return answer,
                        Err(refusal) => return refusal.into(),
                        Ok(Err(why)) => cluster.look_again(primary, why).await,
                    }
                }
                None => break,
            }
        }
        ApiError::unavailable(
            "No primary cache node is available, and this node cannot safely write without one.",
        )
        .into()
    }

    /// Sends a write to the primary. The inner error says that the primary has surely not executed it.
    async fn forward(
        self: &Arc<Self>,
        cluster: Arc<Cluster>,
        primary: Peer,
        call: &Call,
    ) -> Result<Result<Answer, ForwardError>, Refusal> {
        let (proxy, sent) = (Arc::clone(self), call.clone());
        let request =
            self.to_forward(Purpose::Write, &call.sender, call.operation, call.body.clone())?;
        let request = Forward { invocation: call.invocation, ..request };
        self.run_to_end("forwarded write", call, async move {
            match cluster.forward(&primary, request).await {
                Ok(answer) => Ok(answer.into()),
                Err(ForwardError::Lost) => {
                    let changes = proxy.changes_of_unknown_write(&sent).await;
                    cluster.doubt(&changes).await;
                    if !cluster.settle(None, &changes).await {
                        debug!("a write's outcome is unknown, and not all nodes could invalidate its items");
                    }
                    Ok(ApiError::timed_out("The primary did not answer.").into())
                }
                Err(why) => Err(why),
            }
        })
        .await
    }

    pub(super) fn to_forward(
        &self,
        purpose: Purpose,
        sender: &Sender,
        operation: Operation,
        body: Bytes,
    ) -> Result<Forward, ApiError> {
        let (caller, identity) = match sender {
            Sender::Client(requester) => (requester.to_header(), &requester.identity),
            Sender::Itself => (AS_COMPONENT, &Identity::Unverified),
            Sender::Pod { .. } => return Err(ApiError::internal("A sidecar has no primary.")),
        };
        let principal = match identity {
            _ if self.policies.view().is_some_and(|view| view.limits_administrators) => None,
            Identity::Issued(_) => None,
            Identity::Administrator(principal) => Some(Principal::clone(principal)),
            Identity::Unverified => Some(Principal::anonymous()),
        };
        Ok(Forward {
            principal,
            caller: Some(caller),
            purpose,
            operation,
            body,
            invocation: None,
            stamp: None,
        })
    }

    /// Whether this node is the primary of its cluster, even a paused one.
    pub(crate) fn is_holder(&self) -> bool {
        self.mode.cluster().is_some_and(|cluster| cluster.is_holder())
    }

    /// This node's current time as the primary. Writes read it when they change the caches, and pass it to
    /// [`Self::settled`].
    pub(super) fn tenure(&self) -> Option<u64> {
        let cluster = self.mode.cluster()?;
        cluster.sessions.tenure(Instant::now())
    }

    /// Answers a write that the upstream has acknowledged, once no node serves what was there before.
    pub(super) async fn settled(
        &self,
        tenure: Option<u64>,
        changes: &[CacheChange],
        answer: Answer,
    ) -> Answer {
        let Some(cluster) = self.mode.cluster() else {
            return answer;
        };
        if !answer.status.is_success() {
            self.spread_doubts(cluster, changes).await;
            return answer;
        }
        if cluster.settle(tenure, changes).await {
            return answer;
        }
        // The write has happened, and some node may not know it. To a client, 500 leaves open whether a write has happened.
        ApiError::internal("The write could not be propagated to all cache nodes.").into()
    }

    /// Tells all nodes which of these changes may still take effect. Each reads its own pages, and must keep them only briefly.
    async fn spread_doubts(&self, cluster: &Cluster, changes: &[CacheChange]) {
        let now = Instant::now();
        let is_doubted = |change: &&CacheChange| {
            let key = match change {
                CacheChange::Drop { key } => CacheKey::from_bytes(key),
                CacheChange::DropTable { table } => CacheKey::from_bytes(table),
                CacheChange::Store { .. } | CacheChange::DropAll => None,
            };
            key.is_some_and(|(id, key)| self.tables.make_handle(id).is_doubted(&key, now))
        };
        let doubted: Vec<_> = changes.iter().filter(is_doubted).cloned().collect();
        if !doubted.is_empty() && cluster.is_holder() {
            cluster.doubt(&doubted).await;
            doubted.iter().for_each(|change| cluster.sessions.publish(change, Instant::now()));
        }
    }

    /// Drops the table that now has the name of the written one, if that was deleted and recreated meanwhile: the write went
    /// to the new table, whose old items other nodes may hold. Returns what to send them.
    pub(super) fn drop_successor(&self, name: &str, table: &Table) -> Option<CacheChange> {
        self.mode.cluster()?;
        let id = self.tables.id_of(name)?;
        if id == table.handle.id() {
            return None;
        }
        self.tables.drop_id(id);
        Some(CacheChange::of_table(id))
    }

    /// What other nodes must drop after writes of these items.
    pub(super) fn changes_of_keys<'a>(
        &self,
        keys: impl IntoIterator<Item = &'a CacheKey>,
    ) -> Vec<CacheChange> {
        if self.mode.cluster().is_none() {
            return Vec::new();
        }
        let change = |key: &CacheKey| CacheChange::Drop { key: key.as_bytes().to_vec() };
        keys.into_iter().map(change).collect()
    }
}
