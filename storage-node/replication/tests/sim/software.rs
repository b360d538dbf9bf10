//! The software of a simulated node, above replication: it serves clients, and opens and closes the node's replica of the group.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use stator_engine::Engine;
use stator_storage_node_replication::rpc::Service;
use stator_storage_node_replication::{GroupConfig, GroupHandle, NodeId, Replication};
use tokio::time::Instant;

use crate::counter::{Answer, Ask, CALL_TIMEOUT, Counters, GROUP};
use crate::invariants::{acknowledged_on_quorum, replicas_are_equal};
use crate::machine::{LEARNER, Machine};
use crate::network::{Handler, spawn};
use crate::world::World;

/// The size of a message with a full block of a snapshot, at least. No other message to a node is as large.
const FULL_BLOCK_BYTES: usize = 512 << 10;
/// How often the node looks whether it should have a replica.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// A running node.
#[derive(Clone)]
pub(crate) struct Software {
    pub(crate) machine: Arc<Machine>,
    pub(crate) world: Arc<World>,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) replication: Replication,
    /// What answers clients, while the node has a replica.
    pub(crate) serving: Arc<Mutex<Option<Counters>>>,
}

impl Software {
    /// Begins to serve, and returns what answers calls.
    pub(crate) fn begin(self) -> Handler {
        self.replication.enable_level_3();
        self.replication.enable_level_4();
        if let Some(group) = self.replication.group(GROUP) {
            self.serve(group);
        }
        spawn(self.clone().keep_replica());
        Arc::new(move |service, payload| {
            let node = self.clone();
            Box::pin(async move {
                match service {
                    Service::Raft => {
                        if payload.len() >= FULL_BLOCK_BYTES {
                            tokio::time::sleep(node.machine.block_time).await;
                        }
                        node.replication.handle_rpc(payload).await.ok()
                    }
                    _ => node.answer_client(payload).await,
                }
            }) as BoxFuture<'static, Option<Bytes>>
        })
    }

    /// Opens and closes the replica as the world wants it.
    async fn keep_replica(self) {
        loop {
            let is_wanted = !self.world.without_replica.lock().contains(&self.machine.id);
            let is_here = self.replication.group(GROUP).is_some();
            if is_here && !is_wanted {
                *self.serving.lock() = None;
                // The world has made sure that the group has members without this node.
                let closed = self.replication.close_group(GROUP, std::future::ready(true)).await;
                let failure = closed.err();
                self.world
                    .trace(&format!("node {} closes its replica: {failure:?}", self.machine.id));
            } else if is_wanted && !is_here {
                let config = GroupConfig { id: GROUP, voters: Vec::new(), learners: Vec::new() };
                let opened = self.replication.open_group(config).await;
                let failure = opened.as_ref().err();
                self.world.trace(&format!("node {} opens a replica: {failure:?}", self.machine.id));
                if let Ok(group) = opened {
                    self.serve(group);
                }
            }
            let is_here = !self.replication.held_groups().is_empty();
            self.machine.has_replica.store(is_here, Ordering::SeqCst);
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Whether the replica behind `group` is the one that lives here.
    fn has(&self, group: &GroupHandle) -> bool {
        let here = self.replication.group(GROUP);
        here.is_some_and(|here| here.applied().same_channel(&group.applied()))
    }

    fn serve(&self, group: GroupHandle) {
        group.allow_lease(true);
        self.machine.stand_soon(group.clone());
        let acknowledged = {
            let (world, group) = (self.world.clone(), group.clone());
            Arc::new(move |term, log_index| {
                let voters: Vec<_> = group.status().voters.iter().map(|voter| voter.node).collect();
                acknowledged_on_quorum::check(&world, &voters, term, log_index);
            })
        };
        let counters =
            Counters::new(group.clone(), self.engine.clone(), self.world.bug, acknowledged);
        *self.serving.lock() = Some(counters);
        spawn(self.clone().observe(group.clone()));
        spawn(self.clone().keep_members(group));
    }

    /// Compares what the replica holds with what others hold, after every entry.
    async fn observe(self, group: GroupHandle) {
        let Self { machine, world, .. } = &self;
        let mut applied = group.applied();
        while self.has(&group) {
            let index = *applied.borrow_and_update();
            machine.leads.store(group.leadership().is_some(), Ordering::SeqCst);
            if machine.leads() && world.transfer.swap(false, Ordering::SeqCst) {
                spawn(self.clone().hand_over(group.clone()));
            }
            machine.applied.store(index, Ordering::SeqCst);
            if group.is_readable() {
                machine.check_shown(world);
                replicas_are_equal::check(world, machine.id, index, &*machine.engine);
            }
            tokio::select! {
                biased;
                changed = applied.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(Duration::from_millis(20)) => {}
            }
        }
    }

    /// Hands the group to another voter. It waits for that voter, so it must not run between the observer's index and its comparison.
    async fn hand_over(self, group: GroupHandle) {
        let Self { machine, world, .. } = &self;
        let is_other = |node: &&NodeId| **node != machine.id && **node != LEARNER;
        let to = *world.machines.keys().rfind(is_other).unwrap();
        let asked = group.transfer_leader(to).await;
        world.trace(&format!("node {} hands over to {to}: {asked:?}", machine.id));
    }

    /// Gives the group the members that it should have, whenever this node leads it.
    async fn keep_members(self, group: GroupHandle) {
        while self.has(&group) {
            let wanted = self.world.members.lock().clone();
            if group.leadership().is_some() {
                let is_settled = group.has_members(&wanted);
                self.world.has_members.store(is_settled, Ordering::SeqCst);
                if !is_settled {
                    group.change_members(&wanted).await;
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    async fn answer_client(self, payload: Bytes) -> Option<Bytes> {
        let deadline = Instant::now() + CALL_TIMEOUT;
        let counters = self.serving.lock().clone();
        let answer = match counters {
            Some(counters) => counters.answer(Ask::decode(&payload), deadline).await,
            None => Answer::NotDone,
        };
        let drop_reply = self.world.random() as u8 >= 255 - *self.world.dropped_replies.lock();
        let dropping = *self.world.dropped_replies.lock() > 0;
        if dropping && drop_reply {
            self.world.trace("a reply is dropped");
            return None;
        }
        Some(answer.encode())
    }
}
