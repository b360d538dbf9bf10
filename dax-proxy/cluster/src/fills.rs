//! A replica's calls for the primary's entries: single fills, and the copy of everything after a join.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::forward::{Forward, Forwarded};
use super::message::{Call, Warm};
use super::transport::{PeerError, call};
use super::{Cluster, PEER_TIMEOUT};

/// How long a replica waits for the primary's answer to a fill, before it reads from the upstream itself.
const FILL_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a waiting replica checks its lease, or asks whether it has all entries.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// The session under which a replica may store the primary's entries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct FillSource {
    session: u64,
    primary: usize,
}

impl Cluster {
    /// Returns where this node fills its misses from; `None`: from the upstream.
    pub fn source_of_fills(&self) -> Option<FillSource> {
        let (session, primary) = self.role.trusted_primary(Instant::now())?;
        Some(FillSource { session, primary })
    }

    /// Sends a fill to the primary. `None` if there is no answer, or if this node may no longer store it.
    pub async fn fill(&self, source: FillSource, request: Forward) -> Option<Forwarded> {
        let peer = self.peers.get(source.primary)?;
        let answer = self.transport.forward(peer, request, Instant::now() + FILL_TIMEOUT);
        let lapsed = async {
            while self.source_of_fills() == Some(source) {
                sleep(CHECK_EVERY).await;
            }
        };
        let answer = tokio::select! {
            biased;
            answer = timeout(FILL_TIMEOUT, answer) => answer.ok()?.ok()?,
            () = lapsed => return None,
        };
        (answer.status.is_success() && self.source_of_fills() == Some(source)).then_some(answer)
    }

    /// Whether this node is a replica that is still copying the primary's entries.
    pub fn is_warming(&self) -> bool {
        self.role.cold_session().is_some()
    }

    /// Returns the id of this replica's session.
    pub fn session(&self) -> Option<u64> {
        Some(self.role.primary()?.0)
    }

    /// Calls the primary. `None` if this node is no replica, gets no answer, or has another session by then.
    pub async fn ask_primary<C: Call>(
        &self,
        message: &C,
        time_limit: Duration,
    ) -> Option<C::Answer> {
        let (session, primary) = self.role.primary()?;
        let answer =
            call(self.transport.as_ref(), self.peers.get(primary)?, message, time_limit).await;
        answer.ok().filter(|_| self.session() == Some(session))
    }

    /// In each session, asks the primary for its pages, and then whether this node has everything. It never returns.
    pub(super) async fn follow_warming(&self) {
        loop {
            sleep(CHECK_EVERY).await;
            let Some((session, primary)) = self.role.primary().filter(|_| self.is_warming()) else {
                continue;
            };
            let Some(peer) = self.peers.get(primary) else { continue };
            let warm = Warm { session, pages: self.caches.page_rules() };
            let answer = call(self.transport.as_ref(), peer, &warm, PEER_TIMEOUT).await;
            // Release 0.4 cannot say when its copy is complete.
            if matches!(answer, Ok(true) | Err(PeerError::Unsupported)) {
                self.role.warmed(session);
            }
        }
    }

    /// Starts to send the pages, and returns whether the replica has applied all entries.
    pub(super) fn answer_warm(&self, warm: Warm) -> bool {
        let Some(session) = self.sessions.session(warm.session) else {
            return false;
        };
        session.want_pages(warm.pages == self.caches.page_rules());
        session.is_warm()
    }

    /// Whether this node would still have its entries as the primary, and all of them.
    pub(super) fn is_warm(&self) -> bool {
        self.role.is_warm() && self.role.is_clean()
    }
}
