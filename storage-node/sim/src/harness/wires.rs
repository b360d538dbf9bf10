//! The simulated network between [`super::TestNodes`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use stator_database::Database;
use stator_kit::rng::{RandomSource as _, SeededRandom};
use stator_replication::NodeId;
use stator_replication::rpc::{RpcError, Service, Transport, TransportError};
use stator_volume::identity::bootstrap::lineage_question_in;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::simulation::record;

#[derive(Default)]
pub(super) struct Wires {
    pub(super) serving: Mutex<BTreeMap<NodeId, Arc<Database>>>,
    pub(super) raft_calls: AtomicU64,
    cut_off: Mutex<BTreeSet<NodeId>>,
    /// Calls that get no answer: from, to.
    cut_calls: Mutex<BTreeSet<(NodeId, NodeId)>>,
}

/// The way of one process to the others.
pub(super) struct Wire {
    pub(super) from: NodeId,
    /// The fastest way of a message.
    pub(super) travel: Duration,
    pub(super) wires: Arc<Wires>,
    pub(super) random: Arc<SeededRandom>,
    /// Cancelled when the process has ended. What it has sent before still arrives.
    pub(super) ended: CancellationToken,
}

impl Wires {
    pub(super) fn cut_off(&self, node: NodeId, is_cut: bool) {
        set(&mut self.cut_off.lock(), node, is_cut);
    }

    pub(super) fn cut_calls(&self, from: NodeId, to: NodeId, is_cut: bool) {
        set(&mut self.cut_calls.lock(), (from, to), is_cut);
    }

    pub(super) fn take_all(&self) -> Vec<Arc<Database>> {
        std::mem::take(&mut *self.serving.lock()).into_values().collect()
    }

    fn connects(&self, from: NodeId, to: NodeId) -> bool {
        let cut_off = self.cut_off.lock();
        !cut_off.contains(&from)
            && !cut_off.contains(&to)
            && !self.cut_calls.lock().contains(&(from, to))
    }
}

fn set<T: Ord>(all: &mut BTreeSet<T>, one: T, is_in: bool) {
    if is_in {
        all.insert(one);
    } else {
        all.remove(&one);
    }
}

impl Transport for Wire {
    fn call(
        &self,
        to: NodeId,
        service: Service,
        payload: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let (wires, from, is_sent) =
            (Arc::clone(&self.wires), self.from, !self.ended.is_cancelled());
        record(from, to, &payload);
        wires.raft_calls.fetch_add(u64::from(service == Service::Raft), Ordering::Relaxed);
        let travel = || self.travel + self.random.jitter(self.travel * 8);
        let (there, back) = (travel(), travel());
        let lost = move || TransportError::Lost { to, reason: "cut off".to_owned() };
        Box::pin(async move {
            let answered = async {
                sleep(there).await;
                let serving = wires.serving.lock().get(&to).cloned();
                let Some(node) = serving.filter(|_| is_sent && wires.connects(from, to)) else {
                    return std::future::pending().await;
                };
                let owner = node.cluster.tasks.clone();
                // A call goes on without its caller.
                let answer = owner.spawn_with_result("call", async move {
                    match service {
                        Service::Raft => node.cluster.replication.handle_rpc(payload).await,
                        Service::Data => node.handle(payload).await,
                        Service::Bootstrap => match lineage_question_in(&payload) {
                            Some(question) => {
                                Ok(node.rollbacks.answer_about_volumes(&question).await)
                            }
                            None => Err(RpcError::Refused("not simulated".to_owned())),
                        },
                    }
                });
                let answer = answer.await.ok().filter(|_| !owner.token().is_cancelled());
                let answer = answer.unwrap_or(Err(RpcError::Failed("stopped".to_owned())));
                record(to, from, answer.as_deref().unwrap_or_default());
                sleep(back).await;
                if !wires.connects(from, to) {
                    return std::future::pending().await;
                }
                answer.map_err(|problem| match problem {
                    RpcError::Refused(reason) => TransportError::NotSent { to, reason },
                    _ => lost(),
                })
            };
            timeout_at(deadline, answered).await.unwrap_or_else(|_| Err(lost()))
        })
    }

    fn is_refused_by(&self, node: NodeId) -> BoxFuture<'static, bool> {
        let has_ended = !self.wires.serving.lock().contains_key(&node);
        Box::pin(std::future::ready(has_ended && self.wires.connects(self.from, node)))
    }
}
