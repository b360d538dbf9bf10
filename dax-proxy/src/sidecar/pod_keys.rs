//! The keys of a sidecar's pod: a static one, or sessions of the pod's role.
//!
//! The sidecar sees the sessions of the pod's programs in the STS answers that it passes on. No node ever sends it another secret.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use aws_lc_rs::constant_time::verify_slices_are_equal;
use parking_lot::RwLock;
use stator_audit::Session;
use stator_client::{query, xml};
use stator_dax_upstream::{SigningKey, Upstream};
use stator_kit::backoff::Backoff;
use stator_kit::sigv4::{AccessKey, FoundKey, Keys, Secret, SigV4Error};
use stator_kit::task::TaskOwner;
use stator_kit::text;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

const ACTION: &str = "AssumeRoleWithWebIdentity";
/// Each process of the pod has one. Beyond this, the session that expires first loses its hits.
const SESSIONS_MAX: usize = 512;
/// Half of the hour that a session lasts by default.
const RENEW_AFTER: Duration = Duration::from_secs(30 * 60);
const RETRY_MIN: Duration = Duration::from_millis(250);
/// Each refused attempt is an audit event.
const RETRY_MAX: Duration = Duration::from_secs(8);
const TOKEN_BYTES_MAX: u64 = 64 * 1024;

/// A role that a sidecar assumes with a web identity token.
#[derive(Clone, Debug)]
pub struct Role {
    /// The ARN of the role, from `AWS_ROLE_ARN`.
    pub arn: String,
    /// Read again for each session.
    pub token_file: PathBuf,
}

pub(crate) struct PodKeys {
    upstream: Arc<Upstream>,
    role: Option<Role>,
    region: String,
    /// Notified when a program has got a session, so the role exists now.
    observed: Notify,
    by_id: RwLock<BTreeMap<String, Arc<SigningKey>>>,
}

impl PodKeys {
    pub(crate) fn new(upstream: Arc<Upstream>, role: Option<Role>, region: &str) -> Arc<Self> {
        let by_id = upstream
            .key
            .current()
            .into_iter()
            .map(|key| (key.access_key.id.clone(), key))
            .collect();
        Arc::new(Self {
            upstream,
            role,
            region: region.to_owned(),
            observed: Notify::new(),
            by_id: RwLock::new(by_id),
        })
    }

    /// Remembers the session in `answer`, if `form` has asked for the pod's role.
    pub(crate) fn observe(&self, form: &[u8], answer: &[u8]) {
        let has = |name, value: &str| {
            form_urlencoded::parse(form)
                .filter(|pair| pair.0 == name)
                .map(|pair| pair.1)
                .eq([value])
        };
        let role =
            self.role.as_ref().filter(|role| has("Action", ACTION) && has("RoleArn", &role.arn));
        let Some(key) = role.and_then(|role| self.session_in(answer, role)) else { return };
        let mut by_id = self.by_id.write();
        if by_id.len() >= SESSIONS_MAX
            && let Some(oldest) = by_id.values().min_by_key(|key| key.expires_at()).cloned()
        {
            by_id.remove(&oldest.access_key.id);
        }
        by_id.insert(key.access_key.id.clone(), key);
        self.observed.notify_one();
    }

    /// Keeps the sidecar's own session valid. Returns at once without a role.
    pub(crate) async fn renew(self: Arc<Self>, tasks: TaskOwner) {
        let Some(role) = &self.role else { return };
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
        loop {
            match self.assume(role, &tasks).await {
                Ok(key) => {
                    info!(role = role.arn, "assumed the role");
                    self.upstream.key.replace(key);
                    backoff.reset();
                    sleep(RETRY_MAX).await;
                    // A session also ends when its role is deleted and created again.
                    timeout(RENEW_AFTER, self.upstream.key.refused.notified()).await.ok();
                }
                Err(reason) => {
                    warn!(role = role.arn, reason, "cannot assume the role");
                    timeout(backoff.next_pause(), self.observed.notified()).await.ok();
                }
            }
        }
    }

    async fn assume(&self, role: &Role, tasks: &TaskOwner) -> Result<Arc<SigningKey>, String> {
        let path = role.token_file.clone();
        let read = tasks.spawn_blocking("read token", move || text::read(&path, TOKEN_BYTES_MAX));
        let token = read.await.map_err(|_| "the sidecar is stopping")?;
        let token = token.map_err(|problem| format!("{} {problem}", role.token_file.display()))?;
        let members = [
            ("RoleArn", role.arn.as_str()),
            ("RoleSessionName", "stator-sidecar"),
            ("WebIdentityToken", token.trim()),
        ];
        let answer = self
            .upstream
            .call_unsigned(query::form(ACTION, "2011-06-15", &members))
            .await
            .map_err(|_| "the cluster does not answer")?;
        self.session_in(&answer.body, role).ok_or_else(|| {
            format!("{}: {}", answer.status, element(&answer.body, "Message").unwrap_or_default())
        })
    }

    fn session_in(&self, xml: &[u8], role: &Role) -> Option<Arc<SigningKey>> {
        let key = AccessKey {
            session_token: Some(Secret::new(element(xml, "SessionToken")?)),
            ..AccessKey::new(element(xml, "AccessKeyId")?, element(xml, "SecretAccessKey")?)
        };
        let session = Session {
            arn: element(xml, "Arn")?,
            principal_id: element(xml, "AssumedRoleId")?,
            access_key_id: key.id.clone(),
            role_arn: role.arn.clone(),
            created: None,
            source_identity: element(xml, "SourceIdentity"),
        };
        let expires_at: jiff::Timestamp = element(xml, "Expiration")?.parse().ok()?;
        Some(SigningKey::new(key, &self.region, Some((session, expires_at.into()))))
    }
}

impl Keys for PodKeys {
    type Owner = Arc<SigningKey>;

    fn find(
        &self,
        id: &str,
        token: Option<&[u8]>,
        now: SystemTime,
    ) -> Result<FoundKey<Self::Owner>, SigV4Error> {
        let key = self.by_id.read().get(id).cloned().ok_or(SigV4Error::UnrecognizedClient)?;
        match (&key.access_key.session_token, token) {
            (None, None) => {}
            (Some(own), Some(token))
                if verify_slices_are_equal(own.expose().as_bytes(), token).is_ok() => {}
            _ => return Err(SigV4Error::UnrecognizedClient),
        }
        key.check_expiry(now)?;
        Ok(FoundKey { secret: Arc::clone(&key.secret), owner: key })
    }
}

fn element(answer: &[u8], name: &str) -> Option<String> {
    xml::text(str::from_utf8(answer).ok()?, name)
}
