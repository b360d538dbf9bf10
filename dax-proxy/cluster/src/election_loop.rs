//! Runs the election on this node: makes the API calls that the candidate decides on, and becomes the primary when it wins.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{debug, info, warn};

use super::Cluster;
use super::election::{
    Attempt, CALL_TIMEOUT, LEASES_OVER, LeaseError, LeaseRecord, LeaseStore, ROUND, Roster, Step,
    View,
};
use super::journal::Journal;
use super::message::{CacheChange, Goodbye};
use super::replica::GIVEN_UP_AFTER;

/// The timeout for releasing the lease. It allows for a conflicting write, a read and a second write, at one second each.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(3_500);
/// The maximum number of API calls for releasing the lease.
const RELEASE_CALLS: usize = 4;

/// Logs when this node has served no hits for a while, and when it serves them again.
struct HitsLog {
    last_served: Instant,
    warned: bool,
}

impl HitsLog {
    fn new() -> Self {
        Self { last_served: Instant::now(), warned: false }
    }

    fn note(&mut self, serves_hits: bool) {
        if serves_hits {
            self.last_served = Instant::now();
            if std::mem::take(&mut self.warned) {
                info!("hits are served again");
            }
        } else if !self.warned && self.last_served.elapsed() > GIVEN_UP_AFTER {
            self.warned = true;
            warn!("no session with a primary: all reads bypass the cache");
        }
    }
}

impl Cluster {
    /// Takes part in the election until the owner's token is cancelled, and then leaves the cluster.
    pub(super) async fn elect(&self, store: &dyn LeaseStore) {
        let rounds = async {
            let mut hits = HitsLog::new();
            loop {
                let began = Instant::now();
                hits.note(self.may_hit(began));
                self.round(store).await;
                let next = self.candidate.lock().next_round(began, Instant::now());
                tokio::select! {
                    biased;
                    () = self.sessions.wants_listing() => {}
                    () = sleep_until(next) => {}
                }
            }
        };
        // A write that is dropped here has an unknown outcome, like one that times out.
        self.tasks.token().run_until_cancelled(rounds).await;
        let session = self.role.stop_hits();
        // The handover comes first: this node must have stopped serving when it says goodbye.
        tokio::join!(biased; self.hand_over(store), self.leave_cluster(session));
    }

    /// Takes `primary` for the primary until the owner's token is cancelled, and then leaves the cluster.
    pub async fn accept_fixed(&self, primary: String) {
        let rounds = async {
            if primary == self.me.name {
                // Replicas may have leases of an earlier process.
                let ((), claim) = tokio::join!(biased; sleep(LEASES_OVER), self.may_lead(None));
                if claim.is_some() {
                    self.lead(None, None, 0);
                }
            }
            let mut hits = HitsLog::new();
            loop {
                hits.note(self.may_hit(Instant::now()));
                if !self.is_holder() && !self.follows_rival().await {
                    self.follow_fixed(&primary).await;
                }
                // No replica takes over, so the list need not be written anywhere.
                let (in_sync, removals) = self.sessions.in_sync();
                self.heard_of(in_sync.iter().chain(self.view.lock().clone().names()));
                self.sessions.listed(removals);
                drop(timeout(ROUND, self.sessions.wants_listing()).await);
            }
        };
        self.tasks.token().run_until_cancelled(rounds).await;
        self.leave_cluster(self.stop_serving()).await;
    }

    /// Becomes the primary if this node is `primary`, and else follows that one.
    async fn follow_fixed(&self, primary: &str) {
        if primary != self.me.name {
            self.set_view(View::without_lease(primary.to_owned()));
        } else if let Some(_claim) = self.may_lead(None).await {
            self.lead(None, None, 0);
        }
    }

    /// Makes the calls that are due: at most one read, and then one write.
    async fn round(&self, store: &dyn LeaseStore) {
        if self.sessions.has_lapsed(Instant::now()) {
            self.candidate.lock().lapsed();
            self.step_down();
        }
        if !self.is_holder() && self.follows_rival().await {
            return;
        }
        let is_retiring = self.retiring.load(Ordering::Acquire);
        if is_retiring && self.is_holder() && self.sessions.has_warm_replica() {
            self.hand_over(store).await;
        }
        let stands = self.is_holder() || !is_retiring;
        let (mut step, mut desired, mut removals) = self.next_step(stands);
        if step == Step::Read && self.read_lease(store).await {
            let needs_vacancy = self.candidate.lock().needs_vacancy();
            if stands && needs_vacancy && self.no_peer_holds().await {
                self.candidate.lock().found_vacant(Instant::now());
            }
            (step, desired, removals) = self.next_step(stands);
        }
        match step {
            Step::Write(attempt) if self.is_holder() => {
                self.write_lease(store, attempt, removals).await
            }
            Step::Write(attempt) => {
                if let Some(_claim) = self.may_lead(Some(&attempt)).await {
                    self.write_lease(store, attempt, removals).await;
                }
            }
            Step::Create => drop(within_timeout(store.write(LeaseRecord::default(), None)).await),
            Step::Keep => {
                self.sessions.with_mandate(|mandate| mandate.listed(&desired));
                self.sessions.listed(removals);
            }
            Step::Read | Step::Rest => {}
        }
    }

