//! Protects the private key of the cluster's authority, and rotates the authority (ADR 0053).
//!
//! A rotation has two steps, and each waits for all paired Regions. First they learn to trust the next authority beside the present
//! one. Then the nodes switch to it, and the Regions forget the old one. A Region takes certificates only from the answer to its own
//! call at the paired address. So a copy of a volume, which has the old key, cannot plant an authority of its own.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use stator_catalog::rows::global::{AuthorityKey, PEERS_KEY, PeersRow, RotationRow};
use stator_core::change::{Change, catalog_write};
use stator_formats::FormatLevel;
use stator_kit::clock::WallClock as _;
use stator_kit::task::boxed;
use stator_kit::tls::CertificateFacts;
use stator_kit::tls::issue::CertificateAuthority;
use stator_model::error::ApiError;
use tokio::time::sleep;

use super::peers::PeersCommand;
use super::plan::{GlobalCommand, check_level_4};
use super::protocol::{Ask, Problem, Reply, Request};
use super::{GlobalTables, soon};

/// Binds the encrypted key to its purpose.
const KEY_CONTEXT: &[u8] = b"replication authority";
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Two certificates are far smaller.
const CERTIFICATES_BYTES_MAX: usize = 16 << 10;

impl GlobalTables {
    /// Returns the certificate and the private key of a new authority. The key is encrypted if the cluster can do that.
    pub(super) fn new_authority(&self) -> Result<(String, AuthorityKey), ApiError> {
        let name = format!(
            "Stator replication of {} {:08x}",
            self.cluster.region(),
            self.cluster.random.below(1 << 32)
        );
        let authority = CertificateAuthority::new(&name, self.cluster.clock.now());
        let authority = authority.map_err(|problem| ApiError::internal(problem.to_string()))?;
        let key = self.sealed(AuthorityKey::Plain(authority.key_pem().expose().to_owned()))?;
        Ok((authority.certificate_pem().to_owned(), key))
    }

    /// Returns the present authority of `row`, which can issue certificates.
    ///
    /// # Errors
    /// A human-readable reason, for example that this node lacks the master key.
    pub fn authority(&self, row: &PeersRow) -> Result<CertificateAuthority, String> {
        let pem = match row.authority_key() {
            AuthorityKey::Plain(pem) => pem,
            AuthorityKey::Sealed(sealed) => {
                let opened = self.cluster.open_secret(KEY_CONTEXT, &sealed);
                String::from_utf8_lossy(
                    &opened.map_err(|missing| ApiError::from(missing).to_string())?,
                )
                .into_owned()
            }
        };
        CertificateAuthority::from_pem(&row.certificate, &pem)
            .map_err(|problem| problem.to_string())
    }

    /// Encrypts a plain key, if the cluster is encrypted and its format level allows that.
    fn sealed(&self, key: AuthorityKey) -> Result<AuthorityKey, ApiError> {
        match &key {
            AuthorityKey::Plain(pem)
                if self.cluster.format_level() >= FormatLevel::REPLICA_LIFE =>
            {
                Ok(self
                    .cluster
                    .seal_secret(KEY_CONTEXT, pem.as_bytes())?
                    .map_or(key, AuthorityKey::Sealed))
            }
            _ => Ok(key),
        }
    }

    /// Begins a rotation of the authority, unless one is under way. It continues in the background.
    ///
    /// # Errors
    /// The format level is too low, the cluster was never paired, or the catalog is unavailable.
    #[boxed]
    pub async fn rotate_authority(&self) -> Result<(), ApiError> {
        self.cluster.barrier(soon()).await?;
        check_level_4(&self.cluster.catalog.current(), "a rotation of the authority")?;
        let (certificate, key) = self.new_authority()?;
        self.submit(&GlobalCommand::Peers(PeersCommand::Rotate { certificate, key })).await?;
        self.cluster.barrier(soon()).await
    }

    /// Returns what a rotation waits for. `None` if there is none.
    pub(super) fn rotation_status(&self) -> Option<String> {
        let step = match self.peers()?.extras.rotation.as_ref()? {
            RotationRow::Announcing { .. } => "the paired Regions are learning the new authority",
            RotationRow::Retiring => "the paired Regions are forgetting the old authority",
        };
        let problem = self.rotation_problem.lock().clone();
        Some(problem.map_or_else(|| step.to_owned(), |problem| format!("{step}, but {problem}")))
    }

