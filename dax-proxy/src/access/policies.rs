//! What a cache node currently knows of the upstream's identities and policies.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use stator_access::{Identity, IssuedKey, IssuedKeys, Requester, STALENESS_MAX};
use stator_dax_codec::read::ReadRequest;
use stator_kit::clock::SharedClock;
use stator_kit::sigv4::SigV4Error;
use stator_model::KeySchema;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout};

use super::grants::Grant;
use super::{Access, Decider, View};

/// The upstream answers the pending poll as soon as something changes, so a new key or table arrives well within this.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(1);
/// Requests with unknown keys must not occupy all places for requests in flight.
const WAITING_MAX: usize = 64;
const POLLS_FAIL: &str = "it cannot get identities and policies, because the upstream is away or refuses the cache's key";

#[derive(Clone)]
pub(crate) enum State {
    /// The upstream has not answered yet.
    Unknown,
    /// The upstream gives this process no snapshot. Every verified caller has the rights of the cache's key.
    Absent,
    Enforced {
        view: Arc<View>,
        confirmed: Instant,
    },
}

pub(crate) struct Policies {
    state: watch::Sender<State>,
    /// Changes with the snapshot. What a connection remembers is valid for one version.
    version: AtomicU64,
    waiting: Semaphore,
    /// Whether the last poll has failed.
    is_failing: AtomicBool,
    clock: SharedClock,
}

impl Policies {
    pub(crate) fn new(state: State, clock: SharedClock) -> Arc<Self> {
        Arc::new(Self {
            state: watch::Sender::new(state),
            version: AtomicU64::new(0),
            waiting: Semaphore::new(WAITING_MAX),
            is_failing: AtomicBool::new(false),
            clock,
        })
    }

    pub(super) fn set(&self, state: State) {
        let is_same = match (&*self.state.borrow(), &state) {
            (State::Enforced { view: old, .. }, State::Enforced { view, .. }) => {
                Arc::ptr_eq(old, view)
            }
            (old, new) => std::mem::discriminant(old) == std::mem::discriminant(new),
        };
        self.state.send_replace(state);
        self.version.fetch_add(u64::from(!is_same), Ordering::AcqRel);
    }

    /// Callers read this before the state that they remember.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Returns the previous value.
    pub(super) fn set_failing(&self, is_failing: bool) -> bool {
        self.is_failing.swap(is_failing, Ordering::Relaxed)
    }

    /// Returns a warning for `/readyz` while polls fail.
    pub(crate) fn warning(&self) -> Option<&'static str> {
        self.is_failing.load(Ordering::Relaxed).then_some(POLLS_FAIL)
    }

    pub(crate) fn now(&self) -> SystemTime {
        self.clock.now()
    }

    pub(crate) fn are_absent(&self) -> bool {
        matches!(*self.state.borrow(), State::Absent)
    }

    pub(crate) fn view(&self) -> Option<Arc<View>> {
        match &*self.state.borrow() {
            State::Enforced { view, .. } => Some(Arc::clone(view)),
            State::Unknown | State::Absent => None,
        }
    }

    /// Whether no policy can refuse the requester anything on these tables. It does not allocate.
    pub(crate) fn exempt(&self, requester: &Requester, tables: &[&str]) -> bool {
        requester.identity.is_administrator()
            && match &*self.state.borrow() {
                State::Unknown => false,
                State::Absent => true,
                State::Enforced { .. } if requester.identity.is_cache() => false,
                State::Enforced { view, .. } => tables.iter().all(|name| {
                    view.open_table(name).is_some_and(|rules| rules.own.policy.is_none())
                }),
            }
    }

    /// Decides a read of one table by what the current snapshot has remembered, and says whether that holds for every such
    /// read. `None` is not final.
    pub(crate) fn grants(
        &self,
        requester: &Requester,
        access: Access<'_>,
        request: &ReadRequest<'_>,
        schema: &KeySchema,
    ) -> Option<Grant> {
        let view = self.view().filter(|_| !self.has_expired(requester))?;
        let grant = view.grant(requester, access)?;
        let is_allowed =
            match (grant, request.parts().iter().find(|part| part.table == access.table)) {
                (Grant::Always, _) => true,
                (Grant::PerRequest, None) => view.has_allowed_page(requester, access, request),
                (Grant::PerRequest, Some(part)) => {
                    Decider::new(view, requester.clone(), self.now())?
                        .allows_part(request, part, schema)
                }
            };
        is_allowed.then_some(grant)
    }

    /// Whether the requester has a session that has ended.
    pub(crate) fn has_expired(&self, requester: &Requester) -> bool {
        matches!(&requester.identity, Identity::Issued(key) if key.expires_at.is_some() && key.check_expiry(self.now()).is_err())
    }

    /// `None` without a snapshot, or if the requester's key is no longer valid.
    pub(crate) fn decider(&self, requester: &Requester) -> Option<Decider> {
        Decider::new(self.view()?, requester.clone(), self.now())
    }

    /// Waits briefly until the upstream has answered, and any snapshot satisfies `is_enough`.
    pub(crate) async fn catch_up(&self, is_enough: impl Fn(&View) -> bool) {
        if self.is_failing.load(Ordering::Relaxed) {
            return;
        }
        let Ok(_place) = self.waiting.try_acquire() else { return };
        let mut states = self.state.subscribe();
        let caught_up = states.wait_for(|state| match state {
            State::Unknown => false,
            State::Absent => true,
            State::Enforced { view, .. } => is_enough(view),
        });
        drop(timeout(CATCH_UP_WITHIN, caught_up).await);
    }

    /// An unknown issued key may be new, so this waits briefly for the next snapshot and verifies again.
    pub(crate) async fn verify<T>(
        &self,
        attempt: impl Fn(&dyn IssuedKeys) -> Result<T, SigV4Error>,
    ) -> Result<T, SigV4Error> {
        match attempt(self) {
            Err(SigV4Error::UnrecognizedClient | SigV4Error::Unavailable(_))
                if matches!(attempt(&State::Unknown), Err(SigV4Error::Unavailable(_))) => {}
            outcome => return outcome,
        }
        let has_key =
            |view: &View| !matches!(attempt(&view.keys), Err(SigV4Error::UnrecognizedClient));
        Box::pin(self.catch_up(has_key)).await;
        attempt(self)
    }
}

