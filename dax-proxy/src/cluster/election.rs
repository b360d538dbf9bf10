//! Which node is the primary: the holder of a lease in Kubernetes, or always the first peer.
//!
//! [`stator_lease`] decides when a node may write the lease. This module has the times, and the list of the replicas in sync.

use std::time::Duration;

use futures::future::BoxFuture;
use stator_lease::{Decision, Election, Lease, Rules};
use tokio::time::Instant;

/// How long a silent primary keeps the lease. With [`ROUND`], a replica is promoted within 2.1 s of the primary's
/// death.
pub const DURATION: Duration = Duration::from_millis(1_500);
/// The same for a primary of release f6d6e16 or earlier, and for a holder that is unknown.
const FORMER_DURATION: Duration = Duration::from_secs(2);
/// After this, no replica has a lease of a process that has died: it is a tenth longer than such a lease.
const LEASES_OVER: Duration = Duration::from_millis(1_100);
/// How long a node is the primary after it has sent a renewal: a twentieth less than [`DURATION`].
const TENURE: Duration = Duration::from_millis(1_425);
/// How often the other nodes read the lease. The holder renews it half as often.
pub(crate) const ROUND: Duration = Duration::from_millis(250);
/// How long one round may take. After a renewal that has timed out, [`TENURE`] leaves time for another.
const PATIENCE: Duration = Duration::from_millis(700);
/// The rules of the election. Replicas serve hits under leases that outlive the primary's process, so every new primary waits.
const RULES: Rules = Rules {
    tenure: TENURE,
    wait_if_released: LEASES_OVER,
    wait_if_missing: FORMER_DURATION,
    trusts_own_name: false,
};

/// When the round after the one that `began` is due. The holder does not pause after a slow round, because its tenure is running out.
pub(crate) fn next_round(began: Instant, is_holder: bool) -> Instant {
    if is_holder { began + ROUND * 2 } else { Instant::now() + ROUND }
}

/// The content of the lease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseRecord {
    /// Name of the primary among the peers; empty if the last one has given the lease back.
    pub holder: String,
    /// How often a node has taken the lease. It is the epoch of the primary.
    pub transitions: u64,
    /// Names of the replicas that have carried out every acknowledged write, and may take over with their entries.
    /// Before the holder acknowledges a write without one of them, it takes that one off the list.
    pub in_sync: Vec<String>,
    /// The holder keeps to [`DURATION`]. Earlier releases stay the primary for longer.
    pub is_brief: bool,
}

/// Why the lease could not be read or written.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the lease: {0}")]
pub struct LeaseError(pub String);

/// Where the lease is kept. A write succeeds only if the lease still has the version that was read.
pub trait LeaseStore: Send + Sync {
    /// The record and its version; `None`: there is no lease yet.
    fn read(&self) -> BoxFuture<'_, Result<Option<(LeaseRecord, String)>, LeaseError>>;

    /// Writes the record if its version is still `version`; `None`: if there is no lease yet. `false`: another node was
    /// faster.
    fn write(
        &self,
        record: LeaseRecord,
        version: Option<String>,
    ) -> BoxFuture<'_, Result<bool, LeaseError>>;
}

/// How the nodes find their primary.
pub enum Electorate {
    /// It is the holder of the lease in this store.
    Lease(Box<dyn LeaseStore>),
    /// It is always the node of this name.
    Fixed(String),
}

/// What a node knows about the primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum View {
    /// This node is the primary.
    Mine {
        /// `None`: for ever.
        until: Option<Instant>,
        /// Number of changes of the holder so far.
        epoch: u64,
        /// Whether this node already was the primary, or was in sync when it took over.
        in_sync: bool,
    },
    /// Another node is, as far as this one knows.
    Other {
        holder: String,
        /// A moment before the lease was last read. `None`: there is no lease, and the primary never changes.
        read_at: Option<Instant>,
        /// The replicas that may take over with their entries.
        in_sync: Vec<String>,
    },
    /// The lease has never been read.
    Unknown,
}

impl View {
    /// The primary and the replicas that may take over with their entries, as the lease names them.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        let (holder, in_sync) = match self {
            Self::Other { holder, in_sync, .. } => (Some(holder), in_sync.as_slice()),
            Self::Mine { .. } | Self::Unknown => (None, [].as_slice()),
        };
        holder.into_iter().chain(in_sync)
    }

    /// Whether a peer that refuses connections is surely not the primary: the lease was read after `since`, and names
    /// it neither as the holder nor as in sync. Without a lease the refused connection has to be enough.
    pub(crate) fn rules_out(&self, peer: &str, since: Instant) -> bool {
        match self {
            Self::Other { read_at: None, .. } => true,
            Self::Other { read_at: Some(read_at), .. } => {
                *read_at >= since && !self.names().any(|name| name == peer)
            }
            Self::Mine { .. } | Self::Unknown => false,
        }
    }
}

pub(crate) struct Candidate {
    me: String,
    electorate: Electorate,
    election: Election,
    /// Start of the process. A fixed primary must wait as long as a lease of an earlier process may last.
    started: Instant,
}

