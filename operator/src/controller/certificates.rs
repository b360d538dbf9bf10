//! Certificates that the operator issues and renews: an authority in one Secret, the certificate that it signs in another.

use std::time::SystemTime;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use stator_kit::tls::{CertificateFacts, issue::CertificateAuthority};

use super::ReconcileError;
use crate::{
    apply::Kubernetes,
    children::secrets::{is_ours, member, secret_of},
    plan::certificate::{Held, Step, Trust, is_due, next_step},
};

/// Member of a Secret with the authorities that readers trust.
pub const CA_CERTIFICATE: &str = "ca.crt";
/// Member of a Secret with a certificate.
pub const CERTIFICATE: &str = "tls.crt";
/// Member of a Secret with the certificate's private key.
pub const PRIVATE_KEY: &str = "tls.key";

/// Annotation of the Secret with the certificate: when the last step of a renewal was taken.
pub(super) const CHANGED_ANNOTATION: &str = "stator.dev/certificate-changed";

/// An authority and a certificate that it signs.
pub struct Certificates<'a> {
    /// Of both Secrets.
    pub namespace: &'a str,
    /// The label with the cluster that the Secrets belong to.
    pub belongs_to: (&'static str, &'a str),
    /// Name of the Secret with the authority and its key.
    pub authority_secret: String,
    /// Common name of the authority.
    pub authority_name: String,
    /// Name of the Secret with the certificate, its key and the authorities that readers trust.
    pub secret: String,
    /// Common name of the certificate.
    pub common_name: String,
    /// The hosts that the certificate is valid for.
    pub host_names: Vec<String>,
}

impl Certificates<'_> {
    /// Issues missing certificates, or takes the next step of a renewal. Returns the Secret with the certificate.
    ///
    /// A Secret without our label is the user's, and the user renews it.
    ///
    /// # Errors
    ///
    /// [`ReconcileError`].
    ///
    /// # Cancel safety
    ///
    /// May be dropped at any await: the next call reads again.
    pub async fn converge(
        &self,
        kubernetes: &Kubernetes,
        now: SystemTime,
    ) -> Result<Secret, ReconcileError> {
        let secrets = kubernetes.namespaced::<Secret>(self.namespace);
        let live = match secrets.get_opt(&self.secret).await? {
            Some(live) if !is_ours(&live) => return Ok(live),
            live => live,
        };
        let authority = self.authority(kubernetes, now).await?;
        let Some(live) = live else {
            let [certificate, key] = self.sign(&authority, now)?;
            let trusted = (CA_CERTIFICATE, authority.certificate_pem().to_owned());
            let new = self.made(&self.secret, [trusted, certificate, key]);
            return Ok(kubernetes.create_secret_once(new).await?);
        };
        let trusted = part(&live, CA_CERTIFICATE)?;
        let step = next_step(
            &Held {
                authority: &CertificateFacts::read(authority.certificate_pem())?,
                certificate: &CertificateFacts::read(&part(&live, CERTIFICATE)?)?,
                host_names: &self.host_names,
                trust: Trust::of(&trusted, authority.certificate_pem()),
                changed: changed(&live),
            },
            now,
        );
        let members = match step {
            Step::Keep => return Ok(live),
            Step::Trust => {
                let both = format!("{}\n{}", trusted.trim_end(), authority.certificate_pem());
                vec![(CA_CERTIFICATE, both)]
            }
            Step::Sign => self.sign(&authority, now)?.into(),
            Step::Forget => vec![(CA_CERTIFICATE, authority.certificate_pem().to_owned())],
        };
        tracing::info!(
            secret = self.secret,
            namespace = self.namespace,
            ?step,
            "renewing a certificate"
        );
        let now = Timestamp::try_from(now).unwrap_or(Timestamp::UNIX_EPOCH);
        let annotation = (CHANGED_ANNOTATION, now.to_string());
        Ok(kubernetes.change_secret(&live, members, Some(annotation)).await?)
    }

    /// The authority that signs new certificates. It is replaced when it is due for renewal.
    async fn authority(
        &self,
        kubernetes: &Kubernetes,
        now: SystemTime,
    ) -> Result<CertificateAuthority, ReconcileError> {
        let name = &self.authority_secret;
        let secrets = kubernetes.namespaced::<Secret>(self.namespace);
        let live = secrets.get_opt(name).await?;
        if let Some(live) = &live {
            let (certificate, key) = (part(live, CERTIFICATE)?, part(live, PRIVATE_KEY)?);
            if !is_ours(live) || !is_due(&CertificateFacts::read(&certificate)?, now) {
                return Ok(CertificateAuthority::from_pem(&certificate, &key)?);
            }
        }
        let new = CertificateAuthority::new(&self.authority_name, now)?;
        let members = [
            (CERTIFICATE, new.certificate_pem().to_owned()),
            (PRIVATE_KEY, new.key_pem().expose().to_owned()),
        ];
        let written = match live {
            Some(live) => kubernetes.change_secret(&live, members.into(), None).await?,
            None => kubernetes.create_secret_once(self.made(name, members)).await?,
        };
        // Another operator may have written first.
        let (certificate, key) = (part(&written, CERTIFICATE)?, part(&written, PRIVATE_KEY)?);
        Ok(CertificateAuthority::from_pem(&certificate, &key)?)
    }

    fn sign(
        &self,
        authority: &CertificateAuthority,
        now: SystemTime,
    ) -> Result<[(&'static str, String); 2], ReconcileError> {
        let (certificate, key) =
            authority.issue_server_client(&self.common_name, &self.host_names, &[], now)?;
        Ok([(CERTIFICATE, certificate), (PRIVATE_KEY, key.expose().to_owned())])
    }

    fn made<const N: usize>(&self, name: &str, members: [(&str, String); N]) -> Secret {
        secret_of(self.namespace, self.belongs_to, name.to_owned(), members)
    }
}

/// A member without which the Secret is broken.
///
/// # Errors
///
/// [`ReconcileError::BrokenSecret`].
pub fn part(secret: &Secret, member_name: &'static str) -> Result<String, ReconcileError> {
    member(secret, member_name).ok_or_else(|| ReconcileError::BrokenSecret {
        name: secret.metadata.name.clone().unwrap_or_default(),
        member: member_name,
    })
}

pub(super) fn changed(secret: &Secret) -> Option<SystemTime> {
    let annotations = secret.metadata.annotations.as_ref()?;
    let changed: Timestamp = annotations.get(CHANGED_ANNOTATION)?.parse().ok()?;
    Some(changed.into())
}
