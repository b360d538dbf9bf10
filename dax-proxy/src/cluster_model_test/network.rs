//! The connections between the nodes. Messages come late, in another order, or not at all.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use stator_dax_cluster::forward::{Forward, ForwardError, Forwarded, Purpose};
use stator_dax_cluster::message::{
    AllLists, Applied, Apply, Call as _, Clock, Doubt, Freed, Greeting, Hello, Profile, Renew,
    Renewal, Replicate, Resigned, Resume, Settle, Settled, Vouch, Warm,
};
use stator_dax_cluster::peer::Peer;
use stator_dax_cluster::peer_server::PeerServer;
use stator_dax_cluster::transport::{PeerError, Transport};
use stator_dax_codec::message::{decode, encode};
use stator_kit::rng::{RandomSource as _, SeededRandom};
use stator_kit::task::TaskOwner;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::Mistake;
use super::api_server::ApiServer;
use super::upstream::way;

/// The calls that release 0.4 lacks.
const NEW_CALLS: [&str; 4] = [Resigned::PATH, Freed::PATH, Doubt::PATH, Warm::PATH];

/// The calls that release 0.5 lacks, too.
const NEWEST_CALLS: [&str; 5] =
    [Clock::PATH, Resume::PATH, Replicate::PATH, Profile::PATH, AllLists::PATH];

pub(super) struct Network {
    pub(super) random: Arc<SeededRandom>,
    /// Runs messages under way, which outlive their senders.
    pub(super) tasks: TaskOwner,
    pub(super) mistake: Option<Mistake>,
    pub(super) api: ApiServer,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The process that answers under each name.
    processes: BTreeMap<String, Process>,
    faults: BTreeMap<String, Fault>,
    /// The last promise of each node, for [`Mistake::SilenceVouches`].
    promises: BTreeMap<String, Bytes>,
    /// The write that was forwarded last.
    last_write: Option<Forward>,
}

/// The release of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Release {
    /// 0.4. The process runs the current code, but neither makes nor answers the [`NEW_CALLS`] and the fills of replicas.
    Former,
    /// 0.5, without the [`NEWEST_CALLS`].
    Last,
    Current,
}

impl Release {
    pub(super) const CURRENT: &[Self] = &[Self::Current];
    pub(super) const ALL: &[Self] = &[Self::Former, Self::Last, Self::Current, Self::Current];
}

/// A process that answers peers.
#[derive(Clone)]
pub(super) struct Process {
    pub(super) peers: Arc<PeerServer>,
    pub(super) release: Release,
    pub(super) lives: Arc<AtomicBool>,
}

/// What a node cannot reach.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Fault {
    /// The node and its peers cannot reach each other.
    pub(super) peers: Option<Cut>,
    /// The node cannot reach the lease.
    pub(super) lease: bool,
}

/// How a cut link behaves.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cut {
    /// No answer comes back.
    Hangs,
    /// The connection is refused.
    Refuses,
    /// The name server has forgotten the node. Calls of the node itself are answered.
    Nameless,
    /// Calls of the node itself are answered, but no call reaches it.
    Deaf,
}

/// The links of one process.
#[derive(Clone)]
pub(super) struct Link {
    pub(super) network: Arc<Network>,
    pub(super) name: String,
    pub(super) lives: Arc<AtomicBool>,
}

impl Network {
    pub(super) fn new(
        random: Arc<SeededRandom>,
        tasks: TaskOwner,
        mistake: Option<Mistake>,
    ) -> Arc<Self> {
        Arc::new(Self {
            random,
            tasks,
            mistake,
            api: ApiServer::default(),
            state: Mutex::default(),
        })
    }

    /// From now on, this process answers under that name.
    pub(super) fn attach(&self, name: &str, process: Process) {
        self.state.lock().processes.insert(name.to_owned(), process);
    }

    pub(super) fn set_fault(&self, name: &str, fault: Fault) {
        self.state.lock().faults.insert(name.to_owned(), fault);
    }