impl IssuedKeys for Policies {
    fn issued_key(&self, id: &str, token: Option<&[u8]>) -> Result<Arc<IssuedKey>, SigV4Error> {
        self.state.borrow().issued_key(id, token)
    }
}

impl IssuedKeys for State {
    fn issued_key(&self, id: &str, token: Option<&[u8]>) -> Result<Arc<IssuedKey>, SigV4Error> {
        match self {
            Self::Absent => Err(SigV4Error::UnrecognizedClient),
            Self::Enforced { view, confirmed } if confirmed.elapsed() < STALENESS_MAX => {
                view.keys.issued_key(id, token)
            }
            Self::Unknown | Self::Enforced { .. } => Err(SigV4Error::Unavailable(
                "The cache cannot get current identities from the upstream.".into(),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use stator_access::{Route, Snapshot, TableRules};
    use stator_kit::clock::SystemWallClock;
    use stator_kit::http::Peer;

    use super::*;

    fn enforced() -> Arc<Policies> {
        let mut snapshot = Snapshot::default();
        snapshot.account_id = "1".to_owned();
        snapshot.tables =
            ["open", "closed"].map(|name| (name.to_owned(), TableRules::default())).into();
        snapshot.closed_tables.insert("closed".to_owned());
        let view = Arc::new(
            View::parse(&serde_json::to_vec(&snapshot).unwrap(), "here", Instant::now()).unwrap(),
        );
        Policies::new(
            State::Enforced { view, confirmed: Instant::now() },
            Arc::new(SystemWallClock),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn a_stale_snapshot_judges_no_key() {
        let policies = enforced();
        assert_eq!(policies.issued_key("a", None).unwrap_err(), SigV4Error::UnrecognizedClient);
        tokio::time::advance(STALENESS_MAX).await;
        assert!(matches!(policies.issued_key("a", None), Err(SigV4Error::Unavailable(_))));
    }

    #[test]
    fn closed_and_unknown_tables_have_no_hits_even_for_administrators() {
        let requester = Requester {
            identity: Identity::Unverified,
            peer: Peer::default(),
            user_agent: None,
            route: Route::Direct,
            signer: None,
        };
        let policies = enforced();
        for (name, is_served) in [
            ("open", true),
            ("arn:aws:dynamodb:here:1:table/open", true),
            ("arn:aws:dynamodb:there:1:table/open", false),
            ("closed", false),
            ("arn:aws:dynamodb:here:1:table/closed", false),
            ("new", false),
        ] {
            assert_eq!(policies.exempt(&requester, &[name]), is_served, "{name}");
            let (decider, scan) =
                (policies.decider(&requester).unwrap(), format!(r#"{{"TableName":"{name}"}}"#));
            assert_eq!(
                decider.allows_read(stator_model::Operation::Scan, scan.as_bytes()),
                is_served,
                "{name}"
            );
        }
    }
}
