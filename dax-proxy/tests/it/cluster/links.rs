//! Connections between nodes that a test can cut, and a lease that it can take away.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use stator_dax_cluster::election::{LeaseError, LeaseRecord, LeaseStore};
use stator_kit::task::TaskOwner;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// What happens to the messages from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Open,
    /// Connections break, and new ones are refused, as if the node did not run.
    Closed,
    /// Messages disappear: they neither arrive nor are refused.
    Hanging,
    /// Each call is delayed by [`DELAY`].
    Slow,
}

const DELAY: Duration = Duration::from_millis(150);

/// The link from one node to another.
pub(crate) struct Link {
    pub(crate) address: String,
    mode: watch::Sender<Mode>,
}

impl Link {
    /// A link to `target`, which listens on `address`.
    pub(crate) async fn new(address: String, target: String, tasks: &TaskOwner) -> Self {
        let listener = TcpListener::bind(&address).await.unwrap();
        let mode = watch::Sender::new(Mode::Open);
        let (owner, mut modes) = (tasks.clone(), mode.subscribe());
        let own = address.clone();
        tasks.spawn_background("link", async move {
            let mut listener = Some(listener);
            loop {
                let accepting = async {
                    match &listener {
                        Some(listener) => listener.accept().await,
                        None => std::future::pending().await,
                    }
                };
                tokio::select! {
                    accepted = accepting => {
                        let (stream, _) = accepted.unwrap();
                        owner.spawn_background("relay", relay(stream, target.clone(), modes.clone()));
                    }
                    changed = modes.changed() => {
                        if changed.is_err() {
                            return;
                        }
                        let mode = *modes.borrow_and_update();
                        listener = match mode {
                            Mode::Closed => None,
                            _ if listener.is_some() => listener,
                            _ => Some(TcpListener::bind(&own).await.unwrap()),
                        };
                    }
                }
            }
        });
        Self { address, mode }
    }

    pub(crate) fn set(&self, mode: Mode) {
        self.mode.send_replace(mode);
    }
}

async fn relay(mut near: TcpStream, target: String, mut modes: watch::Receiver<Mode>) {
    let mode = *modes.borrow_and_update();
    if matches!(mode, Mode::Open | Mode::Slow) {
        let Ok(mut far) = TcpStream::connect(&target).await else {
            return;
        };
        tokio::select! {
            _ = pass_on(&mut near, &mut far, mode) => return,
            _ = modes.changed() => {}
        }
    }
    // Messages under way are lost. A caller that hangs does so until the mode changes again.
    if *modes.borrow() == Mode::Hanging {
        drop(modes.changed().await);
    }
}

async fn pass_on(near: &mut TcpStream, far: &mut TcpStream, mode: Mode) -> std::io::Result<()> {
    if mode == Mode::Open {
        return tokio::io::copy_bidirectional(near, far).await.map(drop);
    }
    let ((mut calls, mut caller), (mut answers, mut callee)) = (near.split(), far.split());
    let delayed = async {
        let mut buffer = vec![0; 64 * 1024];
        while let length @ 1.. = calls.read(&mut buffer).await? {
            tokio::time::sleep(DELAY).await;
            callee.write_all(&buffer[..length]).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = delayed => ended,
        ended = tokio::io::copy(&mut answers, &mut caller) => ended.map(drop),
    }
}

/// The lease as one node sees it.
#[derive(Clone)]
pub(crate) struct TestLease {
    shared: Arc<Mutex<Option<(LeaseRecord, u64)>>>,
    next: Arc<AtomicU64>,
    /// Whether this node can reach the lease.
    reachable: Arc<AtomicBool>,
}

impl TestLease {
    pub(crate) fn new() -> Self {
        Self {
            shared: Arc::default(),
            next: Arc::default(),
            reachable: Arc::new(AtomicBool::new(true)),
        }
    }

    /// The same lease, as another node sees it.
    pub(crate) fn of_another_node(&self) -> Self {
        Self { reachable: Arc::new(AtomicBool::new(true)), ..self.clone() }
    }

    pub(crate) fn set_reachable(&self, reachable: bool) {
        self.reachable.store(reachable, Ordering::SeqCst);
    }

    pub(crate) fn holder(&self) -> String {
        let shared = self.shared.lock();
        shared.as_ref().map(|(record, _)| record.holder.clone()).unwrap_or_default()
    }

    /// The replicas that may take over with their entries.
    pub(crate) fn in_sync(&self) -> Vec<String> {
        let shared = self.shared.lock();
        shared.as_ref().map(|(record, _)| record.roster.in_sync.clone()).unwrap_or_default()
    }

    /// Number of replicas that may take over as soon as their promise has expired.
    pub(crate) fn vouchers(&self) -> usize {
        self.shared.lock().as_ref().map_or(0, |(record, _)| record.roster.vouchers.len())
    }

    fn reached(&self) -> Result<(), LeaseError> {
        match self.reachable.load(Ordering::SeqCst) {
            true => Ok(()),
            false => Err(LeaseError("it cannot be reached".to_owned())),
        }
    }
}

impl LeaseStore for TestLease {
    fn read(&self) -> BoxFuture<'_, Result<Option<(LeaseRecord, String)>, LeaseError>> {
        Box::pin(async {
            self.reached()?;
            let shared = self.shared.lock();
            Ok(shared.as_ref().map(|(record, version)| (record.clone(), version.to_string())))
        })
    }

    fn write(
        &self,
        record: LeaseRecord,
        version: Option<String>,
    ) -> BoxFuture<'_, Result<Option<String>, LeaseError>> {
        Box::pin(async move {
            self.reached()?;
            let mut shared = self.shared.lock();
            let present = shared.as_ref().map(|(_, version)| version.to_string());
            if present != version {
                return Ok(None);
            }
            let version = self.next.fetch_add(1, Ordering::SeqCst);
            *shared = Some((record, version));
            Ok(Some(version.to_string()))
        })
    }
}