    /// Returns a copy of the write that was forwarded last, whether or not it has arrived.
    pub(super) fn last_write(&self) -> Option<Forward> {
        self.state.lock().last_write.clone()
    }

    /// The holder of the lease.
    pub(super) fn holder(&self) -> Option<String> {
        Some(self.api.record()?.holder)
    }

    pub(super) fn fault(&self, name: &str) -> Fault {
        let state = self.state.lock();
        state.faults.get(name).copied().unwrap_or_default()
    }

    fn either_is(&self, release: Release, from: &str, to: &str) -> bool {
        let state = self.state.lock();
        let mut processes = [from, to].into_iter().filter_map(|name| state.processes.get(name));
        processes.any(|process| process.release == release)
    }

    fn is_cut(&self, from: &str, to: &str) -> Option<Cut> {
        let own = self.fault(from).peers;
        own.filter(|cut| matches!(cut, Cut::Hangs | Cut::Refuses)).or_else(|| self.fault(to).peers)
    }
}

impl Link {
    /// The process that answers under that name now.
    fn process(&self, to: &str) -> Result<Process, PeerError> {
        if !self.lives.load(Ordering::Relaxed) {
            return Err(PeerError::Silent);
        }
        match self.network.is_cut(&self.name, to) {
            Some(Cut::Hangs | Cut::Deaf) => return Err(PeerError::Silent),
            Some(Cut::Refuses) => return Err(PeerError::Refused),
            Some(Cut::Nameless) => return Err(PeerError::Absent),
            None => {}
        }
        let process = self.network.state.lock().processes.get(to).cloned();
        let process = process.ok_or(PeerError::Absent)?;
        match process.lives.load(Ordering::Relaxed) {
            true => Ok(process),
            false => Err(PeerError::Refused),
        }
    }

    /// Has a peer answer, if the message and the answer arrive in time. A caller that stops waiting does not take the
    /// message back.
    async fn ask<T: Send + 'static>(
        &self,
        to: &str,
        deadline: Instant,
        answer: impl FnOnce(Arc<PeerServer>) -> BoxFuture<'static, T> + Send + 'static,
    ) -> Result<T, PeerError> {
        let random = &self.network.random;
        let process = match self.process(to) {
            Ok(process) => process,
            Err(PeerError::Silent) => {
                sleep_until(deadline).await;
                return Err(PeerError::Silent);
            }
            Err(error) => {
                sleep(way(random)).await;
                return Err(error);
            }
        };
        let (there, back) = (way(random), way(random));
        let (lost, reply_lost) = (random.below(50) == 0, random.below(50) == 0);
        let (sender, receiver) = oneshot::channel();
        let (link, to) = (self.clone(), to.to_owned());
        self.network.tasks.spawn_background("message", async move {
            sleep(there).await;
            let cut = || link.network.is_cut(&link.name, &to).is_some();
            let Process { peers, lives, .. } = process;
            if lost || cut() || !lives.load(Ordering::Relaxed) {
                return;
            }
            let answer = answer(peers).await;
            sleep(back).await;
            if !reply_lost && !cut() && lives.load(Ordering::Relaxed) {
                drop(sender.send(answer));
            }
        });
        if let Ok(Ok(answer)) = timeout_at(deadline, receiver).await {
            return Ok(answer);
        }
        sleep_until(deadline).await;
        Err(PeerError::Silent)
    }
}

