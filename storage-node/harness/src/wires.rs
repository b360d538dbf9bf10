//! The simulated network between [`super::TestNodes`].

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use stator_database::Database;
use stator_kit::rng::{RandomSource as _, SeededRandom};
use stator_replication::NodeId;
use stator_replication::rpc::{AddressBook, RpcError, Service, Transport, TransportError};
use stator_volume::identity::Bootstrap;
use stator_volume::identity::bootstrap::{applicant_in, lineage_question_in};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::networks::Networks;
use super::simulation::record;

#[derive(Default)]
pub(super) struct Wires {
    pub(super) serving: Mutex<BTreeMap<NodeId, Arc<Database>>>,
    /// By address, if the nodes have addresses.
    pub(super) listeners: Mutex<BTreeMap<String, Listener>>,
    pub(super) networks: Networks,
    pub(super) raft_calls: AtomicU64,
    /// `None` while no message is delayed or copied.
    pub(super) delays: Mutex<Option<Delays>>,
    cut_off: Mutex<BTreeSet<NodeId>>,
    /// Calls that get no answer: from, to.
    cut_calls: Mutex<BTreeSet<(NodeId, NodeId)>>,
}

/// How the network delays and copies calls, as a proxy between the nodes may.
#[derive(Debug, Clone, Copy)]
pub struct Delays {
    /// One call in so many is affected.
    pub one_in: u64,
    /// The longest delay.
    pub max: Duration,
}

/// What becomes of one call. A late call arrives whether or not its caller still waits or runs.
#[derive(Clone, Copy)]
enum Fate {
    OnTime,
    /// The caller's connection stays open.
    Late(Duration),
    /// The caller's connection closes at once.
    LateAfterClose(Duration),
    /// It arrives on time, and again later.
    LateCopy(Duration),
    /// It arrives twice at once, and the caller gets the second answer.
    EarlyCopy,
}

/// A call on its way.
#[derive(Clone)]
struct InFlight {
    wires: Arc<Wires>,
    from: NodeId,
    machine: String,
    /// `None` if it goes straight to the node with the id.
    address: Option<String>,
    call: (NodeId, Service, Bytes),
}

/// The process at an address.
#[derive(Clone)]
pub(super) struct Listener {
    pub(super) machine: String,
    pub(super) bootstrap: Arc<Bootstrap>,
    /// `None` while its volume is empty.
    pub(super) database: Option<Arc<Database>>,
}

