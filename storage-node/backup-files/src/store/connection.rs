//! Keeps the client of a bucket current: builds it again when the Secret changes, and while it cannot be built.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stator_kit::task::blocking;
use stator_object_store::{Client, Secret, StoreSettings, StoreUrl, connect, read_secret};
use tokio::time::Instant;

/// How often the folder of a Secret is read again. Kubernetes itself needs up to a minute or two to renew it.
const SECRET_INTERVAL: Duration = Duration::from_secs(15);

pub(super) struct Connection {
    settings: StoreSettings,
    place: StoreUrl,
    state: Mutex<State>,
}

struct State {
    /// The client, or why there has never been one.
    client: Result<Arc<Client>, String>,
    /// The secret with which the client was built.
    secret: Option<Secret>,
    read_at: Instant,
}

impl Connection {
    /// Blocks while it reads the Secret and the CA roots.
    pub(super) fn new(settings: &StoreSettings, place: &StoreUrl) -> Self {
        let state = State { client: Err(String::new()), secret: None, read_at: Instant::now() };
        let connection =
            Self { settings: settings.clone(), place: place.clone(), state: Mutex::new(state) };
        connection.renew();
        connection
    }

    pub(super) fn current(&self) -> Result<Arc<Client>, String> {
        self.state.lock().client.clone()
    }

    /// The client to use now. Reads the Secret again if that was long ago, or if the store has just refused the key.
    pub(super) async fn client(self: &Arc<Self>, was_refused: bool) -> Result<Arc<Client>, String> {
        {
            let mut state = self.state.lock();
            let is_fresh = state.read_at.elapsed() < SECRET_INTERVAL && !was_refused;
            if state.client.is_ok() && (state.secret.is_none() || is_fresh) {
                return state.client.clone();
            }
            state.read_at = Instant::now();
        }
        let connection = Arc::clone(self);
        blocking::spawn(move || connection.renew()).await.map_err(|error| error.to_string())?;
        self.current()
    }

    fn renew(&self) {
        let Err(reason) = self.rebuild() else { return };
        let mut state = self.state.lock();
        if state.client.is_ok() {
            tracing::warn!(store = %self.place, reason, "the Secret of the backup store cannot be used; keeping the old one");
        } else {
            state.client = Err(reason);
        }
    }

    fn rebuild(&self) -> Result<(), String> {
        let secret = self.settings.secret.as_deref().map(read_secret).transpose()?;
        if secret.is_some() && self.state.lock().secret == secret {
            return Ok(());
        }
        let client = connect(&self.place, &self.settings, secret.as_ref())?;
        let mut state = self.state.lock();
        if state.secret.is_some() {
            tracing::info!(store = %self.place, "the Secret of the backup store has changed");
        }
        (state.client, state.secret) = (Ok(Arc::new(client)), secret);
        Ok(())
    }
}
