//! Switches TLS on and off, and replaces its certificate, in an order that cuts no client off.

use std::{
    error::Error,
    sync::Arc,
    time::{Duration, SystemTime},
};

use jiff::{SignedDuration, Timestamp};
use rustls::{
    RootCertStore,
    client::{WebPkiServerVerifier, danger::ServerCertVerifier as _},
    crypto::aws_lc_rs::default_provider,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject as _},
    sign::CertifiedKey,
};
use serde_json::Value;
use stator_kit::tls::CertificateFacts;

use super::{Health, storage_cluster::has_formed};
use crate::{
    crd::{
        Reason, StorageCluster,
        security::{TlsStage, TlsStatus},
    },
    names::StorageNames,
};

/// A kubelet updates a mounted Secret within about two minutes.
pub const PROPAGATION: Duration = Duration::from_secs(300);

/// How long a new cluster waits for cert-manager before it is `Degraded`.
const ISSUING: SignedDuration = SignedDuration::from_mins(2);

/// Why cert-manager has not issued a `Certificate`, in its words. A failure is in `Issuing`; `Ready` then only says that there is no Secret.
pub fn holdup(certificate: &Value) -> Option<String> {
    let conditions = certificate.pointer("/status/conditions")?.as_array()?;
    ["Issuing", "Ready"].into_iter().find_map(|kind| {
        conditions.iter().find_map(|condition| {
            let text = |field: &str| condition.get(field)?.as_str();
            let is_it = text("type")? == kind && text("status")? == "False";
            is_it.then_some(format!("{}: {}", text("reason")?, text("message")?))
        })
    })
}

/// The health of a cluster that has no pods yet, because it has no certificate.
pub fn without_certificate(cluster: &StorageCluster, message: String, now: Timestamp) -> Health {
    let has_issuer = cluster.spec.tls.as_ref().is_some_and(|tls| tls.issuer_ref.is_some());
    let created = cluster.metadata.creation_timestamp.as_ref();
    if has_issuer && created.is_some_and(|created| now.duration_since(created.0) < ISSUING) {
        return Health::Progressing { available: false, reason: Reason::Starting, message };
    }
    Health::Recoverable { available: false, reason: Reason::TlsSecretNotUsable, message }
}

/// What the spec asks for. `None` is plain text only.
pub fn target(cluster: &StorageCluster) -> Option<TlsStage> {
    let tls = cluster.spec.tls.as_ref()?;
    Some(if tls.is_required() { TlsStage::Required } else { TlsStage::Preferred })
}

/// What pods and clients follow now. A new cluster has no clients to wait for.
pub fn stage(cluster: &StorageCluster) -> Option<TlsStage> {
    if has_formed(cluster) {
        Some(cluster.status.as_ref()?.tls.as_ref()?.stage)
    } else {
        target(cluster)
    }
}

/// Whether clients use TLS.
pub fn is_preferred(cluster: &StorageCluster) -> bool {
    stage(cluster) >= Some(TlsStage::Preferred)
}

/// URL of the DynamoDB API.
pub fn endpoint(cluster: &StorageCluster) -> String {
    StorageNames::of(cluster).endpoint(is_preferred(cluster))
}

/// Returns the TLS status of a cluster at `stage`, with the Secret and the server name that clients need.
pub fn status(stage: TlsStage, names: &StorageNames) -> TlsStatus {
    TlsStatus { stage, secret_name: names.api_tls_secret(), server_name: names.host() }
}

/// What must have followed the present stage before the next one begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gate {
    /// The next stage may begin at once.
    Nothing,
    /// All storage pods run the present template.
    Nodes,
    /// They also answer under TLS.
    Handshakes,
    /// All cache pods use the present endpoint.
    Caches,
}

