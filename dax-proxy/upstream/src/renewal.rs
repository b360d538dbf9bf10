//! Gets the proxy's own key from the credential chain of `stator_client`, and renews it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use stator_client::credentials::{Profiles, Provider, Source, default_source};
use stator_kit::clock::SharedClock;
use stator_kit::http::HttpClient;
use stator_kit::sigv4::AccessKey;
use stator_kit::task::TaskOwner;
use tokio::time::sleep;
use tracing::{info, warn};

use super::client::{UpstreamStartError, client_options};
use super::key::{OwnKey, SigningKey};

/// How often the proxy asks the provider for its key. The provider asks its source only when a renewal is due.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// A source of keys that expire.
pub struct KeyRenewal {
    provider: Provider,
    http: HttpClient,
    clock: SharedClock,
}

impl KeyRenewal {
    /// Finds the source, and returns it with its first key.
    pub async fn start(
        profile: Option<&str>,
        upstream: &Uri,
        authorities: &Path,
        clock: SharedClock,
        tasks: &TaskOwner,
    ) -> Result<(Self, AccessKey), UpstreamStartError> {
        let source =
            Profiles::of_home().and_then(|profiles| default_source(&profiles, profile, upstream));
        let source = match source.map_err(|error| UpstreamStartError::Key(format!("{error:#}")))? {
            // The chain's last resort is a made-up key for `storage-node dev`.
            Source::Fixed(_) => {
                let advice =
                    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the process a role";
                return Err(UpstreamStartError::Key(advice.to_owned()));
            }
            source => source,
        };
        let scheme =
            Uri::from_static(if source.needs_tls() { "https://sts" } else { "http://sts" });
        let http = HttpClient::new(client_options(&scheme, authorities, tasks)?, tasks);
        let provider = Provider::new(source);
        let key = provider.key(&http, clock.now()).await;
        let key = key.map_err(|error| UpstreamStartError::Key(error.to_string()))?;
        Ok((Self { provider, http, clock }, key))
    }

    /// Keeps `own` current, so that no request waits for a renewal. It never returns.
    pub async fn run(self, own: Arc<OwnKey>, region: String) {
        let mut is_failing = false;
        loop {
            sleep(CHECK_EVERY).await;
            let renewed = self.provider.key(&self.http, self.clock.now()).await;
            let was_failing = std::mem::replace(&mut is_failing, renewed.is_err());
            match renewed {
                Ok(key)
                    if own.current().is_some_and(|current| is_same(&current.access_key, &key)) => {}
                Ok(key) => {
                    info!(upstream_key = key.id, "renewed the key for the upstream");
                    own.replace(SigningKey::new(key, &region, None));
                }
                Err(error) if !was_failing => {
                    warn!(%error, "cannot renew the key for the upstream")
                }
                Err(_) => {}
            }
        }
    }
}

fn is_same(one: &AccessKey, other: &AccessKey) -> bool {
    let parts = |key: &AccessKey| {
        let token = key.session_token.as_ref().map(|token| token.expose().to_owned());
        (key.id.clone(), key.secret.expose().to_owned(), token)
    };
    parts(one) == parts(other)
}
