//! Remembers which names of peers resolve.
//!
//! The list of peers names every node that a cluster may grow to, and most of them do not exist. During a failover each waiting
//! write calls all of them many times a second. A lookup for each call would flood the name server.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::transport::PeerError;

/// How long a name counts as absent. Cluster DNS usually caches negative answers for longer.
const ABSENT_FOR: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Default)]
enum Resolution {
    #[default]
    Unknown,
    Resolves,
    AbsentAt(Instant),
}

#[derive(Default)]
pub(super) struct PeerNames(Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<Resolution>>>>);

impl PeerNames {
    /// Succeeds if the name resolves. Runs `lookup` only if no answer is cached, for one caller at a time.
    pub(super) async fn check(
        &self,
        name: &str,
        lookup: impl Future<Output = Result<(), PeerError>>,
    ) -> Result<(), PeerError> {
        let entry = Arc::clone(self.0.lock().entry(name.to_owned()).or_default());
        let mut resolution = entry.lock().await;
        match *resolution {
            Resolution::Resolves => return Ok(()),
            Resolution::AbsentAt(at) if at.elapsed() < ABSENT_FOR => return Err(PeerError::Absent),
            Resolution::AbsentAt(_) | Resolution::Unknown => {}
        }
        let found = lookup.await;
        *resolution = match found {
            Ok(()) => Resolution::Resolves,
            Err(PeerError::Absent) => Resolution::AbsentAt(Instant::now()),
            Err(PeerError::Refused | PeerError::Silent) => Resolution::Unknown,
        };
        found
    }

    /// Makes the next check look the name up.
    pub(super) fn forget(&self, name: &str) {
        self.0.lock().remove(name);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn many_calls_share_one_lookup_and_a_new_node_is_found_after_a_second() {
        let (names, lookups) = (PeerNames::default(), &Cell::new(0));
        let check = |answer| {
            names.check("dax-7", async move {
                lookups.set(lookups.get() + 1);
                tokio::time::sleep(Duration::from_millis(5)).await;
                answer
            })
        };
        let absent = Err(PeerError::Absent);
        assert_eq!(join_all((0..100).map(|_| check(absent))).await, [absent; 100]);
        assert_eq!(lookups.get(), 1);

        tokio::time::sleep(ABSENT_FOR).await;
        // A name server that does not answer proves nothing.
        assert_eq!(check(Err(PeerError::Silent)).await, Err(PeerError::Silent));
        assert_eq!(check(Ok(())).await, Ok(()));
        assert_eq!((check(absent).await, lookups.get()), (Ok(()), 3));
        names.forget("dax-7");
        assert_eq!(check(absent).await, absent);
    }
}