    /// Returns the candidate's next step, the wanted roster, and how many removals from the in-sync list that roster includes.
    fn next_step(&self, stands: bool) -> (Step, Roster, u64) {
        let (in_sync, removals) = self.sessions.in_sync();
        self.heard_of(&in_sync);
        let desired =
            self.sessions.with_mandate(|mandate| mandate.desired_roster(in_sync, Instant::now()));
        let step = self.candidate.lock().next(&desired, stands, Instant::now());
        (step, desired, removals)
    }

    /// Returns whether the lease could be read.
    async fn read_lease(&self, store: &dyn LeaseStore) -> bool {
        let sent = Instant::now();
        let Some(read) = within_timeout(store.read()).await else {
            return false;
        };
        let (record, version) = read.unzip();
        let record = record.unwrap_or_default();
        let view = View::of(&record, sent);
        self.abandon_primary(|primary| !record.holder.is_empty() && record.holder != primary);
        let mut candidate = self.candidate.lock();
        candidate.read(record, version, sent);
        if !candidate.holds() {
            self.step_down();
            self.heard_of(view.names());
            self.set_view(view);
        }
        true
    }

    async fn write_lease(&self, store: &dyn LeaseStore, attempt: Attempt, removals: u64) {
        let Attempt { record, version, is_in_sync } = attempt;
        // The tenure counts from before the write is sent, so it starts before any other node can see the write and start its wait.
        let sent = Instant::now();
        let Some(Some(version)) = within_timeout(store.write(record.clone(), Some(version))).await
        else {
            return;
        };
        self.sessions.with_mandate(|mandate| mandate.listed(&record.roster));
        self.sessions.listed(removals);
        let (epoch, heirs) =
            (record.transitions, is_in_sync.then(|| record.roster.in_sync.clone()));
        let until = self.candidate.lock().written(record, version, sent);
        self.lead(Some(until), heirs, epoch);
    }

    /// This node holds the lease until `until`; `None`: for ever. `heirs` are the replicas in sync, if this node is in sync, too.
    pub(super) fn lead(&self, until: Option<Instant>, heirs: Option<Vec<String>>, epoch: u64) {
        let now = Instant::now();
        *self.view.lock() = View::Mine;
        if !self.is_holder() {
            self.role.stop_hits();
            // Entries may be older than writes that this node was not sent.
            let has_followed_rival = self.leave_rival();
            let warm = heirs.is_some() && !has_followed_rival && self.role.is_clean();
            if !warm {
                self.sessions.with_journal(|journal| *journal = Journal::default());
                self.caches.apply(&CacheChange::DropAll, now);
            }
            info!(epoch, warm, "this node is the primary");
            self.wants_survey.notify_one();
        }
        self.role.become_primary();
        self.sessions.hold(until, now, |journal| {
            journal.lead(self.random.next_u64(), heirs.unwrap_or_default())
        });
    }

    /// Records who the primary is. If that has changed, this node joins it at once.
    pub(super) fn set_view(&self, view: View) {
        let mut current = self.view.lock();
        if current.names().next() != view.names().next() {
            self.has_new_primary.notify_one();
        }
        *current = view;
    }

    /// Stops being the primary, if this node is.
    pub(super) fn step_down(&self) {
        if self.sessions.give_up() {
            info!("this node is not the primary any more");
        }
    }

    /// Ends all hits. Returns the session with the primary, if there was one.
    pub(super) fn stop_serving(&self) -> Option<(u64, usize)> {
        // Writes that still run on this node are settled by the next primary.
        self.step_down();
        self.role.stop_hits()
    }

    /// Releases the lease, so that the next primary waits only for the replicas' session leases, and not for this lease to expire.
    /// Returns the version of the released lease, if this call has written it.
    pub(super) async fn release(&self, store: &dyn LeaseStore) -> Option<String> {
        let calls = async {
            for _ in 0..RELEASE_CALLS {
                let step = self.candidate.lock().release();
                match step {
                    Step::Rest | Step::Keep | Step::Create => return Ok(None),
                    Step::Read => drop(self.read_lease(store).await),
                    Step::Write(Attempt { record, version, .. }) => {
                        if let Some(written @ Some(_)) =
                            within_timeout(store.write(record, Some(version))).await
                        {
                            return Ok(written);
                        }
                    }
                }
            }
            Err(())
        };
        let released = timeout(RELEASE_TIMEOUT, calls).await.unwrap_or(Err(()));
        released.inspect_err(|()| warn!("cannot release the lease")).ok()?
    }

    /// Tells the primary of `session`, and then all peers, that this node stops.
    pub(super) async fn leave_cluster(&self, session: Option<(u64, usize)>) {
        if let Some((session, primary)) = session {
            self.leave(session, primary).await;
        }
        // Without the lease, the others could not know that they need not ask this node any more.
        let name = self.me.name.clone();
        self.ask_all(&Goodbye { name }).await;
    }
}

/// The result of a call to the API server; `None` if it fails or takes too long.
async fn within_timeout<T>(call: impl Future<Output = Result<T, LeaseError>>) -> Option<T> {
    let result = timeout(CALL_TIMEOUT, call).await;
    let result = result.unwrap_or_else(|_| Err(LeaseError("the call timed out".to_owned())));
    result.inspect_err(|error| debug!(%error, "the lease cannot be reached")).ok()
}
