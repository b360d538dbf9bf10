//! Reads how long a certificate is valid, and whose key has signed it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use x509_parser::{
    extensions::{GeneralName, ParsedExtension},
    prelude::X509Certificate,
    time::ASN1Time,
};

use super::TlsError;

/// Dates and key identifiers of a certificate.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct CertificateFacts {
    /// The certificate is valid from this time on.
    pub start: SystemTime,
    /// The certificate is valid until this time.
    pub end: SystemTime,
    /// The DNS names among its subject alternative names.
    pub host_names: Vec<String>,
    key: Option<Vec<u8>>,
    signer: Option<Vec<u8>>,
}

impl CertificateFacts {
    /// Reads the first certificate in `pem`.
    ///
    /// # Errors
    /// [`TlsError::Unusable`] when there is no certificate that can be read.
    pub fn read(pem: &str) -> Result<Self, TlsError> {
        let der = CertificateDer::from_pem_slice(pem.as_bytes())
            .map_err(|error| TlsError::Unusable(Box::new(error)))?;
        let (_, certificate) = x509_parser::parse_x509_certificate(&der)
            .map_err(|error| TlsError::Unusable(Box::new(error)))?;
        let validity = certificate.validity();
        Ok(Self {
            start: time(validity.not_before),
            end: time(validity.not_after),
            host_names: host_names(&certificate),
            key: identifier(&certificate, |extension| match extension {
                ParsedExtension::SubjectKeyIdentifier(key) => Some(key.0),
                _ => None,
            }),
            signer: identifier(&certificate, |extension| match extension {
                ParsedExtension::AuthorityKeyIdentifier(key) => {
                    key.key_identifier.as_ref().map(|key| key.0)
                }
                _ => None,
            }),
        })
    }

    /// Whether the certificate names the key of `authority` as its signer. True also for a certificate that names no signer. The
    /// signature itself is not verified.
    #[must_use]
    pub fn is_signed_by(&self, authority: &Self) -> bool {
        match (&self.signer, &authority.key) {
            (Some(signer), Some(key)) => signer == key,
            _ => true,
        }
    }
}

fn host_names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let extension = certificate.subject_alternative_name().ok().flatten();
    let names = extension.iter().flat_map(|extension| &extension.value.general_names);
    let hosts = names.filter_map(|name| match name {
        GeneralName::DNSName(host) => Some((*host).to_owned()),
        _ => None,
    });
    hosts.collect()
}

fn identifier(
    certificate: &X509Certificate<'_>,
    pick: impl for<'a> Fn(&ParsedExtension<'a>) -> Option<&'a [u8]>,
) -> Option<Vec<u8>> {
    let mut extensions = certificate.extensions().iter();
    extensions.find_map(|extension| pick(extension.parsed_extension()).map(<[u8]>::to_vec))
}

/// A time before 1970 becomes the start of 1970.
fn time(time: ASN1Time) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(u64::try_from(time.timestamp()).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::issue::CertificateAuthority;

    const DAY: Duration = Duration::from_secs(86_400);

    #[test]
    fn a_certificate_tells_its_dates_and_its_signer() {
        let now = UNIX_EPOCH + 20_000 * DAY;
        let [ours, theirs] =
            [(); 2].map(|()| CertificateAuthority::new("one name for both", now).unwrap());
        let (certificate, _) =
            ours.issue_server_client("node", &["node.test".to_owned()], &[], now).unwrap();
        let facts = CertificateFacts::read(&certificate).unwrap();
        // Good since an hour ago, in whole days.
        assert_eq!(facts.start, now - DAY);
        assert_eq!(facts.end, facts.start + 3_650 * DAY);
        let authority = |pem| CertificateFacts::read(pem).unwrap();
        assert!(facts.is_signed_by(&authority(ours.certificate_pem())));
        assert!(!facts.is_signed_by(&authority(theirs.certificate_pem())));
    }

    #[test]
    fn what_is_no_certificate_is_refused() {
        let empty = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        for text in ["", "nonsense", empty] {
            assert!(CertificateFacts::read(text).is_err(), "{text:?}");
        }
    }
}
