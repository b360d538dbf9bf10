//! The election of release 0.3, for clusters of mixed releases. Sessions and writes follow the same rules in both releases.
//!
//! A node of 0.3 requests no promises, and takes a lease of the current release after two seconds. It preserves the annotations
//! that it does not know. [`super::network`] refuses the calls that 0.3 does not support.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use stator_lease::{Decision, Election, Lease, Rules};
use tokio::time::{Instant, sleep_until, timeout};

use super::network::Link;
use crate::cluster::Cluster;
use crate::cluster::election::{LeaseError, LeaseRecord, LeaseStore as _, Term, View};

const ROUND: Duration = Duration::from_millis(250);
const TIMEOUT: Duration = Duration::from_millis(700);
const RULES: Rules = Rules {
    tenure: Duration::from_millis(1_425),
    wait_if_released: Duration::from_millis(1_100),
    wait_if_missing: Duration::from_secs(2),
    trusts_own_name: false,
};

/// The release of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Release {
    /// 0.3.
    Former,
    Current,
}

impl Release {
    pub(super) const FORMER: &[Self] = &[Self::Former];
    pub(super) const CURRENT: &[Self] = &[Self::Current];
    pub(super) const BOTH: &[Self] = &[Self::Former, Self::Current];
}

struct Former {
    cluster: Arc<Cluster>,
    link: Link,
    election: Election,
}

/// Starts to take part, as [`Cluster::start`] does.
pub(super) fn start(cluster: &Arc<Cluster>, link: Link) {
    let election = Election::new(link.name.clone(), RULES);
    cluster
        .tasks
        .spawn("election", Former { cluster: Arc::clone(cluster), link, election }.elect());
    let replica = Arc::clone(cluster);
    cluster.tasks.spawn("replica", async move { replica.keep_session().await });
}

impl Former {
    async fn elect(mut self) {
        let cluster = Arc::clone(&self.cluster);
        let token = cluster.tasks.token();
        while !token.is_cancelled() {
            let is_retiring = cluster.retiring.load(Ordering::Acquire);
            if is_retiring && cluster.is_holder() && !cluster.sessions.in_sync().0.is_empty() {
                self.release().await;
            }
            let began = Instant::now();
            drop(timeout(TIMEOUT, self.round(cluster.is_holder() || !is_retiring)).await);
            if !cluster.is_holder() {
                cluster.step_down();
            }
            let next = if cluster.is_holder() { began + ROUND * 2 } else { Instant::now() + ROUND };
            tokio::select! {
                biased;
                () = token.cancelled() => {}
                () = cluster.sessions.wants_listing() => {}
                () = sleep_until(next) => {}
            }
        }
        let (was_holder, session) = (cluster.is_holder(), cluster.stop_serving());
        if was_holder {
            self.release().await;
        }
        cluster.leave_cluster(session).await;
    }

    async fn round(&mut self, stands: bool) -> Result<(), LeaseError> {
        let Self { cluster, link, election } = self;
        let (in_sync, removals) = cluster.sessions.in_sync();
        cluster.heard_of(&in_sync);
        let read_at = Instant::now();
        let (record, version) = link.read().await?.unzip();
        let mut record = record.unwrap_or_default();
        let duration =
            Duration::from_millis(if record.term == Term::Brief { 1_500 } else { 2_000 });
        let lease =
            version.as_deref().map(|version| Lease { version, holder: &record.holder, duration });
        let decision = election.decide(lease, Instant::now());
        let view = View::of(&LeaseRecord { term: Term::Brief, ..record.clone() }, read_at);
        if decision != Decision::Wait && stands {
            let held = decision == Decision::Renew;
            let is_in_sync = held || record.roster.in_sync.contains(&link.name);
            (record.holder, record.term) = (link.name.clone(), Term::Brief);
            record.transitions += u64::from(!held);
            record.roster.in_sync = if held { in_sync } else { Vec::new() };
            let (epoch, sent) = (record.transitions, Instant::now());
            if link.write(record, version).await?.is_some() {
                cluster.sessions.listed(removals);
                cluster.lead(Some(election.written(sent)), is_in_sync, epoch);
                return Ok(());
            }
        }
        cluster.step_down();
        cluster.heard_of(view.names());
        *cluster.view.lock() = view;
        Ok(())
    }

    async fn release(&mut self) {
        self.cluster.step_down();
        self.election.resign();
        let released = async {
            if let Some((record, version)) = self.link.read().await?
                && record.holder == self.link.name
            {
                let record = LeaseRecord { holder: String::new(), ..record };
                self.link.write(record, Some(version)).await?;
            }
            Ok::<(), LeaseError>(())
        };
        drop(timeout(TIMEOUT, released).await);
    }
}