impl Candidate {
    pub(crate) fn new(me: String, electorate: Electorate) -> Self {
        let election = Election::new(me.clone(), RULES);
        Self { me, electorate, election, started: Instant::now() }
    }

    /// Whether another node may take over from this one.
    pub(crate) fn can_be_succeeded(&self) -> bool {
        matches!(self.electorate, Electorate::Lease(_))
    }

    /// Reads the lease, and takes or renews it if this node may, with the list of replicas `in_sync`. Without `stands`
    /// it only reads. If the lease cannot be reached, the view stays as it was `before`.
    pub(crate) async fn round(
        &mut self,
        before: &View,
        in_sync: Vec<String>,
        stands: bool,
    ) -> View {
        if let Electorate::Fixed(primary) = &self.electorate {
            return if *primary == self.me && self.started.elapsed() < LEASES_OVER {
                View::Unknown
            } else if *primary == self.me {
                View::Mine { until: None, epoch: 0, in_sync: true }
            } else {
                View::Other { holder: primary.clone(), read_at: None, in_sync: Vec::new() }
            };
        }
        match tokio::time::timeout(PATIENCE, self.try_round(in_sync, stands)).await {
            Ok(Ok(view)) => view,
            Ok(Err(error)) => {
                tracing::debug!(%error, "the lease cannot be reached");
                before.clone()
            }
            Err(_) => {
                tracing::debug!("the lease request timed out");
                before.clone()
            }
        }
    }

    async fn try_round(&mut self, in_sync: Vec<String>, stands: bool) -> Result<View, LeaseError> {
        let Electorate::Lease(store) = &self.electorate else {
            return Err(LeaseError("none is configured".to_owned()));
        };
        let read_at = Some(Instant::now());
        let read = store.read().await?;
        let (record, version) = match read {
            Some((record, version)) => (record, Some(version)),
            None => (LeaseRecord::default(), None),
        };
        let duration = if record.is_brief { DURATION } else { FORMER_DURATION };
        let lease =
            version.as_deref().map(|version| Lease { version, holder: &record.holder, duration });
        let decision = self.election.decide(lease, Instant::now());
        if decision == Decision::Wait || !stands {
            return Ok(View::Other { holder: record.holder, read_at, in_sync: record.in_sync });
        }
        let held = decision == Decision::Renew;
        let was_in_sync = held || record.in_sync.contains(&self.me);
        let transitions = record.transitions + u64::from(!held);
        let taken = LeaseRecord {
            holder: self.me.clone(),
            transitions,
            // A new primary knows no replicas yet.
            in_sync: if held { in_sync } else { Vec::new() },
            is_brief: true,
        };
        // Counted from before the write is sent, because the others count from when they see it.
        let sent = Instant::now();
        if store.write(taken, version).await? {
            return Ok(View::Mine {
                until: Some(self.election.written(sent)),
                epoch: transitions,
                in_sync: was_in_sync,
            });
        }
        // The next round shows which node was faster.
        Ok(View::Other { holder: record.holder, read_at, in_sync: record.in_sync })
    }

    /// Gives the lease back, so that the next primary waits only for the leases of the replicas. If this fails, it
    /// waits longer, and nothing else happens.
    pub(crate) async fn release(&mut self) {
        self.election.resign();
        let Electorate::Lease(store) = &self.electorate else {
            return;
        };
        let released = tokio::time::timeout(PATIENCE, async {
            if let Some((record, version)) = store.read().await?
                && record.holder == self.me
            {
                let record = LeaseRecord { holder: String::new(), ..record };
                store.write(record, Some(version)).await?;
            }
            Ok::<(), LeaseError>(())
        });
        if let Ok(Err(error)) = released.await {
            tracing::warn!(%error, "cannot release the lease");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::primary::LEASE;
    use super::*;

    #[derive(Default)]
    struct InMemory(parking_lot::Mutex<Option<(LeaseRecord, u64)>>);

    impl LeaseStore for std::sync::Arc<InMemory> {
        fn read(&self) -> BoxFuture<'_, Result<Option<(LeaseRecord, String)>, LeaseError>> {
            let read = self.0.lock().clone();
            let read = read.map(|(record, version)| (record, version.to_string()));
            Box::pin(async { Ok(read) })
        }

        fn write(
            &self,
            record: LeaseRecord,
            version: Option<String>,
        ) -> BoxFuture<'_, Result<bool, LeaseError>> {
            let mut held = self.0.lock();
            let present = held.as_ref().map(|(_, version)| *version);
            let same = present.map(|version| version.to_string()) == version;
            if same {
                *held = Some((record, present.unwrap_or(0) + 1));
            }
            Box::pin(async move { Ok(same) })
        }
    }

