//! DNS lookups that the connections of one client share.
//!
//! A caller that gives up cannot stop `getaddrinfo`. With a lookup for each attempt, a slow or failing name server would get one
//! for every retry of every request, and become slower still.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::time::Instant;

/// For this long after its start, a lookup answers all callers, also if it fails. Cluster DNS usually caches for longer.
const SHARED_FOR: Duration = Duration::from_secs(1);

type Answer = Shared<BoxFuture<'static, Result<Vec<SocketAddr>, Arc<io::Error>>>>;

/// The recent lookups by address, each with its start. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Lookups(Arc<Mutex<BTreeMap<String, (Instant, Answer)>>>);

impl Lookups {
    /// Connects to `address`, which is `HOST:PORT`.
    ///
    /// # Errors
    /// Those of the lookup, with their kind and text, and those of the connection.
    pub async fn connect(&self, address: &str) -> io::Result<TcpStream> {
        let found = self.share(address, look_up(address.to_owned())).await?;
        TcpStream::connect(found.as_slice()).await
    }

    /// Returns the answer of a recent lookup of `address`, or else that of `lookup`.
    async fn share(
        &self,
        address: &str,
        lookup: impl Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
    ) -> io::Result<Vec<SocketAddr>> {
        let answer = {
            let (mut recent, now) = (self.0.lock(), Instant::now());
            recent.retain(|_, (began, _)| now.saturating_duration_since(*began) < SHARED_FOR);
            let begin = || (now, lookup.map(|found| found.map_err(Arc::new)).boxed().shared());
            recent.entry(address.to_owned()).or_insert_with(begin).1.clone()
        };
        answer.await.map_err(|error| io::Error::new(error.kind(), error))
    }
}

async fn look_up(address: String) -> io::Result<Vec<SocketAddr>> {
    Ok(tokio::net::lookup_host(address).await?.collect())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::time::{sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn callers_that_give_up_or_get_a_failure_cause_one_lookup_a_second() {
        let (lookups, count) = (Lookups::default(), Arc::new(AtomicU32::new(0)));
        let ask = |address| {
            let count = Arc::clone(&count);
            lookups.share(address, async move {
                count.fetch_add(1, Ordering::Relaxed);
                sleep(SHARED_FOR / 2).await;
                Err(io::Error::other("temporary failure"))
            })
        };
        for _ in 0..40 {
            assert!(timeout(SHARED_FOR / 100, ask("dax-7:8112")).await.is_err());
        }
        for _ in 0..40 {
            assert_eq!(ask("dax-7:8112").await.unwrap_err().to_string(), "temporary failure");
        }
        assert_eq!(count.load(Ordering::Relaxed), 1);

        ask("dax-8:8112").await.unwrap_err();
        assert_eq!(count.load(Ordering::Relaxed), 2);
        sleep(SHARED_FOR).await;
        ask("dax-7:8112").await.unwrap_err();
        assert_eq!((count.load(Ordering::Relaxed), lookups.0.lock().len()), (3, 1));
    }
}
