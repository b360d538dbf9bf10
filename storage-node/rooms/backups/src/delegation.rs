//! Spreads the parts of a restore or import over the nodes. Since format level 4 (ADR 0057).
//!
//! The leader of the meta group keeps the job and its checkpoints. It hands each part to the node that has the fewest, and polls. Parts are
//! idempotent. So if that node fails for any reason, the leader loads the part itself, and only its own error can fail the job.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use stator_catalog::message::load::{Part, PartAnswer, PartMessage};
use stator_catalog::message::{DataAnswer, DataRequest};
use stator_catalog::rows::LoadId;
use stator_core::Cluster;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_formats::FormatLevel;
use stator_kit::task::boxed;
use stator_replication::NodeId;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

use super::Backups;
use super::source::Source;

/// The parts of all jobs that a node accepts at a time. Each takes a thread, and memory for its files.
const PARTS_PER_NODE: usize = 2;
/// A smaller part is loaded sooner than another node has found its files.
const PART_BYTES_MIN: u64 = 256 << 10;
/// How long a poll waits for the result.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// Each side gives the other up after this long without a message.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// The nodes that load the parts of one job.
pub struct Crew<'a> {
    cluster: &'a Cluster,
    /// The parts that each node is loading, and those that it has got so far.
    parts: Mutex<BTreeMap<NodeId, (usize, usize)>>,
    /// Limits the parts that this node loads.
    own: Semaphore,
    /// How many parts the job should run at a time.
    pub at_once: usize,
}

/// The parts that this node loads for the leader.
#[derive(Default)]
pub(super) struct Delegated {
    attempts: Mutex<BTreeMap<u128, Arc<Attempt>>>,
    /// The source of the latest restore, without its partitions.
    pub(super) source: Mutex<Option<(LoadId, Arc<Source>)>>,
}

struct Attempt {
    answer: watch::Sender<PartAnswer>,
    polled: Notify,
}

impl<'a> Crew<'a> {
    /// Gathers the nodes that answer. This node loads up to `own_at_once` parts at a time.
    pub fn of(cluster: &'a Cluster, own_at_once: usize) -> Self {
        let may_delegate = cluster.format_level() >= FormatLevel::DELEGATION;
        let others = Vec::from_iter(
            cluster.other_nodes().filter(|node| may_delegate && !cluster.reach.is_silent(*node)),
        );
        let at_once = own_at_once.max(if others.is_empty() {
            0
        } else {
            (others.len() + 1) * PARTS_PER_NODE
        });
        let parts = others.into_iter().chain([cluster.node_id()]).map(|node| (node, (0, 0)));
        Self {
            cluster,
            parts: Mutex::new(parts.collect()),
            own: Semaphore::new(own_at_once),
            at_once,
        }
    }

    /// Loads a `part` of `size_bytes`: on another node, whose answer `result` converts, or else with `here`.
    pub async fn load<T>(
        &self,
        (part, size_bytes): (Part, u64),
        result: impl FnOnce(PartAnswer) -> Option<T>,
        here: impl Future<Output = T>,
    ) -> T {
        let me = self.cluster.node_id();
        let node = {
            let mut parts = self.parts.lock();
            let suitable = parts.iter_mut().filter(|(node, _)| {
                **node == me
                    || (size_bytes >= PART_BYTES_MIN && !self.cluster.reach.is_silent(**node))
            });
            suitable.min_by_key(|(_, parts)| **parts).map_or(me, |(node, (running, total))| {
                (*running, *total) = (*running + 1, *total + 1);
                *node
            })
        };
        let delegated = if node == me { None } else { result(self.delegate(node, part).await) };
        let loaded = match delegated {
            Some(loaded) => loaded,
            None => {
                let _permit = self.own.acquire().await;
                here.await
            }
        };
        self.parts.lock().entry(node).and_modify(|(running, _)| *running -= 1);
        loaded
    }

    async fn delegate(&self, node: NodeId, part: Part) -> PartAnswer {
        let (id, mut heard) = (self.cluster.random.next_u128(), Instant::now());
        let mut request = DataRequest::LoadPart(PartMessage { id, part: Some(part) });
        while heard.elapsed() < SILENCE_MAX {
            match self.cluster.call(node, &request, Instant::now() + REQUEST_TIMEOUT).await {
                Ok(DataAnswer::PartLoaded(PartAnswer::Running)) => {
                    (request, heard) =
                        (DataRequest::LoadPart(PartMessage { id, part: None }), Instant::now());
                }
                Ok(DataAnswer::PartLoaded(answer)) => return answer,
                _ => sleep(ANSWER_WITHIN).await,
            }
        }
        PartAnswer::Declined
    }
}

impl Backups {
    /// Starts or polls a part that the leader of the meta group has delegated to this node.
    #[boxed]
    pub async fn load_for_leader(self: Arc<Self>, message: PartMessage) -> PartAnswer {
        let Some(attempt) = self.attempt(message) else { return PartAnswer::Declined };
        attempt.polled.notify_one();
        let mut answer = attempt.answer.subscribe();
        let _has_ended =
            timeout(ANSWER_WITHIN, answer.wait_for(|answer| *answer != PartAnswer::Running))
                .await
                .is_ok();
        answer.borrow().clone()
    }

    fn attempt(self: &Arc<Self>, PartMessage { id, part }: PartMessage) -> Option<Arc<Attempt>> {
        let mut attempts = self.delegated.attempts.lock();
        if let Some(known) = attempts.get(&id) {
            return Some(Arc::clone(known));
        }
        let running =
            attempts.values().filter(|attempt| *attempt.answer.borrow() == PartAnswer::Running);
        let part = part.filter(|_| running.count() < PARTS_PER_NODE)?;
        let attempt = Arc::new(Attempt {
            answer: watch::Sender::new(PartAnswer::Running),
            polled: Notify::new(),
        });
        attempts.insert(id, Arc::clone(&attempt));
        let (room, own) = (Arc::clone(self), Arc::clone(&attempt));
        self.cluster.tasks.spawn("load part", async move {
            let token = room.cluster.tasks.token();
            let polling =
                async { while timeout(SILENCE_MAX, own.polled.notified()).await.is_ok() {} };
            let loading = async {
                own.answer.send_replace(
                    Box::pin(room.load_part(part)).await.unwrap_or(PartAnswer::Declined),
                );
                // The answer stays for a poll that is repeated.
                std::future::pending().await
            };
            tokio::select! {
                biased;
                () = token.cancelled() => {}
                () = polling => {}
                () = loading => {}
            }
            room.delegated.attempts.lock().remove(&id);
        });
        Some(attempt)
    }

    async fn load_part(&self, part: Part) -> Option<PartAnswer> {
        self.cluster.catch_up(Instant::now() + REQUEST_TIMEOUT).await.ok()?;
        let (answer, job) = match part {
            Part::Restore(job, files) => {
                (PartAnswer::Restored(self.restore_for_leader(job, &files).await?), "restore")
            }
            Part::Import(id, files) => {
                let transfers = self.transfers.get().and_then(Weak::upgrade)?;
                (PartAnswer::Imported(transfers.import_for_leader(id, files).await?), "import")
            }
        };
        tracing::info!(job, "loaded a part for the leader of the meta group");
        Some(answer)
    }
}