/// One step towards `target`.
pub fn step(stage: Option<TlsStage>, target: Option<TlsStage>) -> (Gate, Option<TlsStage>) {
    use TlsStage::{Offered, Preferred, Required};
    match (stage, stage < target) {
        _ if stage == target => (Gate::Nothing, stage),
        (None, _) => (Gate::Nothing, Some(Offered)),
        (Some(Offered), true) => (Gate::Handshakes, Some(Preferred)),
        (Some(Preferred), true) => (Gate::Caches, Some(Required)),
        (Some(Required), _) => (Gate::Nothing, Some(Preferred)),
        (Some(Preferred), false) => (Gate::Nodes, Some(Offered)),
        (Some(Offered), false) => (Gate::Caches, None),
    }
}

/// The members of a TLS Secret, in PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct Bundle {
    /// `ca.crt`: the CAs that clients trust.
    pub authorities: String,
    /// `tls.crt`: the certificate that the servers show.
    pub certificate: String,
    /// `tls.key`: the certificate's private key.
    pub key: String,
}

impl Bundle {
    /// The next content of the Secret that pods mount. Clients get a new CA one step before its certificate, and lose the old CA one
    /// step after. `has_propagated` says whether all pods have seen the previous step.
    #[must_use]
    pub fn towards(&self, source: &Self, has_propagated: bool) -> Self {
        if self.authorities == source.authorities {
            source.clone()
        } else if !self.authorities.contains(source.authorities.trim()) {
            Self {
                authorities: format!("{}\n{}", self.authorities.trim_end(), source.authorities),
                ..self.clone()
            }
        } else if !has_propagated {
            self.clone()
        } else if self.certificate == source.certificate {
            source.clone()
        } else {
            Self { authorities: self.authorities.clone(), ..source.clone() }
        }
    }

    /// # Errors
    ///
    /// Why operator and caches would refuse the certificate.
    pub fn check(&self, names: &StorageNames, now: SystemTime) -> Result<(), String> {
        CertificateFacts::read(&self.authorities).map_err(|error| format!("ca.crt: {error}"))?;
        let facts = CertificateFacts::read(&self.certificate)
            .map_err(|error| format!("tls.crt: {error}"))?;
        match [names.host(), names.pod_host("*")]
            .iter()
            .find(|host| !facts.host_names.contains(host))
        {
            Some(host) => Err(format!("tls.crt lacks the DNS name {host}")),
            None => self
                .verify(&names.host(), now)
                .map_err(|error| format!("a handshake would fail: {error}")),
        }
    }

    fn verify(&self, host: &str, now: SystemTime) -> Result<(), Box<dyn Error>> {
        let provider = Arc::new(default_provider());
        let mut roots = RootCertStore::empty();
        for authority in CertificateDer::pem_slice_iter(self.authorities.as_bytes()) {
            roots.add(authority?)?;
        }
        let chain = CertificateDer::pem_slice_iter(self.certificate.as_bytes())
            .collect::<Result<Vec<_>, _>>()?;
        let (leaf, intermediates) = chain.split_first().ok_or("tls.crt is empty")?;
        let now = UnixTime::since_unix_epoch(now.duration_since(SystemTime::UNIX_EPOCH)?);
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
            .build()?
            .verify_server_cert(leaf, intermediates, &ServerName::try_from(host)?, &[], now)?;
        // The parser's error may quote the key.
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes())
            .ok()
            .ok_or("tls.key has no private key")?;
        CertifiedKey::from_der(chain, key, &provider)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_trust_a_new_authority_before_they_see_its_certificate() {
        let bundle = |authorities: &str, leaf: &str| Bundle {
            authorities: authorities.to_owned(),
            certificate: leaf.to_owned(),
            key: leaf.to_owned(),
        };
        let steps = [bundle("A", "a"), bundle("A\nB", "a"), bundle("A\nB", "b"), bundle("B", "b")];
        for pair in steps.windows(2) {
            assert!(pair[0].towards(&steps[3], true) == pair[1]);
            assert!(pair[1].towards(&steps[3], false) == pair[1]);
        }
        assert!(steps[0].towards(&bundle("A", "renewed"), false) == bundle("A", "renewed"));
    }
}