    /// A process that has died may have granted leases until its own ran out. The process that starts in its place
    /// knows nothing of them, so its name gives it no privilege.
    #[tokio::test(start_paused = true)]
    async fn a_restarted_holder_waits_like_everybody() {
        let lease = std::sync::Arc::new(InMemory::default());
        let process = || {
            let store = Box::new(std::sync::Arc::clone(&lease));
            Candidate::new("a".to_owned(), Electorate::Lease(store))
        };
        let mut first = process();
        take(&mut first).await;
        for _ in 0..3 {
            let view = first.round(&View::Unknown, Vec::new(), true).await;
            assert!(matches!(view, View::Mine { .. }), "{view:?}");
        }
        let mut second = process();
        let (waited, view) = take(&mut second).await;
        assert!(waited >= DURATION, "{waited:?}");
        assert!(matches!(view, View::Mine { in_sync: false, .. }));
        second.release().await;
        let (waited, _) = take(&mut first).await;
        assert!(waited >= LEASES_OVER && waited < DURATION, "{waited:?}");
    }

    /// Runs rounds until the candidate is the primary, and returns how long that took.
    async fn take(candidate: &mut Candidate) -> (Duration, View) {
        let started = Instant::now();
        let mut view = View::Unknown;
        loop {
            view = candidate.round(&view, Vec::new(), true).await;
            if matches!(view, View::Mine { .. }) {
                return (started.elapsed(), view);
            }
            tokio::time::sleep(ROUND).await;
        }
    }

    /// The holder serves hits until its time is over, even if the lease object is gone.
    #[tokio::test(start_paused = true)]
    async fn a_lease_that_was_deleted_is_its_holders_first() {
        let lease = std::sync::Arc::new(InMemory::default());
        let process = |name: &str| {
            let store = Box::new(std::sync::Arc::clone(&lease));
            Candidate::new(name.to_owned(), Electorate::Lease(store))
        };
        let (mut holder, mut other) = (process("a"), process("b"));
        take(&mut holder).await;
        *lease.0.lock() = None;
        let view = other.round(&View::Unknown, Vec::new(), true).await;
        assert!(matches!(view, View::Other { .. }), "{view:?}");
        let view = holder.round(&view, Vec::new(), true).await;
        assert!(matches!(view, View::Mine { .. }), "{view:?}");
        *lease.0.lock() = None;
        let (waited, _) = take(&mut other).await;
        assert!(waited >= FORMER_DURATION, "{waited:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn the_creator_of_a_lease_waits_again_when_its_successors_lease_is_deleted() {
        let lease = std::sync::Arc::new(InMemory::default());
        let process = |name: &str| {
            let store = Box::new(std::sync::Arc::clone(&lease));
            Candidate::new(name.to_owned(), Electorate::Lease(store))
        };
        let (mut creator, mut successor) = (process("a"), process("b"));
        take(&mut creator).await;
        take(&mut successor).await;
        *lease.0.lock() = None;
        assert_eq!(take(&mut creator).await.0, FORMER_DURATION);
    }

    #[tokio::test(start_paused = true)]
    async fn a_tenure_outlasts_one_renewal_that_times_out() {
        let renewed = Instant::now();
        let failed = next_round(renewed, true);
        tokio::time::sleep_until(failed + PATIENCE).await;
        tokio::time::sleep_until(next_round(failed, true)).await;
        assert!(renewed.elapsed() + Duration::from_millis(200) <= TENURE);
    }

    #[tokio::test(start_paused = true)]
    async fn a_holder_of_an_earlier_release_gets_its_longer_time() {
        for (is_brief, duration) in [(true, DURATION), (false, FORMER_DURATION)] {
            let record = LeaseRecord { holder: "a".to_owned(), is_brief, ..LeaseRecord::default() };
            let lease = std::sync::Arc::new(InMemory(Some((record, 1)).into()));
            let mut other = Candidate::new("b".to_owned(), Electorate::Lease(Box::new(lease)));
            assert_eq!(take(&mut other).await.0, duration);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_fixed_primary_waits_for_the_leases_of_the_process_before_it() {
        let mut fixed = Candidate::new("a".to_owned(), Electorate::Fixed("a".to_owned()));
        let view = fixed.round(&View::Unknown, Vec::new(), true).await;
        assert_eq!(view, View::Unknown);
        tokio::time::sleep(LEASES_OVER).await;
        let view = fixed.round(&View::Unknown, Vec::new(), true).await;
        assert!(matches!(view, View::Mine { until: None, .. }), "{view:?}");
    }

    /// The required bound is three seconds. The last renewal may be seen a round after the primary's death, and the end
    /// of the lease a round after it has come. What is left must be enough for two reads and a write.
    #[test]
    fn a_promotion_takes_less_than_three_seconds() {
        let call = Duration::from_millis(150);
        assert!(ROUND + DURATION + ROUND + call * 3 < Duration::from_secs(3));
    }

    /// The others wait longer than the holder stays the primary, at whatever moments they read the lease.
    #[test]
    fn no_tenure_outlives_the_wait_of_the_others() {
        assert!(TENURE + Duration::from_millis(50) < DURATION);
        assert!(LEASE + Duration::from_millis(50) < LEASES_OVER);
    }
}