impl Transport for Link {
    fn post(
        &self,
        peer: &Peer,
        path: &'static str,
        body: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        let (link, to) = (self.clone(), peer.name.clone());
        let mistake = self.network.mistake;
        Box::pin(async move {
            if mistake == Some(Mistake::ChangesAreNotCarriedOut)
                && [Apply::PATH, Replicate::PATH].contains(&path)
            {
                // A `Replicate` begins with its `Apply`.
                let told: Apply = decode(&body).unwrap();
                let last = told.first + told.changes.len() as u64 - 1;
                return Ok(encode(&Applied::UpTo(last)).into());
            }
            let runs = |release| link.network.either_is(release, &link.name, &to);
            let is_lacking = match NEWEST_CALLS.contains(&path) {
                true => runs(Release::Former) || runs(Release::Last),
                false => NEW_CALLS.contains(&path) && runs(Release::Former),
            };
            if is_lacking {
                link.ask(&to, deadline, |_| Box::pin(async {})).await?;
                return Err(PeerError::Unsupported);
            }
            if mistake == Some(Mistake::ElectionsAreNotCompared) && path == Profile::PATH {
                return Err(PeerError::Refused);
            }
            let body = if mistake == Some(Mistake::NothingIsReplayed) && path == Resume::PATH {
                ahead(&body)
            } else {
                body
            };
            if mistake == Some(Mistake::BlankLeasesAreFree) && path == Hello::PATH {
                let greeting = Greeting { is_stopping: false, is_holder: true, may_hold: false };
                return Ok(encode(&greeting).into());
            }
            if mistake == Some(Mistake::SilenceVouches)
                && path == Vouch::PATH
                && link.process(&to).is_err()
            {
                return link
                    .network
                    .state
                    .lock()
                    .promises
                    .get(&to)
                    .cloned()
                    .ok_or(PeerError::Silent);
            }
            let answered = link.ask(&to, deadline, move |peers| {
                Box::pin(async move { peers.answer(path, &body, Instant::now()).await.unwrap() })
            });
            match (answered.await, mistake) {
                (Ok(answer), Some(Mistake::LeasesLastTooLong)) if path == Renew::PATH => {
                    Ok(longer(&answer).into())
                }
                (Ok(answer), Some(Mistake::SilenceVouches)) if path == Vouch::PATH => {
                    link.network.state.lock().promises.insert(to, answer.clone().into());
                    Ok(answer.into())
                }
                (Err(_), Some(Mistake::SilenceIsConsent)) if path == Settle::PATH => {
                    Ok(encode(&Settled::Here).into())
                }
                (Err(_), Some(Mistake::SilenceEndsALease)) if path == Resigned::PATH => {
                    Ok(encode(&()).into())
                }
                (answer, _) => answer.map(Bytes::from),
            }
        })
    }

    fn forward(
        &self,
        peer: &Peer,
        request: Forward,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Forwarded, ForwardError>> {
        let (link, to) = (self.clone(), peer.name.clone());
        Box::pin(async move {
            if request.purpose == Purpose::Fill
                && link.network.either_is(Release::Former, &link.name, &to)
            {
                return Err(ForwardError::NotPrimary);
            }
            let mut request = request;
            if link.network.mistake == Some(Mistake::WritesAreNotStamped) {
                request.stamp = None;
            }
            if request.purpose == Purpose::Write {
                link.network.state.lock().last_write = Some(request.clone());
            }
            let memory = stator_kit::memory::Budget::default().reservation();
            let answered = link.ask(&to, deadline, move |peers| {
                Box::pin(async move { peers.execute(request, memory).await })
            });
            match answered.await {
                Ok(Ok(answer)) => Ok(Forwarded {
                    status: answer.status,
                    body: answer.body,
                    request_id: answer.request_id,
                    is_repeated: answer.is_repeated,
                }),
                Ok(Err(error)) => Err(error),
                Err(PeerError::Refused | PeerError::Absent) => Err(ForwardError::NotSent),
                Err(PeerError::Silent | PeerError::Unsupported) => Err(ForwardError::Lost),
            }
        })
    }
}

fn longer(answer: &[u8]) -> Vec<u8> {
    match decode(answer).unwrap() {
        Renewal::Granted { members, .. } => encode(&Renewal::Granted { millis: 20_000, members }),
        Renewal::Ended => encode(&Renewal::Ended),
    }
}

/// Returns a [`Resume`] that claims every change of its history.
fn ahead(resume: &[u8]) -> Bytes {
    let mut resume: Resume = decode(resume).unwrap();
    resume.position.iter_mut().for_each(|position| position.number = u64::MAX);
    encode(&resume).into()
}