/// The way of one process to the others.
pub(super) struct Wire {
    pub(super) from: NodeId,
    pub(super) machine: String,
    /// `None` if calls go straight to the node with the id.
    pub(super) book: Option<AddressBook>,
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
        self.listeners.lock().clear();
        std::mem::take(&mut *self.serving.lock()).into_values().collect()
    }

    pub(super) fn unlisten(&self, process: &Arc<Database>) {
        let is_it = |other: &Arc<Database>| Arc::ptr_eq(other, process);
        self.listeners.lock().retain(|_, listener| !listener.database.as_ref().is_some_and(is_it));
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

/// Answers a call as the RPC port of a member does.
async fn answer(
    node: Arc<Database>,
    bootstrap: Option<Arc<Bootstrap>>,
    (to, service, payload): (NodeId, Service, Bytes),
) -> Result<Bytes, RpcError> {
    match service {
        Service::Raft | Service::Data if to != node.cluster.node_id() => {
            Err(RpcError::Refused("the call is meant for another node".to_owned()))
        }
        Service::Raft => node.cluster.replication.handle_rpc(payload).await,
        Service::Data => node.handle(payload).await,
        Service::Bootstrap => match (lineage_question_in(&payload), applicant_in(&payload)) {
            (Some(question), _) => Ok(node.rollbacks.answer_about_volumes(&question).await),
            (_, Some(applicant)) => Ok(node.membership.admit_node(&applicant).await.into_bytes()),
            _ => bootstrap
                .map(|bootstrap| bootstrap.answer(&payload))
                .ok_or_else(|| RpcError::Refused("not simulated".to_owned())),
        },
    }
}

/// Has a member answer a call, which goes on without its caller.
async fn deliver(
    node: Arc<Database>,
    bootstrap: Option<Arc<Bootstrap>>,
    call: (NodeId, Service, Bytes),
) -> Result<Bytes, RpcError> {
    let owner = node.cluster.tasks.clone();
    let answered = owner.spawn_with_result("call", answer(node, bootstrap, call)).await;
    let answered = answered.ok().filter(|_| !owner.token().is_cancelled());
    answered.unwrap_or(Err(RpcError::Failed("stopped".to_owned())))
}

impl Wires {
    /// Carries a call over the networks to the process at `address`, and its answer back. A machine without a process is silent.
    async fn call_address(
        &self,
        machine: &str,
        address: &str,
        call: (NodeId, Service, Bytes),
    ) -> Result<Bytes, RpcError> {
        let listening = || self.listeners.lock().get(address).cloned();
        let Some(Listener { machine: far, .. }) = listening() else { return pending().await };
        self.networks.carry(machine, &far, call.2.len()).await;
        let is_dropped = self.networks.of(machine).drops_outgoing_calls
            || self.networks.of(&far).drops_incoming_calls;
        let Some(Listener { bootstrap, database, .. }) = listening().filter(|_| !is_dropped) else {
            return pending().await;
        };
        let answer = match (database, call.1) {
            (Some(node), _) => deliver(node, Some(bootstrap), call).await,
            (None, Service::Bootstrap) => Ok(bootstrap.answer(&call.2)),
            (None, _) => Err(RpcError::Refused("this node is not part of a cluster".to_owned())),
        };
        self.networks.carry(&far, machine, answer.as_ref().map_or(0, Bytes::len)).await;
        if self.networks.of(machine).drops_incoming_answers { pending().await } else { answer }
    }
}

impl InFlight {
    /// Has the receiver answer. It never returns if the receiver is cut off or gone.
    async fn arrive(self) -> Result<Bytes, RpcError> {
        let Self { wires, from, machine, address, call } = self;
        let serving = wires.serving.lock().get(&call.0).cloned();
        match (address, serving) {
            _ if !wires.connects(from, call.0) => pending().await,
            (Some(address), _) => wires.call_address(&machine, &address, call).await,
            (None, Some(node)) => deliver(node, None, call).await,
            (None, None) => pending().await,
        }
    }

    /// Arrives after `delay`, also if the returned future is dropped.
    fn arrive_after(self, delay: Duration) -> impl Future<Output = Result<Bytes, RpcError>> {
        #[expect(clippy::disallowed_methods, reason = "the network outlives all processes")]
        let arrival = tokio::spawn(async move {
            sleep(delay).await;
            self.arrive().await
        });
        async { arrival.await.unwrap() }
    }
}

impl Wire {
    fn draw_fate(&self) -> Fate {
        let delays = *self.wires.delays.lock();
        let Some(delays) = delays.filter(|delays| self.random.below(delays.one_in) == 0) else {
            return Fate::OnTime;
        };
        // Short delays fall between the steps of one request, and long ones after its end.
        let delay = self.random.jitter(delays.max / (1 << self.random.below(8)));
        match self.random.below(4) {
            0 => Fate::Late(delay),
            1 => Fate::LateAfterClose(delay),
            2 => Fate::LateCopy(delay),
            _ => Fate::EarlyCopy,
        }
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
        let fate = self.draw_fate();
        let lost = move || TransportError::Lost { to, reason: "cut off".to_owned() };
        let call = InFlight {
            wires: Arc::clone(&wires),
            from,
            machine: self.machine.clone(),
            address: self.book.as_ref().map(|book| book.get(to).unwrap_or_default()),
            call: (to, service, payload),
        };
        Box::pin(async move {
            let answered = async {
                sleep(there).await;
                let answer = match fate {
                    _ if !is_sent => pending().await,
                    Fate::OnTime => call.arrive().await,
                    Fate::Late(delay) => call.arrive_after(delay).await,
                    Fate::LateAfterClose(delay) => {
                        drop(call.arrive_after(delay));
                        return Err(lost());
                    }
                    Fate::LateCopy(delay) => {
                        drop(call.clone().arrive_after(delay));
                        call.arrive().await
                    }
                    Fate::EarlyCopy => {
                        drop(call.clone().arrive().await);
                        call.arrive().await
                    }
                };
                record(to, from, answer.as_deref().unwrap_or_default());
                sleep(back).await;
                if !wires.connects(from, to) {
                    return pending().await;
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