    /// As the leader of the meta group, erases the key of a clone's original, encrypts a plain key, and advances a rotation. Never
    /// returns.
    pub(super) async fn maintain_trust(&self) {
        let mut versions = self.cluster.catalog.versions();
        loop {
            versions.mark_unchanged();
            let state = self.cluster.catalog.current();
            let seals = state.is_encrypted() && state.formats.level >= FormatLevel::REPLICA_LIFE;
            let due = state.peers.clone().filter(|row| {
                row.cluster_id != self.cluster_id()
                    || row.extras.rotation.is_some()
                    || seals && row.extras.sealed_key.is_none()
            });
            drop(state);
            let Some(row) = due else {
                if versions.changed().await.is_err() {
                    return std::future::pending().await;
                }
                continue;
            };
            let outcome = if self.cluster.leads_meta() {
                Some(Box::pin(self.advance_trust(&row)).await)
            } else {
                None
            };
            let has_advanced = matches!(outcome, Some(Ok(())));
            *self.rotation_problem.lock() =
                outcome.and_then(Result::err).map(|problem| problem.text);
            sleep(if has_advanced { RETRY_AFTER / 10 } else { RETRY_AFTER }).await;
        }
    }

    /// Takes the next step that `row` needs.
    async fn advance_trust(&self, row: &PeersRow) -> Result<(), Problem> {
        if row.cluster_id != self.cluster_id() {
            tracing::info!(
                "erasing the replication authority of the cluster that this one is a copy of"
            );
            return self.replace_peers(row, None).await;
        }
        let mut next = row.clone();
        next.set_authority_key(self.sealed(row.authority_key())?);
        if next == *row && row.extras.rotation.is_some() {
            self.publish_authority(row).await?;
            if let Some(RotationRow::Announcing { certificate, key }) = next.extras.rotation.take()
            {
                next.set_authority_key(key);
                (next.certificate, next.extras.rotation) =
                    (certificate, Some(RotationRow::Retiring));
            }
        }
        self.replace_peers(row, Some(next)).await
    }

    /// Has every paired Region fetch this cluster's certificates. Fails unless all trust exactly those afterwards.
    async fn publish_authority(&self, row: &PeersRow) -> Result<(), Problem> {
        let (request, certificates) =
            (Request::first("", None, Ask::RefreshTrust), row.published_certificates());
        let calls = Vec::from_iter(
            row.peers.keys().map(|region| self.call(region, &request, CALL_TIMEOUT * 2)),
        );
        for (region, answer) in row.peers.keys().zip(join_all(calls).await) {
            let reason = match answer.map(|answer| answer.reply) {
                Ok(Reply::Certificates(trusted)) if trusted == certificates => continue,
                Ok(Reply::Certificates(_)) => format!(
                    "{region} has found another authority at the address that it has for this cluster"
                ),
                Ok(reply) => Problem::of_reply(region, reply).text,
                Err(problem) => problem.text,
            };
            return Err(Problem::waiting(format!(
                "{reason}. If {region} is gone or runs release 0.3, run `stator peer remove {region}`, and pair it again afterwards"
            )));
        }
        Ok(())
    }

    /// Replaces or removes the catalog's row of peers, unless it has changed since it was `held`.
    async fn replace_peers(&self, held: &PeersRow, next: Option<PeersRow>) -> Result<(), Problem> {
        let key = Bytes::from_static(PEERS_KEY);
        let changed = self.cluster.change_catalog(self.cluster.request_id(), soon(), |state, _| {
            Ok(match next {
                _ if state.peers.as_deref() != Some(held) => Change::default(),
                Some(next) => {
                    Change { writes: vec![catalog_write(key, &next)], ..Change::default() }
                }
                None => Change::of_rows(vec![(key, None)], Vec::new()),
            })
        });
        Ok(changed.await.map(drop)?)
    }

    /// Answers [`Ask::Authority`].
    pub(super) fn reply_with_authority(&self) -> Reply {
        let row = self.peers();
        row.map_or_else(
            || Reply::Failed("it has no authority".to_owned()),
            |row| Reply::Certificates(row.published_certificates()),
        )
    }

    /// Answers [`Ask::RefreshTrust`]: calls `caller` back, and trusts the certificates that it gets.
    pub(super) async fn refresh_trust(&self, caller: &str) -> Result<Reply, ApiError> {
        let trusted = || {
            let certificate =
                self.peers().and_then(|row| Some(row.peers.get(caller)?.certificate.clone()));
            certificate.ok_or_else(|| ApiError::validation(format!("{caller} is not paired")))
        };
        let held = trusted()?;
        let answer =
            self.call(caller, &Request::first("", None, Ask::Authority), CALL_TIMEOUT).await;
        let certificate = match answer.map(|answer| answer.reply) {
            Ok(Reply::Certificates(pem))
                if pem.len() <= CERTIFICATES_BYTES_MAX && CertificateFacts::read(&pem).is_ok() =>
            {
                pem
            }
            Ok(reply) => return Ok(Reply::Failed(Problem::of_reply(caller, reply).text)),
            Err(problem) => return Ok(Reply::Failed(problem.text)),
        };
        self.submit(&GlobalCommand::Peers(PeersCommand::Retrust {
            region: caller.to_owned(),
            held,
            certificate,
        }))
        .await?;
        self.cluster.barrier(soon()).await?;
        trusted().map(Reply::Certificates)
    }
}
